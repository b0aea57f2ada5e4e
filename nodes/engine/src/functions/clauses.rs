//! The functions behind comparisons of arrays, `ANY` and `ALL`, and a `LIMIT` that is computed for each row.

use std::cmp::Ordering;

use arrow::{
    array::{Array, ArrayRef, AsArray},
    compute::SortOptions,
    datatypes::DataType,
};
use datafusion::{
    common::{Result, ScalarValue, internal_err},
    logical_expr::{Expr, Operator, lit, simplify::SimplifyContext},
};

use super::{
    arguments::Arguments,
    call::{
        Gives,
        Kind::{Boolean, Element, Elements, Integer, Text},
        Scalar, failed, form, scalar,
    },
    growth::Growth::{Constants, Fixed},
};
use crate::{floats::make_comparator, limits::stop::check};

/// Most elements of a constant array that become a list of `IN`.
const LISTED_MAX: usize = 100_000;
const NULL_IS_GREATEST: SortOptions = SortOptions { descending: false, nulls_first: false };

pub(super) static INTERNAL: [Scalar; 3] = [
    // The arguments are two arrays or rows, and the operator.
    scalar!(Constants, "compare_nested" => form(&[Element, Element, Text], Gives::Always(DataType::Boolean), |args| {
        let compare = make_comparator(args.column(0)?, args.column(1)?, NULL_IS_GREATEST)?;
        args.booleans(|row| {
            let order = compare(args.place(0, row)?.1, args.place(1, row)?.1);
            Some(read_comparison(args.text(2, row)?).map(|holds| holds(order)))
        })
    })),
    // The arguments are the array, the value, the operator, and whether it has to hold for all elements.
    Scalar {
        names: &["compare_elements"],
        growth: Constants,
        forms: &[form(&[Elements, Element, Text, Boolean], Gives::Always(DataType::Boolean), compare_elements)],
        instead: Some(list_constants),
    },
    // The second argument is the count that NULL stands for.
    scalar!(Fixed, "check_row_count" => form(&[Integer, Integer], Gives::Always(DataType::Int64), |args| {
        args.integers(|row| {
            let count = args.integer(0, row).or_else(|| args.integer(1, row))?;
            Some(if count < 0 { failed("LIMIT or OFFSET is negative") } else { Ok(count) })
        })
    })),
];

/// Compares two arrays or rows. DataFusion's operators take NULL within them for the least value, but it is the greatest.
pub(crate) fn compare_nested(left: Expr, op: Operator, right: Expr) -> Expr {
    let [compare, ..] = &INTERNAL;
    compare.function().call(vec![left, right, lit(op.to_string())])
}

/// One element can decide the result. Otherwise it is unknown if any comparison is.
fn compare_elements(args: &Arguments) -> Result<ArrayRef> {
    let Some(lists) = args.column(0)?.as_list_opt::<i32>() else { return internal_err!("ANY and ALL take a list") };
    let elements = lists.values();
    let compare = make_comparator(args.column(1)?, elements, NULL_IS_GREATEST)?;
    args.booleans(|row| {
        let holds = match read_comparison(args.text(2, row)?) {
            Ok(holds) => holds,
            Err(error) => return Some(Err(error)),
        };
        let is_all = args.boolean(3, row)?;
        let (_, list) = args.place(0, row)?;
        let mut is_known = true;
        for element in lists.value_offsets()[list] as usize..lists.value_offsets()[list + 1] as usize {
            let (_, value) = args.place(1, row)?;
            if elements.is_null(element) {
                is_known = false;
            } else if holds(compare(value, element)) != is_all {
                return Some(check().map(|()| !is_all));
            }
        }
        check().map(|()| is_known.then_some(is_all)).transpose()
    })
}

fn read_comparison(operator: &str) -> Result<fn(Ordering) -> bool> {
    Ok(match operator {
        "=" => Ordering::is_eq,
        "<>" | "!=" => Ordering::is_ne,
        "<" => Ordering::is_lt,
        "<=" => Ordering::is_le,
        ">" => Ordering::is_gt,
        ">=" => Ordering::is_ge,
        _ => return failed("the operator is no comparison"),
    })
}

/// `x = ANY (constant)` is `x IN (..)`, which sources can run.
fn list_constants(args: &[Expr], _: &SimplifyContext) -> Result<Option<Expr>> {
    let [Expr::Literal(ScalarValue::List(list), _), value, operator, is_all] = args else { return Ok(None) };
    let is_all = *is_all == lit(true);
    let is_plain = !list.value_type().is_nested() && !list.value_type().is_floating();
    if *operator != lit(if is_all { "<>" } else { "=" }) || list.is_null(0) || !is_plain {
        return Ok(None);
    }
    let elements = list.value(0);
    if elements.is_empty() || elements.len() > LISTED_MAX {
        return Ok(elements.is_empty().then(|| lit(is_all)));
    }
    let items = (0..elements.len()).map(|at| ScalarValue::try_from_array(&elements, at).map(lit));
    Ok(Some(value.clone().in_list(items.collect::<Result<_>>()?, is_all)))
}
