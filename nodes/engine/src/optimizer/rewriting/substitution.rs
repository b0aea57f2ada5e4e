//! Computes expressions from values that are at hand, and finds the conditions that follow from others.

use std::cmp::Ordering;

use datafusion::{
    common::{
        ScalarValue,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{BinaryExpr, Expr, Operator, expr::ScalarFunction},
};

use crate::trees::rewriter;

/// In each of these lists, a period consists of whole periods of all units before it.
const NESTED_UNITS: [&[&str]; 2] =
    [&["second", "minute", "hour", "day", "month", "quarter", "year"], &["second", "minute", "hour", "day", "week"]];

/// Writes a value in terms of the available ones, each of which comes with what stands for it. Returns `None` if it
/// needs a column besides them.
pub(super) fn express(value: &Expr, available: &[(Expr, Expr)]) -> Option<Expr> {
    let mut is_complete = true;
    let mut replace = |part: Expr| {
        let equal = available.iter().find(|(known, _)| *known == part && part.any_column_refs());
        let replacement = equal.map(|(_, stand_in)| stand_in.clone()).or_else(|| truncate_further(&part, available));
        is_complete &= replacement.is_some() || !matches!(part, Expr::Column(_));
        Ok(match replacement {
            Some(replacement) => Transformed::new(replacement, true, TreeNodeRecursion::Jump),
            None => Transformed::no(part),
        })
    };
    let expressed = value.clone().transform_down(rewriter(&mut replace)).ok()?.data;
    is_complete.then_some(expressed)
}

/// The month of a time is that of its day.
fn truncate_further(value: &Expr, available: &[(Expr, Expr)]) -> Option<Expr> {
    let (call, unit) = find_truncation(value)?;
    let (_, finer) = available.iter().find(|(known, _)| {
        find_truncation(known).is_some_and(|(other, other_unit)| {
            other.func == call.func && other.args[1..] == call.args[1..] && lies_within(other_unit, unit)
        })
    })?;
    Some(call.func.call(vec![call.args[0].clone(), finer.clone()]))
}

fn find_truncation(value: &Expr) -> Option<(&ScalarFunction, &str)> {
    let Expr::ScalarFunction(call) = value else { return None };
    let [unit, _] = &call.args[..] else { return None };
    Some((call, unit.as_literal()?.try_as_str()??)).filter(|_| call.name() == "date_trunc")
}

fn lies_within(finer: &str, coarser: &str) -> bool {
    NESTED_UNITS.iter().any(|units| units.iter().skip_while(|unit| **unit != finer).any(|unit| *unit == coarser))
}

/// Returns whether each row that passes `test` passes `other` too, as far as comparisons with constants show that.
pub(super) fn implies(test: &Expr, other: &Expr) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    if test == other {
        return true;
    }
    let Some((value, operator, constant)) = find_comparison(test) else { return false };
    if matches!(other, Expr::IsNotNull(tested) if **tested == *value) {
        return true;
    }
    let Some((other_value, other_operator, other_constant)) = find_comparison(other) else { return false };
    if value != other_value || constant.data_type() != other_constant.data_type() {
        return false;
    }
    match constant.partial_cmp(other_constant) {
        Some(Ordering::Less) => matches!((operator, other_operator), (Eq | Lt | LtEq, Lt | LtEq | NotEq)),
        Some(Ordering::Greater) => matches!((operator, other_operator), (Eq | Gt | GtEq, Gt | GtEq | NotEq)),
        Some(Ordering::Equal) => {
            matches!((operator, other_operator), (Eq | Lt, LtEq) | (Eq | Gt, GtEq) | (Lt | Gt, NotEq))
        }
        None => false,
    }
}

/// The optimizer has put the constant on the right side.
fn find_comparison(test: &Expr) -> Option<(&Expr, Operator, &ScalarValue)> {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | NotEq | Lt | LtEq | Gt | GtEq), right }) = test else {
        return None;
    };
    let constant = right.as_literal()?;
    let data_type = constant.data_type();
    let is_plain = !constant.is_null() && !data_type.is_floating() && !data_type.is_nested();
    is_plain.then_some((left, *op, constant))
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::{binary_expr, col, lit};

    use super::*;

    #[test]
    fn a_comparison_implies_another_exactly_if_it_does_for_all_numbers() {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        let holds = |value: i32, (operator, constant): (Operator, i32)| match operator {
            Eq => value == constant,
            NotEq => value != constant,
            Lt => value < constant,
            LtEq => value <= constant,
            Gt => value > constant,
            _ => value >= constant,
        };
        let all: Vec<_> = [Eq, NotEq, Lt, LtEq, Gt, GtEq].iter().flat_map(|op| [(*op, 0), (*op, 2)]).collect();
        let write = |(operator, constant): (Operator, i32)| binary_expr(col("a"), operator, lit(constant));
        for (one, other) in all.iter().flat_map(|one| all.iter().map(|other| (*one, *other))) {
            let expected = (-1..=3).all(|value| !holds(value, one) || holds(value, other));
            assert_eq!(implies(&write(one), &write(other)), expected, "{one:?} {other:?}");
        }
    }
}
