//! Finds the sub-queries that can use the keys of a join: those below its probe side, in which a column is the join's
//! key. DataFusion has a rule for this, which matches columns by name and therefore cannot be used where two tables
//! have a column of the same name (`workarounds::filters`). Here they are followed by position.

use std::{collections::BTreeMap, sync::Arc};

use arrow::datatypes::Schema;
use datafusion::{
    common::{
        JoinSide, JoinType, NullEquality, Result,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    physical_expr::{
        PhysicalExpr,
        expressions::{CastExpr, Column, DynamicFilterPhysicalExpr, lit},
    },
    physical_plan::{
        ExecutionPlan,
        aggregates::AggregateExec,
        filter::FilterExec,
        joins::{HashJoinExec, utils::build_join_schema},
        projection::ProjectionExec,
    },
};
use datafusion_distributed::NetworkBoundaryExt;

use super::{
    JoinedColumn, KeyFilter,
    build_keys::{BuildKeysExec, is_integer},
};
use crate::{
    analyzer::governed::GuardExec,
    execution::{
        common_tables::CommonScanExec, distributed::staged::StagedExec, edge_scan::EdgeScanExec, hidden::HiddenExec,
    },
    optimizer::workarounds::key_filters::remove_harmful_filters,
    pushdown::{keeps_value, scan::EdgeScan},
};

/// Operators that return rows of their only input unchanged.
const PASSING: [&str; 9] = [
    "BroadcastExec",
    "CoalesceBatchesExec",
    "CoalescePartitionsExec",
    "CooperativeExec",
    "RepartitionExec",
    "SortPreservingMergeExec",
    "ForgetPropertiesExec",
    "BuildKeysExec",
    "SortExec",
];
/// Operators that return the rows of several inputs.
const UNITING: [&str; 3] = ["ChildrenIsolatorUnionExec", "InterleaveExec", "UnionExec"];

/// Has each hash join pass its keys to the sub-queries that it reads second.
pub(crate) fn attach(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let mut filters: BTreeMap<u32, Vec<KeyFilter>> = BTreeMap::new();
    let plan = plan
        .transform_up(|node| {
            let Some(join) = node.downcast_ref::<HashJoinExec>() else { return Ok(Transformed::no(node)) };
            let mut left = BuildKeysExec::new(join.left());
            let found = readers(join, &mut left);
            if found.is_empty() {
                return Ok(Transformed::no(node));
            }
            let keys = join.on().iter().map(|(_, key)| Arc::clone(key)).collect();
            let filter = Arc::new(DynamicFilterPhysicalExpr::new(keys, lit(true)));
            for (ordinal, columns) in found {
                filters.entry(ordinal).or_default().push(KeyFilter { filter: Arc::clone(&filter), columns });
            }
            let inputs = vec![left.build(), Arc::clone(join.right())];
            let join = join.builder().with_new_children(inputs)?.build()?.with_dynamic_filter_expr(filter)?;
            Ok(Transformed::yes(Arc::new(join) as Arc<dyn ExecutionPlan>))
        })
        .data()?;
    if filters.is_empty() {
        return Ok(plan);
    }
    remove_harmful_filters(plan)?
        .transform_up(|node| {
            let Some(scan) = node.downcast_ref::<EdgeScanExec>() else { return Ok(Transformed::no(node)) };
            Ok(match filters.remove(&scan.scan().ordinal) {
                Some(filters) => Transformed::yes(Arc::new(scan.with_filters(filters)) as Arc<dyn ExecutionPlan>),
                None => Transformed::no(node),
            })
        })
        .data()
}

/// A column of a join's build side, with the columns of sub-queries that have to equal it.
pub(crate) struct JoinKey<'a> {
    pub(crate) column: usize,
    /// How many values the column has in its table.
    pub(crate) distinct: Option<u64>,
    pub(crate) readers: Vec<(&'a EdgeScan, usize)>,
}

/// Lists the keys of a join that is cut into stages. The list is empty if a NULL of its probe side may matter.
pub(crate) fn list_join_keys(join: &HashJoinExec) -> Vec<JoinKey<'_>> {
    let (_, only_matches) = join.join_type().on_lr_is_preserved();
    if !only_matches || join.null_aware || join.null_equality() == NullEquality::NullEqualsNull {
        return Vec::new();
    }
    let describe = |(left_key, right_key): &JoinOnPair| {
        let built = left_key.downcast_ref::<Column>()?.index();
        let readers = origins(join.right(), column(right_key, &join.right().schema())?);
        Some(JoinKey { column: built, distinct: distinct(join.left(), built), readers })
    };
    join.on().iter().filter_map(describe).collect()
}

type JoinOnPair = (Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>);

/// A task has no operators below its boundaries. So only the coordinator follows keys into other stages, and it has the
/// keys of all tasks sent there: those of one task would drop rows that others need.
fn passes_keys(plan: &Arc<dyn ExecutionPlan>) -> bool {
    PASSING.contains(&plan.name())
        || plan.is_network_boundary()
        || plan.downcast_ref::<GuardExec>().is_some_and(|guard| !guard.is_sealed)
}

/// Whether a plan leaves out rows of its tables by anything but their keys.
pub(crate) fn selects(plan: &Arc<dyn ExecutionPlan>) -> bool {
    if let Some(scan) = plan.downcast_ref::<EdgeScanExec>() {
        return scan.scan().query.selects();
    }
    // Nothing is known of rows that come from elsewhere.
    let is_remote_stage = plan.is_network_boundary() && plan.children().is_empty();
    let is_elsewhere =
        is_remote_stage || plan.is::<HiddenExec>() || plan.is::<StagedExec>() || plan.is::<CommonScanExec>();
    is_elsewhere || plan.is::<FilterExec>() || plan.fetch().is_some() || plan.children().into_iter().any(selects)
}

/// By ordinal, the sub-queries below the probe side of a join, with the columns that must equal its keys. Has `left`
/// remember the keys for those that accept sets.
fn readers(join: &HashJoinExec, left: &mut BuildKeysExec) -> BTreeMap<u32, Vec<JoinedColumn>> {
    let mut found: BTreeMap<u32, Vec<JoinedColumn>> = BTreeMap::new();
    let (_, only_matches) = join.join_type().on_lr_is_preserved();
    if !only_matches {
        return found;
    }
    // If the build side has all rows of its tables, its keys are probably all there are.
    let selects = selects(join.left());
    for (left_key, key) in join.on() {
        let schema = join.right().schema();
        let Some(joined) = column(key, &schema) else { continue };
        let scans = origins(join.right(), joined);
        let is_remembered = selects
            && is_integer(schema.field(joined).data_type())
            && scans.iter().any(|(scan, _)| scan.query.accepts_sets());
        let seen = is_remembered.then(|| left.remember(left_key));
        let distinct = column(left_key, &join.left().schema()).and_then(|left_key| distinct(join.left(), left_key));
        for (scan, scanned) in scans {
            let seen = seen.clone().filter(|_| scan.query.accepts_sets());
            found.entry(scan.ordinal).or_default().push(JoinedColumn { joined, scanned, seen, distinct });
        }
    }
    found
}

/// How many values a column has in its table.
fn distinct(node: &Arc<dyn ExecutionPlan>, at: usize) -> Option<u64> {
    let known = |(scan, at): (&EdgeScan, usize)| scan.query.columns().get(at)?.distinct;
    origins(node, at).into_iter().filter_map(known).max()
}

/// Lists the columns of sub-queries that a column of an operator equals.
pub(crate) fn origins(node: &Arc<dyn ExecutionPlan>, at: usize) -> Vec<(&EdgeScan, usize)> {
    let mut found = Vec::new();
    follow(node, at, &mut found);
    found
}

/// The scans that a column comes from, with its position there. Rows with other values in this column may be left out
/// of them.
fn follow<'a>(node: &'a Arc<dyn ExecutionPlan>, at: usize, found: &mut Vec<(&'a EdgeScan, usize)>) {
    if node.fetch().is_some() {
        // The first rows would be others.
        return;
    }
    if let Some(scan) = node.downcast_ref::<EdgeScanExec>() {
        if scan.scan().query.accepts_keys(at) {
            found.push((scan.scan().as_ref(), at));
        }
    } else if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        let input = projection.input();
        if let Some(column) = projection.expr().get(at).and_then(|projected| column(&projected.expr, &input.schema())) {
            follow(input, column, found);
        }
    } else if let Some(filter) = node.downcast_ref::<FilterExec>() {
        let column = filter.projection().as_ref().map_or(Some(at), |columns| columns.get(at).copied());
        if let Some(column) = column {
            follow(filter.input(), column, found);
        }
    } else if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
        // Groups with other keys are left out as a whole.
        let groups = aggregate.group_expr();
        let key = groups.is_single().then(|| groups.expr().get(at)).flatten();
        if let Some(column) = key.and_then(|(key, _)| column(key, &aggregate.input().schema())) {
            follow(aggregate.input(), column, found);
        }
    } else if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        follow_join(join, at, found);
    } else if UNITING.contains(&node.name()) || (passes_keys(node) && node.children().len() == 1) {
        node.children().into_iter().for_each(|input| follow(input, at, found));
    }
}

/// Continues on the side of the column, and on the other side if the column is a key of this join too.
fn follow_join<'a>(join: &'a HashJoinExec, at: usize, found: &mut Vec<(&'a EdgeScan, usize)>) {
    let (left, right) = (join.left(), join.right());
    let (_, columns) = build_join_schema(&left.schema(), &right.schema(), join.join_type());
    let joined = join.projection.as_ref().map_or(Some(at), |projection| projection.get(at).copied());
    let Some(column_of) = joined.and_then(|joined| columns.get(joined)) else { return };
    let keeps = match column_of.side {
        JoinSide::Left => matches!(join.join_type(), JoinType::Inner | JoinType::Left | JoinType::LeftSemi),
        JoinSide::Right => matches!(join.join_type(), JoinType::Inner | JoinType::Right | JoinType::RightSemi),
        JoinSide::None => false,
    };
    if !keeps {
        return;
    }
    let (own, other) = if column_of.side == JoinSide::Left { (left, right) } else { (right, left) };
    follow(own, column_of.index, found);
    for (left_key, right_key) in join.on() {
        let (own_key, other_key) =
            if column_of.side == JoinSide::Left { (left_key, right_key) } else { (right_key, left_key) };
        if column(own_key, &own.schema()) == Some(column_of.index)
            && let Some(equal) = column(other_key, &other.schema())
        {
            follow(other, equal, found);
        }
    }
}

/// The column that an expression returns, possibly in a wider type.
pub(super) fn column(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Option<usize> {
    if let Some(column) = expr.downcast_ref::<Column>() {
        return Some(column.index());
    }
    let cast = expr.downcast_ref::<CastExpr>()?;
    let from = cast.expr().data_type(schema).ok()?;
    if keeps_value(&from, cast.cast_type()) { column(cast.expr(), schema) } else { None }
}
