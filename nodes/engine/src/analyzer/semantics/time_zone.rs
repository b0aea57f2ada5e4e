//! Applies the session's time zone where Arrow would apply UTC: in casts between instants and local times, and when days
//! or months are added to an instant. Our functions read the zone themselves.
//!
//! ```text
//! WHERE opened::date = d AND opened + interval '1 day' > t
//! WHERE timezone(opened)::date = d AND instant_plus(opened, interval '1 day') > timezone(t)
//! ```
//!
//! Only the coordinator applies the zone. Instants stay in UTC in plans, sub-queries and row filters, and the result's
//! type carries the zone to the client.

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchema, Result,
        config::ConfigOptions,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{BinaryExpr, Cast, Expr, ExprSchemable, LogicalPlan, Operator, TryCast, cast, utils::merge_schema},
    optimizer::AnalyzerRule,
};

use crate::{
    functions::{
        scalar_function,
        zones::{LOCAL, find_session_zone},
    },
    trees::{rewrite_keeping_names, rewriter},
};

/// Runs after type coercion, which adds such casts.
#[derive(Debug)]
pub(crate) struct SessionZone;

impl AnalyzerRule for SessionZone {
    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        if find_session_zone(config).is_none() {
            return Ok(plan);
        }
        let zoned = plan.transform_up_with_subqueries(|node| {
            let schema = merge_schema(&node.inputs());
            rewrite_keeping_names(node, &mut |expr| expr.transform_up(rewriter(&mut |expr| apply_zone(expr, &schema))))
        });
        Ok(zoned?.data)
    }

    fn name(&self) -> &str {
        "session_zone"
    }
}

pub(crate) fn is_instant(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Timestamp(_, Some(_)))
}

pub(crate) fn is_local(data_type: &DataType) -> bool {
    use DataType::{Date32, Date64, Time32, Time64, Timestamp};
    matches!(data_type, Date32 | Date64 | Time32(_) | Time64(_) | Timestamp(_, None))
}

fn apply_zone(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    match &mut expr {
        Expr::Cast(Cast { expr: value, field }) | Expr::TryCast(TryCast { expr: value, field }) => {
            let to = field.data_type();
            let local = match (is_instant(to) || is_local(to)).then(|| value.get_type(schema)).transpose()? {
                Some(from) if is_instant(&from) && is_local(to) => std::mem::take(&mut **value),
                Some(from) if is_local(&from) && is_instant(to) => cast(std::mem::take(&mut **value), LOCAL),
                _ => return Ok(Transformed::no(expr)),
            };
            **value = scalar_function("timezone")?.call(vec![local]);
            Ok(Transformed::yes(expr))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Plus | Operator::Minus), right }) => {
            let (instant, span, to) = match (left.get_type(schema)?, right.get_type(schema)?) {
                (to, DataType::Interval(_)) if is_instant(&to) => (left, right, to),
                (DataType::Interval(_), to) if is_instant(&to) => (right, left, to),
                _ => return Ok(Transformed::no(expr)),
            };
            let name = if *op == Operator::Plus { "instant_plus" } else { "instant_minus" };
            let span =
                cast(std::mem::take(&mut **span), DataType::Interval(arrow::datatypes::IntervalUnit::MonthDayNano));
            Ok(Transformed::yes(cast(scalar_function(name)?.call(vec![std::mem::take(&mut **instant), span]), to)))
        }
        _ => Ok(Transformed::no(expr)),
    }
}
