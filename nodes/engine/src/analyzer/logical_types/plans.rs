//! The analyzer rule: follows logical types from the scans up through the nodes of a plan.

use std::sync::Arc;

use datafusion::{
    common::{
        DFSchema, JoinConstraint, JoinType, Result,
        config::ConfigOptions,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{
        Distinct, DistinctOn, Expr, Join, LogicalPlan, Operator, RecursiveQuery, TableScan, Union, Values,
        expr_rewriter::NamePreserver, utils::merge_schema,
    },
    optimizer::AnalyzerRule,
};

use super::{
    calls::rewrite_order,
    expressions::{compare_across, rewrite_expression},
    grouping,
    meanings::Meaning,
    operands::{Scope, make_partition_key, needs_keys, unite_operands},
    texts::describe_text,
};
use crate::{
    catalog::{
        SourceTable,
        logical_type::{LogicalType, Relation, Rules, TypeOperations},
    },
    limits::stop::check,
    trees::rewriter,
};

/// Runs before type coercion, which adds casts that could not be told from those of the statement.
#[derive(Debug)]
pub(crate) struct LogicalTypes;

impl AnalyzerRule for LogicalTypes {
    fn analyze(&self, mut plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        rewrite_plan(&mut plan, None)?;
        Ok(plan)
    }

    fn name(&self) -> &str {
        "logical_types"
    }
}

/// Of the columns of a plan that has not been analyzed.
pub(crate) fn list_result_types(mut plan: LogicalPlan) -> Result<Vec<Option<Arc<LogicalType>>>> {
    Ok(rewrite_plan(&mut plan, None)?.iter().map(Meaning::find_stored_type).collect())
}

/// Returns the meaning of each column. The columns keep their names.
pub(super) fn rewrite_plan(plan: &mut LogicalPlan, outer: Option<&Scope<'_>>) -> Result<Vec<Meaning>> {
    check()?;
    let mut meanings = match plan {
        LogicalPlan::TableScan(scan) => describe_scan(scan, outer),
        LogicalPlan::Join(join) => rewrite_join(join, outer)?,
        LogicalPlan::Union(union) => rewrite_union(union, outer)?,
        LogicalPlan::Values(values) => rewrite_values(values, outer)?,
        LogicalPlan::RecursiveQuery(query) => rewrite_recursion(query, outer)?,
        _ => {
            let mut scope = Scope::new(&Arc::new(DFSchema::empty()), &[], outer);
            let rewritten = std::mem::take(plan).map_children(|mut input| {
                let meanings = rewrite_plan(&mut input, outer)?;
                scope = Scope::new(input.schema(), &meanings, outer);
                Ok(Transformed::yes(input))
            });
            *plan = rewritten?.data;
            rewrite_node(plan, scope)?
        }
    };
    meanings.resize(plan.schema().fields().len(), Meaning::Plain);
    Ok(meanings)
}

/// A node with at most one input, whose columns are in `scope`.
fn rewrite_node(plan: &mut LogicalPlan, scope: Scope<'_>) -> Result<Vec<Meaning>> {
    match plan {
        LogicalPlan::Projection(projection) => return rewrite_columns(&mut projection.expr, &scope),
        LogicalPlan::Aggregate(_) => return grouping::rewrite_aggregate(plan, &scope),
        LogicalPlan::Window(_) => return grouping::rewrite_window(plan, &scope),
        LogicalPlan::Distinct(Distinct::On(distinct)) => return rewrite_distinct_on(distinct, &scope),
        LogicalPlan::Distinct(Distinct::All(_)) => grouping::rewrite_distinct(plan, &scope)?,
        LogicalPlan::Unnest(unnest) => {
            let sources = unnest.dependency_indices.iter();
            return Ok(sources.map(|at| scope.meanings.get(*at).cloned().unwrap_or_default()).collect());
        }
        LogicalPlan::Sort(sort) => {
            let meanings = rewrite_all(sort.expr.iter_mut().map(|key| &mut key.expr), &scope)?;
            rewrite_order(&mut sort.expr, &meanings, &scope.schema)?;
        }
        _ => {
            let rewritten = std::mem::take(plan).map_expressions(rewriter(&mut |mut expr| {
                rewrite_expression(&mut expr, &scope)?;
                Ok(Transformed::yes(expr))
            }));
            *plan = rewritten?.data;
        }
    }
    Ok(scope.meanings)
}

pub(super) fn rewrite_all<'a>(
    exprs: impl IntoIterator<Item = &'a mut Expr>,
    scope: &Scope<'_>,
) -> Result<Vec<Meaning>> {
    exprs.into_iter().map(|expr| rewrite_expression(expr, scope)).collect()
}

fn rewrite_columns(columns: &mut [Expr], scope: &Scope<'_>) -> Result<Vec<Meaning>> {
    let names = NamePreserver::new_for_projection();
    let meanings = columns.iter_mut().map(|column| {
        let name = names.save(column);
        let meaning = rewrite_expression(column, scope)?;
        *column = name.restore(std::mem::take(column));
        Ok(meaning)
    });
    meanings.collect()
}

fn describe_scan(scan: &TableScan, outer: Option<&Scope<'_>>) -> Vec<Meaning> {
    let all: Vec<Meaning> = match SourceTable::of(scan.source.as_ref()) {
        Some(table) => {
            let types = table.logical_types().iter().cloned().enumerate();
            types.map(|(at, of)| of.map_or_else(|| describe_text(table, at), Meaning::Typed)).collect()
        }
        None => {
            let mut scopes = outer.into_iter().flat_map(Scope::walk_outward);
            let recursion = scopes.find(|scope| scope.work_table == Some(scan.table_name.table()));
            recursion.map(|scope| scope.meanings.clone()).unwrap_or_default()
        }
    };
    let meanings = scan.projected_schema.fields().iter().enumerate().map(|(at, field)| {
        match all.get(scan.projection.as_ref().map_or(at, |read| read[at])) {
            Some(Meaning::Plain) | None => Meaning::of_field(field),
            Some(known) => known.clone(),
        }
    });
    meanings.collect()
}

fn rewrite_join(join: &mut Join, outer: Option<&Scope<'_>>) -> Result<Vec<Meaning>> {
    let left = rewrite_plan(Arc::make_mut(&mut join.left), outer)?;
    let left = Scope::new(join.left.schema(), &left, outer);
    // A LATERAL sub-query sees the left side.
    let right = rewrite_plan(Arc::make_mut(&mut join.right), Some(&left))?;
    let right = Scope::new(join.right.schema(), &right, outer);
    for (left_key, right_key) in &mut join.on {
        let meanings = (rewrite_expression(left_key, &left)?, rewrite_expression(right_key, &right)?);
        compare_across(
            ((left_key, &meanings.0), &left.schema),
            ((right_key, &meanings.1), &right.schema),
            Operator::Eq,
        )?;
        // DataFusion expects the keys of USING to be columns.
        if !matches!(left_key, Expr::Column(_)) {
            join.join_constraint = JoinConstraint::On;
        }
    }
    let both = [left.meanings.as_slice(), &right.meanings].concat();
    if let Some(filter) = &mut join.filter {
        let schema = left.schema.join(&right.schema).unwrap_or_else(|_| merge_schema(&[&join.left, &join.right]));
        rewrite_expression(filter, &Scope::new(&Arc::new(schema), &both, outer))?;
    }
    Ok(match join.join_type {
        JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => left.meanings,
        JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => right.meanings,
        _ => both,
    })
}

fn rewrite_union(union: &mut Union, outer: Option<&Scope<'_>>) -> Result<Vec<Meaning>> {
    let meanings = union.inputs.iter_mut().map(|input| rewrite_plan(Arc::make_mut(input), outer));
    let meanings = meanings.collect::<Result<Vec<_>>>()?;
    // Only literals are changed, and only projections have them.
    let mut others = vec![Expr::default(); union.inputs.len()];
    let columns = (0..union.schema.fields().len()).map(|at| {
        let branches = union.inputs.iter_mut().zip(&mut others).map(|(input, other)| match Arc::make_mut(input) {
            LogicalPlan::Projection(projection) => match projection.expr.get_mut(at) {
                Some(Expr::Alias(alias)) => &mut *alias.expr,
                expr => expr.unwrap_or(other),
            },
            _ => other,
        });
        unite_operands(&mut branches.zip(meanings.iter().filter_map(|branch| branch.get(at))).collect::<Vec<_>>())
    });
    columns.collect()
}

fn rewrite_values(values: &mut Values, outer: Option<&Scope<'_>>) -> Result<Vec<Meaning>> {
    let scope = Scope::new(&Arc::new(DFSchema::empty()), &[], outer);
    let columns = (0..values.schema.fields().len()).map(|at| {
        let mut cells: Vec<&mut Expr> = values.values.iter_mut().filter_map(|row| row.get_mut(at)).collect();
        let meanings = rewrite_all(cells.iter_mut().map(|cell| &mut **cell), &scope)?;
        unite_operands(&mut cells.into_iter().zip(&meanings).collect::<Vec<_>>())
    });
    columns.collect()
}

fn rewrite_recursion(query: &mut RecursiveQuery, outer: Option<&Scope<'_>>) -> Result<Vec<Meaning>> {
    let first = rewrite_plan(Arc::make_mut(&mut query.static_term), outer)?;
    let scope = Scope { work_table: Some(&query.name), ..Scope::new(&Arc::new(DFSchema::empty()), &first, outer) };
    let later = rewrite_plan(Arc::make_mut(&mut query.recursive_term), Some(&scope))?;
    let operation = "UNION without ALL in a recursive query";
    for (of, later) in first.iter().zip(&later).filter_map(|(first, later)| Some((first.logical_type()?, later))) {
        if query.is_distinct && needs_keys(of, Relation::Equality, &operation)? {
            return Err(of.refuse_operation(operation));
        }
        let is_text = !matches!(later, Meaning::Typed(_) | Meaning::Untyped);
        if is_text && matches!(of.rules, Rules::Enum(_) | Rules::Network { .. }) {
            return Err(of.refuse_operation("a recursive query that continues with text"));
        }
    }
    Ok(scope.meanings)
}

fn rewrite_distinct_on(distinct: &mut DistinctOn, scope: &Scope<'_>) -> Result<Vec<Meaning>> {
    for key in &mut distinct.on_expr {
        let meaning = rewrite_expression(key, scope)?;
        make_partition_key((key, &meaning), &"DISTINCT ON", &scope.schema)?;
    }
    if let Some(keys) = &mut distinct.sort_expr {
        let meanings = rewrite_all(keys.iter_mut().map(|key| &mut key.expr), scope)?;
        rewrite_order(keys, &meanings, &scope.schema)?;
    }
    let meanings = rewrite_columns(&mut distinct.select_expr, scope)?;
    Ok(Scope::new(&distinct.schema, &meanings, None).meanings)
}
