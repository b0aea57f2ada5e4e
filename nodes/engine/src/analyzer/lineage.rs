//! Follows the columns of a bound plan down to the columns of tables that their values are computed from. Columns that
//! only select, join or sort the rows of a query are no origins.

use std::iter::successors;

use datafusion::{
    common::{
        Column, DFSchema, Result,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        Distinct, Expr, ExprSchemable, JoinType, LogicalPlan, RecursiveQuery, TableScan,
        utils::grouping_set_to_exprlist,
    },
};
use greylag_protocol::lineage::{ColumnOrigin, Derivation, Origins, QueryLineage};

use super::{
    chance::selects_by_chance,
    keys::{find_position, has_grouping_sets},
};
use crate::{
    catalog::{SourceTable, name_table},
    sql::semantics::names::as_written,
};

/// Columns that a part of a plan can name besides those of its inputs.
struct Scope<'a> {
    names: Names<'a>,
    columns: &'a [Origins],
    outer: Option<&'a Scope<'a>>,
}

enum Names<'a> {
    /// The columns of the query around a subquery, or of the left side of a lateral join.
    Outer(&'a DFSchema),
    /// The name under which a recursive query reads its own rows.
    WorkTable(&'a str),
}

pub(crate) fn trace_lineage(plan: &LogicalPlan) -> Result<QueryLineage> {
    let mut lineage = QueryLineage::default();
    lineage.names = plan.schema().fields().iter().map(|field| as_written(field).name().clone()).collect();
    lineage.columns = trace_columns(plan, None)?;
    lineage.is_copy = is_copy(plan);
    lineage.literals = (0..lineage.names.len()).filter(|column| is_literal(plan, *column)).collect();
    lineage.selects_by_chance = selects_by_chance(plan)?;
    note_tables(plan, &mut lineage)?;
    Ok(lineage)
}

fn is_copy(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::TableScan(scan) => SourceTable::of(scan.source.as_ref()).is_some(),
        LogicalPlan::SubqueryAlias(alias) => is_copy(&alias.input),
        LogicalPlan::Projection(projection) => {
            let is_column = |expr: &Expr| find_position(expr, projection.input.schema()).is_some();
            projection.expr.iter().all(is_column) && is_copy(&projection.input)
        }
        _ => false,
    }
}

fn is_literal(plan: &LogicalPlan, column: usize) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => {
            projection.expr.get(column).is_some_and(|value| match find_position(value, projection.input.schema()) {
                Some(position) => is_literal(&projection.input, position),
                None => is_bare_constant(value),
            })
        }
        // The binder casts the other rows to the type of the widest.
        LogicalPlan::Values(values) => values.values.iter().any(|row| row.get(column).is_some_and(is_bare_constant)),
        LogicalPlan::Filter(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Union(_) => plan.inputs().into_iter().all(|input| is_literal(input, column)),
        _ => false,
    }
}

fn is_bare_constant(value: &Expr) -> bool {
    match value {
        Expr::Alias(alias) => is_bare_constant(&alias.expr),
        Expr::Negative(positive) => is_bare_constant(positive),
        other => matches!(other, Expr::Literal(constant, _) if !constant.is_null()),
    }
}

fn note_tables(plan: &LogicalPlan, lineage: &mut QueryLineage) -> Result<()> {
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            if let Some(governed) = scan.source.get_logical_plan() {
                note_tables(&governed, lineage)?;
            } else if let Some(table) = SourceTable::of(scan.source.as_ref()) {
                lineage.tables.insert(name_table(table.source(), table.table()));
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

fn trace_columns(plan: &LogicalPlan, outer: Option<&Scope<'_>>) -> Result<Vec<Origins>> {
    let inputs = trace_inputs(plan, outer)?;
    let below = inputs.first().map_or(&[][..], Vec::as_slice);
    let trace_all = |values: Vec<&Expr>, input: &LogicalPlan| -> Result<Vec<Origins>> {
        values.into_iter().map(|value| trace_value(value, input.schema(), below, outer)).collect()
    };
    let mut columns = match plan {
        LogicalPlan::TableScan(scan) => trace_scan(scan, outer)?,
        LogicalPlan::Values(values) => trace_rows(&values.values, outer)?,
        LogicalPlan::Projection(projection) => trace_all(projection.expr.iter().collect(), &projection.input)?,
        LogicalPlan::Distinct(Distinct::On(first)) => trace_all(first.select_expr.iter().collect(), &first.input)?,
        LogicalPlan::Aggregate(aggregate) => {
            let mut columns = trace_all(grouping_set_to_exprlist(&aggregate.group_expr)?, &aggregate.input)?;
            // Grouping sets add a column that numbers them.
            columns.extend(has_grouping_sets(&aggregate.group_expr).then(Origins::new));
            columns.extend(trace_all(aggregate.aggr_expr.iter().collect(), &aggregate.input)?);
            columns
        }
        LogicalPlan::Window(window) => {
            [below, &trace_all(window.window_expr.iter().collect(), &window.input)?].concat()
        }
        LogicalPlan::Join(join) => match join.join_type {
            JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => below.to_vec(),
            JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => {
                inputs.last().cloned().unwrap_or_default()
            }
            _ => inputs.concat(),
        },
        LogicalPlan::Unnest(unnest) => {
            let trace_one = |at: &usize| {
                let is_list = unnest.list_type_columns.iter().any(|(list, _)| list == at);
                let is_unnested = is_list || unnest.struct_type_columns.contains(at);
                derive_all(below.get(*at), if is_unnested { Derivation::Computed } else { Derivation::Copied })
            };
            unnest.dependency_indices.iter().map(trace_one).collect()
        }
        LogicalPlan::Subquery(subquery) => trace_columns(&subquery.subquery, outer)?,
        // Each column of the other nodes has the values that their inputs have at its position.
        _ => {
            let unite = |at: usize| inputs.iter().filter_map(|input| input.get(at)).flatten().cloned().collect();
            (0..plan.schema().fields().len()).map(unite).collect()
        }
    };
    columns.resize_with(plan.schema().fields().len(), Origins::new);
    Ok(columns)
}

fn trace_inputs(plan: &LogicalPlan, outer: Option<&Scope<'_>>) -> Result<Vec<Vec<Origins>>> {
    match plan {
        LogicalPlan::Join(join) => {
            let left = trace_columns(&join.left, outer)?;
            let scope = Scope { names: Names::Outer(join.left.schema()), columns: &left, outer };
            let right = trace_columns(&join.right, Some(&scope))?;
            Ok(vec![left, right])
        }
        LogicalPlan::RecursiveQuery(query) => Ok(vec![trace_recursion(query, outer)?]),
        _ => plan.inputs().into_iter().map(|input| trace_columns(input, outer)).collect(),
    }
}

/// Each round can move values to other columns, so rounds are traced until one adds no origin.
fn trace_recursion(query: &RecursiveQuery, outer: Option<&Scope<'_>>) -> Result<Vec<Origins>> {
    let mut columns = trace_columns(&query.static_term, outer)?;
    loop {
        let scope = Scope { names: Names::WorkTable(&query.name), columns: &columns, outer };
        let next = trace_columns(&query.recursive_term, Some(&scope))?;
        if next.iter().zip(&columns).all(|(new, known)| new.is_subset(known)) {
            return Ok(columns);
        }
        columns.iter_mut().zip(next).for_each(|(known, new)| known.extend(new));
    }
}

/// The rows of `VALUES` can have subqueries, and columns of an outer query.
fn trace_rows(rows: &[Vec<Expr>], outer: Option<&Scope<'_>>) -> Result<Vec<Origins>> {
    let no_columns = DFSchema::empty();
    let mut columns = vec![Origins::new(); rows.first().map_or(0, Vec::len)];
    for row in rows {
        for (origins, value) in columns.iter_mut().zip(row) {
            origins.extend(trace_value(value, &no_columns, &[], outer)?);
        }
    }
    Ok(columns)
}

fn trace_scan(scan: &TableScan, outer: Option<&Scope<'_>>) -> Result<Vec<Origins>> {
    if let Some(governed) = scan.source.get_logical_plan() {
        return trace_columns(&governed, None);
    }
    let Some(table) = SourceTable::of(scan.source.as_ref()) else {
        let is_own =
            |scope: &&Scope<'_>| matches!(scope.names, Names::WorkTable(name) if name == scan.table_name.table());
        return Ok(walk_outward(outer).find(is_own).map(|scope| scope.columns.to_vec()).unwrap_or_default());
    };
    let name = name_table(table.source(), table.table());
    let fields = scan.projected_schema.fields().iter();
    Ok(fields.map(|field| [ColumnOrigin::new(name.clone(), field.name(), Derivation::Copied)].into()).collect())
}

fn trace_value(value: &Expr, schema: &DFSchema, columns: &[Origins], outer: Option<&Scope<'_>>) -> Result<Origins> {
    let step = find_derivation(value, schema);
    let scope = Scope { names: Names::Outer(schema), columns, outer };
    let mut origins = Origins::new();
    value.apply(|part| {
        match part {
            Expr::Column(column) => {
                origins.extend(derive_all(schema.maybe_index_of_column(column).and_then(|at| columns.get(at)), step));
            }
            Expr::OuterReferenceColumn(_, column) => origins.extend(derive_all(find_outer(column, outer), step)),
            Expr::ScalarSubquery(query) => {
                origins.extend(derive_all(trace_columns(&query.subquery, Some(&scope))?.first(), step));
            }
            _ => {}
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(origins)
}

fn find_outer<'a>(column: &Column, outer: Option<&'a Scope<'a>>) -> Option<&'a Origins> {
    walk_outward(outer).find_map(|scope| match scope.names {
        Names::Outer(schema) => scope.columns.get(schema.maybe_index_of_column(column)?),
        Names::WorkTable(_) => None,
    })
}

fn walk_outward<'a>(innermost: Option<&'a Scope<'a>>) -> impl Iterator<Item = &'a Scope<'a>> {
    successors(innermost, |scope| scope.outer)
}

fn find_derivation(value: &Expr, schema: &DFSchema) -> Derivation {
    match value {
        Expr::Alias(alias) => find_derivation(&alias.expr, schema),
        Expr::Column(_) | Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_) => Derivation::Copied,
        Expr::AggregateFunction(_) => Derivation::Aggregated,
        Expr::Cast(cast) => {
            let to = cast.field.data_type();
            let keeps_type =
                cast.expr.get_type(schema).is_ok_and(|from| from == *to || (from.is_string() && to.is_string()));
            if keeps_type { find_derivation(&cast.expr, schema) } else { Derivation::Computed }
        }
        _ => Derivation::Computed,
    }
}

fn derive_all(origins: Option<&Origins>, step: Derivation) -> Origins {
    origins.into_iter().flatten().map(|origin| origin.derive(step)).collect()
}
