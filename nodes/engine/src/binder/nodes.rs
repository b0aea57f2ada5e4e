//! Builds plan nodes from bound expressions. DataFusion finds columns by name, so each node gets distinct names here.

use std::{
    cmp::Ordering,
    collections::{HashMap, HashSet},
    mem,
    sync::Arc,
};

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Column, DFSchema, NullHandling, Result, UnnestOptions,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        Expr, ExprSchemable, Filter, LogicalPlan, LogicalPlanBuilder, SortExpr, Window, WindowUDF,
        expr::WindowFunction,
        utils::{compare_sort_expr, find_window_exprs, group_window_expr_by_sort_keys},
    },
};

use super::scope::NamedColumn;
pub(super) use crate::columns::project;
pub(super) use crate::trees::{drop_repeated_keys, is_literal};
use crate::{
    functions::call::unsupported,
    sql::semantics::names::add_suffix,
    trees::{list_lasting_columns, rewriter},
};

/// The names that the columns of one node have so far.
#[derive(Default)]
pub(super) struct ColumnNames(HashSet<String>);

impl ColumnNames {
    pub(super) fn of(schema: &DFSchema) -> Self {
        Self(schema.fields().iter().map(|field| field.name().clone()).collect())
    }

    /// Takes this name if it is free, and otherwise the name with a suffix.
    pub(super) fn reserve(&mut self, name: &str) -> String {
        let mut free = name.to_owned();
        let mut number = self.0.len();
        while !self.0.insert(free.clone()) {
            number += 1;
            free = add_suffix(name, number);
        }
        free
    }

    /// Gives an aggregate or a window function an alias if another column has its name.
    pub(super) fn name_call(&mut self, call: Expr) -> Expr {
        let own = call.schema_name().to_string();
        let free = self.reserve(&own);
        if free == own { call } else { call.alias(free) }
    }
}

/// Expressions that a node has computed, each with the column that holds it above that node.
pub(super) type Computed = HashMap<Expr, Expr>;

pub(super) fn list_columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

/// The values of a plan's columns, and the plan that they are computed from.
pub(super) fn split_projection(plan: LogicalPlan) -> (Vec<Expr>, LogicalPlan) {
    match plan {
        LogicalPlan::Projection(projection) => (projection.expr, Arc::unwrap_or_clone(projection.input)),
        plan => (list_columns(&plan), plan),
    }
}

pub(super) fn make_one_row() -> Result<LogicalPlan> {
    LogicalPlanBuilder::empty(true).build()
}

pub(super) fn filter_rows(input: LogicalPlan, condition: Option<Expr>) -> Result<LogicalPlan> {
    let Some(condition) = condition else { return Ok(input) };
    Filter::try_new(condition, Arc::new(input)).map(LogicalPlan::Filter)
}

/// Projects values under their names. A name that is taken gets a suffix, which is removed when a result leaves.
pub(super) fn project_named(input: LogicalPlan, outputs: Vec<NamedColumn>) -> Result<LogicalPlan> {
    // Columns of different relations may share a name, so these stay as they are.
    let mut kept: HashSet<&Column> = HashSet::new();
    let is_kept = outputs.iter().map(|output| match &output.value {
        Expr::Column(column) => column.relation.is_some() && column.name == *output.name && kept.insert(column),
        _ => false,
    });
    let is_kept: Vec<bool> = is_kept.collect();
    let mut names = ColumnNames(kept.into_iter().map(|column| column.name.clone()).collect());
    let values = outputs.into_iter().zip(is_kept).map(|(NamedColumn { name, value }, is_kept)| match is_kept {
        true => value,
        false => value.unalias().alias(names.reserve(&name)),
    });
    project(input, values.collect())
}

/// Computes values beside the columns of a plan, and replaces each with its column.
pub(super) fn append_columns(input: LogicalPlan, stem: &str, values: Vec<&mut Expr>) -> Result<LogicalPlan> {
    if values.is_empty() {
        return Ok(input);
    }
    let mut names = ColumnNames::of(input.schema());
    let mut columns: Vec<Expr> = list_lasting_columns(input.schema()).map(|(_, column)| column.into()).collect();
    for value in values {
        let name = names.reserve(&format!("{stem}{}", columns.len()));
        let computed = mem::replace(value, Expr::Column(Column::from_name(&name)));
        columns.push(computed.unalias().alias(name));
    }
    project(input, columns)
}

/// Replaces the parts of an expression that have been computed. A constant is replaced only if it stands alone.
pub(super) fn use_computed(expr: &mut Expr, computed: &Computed) -> Result<()> {
    if let Some(column) = computed.get(expr) {
        expr.clone_from(column);
        return Ok(());
    }
    let replaced = mem::take(expr).transform_down(rewriter(&mut |part| match computed.get(&part) {
        Some(column) if !is_literal(&part) => Ok(Transformed::new(column.clone(), true, TreeNodeRecursion::Jump)),
        _ => Ok(Transformed::no(part)),
    }))?;
    *expr = replaced.data;
    Ok(())
}

/// Within an array or a row, NULL is always the greatest value, but Arrow applies NULLS FIRST or LAST there too. A key
/// that asks for the other order therefore becomes two, of which the first only places the NULL values. So does
/// every row, since DataFusion refuses one as the first key of a window.
pub(super) fn split_nested_keys(keys: Vec<SortExpr>, schema: &DFSchema) -> Vec<SortExpr> {
    let mut order = Vec::with_capacity(keys.len());
    for mut key in keys {
        let has_least_null = key.nulls_first == key.asc;
        let key_type = key.expr.get_type(schema).unwrap_or(DataType::Null);
        if has_least_null && key_type.is_nested() || matches!(key_type, DataType::Struct(_)) {
            order.push(key.expr.clone().is_null().sort(!key.nulls_first, false));
            key.nulls_first = !key.asc;
        }
        order.push(key);
    }
    order
}

/// A call of `row_number` or `rank`.
pub(super) fn number_rows(function: Arc<WindowUDF>, partition_by: Vec<Expr>, order_by: Vec<SortExpr>) -> Expr {
    let mut call = WindowFunction::new(function, Vec::new());
    call.params.partition_by = partition_by;
    call.params.order_by = order_by;
    Expr::from(call)
}

/// Computes the window functions in these expressions, and replaces them with their columns.
pub(super) fn compute_windows(mut plan: LogicalPlan, mut exprs: Vec<&mut Expr>) -> Result<LogicalPlan> {
    let mut calls = find_window_exprs(exprs.iter().map(|expr| &**expr));
    if calls.is_empty() {
        return Ok(plan);
    }
    // Snowflake's CONDITIONAL_TRUE_EVENT may have LAG or LEAD in its argument. The innermost calls come first.
    let is_nested = calls.iter().any(has_nested_window);
    while calls.iter().any(has_nested_window) {
        calls = find_window_exprs(calls.iter().flat_map(unwrap_nesting_window));
    }
    let mut windows = group_window_expr_by_sort_keys(calls)?;
    // A window needs no sort of its own if it follows one whose keys begin with its keys.
    windows.sort_by(|(one, _), (other, _)| {
        let pairs = one.iter().zip(other).map(|((one, _), (other, _))| compare_sort_expr(one, other, plan.schema()));
        pairs.fold(Ordering::Equal, Ordering::then).then(other.len().cmp(&one.len()))
    });
    let mut names = ColumnNames::of(plan.schema());
    let mut computed = Computed::new();
    for (_, calls) in windows {
        let width = plan.schema().fields().len();
        let named = calls.iter().map(|call| names.name_call(call.clone())).collect();
        plan = LogicalPlan::Window(Window::try_new(named, Arc::new(plan))?);
        computed.extend(calls.into_iter().zip(plan.schema().iter().skip(width).map(Expr::from)));
    }
    exprs.iter_mut().try_for_each(|expr| use_computed(expr, &computed))?;
    if is_nested { compute_windows(plan, exprs) } else { Ok(plan) }
}

fn has_nested_window(call: &Expr) -> bool {
    matches!(call, Expr::WindowFunction(call) if call.params.args.iter().any(has_window_function))
}

/// The arguments of a call that has window functions in them, and otherwise the call itself.
fn unwrap_nesting_window(call: &Expr) -> &[Expr] {
    match call {
        Expr::WindowFunction(window) if has_nested_window(call) => &window.params.args,
        _ => std::slice::from_ref(call),
    }
}

/// Makes a row for each element of the lists in `unnest`, and replaces the calls with their columns. Calls side by side
/// advance together, and nested ones run from the inside out.
pub(super) fn expand_sets(mut plan: LogicalPlan, mut exprs: Vec<&mut Expr>) -> Result<LogicalPlan> {
    loop {
        let mut calls = Vec::new();
        for expr in &exprs {
            expr.apply(|part| {
                if let Expr::Unnest(call) = part
                    && !has_set_function(&call.expr)
                    && !calls.contains(call)
                {
                    calls.push(call.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        let Some(first) = calls.first() else { return Ok(plan) };
        if calls.iter().any(|call| call.outer != first.outer) {
            return unsupported("`unnest` beside `unnest_outer`");
        }
        let nulls = if first.outer { NullHandling::PreserveAndExpandEmpty } else { NullHandling::Drop };
        let mut lists: Vec<Expr> = calls.iter().map(|call| Expr::clone(&call.expr)).collect();
        plan = append_columns(plan, "__element", lists.iter_mut().collect())?;
        let columns = lists.iter().filter_map(Expr::try_as_col).cloned().collect();
        let options = UnnestOptions::new().with_null_handling(nulls);
        plan = LogicalPlanBuilder::from(plan).unnest_columns_with_options(columns, options)?.build()?;
        let computed = calls.into_iter().map(Expr::Unnest).zip(lists).collect();
        exprs.iter_mut().try_for_each(|expr| use_computed(expr, &computed))?;
    }
}

pub(super) fn has_aggregate(expr: &Expr) -> bool {
    expr.exists(|part| Ok(matches!(part, Expr::AggregateFunction(_)))).unwrap_or_default()
}

pub(super) fn has_window_function(expr: &Expr) -> bool {
    expr.exists(|part| Ok(matches!(part, Expr::WindowFunction(_)))).unwrap_or_default()
}

pub(super) fn has_set_function(expr: &Expr) -> bool {
    expr.exists(|part| Ok(matches!(part, Expr::Unnest(_)))).unwrap_or_default()
}
