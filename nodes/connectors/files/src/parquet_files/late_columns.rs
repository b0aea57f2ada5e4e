//! Decides whether a scan checks its conditions first, and decodes its other columns only for the rows that remain. That
//! costs time if most rows do remain, or if there is little else to decode.

use std::collections::BTreeSet;

use arrow::datatypes::Schema;
use datafusion::{
    catalog::Session,
    common::Statistics,
    logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, Sort, TableScan},
};
use greylag_engine::{SearchedKeys, find_range, session::files::is_join_key, thresholds::RARE_KEYS_PART_MAX};

use crate::footprint::Footprint;

/// Columns are decoded after the conditions only if they take at least `1 / LATE_PART_MIN` of the bytes that these read.
const LATE_PART_MIN: u64 = 2;

/// When a scan checks its conditions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Filtering {
    /// The conditions only skip row groups and pages, and a filter above the scan checks the rows.
    AfterDecoding,
    /// The scan checks the conditions that read the fewest bytes first. Each decodes only the rows that remain.
    CheapestFirst,
    /// The scan checks the conditions in the order in which they are given. Each decodes only the rows that remain.
    InOrder,
}

/// The columns by which a sub-query sorts its one table, of which it keeps only the first rows. The sort tells the scan
/// its last key so far. Scans find this among the extensions of their configuration.
#[derive(Debug)]
pub(crate) struct TopKeys(Vec<String>);

impl TopKeys {
    pub(crate) fn find(plan: &LogicalPlan) -> Option<Self> {
        let (sort, _) = find_top_sort(plan)?;
        let columns = sort.expr.iter().flat_map(|key| key.expr.column_refs());
        Some(Self(columns.map(|column| column.name.clone()).collect()))
    }
}

/// Returns the sort with a limit and the scan of a sub-query that returns the first rows of one table.
pub(crate) fn find_top_sort(plan: &LogicalPlan) -> Option<(&Sort, &TableScan)> {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::Limit(_) => find_top_sort(plan.inputs()[0]),
        LogicalPlan::Sort(sort) if sort.fetch.is_some() => Some((sort, find_only_table(&sort.input)?)),
        _ => None,
    }
}

fn find_only_table(plan: &LogicalPlan) -> Option<&TableScan> {
    match plan {
        LogicalPlan::Filter(_) | LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {
            find_only_table(plan.inputs()[0])
        }
        LogicalPlan::TableScan(scan) => Some(scan),
        _ => None,
    }
}

/// Decides for a scan of these columns. `footprint` is `None` if no footers have been read in advance.
pub(super) fn should_filter_first(
    state: &dyn Session,
    columns: &Schema,
    conditions: &[Expr],
    footprint: Option<&Footprint>,
) -> bool {
    if conditions.iter().any(leaves_few_rows) {
        return true;
    }
    let top = state.config().get_extension::<TopKeys>();
    if top.is_none() && !conditions.iter().any(names_values) {
        return false;
    }
    let checked = conditions.iter().flat_map(Expr::column_refs).map(|column| &column.name);
    let deciding: BTreeSet<&str> = checked.chain(top.iter().flat_map(|top| &top.0)).map(String::as_str).collect();
    let others = columns.fields().iter().map(|field| field.name().as_str()).filter(|name| !deciding.contains(name));
    match footprint {
        Some(footprint) => footprint.of(others).stored > footprint.of(deciding.iter().copied()).stored / LATE_PART_MIN,
        None => others.count() >= deciding.len(),
    }
}

/// Moves the keys of joins before the other conditions if they keep few rows of a table, and returns whether they do.
/// The rarest come first. Keys of a column with an unknown range count as rare.
pub(super) fn put_rare_keys_first(conditions: &mut [Expr], table: &Schema, statistics: &Statistics) -> bool {
    let estimate_keys = |condition: &Expr| {
        let (column, keys) = SearchedKeys::of_condition(condition)?;
        let known = statistics.column_statistics.get(table.index_of(&column.name).ok()?)?;
        let (least, greatest) = find_range(known)?;
        Some(keys.estimate_part(&(least..=greatest)))
    };
    let estimate_part = |condition: &Expr| match condition {
        Expr::ScalarFunction(call) if is_join_key(&call.func) => estimate_keys(condition).unwrap_or(0.0),
        _ => 1.0,
    };
    let are_rare = conditions.iter().map(estimate_part).product::<f64>() <= RARE_KEYS_PART_MAX;
    if are_rare {
        conditions.sort_by(|one, other| estimate_part(one).total_cmp(&estimate_part(other)));
    }
    are_rare
}

/// Whether a condition is one that most rows of a table do not meet: a number or a day.
fn leaves_few_rows(condition: &Expr) -> bool {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => match (left.as_ref(), right.as_ref()) {
            // A text is often one of a few.
            (Expr::Column(_), Expr::Literal(value, _)) => {
                value.data_type().is_numeric() || value.data_type().is_temporal()
            }
            _ => false,
        },
        _ => false,
    }
}

/// Whether a condition names the values that it keeps, or a part of them. Ranges and exclusions often keep most rows.
fn names_values(condition: &Expr) -> bool {
    match condition {
        Expr::BinaryExpr(BinaryExpr { op: Operator::Eq, .. }) => true,
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => names_values(left) && names_values(right),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => names_values(left) || names_values(right),
        Expr::InList(list) => !list.negated,
        Expr::Like(like) => !like.negated,
        Expr::ScalarFunction(call) => matches!(call.name(), "contains" | "ends_with" | "starts_with"),
        _ => false,
    }
}
