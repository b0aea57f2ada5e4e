//! Computes the window functions that relate a row's rank to the size of its partition from those two numbers. A count
//! over a whole partition can spill, and a rank needs no later rows.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{Result, ScalarValue},
    functions_window::{rank::rank_udwf, row_number::row_number_udwf},
    logical_expr::{Expr, LogicalPlan, Projection, Window, cast, expr::WindowFunction, lit, when},
};

use super::windows::{Over, Windows};

#[derive(Clone, Copy)]
enum Relative {
    Tiles(i64),
    PercentRank,
    CumulativeShare,
}

fn find_relative(expr: &Expr) -> Option<(Relative, &WindowFunction)> {
    let call = match expr {
        Expr::Alias(alias) => return find_relative(&alias.expr),
        Expr::WindowFunction(call) if !call.params.order_by.is_empty() => call,
        _ => return None,
    };
    let relative = match (call.fun.name(), &call.params.args[..]) {
        ("ntile", [Expr::Literal(tiles, _)]) => match tiles.cast_to(&DataType::Int64) {
            Ok(ScalarValue::Int64(Some(tiles @ 1..))) => Relative::Tiles(tiles),
            _ => return None,
        },
        ("percent_rank", []) => Relative::PercentRank,
        ("cume_dist", []) => Relative::CumulativeShare,
        _ => return None,
    };
    Some((relative, call))
}

pub(super) fn rewrite_window(window: &Window) -> Result<Option<LogicalPlan>> {
    if !window.window_expr.iter().any(|expr| find_relative(expr).is_some()) {
        return Ok(None);
    }
    let mut windows = Windows { plan: LogicalPlan::clone(&window.input) };
    let others: Vec<Expr> = window.window_expr.iter().filter(|expr| find_relative(expr).is_none()).cloned().collect();
    if !others.is_empty() {
        windows.plan = LogicalPlan::Window(Window::try_new(others, Arc::clone(&window.input))?);
    }
    let mut outputs: Vec<Expr> = window.schema.columns().into_iter().map(Expr::Column).collect();
    for (at, expr) in (window.input.schema().fields().len()..).zip(&window.window_expr) {
        let Some((relative, call)) = find_relative(expr) else { continue };
        let field = window.schema.field(at);
        outputs[at] = cast(compute(relative, call, &mut windows)?, field.data_type().clone()).alias(field.name());
    }
    let projection = Projection::try_new_with_schema(outputs, Arc::new(windows.plan), Arc::clone(&window.schema))?;
    Ok(Some(LogicalPlan::Projection(projection)))
}

fn compute(relative: Relative, call: &WindowFunction, windows: &mut Windows) -> Result<Expr> {
    let over = Over { keys: &call.params.partition_by, order: &call.params.order_by };
    let one = || lit(1_i64);
    let divide = |part: Expr, whole: Expr| cast(part, DataType::Float64) / cast(whole, DataType::Float64);
    let rows = windows.count_all(one(), over)?;
    match relative {
        Relative::CumulativeShare => Ok(divide(windows.count_with_peers(one(), over)?, rows)),
        Relative::PercentRank => {
            let before = windows.number_rows(rank_udwf().into(), over)? - one();
            when(rows.clone().gt(one()), divide(before, rows - one())).otherwise(lit(0.0_f64))
        }
        Relative::Tiles(tiles) => {
            let before = windows.number_rows(row_number_udwf().into(), over)? - one();
            // The first tiles have one row more than the others.
            let short_size = rows.clone() / lit(tiles);
            let long_size = short_size.clone() + one();
            let long_tiles = rows % lit(tiles);
            let is_in_long_tile = before.clone().lt(long_tiles.clone() * long_size.clone());
            Ok(when(is_in_long_tile, before.clone() / long_size).otherwise((before - long_tiles) / short_size)? + one())
        }
    }
}
