//! Binds windows and the calls over them. A window that builds on a named one gets that one's partitions and order.

use std::{mem, sync::Arc};

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Result, ScalarValue,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    functions_aggregate::percentile_cont::percentile_cont_udaf,
    logical_expr::{
        Expr, SortExpr, WindowFrame, WindowFrameUnits, WindowFunctionDefinition, WindowUDF, cast,
        expr::{AggregateFunction, AggregateFunctionParams, NullTreatment, WindowFunction},
        lit,
        planner::{ContextProvider, RawAggregateExpr},
        when,
    },
    sql::sqlparser::ast::{Ident, NamedWindowDefinition, NamedWindowExpr, WindowSpec, WindowType},
};

use super::{
    aggregates::ORDER_SENSITIVE,
    calls::Call,
    literals::adopt_type,
    mistakes::{Condition, reject},
    nodes::{is_literal, split_nested_keys},
    scope::{Clause, Window},
    state::Binder,
};
use crate::{
    analyzer::frames::{find_exclusion, mark_exclusion},
    functions::call::unsupported,
    sql::{ast::folded, markers::Exclusion},
    trees::rewriter,
};

/// Window functions that return a value of another row, and so can skip NULLs.
const PICKING: [&str; 5] = ["first_value", "lag", "last_value", "lead", "nth_value"];
/// Window functions without a frame that tell rows apart which sort alike.
const POSITIONAL: [&str; 4] = ["lag", "lead", "ntile", "row_number"];
/// DataFusion gives these functions an unsigned type, which would become a decimal beside other integers.
const RANKING: [&str; 4] = ["dense_rank", "ntile", "rank", "row_number"];

impl Binder<'_> {
    /// Adds the windows of a WINDOW clause to the scope.
    pub(super) fn bind_named_windows(&mut self, definitions: &[NamedWindowDefinition]) -> Result<()> {
        for NamedWindowDefinition(name, definition) in definitions {
            if self.scope.windows.iter().any(|(known, _)| *known == folded(name)) {
                let message = format_args!("window `{}` is defined twice", name.value);
                return reject(Condition::WindowingError, name.span, message);
            }
            let window = self.enter_clause(Clause::Window, |binder| match definition {
                NamedWindowExpr::NamedWindow(other) => binder.copy_named_window(other),
                NamedWindowExpr::WindowSpec(spec) => binder.bind_window(spec, name),
            })?;
            self.scope.windows.push((folded(name), window));
        }
        Ok(())
    }

    fn copy_named_window(&mut self, name: &Ident) -> Result<Window> {
        let Some((_, window)) = self.scope.windows.iter().find(|(known, _)| *known == folded(name)).cloned() else {
            return reject(Condition::UndefinedObject, name.span, format_args!("window `{}` is not known", name.value));
        };
        let mut keys = window.partition_by.iter().chain(window.order_by.iter().map(|key| &key.expr));
        keys.try_for_each(|key| self.copy_expr(key).map(drop))?;
        Ok(window)
    }

    /// `owner` is the name of the window or of its function, where errors point.
    fn bind_window(&mut self, spec: &WindowSpec, owner: &Ident) -> Result<Window> {
        let WindowSpec { window_name, partition_by, order_by, window_frame } = spec;
        let exclusion = partition_by.first().and_then(Exclusion::read_marker);
        let partition_by = &partition_by[usize::from(exclusion.is_some())..];
        let mut window = Window::default();
        if let Some(base) = window_name {
            window = self.copy_named_window(base)?;
            let conflicts = [
                (!partition_by.is_empty(), "PARTITION BY"),
                (!order_by.is_empty() && !window.order_by.is_empty(), "ORDER BY"),
                (window.frame.is_some() && (window_frame.is_some() || !order_by.is_empty()), "frame"),
            ];
            if let Some((_, clause)) = conflicts.iter().find(|(is_conflict, _)| *is_conflict) {
                let message = format_args!("a window that builds on `{}` cannot change its {clause}", base.value);
                return reject(Condition::WindowingError, base.span, message);
            }
        }
        window.partition_by.extend(self.bind_list(partition_by)?.into_iter().filter(|key| !is_literal(key)));
        let keys = self.bind_sort_keys(order_by, &mut Self::bind_expr)?;
        window.order_by.extend(split_nested_keys(keys, &self.get_schema()));
        if let Some(frame) = window_frame {
            window.frame = Some(self.bind_frame(frame, &mut window.order_by, owner.span)?);
            window.exclusion = exclusion;
        }
        Ok(window)
    }

    pub(super) fn bind_window_call(&mut self, call: &Call<'_>, over: &WindowType) -> Result<Expr> {
        if !self.scope.clause.allows_windows() {
            let clause = self.scope.clause.describe();
            let message = format_args!("window function `{}` is not allowed in {clause}", call.name);
            return reject(Condition::WindowingError, call.span, message);
        }
        self.enter_clause(Clause::Window, |binder| {
            let operand_types = binder.operand_types.clone();
            let mut window = match over {
                WindowType::NamedWindow(name) => binder.copy_named_window(name)?,
                WindowType::WindowSpec(spec) => binder.bind_window(spec, &Ident::with_span(call.span, &call.name))?,
            };
            if let Some(first) = window.order_by.first_mut() {
                binder.convert_frame_key(&mut first.expr)?;
            }
            binder.operand_types = operand_types;
            match binder.context.get_window_meta(&call.name) {
                Some(function) => binder.bind_window_function(call, function, window),
                None => binder.bind_moving_aggregate(call, &window),
            }
        })
    }

    fn bind_window_function(&mut self, call: &Call<'_>, function: Arc<WindowUDF>, mut window: Window) -> Result<Expr> {
        call.refuse_aggregate_clauses()?;
        call.refuse_clause(call.null_treatment.is_some() && !PICKING.contains(&function.name()), "IGNORE NULLS")?;
        if !function.name().ends_with("_value") {
            // The other functions see the whole partition, whatever its frame is.
            window.frame = None;
            window.exclusion = None;
        }
        let mut args = self.bind_arguments(call, Some(function.signature()))?;
        match (function.name(), &args[..]) {
            ("ntile", [Expr::Literal(ScalarValue::Null, _)]) => return Ok(lit(ScalarValue::Int64(None))),
            ("ntile", [count]) if count.any_column_refs() => return unsupported("`ntile` with a column as its count"),
            _ => {}
        }
        let default = self.take_default(function.name(), &mut args)?;
        let mut bound = make_window_call(function.into(), args, &window);
        bound.params.null_treatment = call.null_treatment;
        if RANKING.contains(&bound.fun.name()) {
            return Ok(cast(bound.into(), DataType::Int64));
        }
        let Some(default) = default else { return Ok(bound.into()) };
        // `lag(true, n)` is NULL exactly where there is no such row, or where `n` is NULL.
        let mut probe = bound.clone();
        if call.null_treatment != Some(NullTreatment::IgnoreNulls) {
            probe.params.args[0] = lit(true);
        }
        let has_offset = self.copy_expr(&bound.params.args[1])?.is_not_null();
        when(self.copy_expr(&probe.into())?.is_null().and(has_offset), default).otherwise(bound.into())
    }

    /// Removes the default of `lag` or `lead`, unless it is a constant that DataFusion converts without loss.
    fn take_default(&self, function: &str, args: &mut Vec<Expr>) -> Result<Option<Expr>> {
        let ("lag" | "lead", [value, offset, default]) = (function, &args[..]) else { return Ok(None) };
        let value_type = self.derive_type(value)?;
        let fits = match default.as_literal() {
            Some(ScalarValue::Int64(Some(0))) => value_type.is_numeric(),
            Some(ScalarValue::Int64(Some(number))) if value_type == DataType::Int32 => i32::try_from(*number).is_ok(),
            Some(ScalarValue::Utf8(_)) => value_type.is_string(),
            Some(other) => other.data_type() == value_type && !value_type.is_decimal(),
            None => false,
        };
        if fits && matches!(offset.as_literal(), Some(ScalarValue::Int64(Some(_)))) {
            return Ok(None);
        }
        let default = args.pop().filter(|default| default.as_literal() != Some(&ScalarValue::Null));
        Ok(default.map(|default| adopt_type(default, &value_type)))
    }

    /// Plans the aggregate as for a group, and puts each aggregate of that plan over the window.
    fn bind_moving_aggregate(&mut self, call: &Call<'_>, window: &Window) -> Result<Expr> {
        let function = self.make_aggregate(&call.name, Vec::new())?.func;
        let mut parts = self.bind_aggregate_parts(call, function)?;
        // Ours would keep a list of all values for each row.
        if matches!(parts.func.name(), "percentile_cont" | "quantile_cont") {
            parts.func = percentile_cont_udaf();
            if let (Some(key), [_, fraction]) = (parts.order_by.pop(), &mut parts.args[..])
                && !key.asc
            {
                *fraction = lit(1.0_f64) - mem::take(fraction);
            }
        }
        let planned = match self.order_extreme_row(&parts)? {
            Some(order) => self.plan_extreme_row(parts, order)?,
            None => self.plan_aggregate(parts)?,
        };
        let moving = planned.unalias().transform_down(rewriter(&mut |expr| {
            let Expr::AggregateFunction(AggregateFunction { func, params }) = expr else {
                return Ok(Transformed::no(expr));
            };
            let AggregateFunctionParams { args, distinct, filter, order_by, null_treatment } = params;
            if !order_by.is_empty() {
                return unsupported(format_args!("`{}` as a window function with an order of its own", call.name));
            }
            let mut moving = make_window_call(func.into(), args, window);
            moving.params.distinct = distinct;
            moving.params.filter = filter;
            moving.params.null_treatment = null_treatment;
            Ok(Transformed::new(moving.into(), true, TreeNodeRecursion::Jump))
        }))?;
        Ok(moving.data)
    }

    /// An aggregate over a window takes no order. So `min` and `max` compare structs that begin with the row's members,
    /// each after a flag that says whether it is NULL, and end with the row.
    fn plan_extreme_row(&mut self, mut parts: RawAggregateExpr, order: Vec<SortExpr>) -> Result<Expr> {
        let mut fields = Vec::new();
        for key in self.sort_by_members(order)? {
            fields.extend([self.copy_expr(&key.expr)?.is_null(), key.expr]);
        }
        let row_field = lit(format!("c{}", fields.len()));
        let has_row = self.copy_expr(&parts.args[0])?.is_not_null();
        fields.append(&mut parts.args);
        parts.args = vec![when(has_row, self.call_function("struct", fields)?).end()?];
        self.call_function("get_field", vec![self.plan_aggregate(parts)?, row_field])
    }

    /// Gives the order of the input to the windows without ORDER BY whose results show the order of their rows.
    /// Returns whether one of them has all rows in one partition.
    pub(super) fn order_windows(&self, exprs: Vec<&mut Expr>, input_order: &[SortExpr]) -> Result<bool> {
        if input_order.is_empty() {
            return Ok(false);
        }
        let mut orders_all_rows = false;
        for expr in exprs {
            let ordered = mem::take(expr).transform_up(rewriter(&mut |expr| match expr {
                Expr::WindowFunction(mut call) if call.params.order_by.is_empty() && shows_order(&call) => {
                    call.params.order_by = input_order.to_vec();
                    orders_all_rows |= call.params.partition_by.is_empty();
                    Ok(Transformed::yes(Expr::WindowFunction(call)))
                }
                expr => Ok(Transformed::no(expr)),
            }))?;
            *expr = ordered.data;
        }
        Ok(orders_all_rows)
    }
}

fn shows_order(call: &WindowFunction) -> bool {
    let name = call.fun.name();
    let frame = &call.params.window_frame;
    let is_moving = !frame.start_bound.is_unbounded() || !frame.end_bound.is_unbounded();
    // With an order, the rows would no longer all be peers.
    let uses_peers = matches!(find_exclusion(&call.params), Some(Exclusion::Group | Exclusion::Ties));
    (is_moving || POSITIONAL.contains(&name) || ORDER_SENSITIVE.contains(&name)) && !uses_peers
}

fn make_window_call(function: WindowFunctionDefinition, args: Vec<Expr>, window: &Window) -> WindowFunction {
    let Window { partition_by, order_by, frame, exclusion } = window.clone();
    let mut call = WindowFunction::new(function, args);
    call.params.window_frame = match frame {
        Some(frame) if frame.units == WindowFrameUnits::Rows || !order_by.is_empty() => frame,
        // Without an order, all rows are peers, so the frame is the whole partition.
        _ if order_by.is_empty() => WindowFrame::new(None),
        _ => WindowFrame::new(Some(false)),
    };
    call.params.partition_by = exclusion.map(mark_exclusion).into_iter().chain(partition_by).collect();
    call.params.order_by = order_by;
    call
}
