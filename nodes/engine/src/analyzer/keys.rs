//! Finds sets of columns that have different values in all rows of a bound plan.

use datafusion::{
    common::DFSchema,
    logical_expr::{
        BinaryExpr, Distinct, Expr, Join, JoinType, LogicalPlan, Operator, TableScan, utils::split_conjunction,
    },
};

use crate::catalog::SourceTable;

/// The positions of a key's columns in the schema of a plan.
pub(super) type Key = Vec<usize>;

/// Lists the keys that follow from those of tables and from groups. A plan may have others.
pub(super) fn list_keys(plan: &LogicalPlan) -> Vec<Key> {
    match plan {
        LogicalPlan::TableScan(scan) => list_table_keys(scan),
        LogicalPlan::Projection(projection) => {
            let schema = projection.input.schema();
            let kept: Vec<Option<usize>> = projection.expr.iter().map(|expr| find_position(expr, schema)).collect();
            let project = |key: Key| key.iter().map(|at| kept.iter().position(|kept| *kept == Some(*at))).collect();
            list_keys(&projection.input).into_iter().filter_map(project).collect()
        }
        LogicalPlan::Aggregate(aggregate) if !has_grouping_sets(&aggregate.group_expr) => {
            vec![(0..aggregate.group_expr.len()).collect()]
        }
        LogicalPlan::Join(join) => list_join_keys(join),
        LogicalPlan::Distinct(Distinct::All(_))
        | LogicalPlan::Filter(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Window(_) => plan.inputs().into_iter().flat_map(list_keys).collect(),
        _ => Vec::new(),
    }
}

/// Returns the position of the column that an expression only passes on.
pub(super) fn find_position(expr: &Expr, schema: &DFSchema) -> Option<usize> {
    match expr {
        Expr::Alias(alias) => find_position(&alias.expr, schema),
        Expr::Column(column) => schema.maybe_index_of_column(column),
        _ => None,
    }
}

pub(crate) fn has_grouping_sets(groups: &[Expr]) -> bool {
    groups.iter().any(|group| matches!(group, Expr::GroupingSet(_)))
}

fn list_table_keys(scan: &TableScan) -> Vec<Key> {
    if let Some(plan) = scan.source.get_logical_plan() {
        return list_keys(&plan);
    }
    let Some(table) = SourceTable::of(scan.source.as_ref()).map(SourceTable::table) else { return Vec::new() };
    let declared = [&table.primary_key].into_iter().chain(&table.unique).filter(|key| !key.is_empty());
    let find = |name: &String| scan.projected_schema.index_of_column_by_name(None, name);
    declared.filter_map(|key| key.iter().map(find).collect()).collect()
}

/// A side keeps its keys if each of its rows has at most one partner.
fn list_join_keys(join: &Join) -> Vec<Key> {
    let (left, right) = (join.left.schema(), join.right.schema());
    let mut pairs: Vec<(&Expr, &Expr)> = join.on.iter().map(|(one, other)| (one, other)).collect();
    for condition in join.filter.iter().flat_map(split_conjunction) {
        if let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition {
            pairs.extend([(&**left, &**right), (&**right, &**left)]);
        }
    }
    let positions =
        pairs.into_iter().filter_map(|(one, other)| find_position(one, left).zip(find_position(other, right)));
    let (left_equal, right_equal): (Vec<usize>, Vec<usize>) = positions.unzip();
    let is_covered = |keys: &[Key], equal: &[usize]| keys.iter().any(|key| key.iter().all(|at| equal.contains(at)));

    let (left_keys, right_keys) = (list_keys(&join.left), list_keys(&join.right));
    let mut keys = Vec::new();
    if matches!(join.join_type, JoinType::Inner | JoinType::Left) && is_covered(&right_keys, &right_equal) {
        keys.extend(left_keys.iter().cloned());
    }
    if matches!(join.join_type, JoinType::Inner | JoinType::Right) && is_covered(&left_keys, &left_equal) {
        keys.extend(right_keys.iter().map(|key| key.iter().map(|at| at + left.fields().len()).collect()));
    }
    keys
}
