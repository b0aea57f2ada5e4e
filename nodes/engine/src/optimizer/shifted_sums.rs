//! Lets sums of one integer with several constants share their work. DataFusion has such a rule, but it skips calls
//! that have an alias, and all have one once their arguments have been cast.
//!
//! ```text
//! SELECT sum(x + 1), sum(x - 2) FROM t
//! SELECT sum(x) + 1 * count(x), sum(x) - 2 * count(x) FROM t
//! ```
//!
//! An addition is an operator here only if it cannot overflow. The rest is computed in decimals, whose cast fails on
//! overflow as the sum would have.

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult},
    },
    functions_aggregate::count::count,
    logical_expr::{
        Aggregate, BinaryExpr, Expr, LogicalPlan, Operator, binary_expr, cast, expr::AggregateFunction, ident, lit,
    },
};

use super::calls::{find_call, restore_columns};

/// With fewer sums, the count costs what they save.
const SUMS_MIN: usize = 3;
const BIGINT_AS_DECIMAL: DataType = DataType::Decimal128(19, 0);

/// A call such as `sum(x + 1)`.
struct ShiftedSum<'a> {
    call: &'a AggregateFunction,
    value: &'a Expr,
    operator: Operator,
    constant: Expr,
}

impl<'a> ShiftedSum<'a> {
    fn find(expr: &'a Expr) -> Option<Self> {
        let call = find_call(expr).filter(|call| call.func.name() == "sum")?;
        let [argument] = &call.params.args[..] else { return None };
        let argument = if let Expr::Alias(alias) = argument { &alias.expr } else { argument };
        let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Plus | Operator::Minus), right }) = argument else {
            return None;
        };
        let constant = right.as_literal().filter(|constant| constant.data_type().is_signed_integer())?;
        let constant = lit(constant.cast_to(&BIGINT_AS_DECIMAL).ok()?);
        let is_plain = !call.params.distinct && call.params.filter.is_none() && !left.is_volatile();
        is_plain.then_some(Self { call, value: left, operator: *op, constant })
    }
}

/// The plan is optimised already, so the new nodes get exactly the types that their functions take.
pub(super) fn share_shifted_sums(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
        Ok(rewrite_aggregate(aggregate)?.map_or(Transformed::no(node), Transformed::yes))
    })
    .data()
}

fn rewrite_aggregate(aggregate: &Aggregate) -> Result<Option<LogicalPlan>> {
    let sums: Vec<Option<ShiftedSum>> = aggregate.aggr_expr.iter().map(ShiftedSum::find).collect();
    let is_shared =
        |sum: &ShiftedSum| sums.iter().flatten().filter(|other| other.value == sum.value).count() >= SUMS_MIN;
    if !sums.iter().flatten().any(is_shared) {
        return Ok(None);
    }
    let mut calls: Vec<Expr> = Vec::new();
    let mut compute = |call: Expr| {
        let known = calls.iter().position(|known| *known == call);
        let at = known.unwrap_or(calls.len());
        calls.extend(known.is_none().then_some(call));
        ident(name_call(at))
    };
    let mut outputs: Vec<Expr> = aggregate.schema.columns().into_iter().map(Expr::Column).collect();
    outputs.truncate(outputs.len() - sums.len());
    for (expr, sum) in aggregate.aggr_expr.iter().zip(&sums) {
        let Some(sum) = sum.as_ref().filter(|sum| is_shared(sum)) else {
            outputs.push(compute(expr.clone().unalias()));
            continue;
        };
        let total = compute(sum.call.func.call(vec![sum.value.clone()]));
        let total = cast(total, DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0));
        let shift = sum.constant.clone() * cast(compute(count(sum.value.clone())), BIGINT_AS_DECIMAL);
        let result = aggregate.schema.field(outputs.len()).data_type().clone();
        outputs.push(cast(binary_expr(total, sum.operator, shift), result));
    }
    let calls = calls.into_iter().enumerate().map(|(at, call)| call.alias(name_call(at))).collect();
    let shared = Aggregate::try_new(aggregate.input.clone(), aggregate.group_expr.clone(), calls)?;
    restore_columns(outputs, shared, aggregate).map(Some)
}

fn name_call(at: usize) -> String {
    format!("__shared_call{at}")
}
