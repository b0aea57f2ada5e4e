//! Replaces the window functions that DataFusion cannot compute, or computes wrongly, with one that finds each row's
//! frame itself and computes it anew, as PostgreSQL does. These are:
//!
//! - frames with EXCLUDE, and those whose offsets leave them empty
//! - moving frames of aggregates that cannot take a row out again exactly, such as `stddev` and `bool_and`
//! - RANGE over instants in a session's time zone, where a day need not have 24 hours, and with an infinite offset
//! - `lag`, `lead` and `nth_value` with an offset that is computed or NULL
//!
//! The work for such a call is the number of rows times the size of a frame.

mod bounds;
mod function;

use std::sync::Arc;

use arrow::{compute::SortOptions, datatypes::DataType};
use datafusion::{
    common::{
        DFSchema, Result, ScalarValue,
        config::ConfigOptions,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{
        Expr, ExprSchemable, LogicalPlan, SortExpr, WindowFrame, WindowFrameBound, WindowFrameUnits,
        WindowFunctionDefinition, WindowUDF, cast,
        expr::{NullTreatment, WindowFunction, WindowFunctionParams},
        lit, when,
    },
    optimizer::AnalyzerRule,
};

pub(crate) use self::function::RECOMPUTED;
use self::{bounds::Frame, function::Recomputed};
use super::floats::normalize_key;
use crate::{
    functions::zones::find_session_zone,
    sql::markers::Exclusion,
    trees::{rewrite_keeping_names, rewriter},
};

/// Aggregates that take a row out of a moving frame without a trace.
const RETRACTING: [&str; 7] = ["avg", "count", "max", "median", "min", "percentile_cont", "sum"];

/// The key of PARTITION BY that stands for EXCLUDE until this rule runs. The binder removes all other constant keys.
pub(crate) fn mark_exclusion(exclusion: Exclusion) -> Expr {
    lit(exclusion.get_name())
}

pub(crate) fn find_exclusion(call: &WindowFunctionParams) -> Option<Exclusion> {
    Exclusion::parse(call.partition_by.first()?.as_literal()?.try_as_str()??)
}

/// The analyzer rule. It runs after type coercion, and before the session's time zone is applied.
#[derive(Debug)]
pub(crate) struct RecomputeFrames;

impl AnalyzerRule for RecomputeFrames {
    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        let has_zone = find_session_zone(config).is_some();
        let replaced = plan.transform_up_with_subqueries(|node| {
            let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
            let schema = window.input.schema().clone();
            rewrite_keeping_names(node, &mut |expr| {
                expr.transform_up(rewriter(&mut |expr| match expr {
                    Expr::WindowFunction(call) if needs_recomputing(&call, &schema, has_zone)? => {
                        recompute(*call, &schema).map(Transformed::yes)
                    }
                    expr => Ok(Transformed::no(expr)),
                }))
            })
        })?;
        Ok(replaced.data)
    }

    fn name(&self) -> &str {
        "recompute_frames"
    }
}

fn needs_recomputing(call: &WindowFunction, schema: &DFSchema, has_zone: bool) -> Result<bool> {
    let WindowFunctionParams { args, order_by, window_frame: frame, distinct, .. } = &call.params;
    let is_wrong = match &call.fun {
        WindowFunctionDefinition::AggregateUDF(function) => {
            !frame.start_bound.is_unbounded() && (*distinct || !RETRACTING.contains(&function.name()))
        }
        WindowFunctionDefinition::WindowUDF(_) => args.get(1).is_some_and(|offset| !is_known_count(offset)),
    };

    let is_zoned = match order_by.first() {
        Some(key) if has_zone && has_distance(frame) => {
            matches!(key.expr.get_type(schema)?, DataType::Timestamp(_, Some(_)))
        }
        _ => false,
    };
    let is_infinite = [&frame.start_bound, &frame.end_bound].into_iter().any(has_infinite_offset);
    Ok(is_wrong || is_zoned || is_infinite || is_empty(frame) || find_exclusion(&call.params).is_some())
}

/// Whether an offset is a literal other than NULL, with or without casts.
fn is_known_count(offset: &Expr) -> bool {
    match offset {
        Expr::Cast(cast) => is_known_count(&cast.expr),
        other => other.as_literal().is_some_and(|count| !count.is_null()),
    }
}

fn recompute(call: WindowFunction, schema: &DFSchema) -> Result<Expr> {
    let (_, result) = Expr::from(call.clone()).to_field(schema)?;
    let exclusion = find_exclusion(&call.params);
    let WindowFunctionParams { mut args, mut partition_by, order_by, window_frame, filter, null_treatment, distinct } =
        call.params;
    partition_by.drain(..usize::from(exclusion.is_some()));
    let own_arguments = args.len();
    let mut condition = filter.map_or_else(|| lit(true), |filter| filter.is_true());
    if let (Some(NullTreatment::IgnoreNulls), Some(value)) = (null_treatment, args.first()) {
        condition = condition.and(value.clone().is_not_null());
    }
    args.push(condition);
    match &order_by[..] {
        [key] if has_distance(&window_frame) => {
            args.extend(list_range_ends(key, &window_frame, schema)?);
        }
        keys => args.extend(keys.iter().map(|key| key.expr.clone())),
    }
    args[own_arguments..].iter_mut().for_each(|key| normalize_key(key, schema));
    let order = order_by.iter().map(|key| SortOptions::new(!key.asc, key.nulls_first)).collect();
    let frame = Frame { bounds: window_frame, exclusion, order };
    let function = Recomputed::new(call.fun, own_arguments, distinct, frame, result);
    let mut replaced = WindowFunction::new(Arc::new(WindowUDF::new_from_impl(function)), args);
    replaced.params.partition_by = partition_by;
    replaced.params.order_by = order_by;
    replaced.params.window_frame = WindowFrame::new(None);
    Ok(replaced.into())
}

/// The sort key, and the values at which each row's frame begins and ends. All have a type that cannot overflow.
fn list_range_ends(key: &SortExpr, frame: &WindowFrame, schema: &DFSchema) -> Result<[Expr; 3]> {
    let wide = match key.expr.get_type(schema)? {
        DataType::Decimal128(_, scale) => DataType::Decimal128(38, scale),
        integer if integer.is_integer() => DataType::Decimal128(38, 0),
        other => other,
    };
    let value = cast(key.expr.clone(), wide.clone());
    let [start, end] =
        [(&frame.start_bound, !key.asc), (&frame.end_bound, key.asc)].map(|(bound, is_upper)| -> Result<Expr> {
            let (distance, is_added) = match bound {
                WindowFrameBound::Preceding(distance) if !distance.is_null() => (distance, !key.asc),
                WindowFrameBound::Following(distance) if !distance.is_null() => (distance, key.asc),
                _ => return Ok(value.clone()),
            };
            let distance = lit(if wide.is_numeric() { distance.cast_to(&wide)? } else { distance.clone() });
            let edge = cast(if is_added { value.clone() + distance } else { value.clone() - distance }, wide.clone());
            if !has_infinite_offset(bound) {
                return Ok(edge);
            }
            // Where two infinities cancel each other out, the frame has no edge.
            let make_infinity = |is_positive: bool| lit(if is_positive { f64::INFINITY } else { f64::NEG_INFINITY });
            when(value.clone().eq(make_infinity(!is_added)), make_infinity(is_upper)).otherwise(edge)
        });
    Ok([value, start?, end?])
}

fn has_infinite_offset(bound: &WindowFrameBound) -> bool {
    let (WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset)) = bound else { return false };
    *offset == ScalarValue::Float64(Some(f64::INFINITY))
}

/// Whether a frame ends before it begins, as `BETWEEN 1 PRECEDING AND 2 PRECEDING` does.
fn is_empty(frame: &WindowFrame) -> bool {
    match (&frame.start_bound, &frame.end_bound) {
        (WindowFrameBound::Preceding(start), WindowFrameBound::Preceding(end)) => !start.is_null() && start < end,
        (WindowFrameBound::Following(start), WindowFrameBound::Following(end)) => !end.is_null() && start > end,
        _ => false,
    }
}

/// Whether it is RANGE with an offset.
fn has_distance(frame: &WindowFrame) -> bool {
    let is_offset = |bound: &WindowFrameBound| !bound.is_unbounded() && *bound != WindowFrameBound::CurrentRow;
    frame.units == WindowFrameUnits::Range && (is_offset(&frame.start_bound) || is_offset(&frame.end_bound))
}
