//! Finds the sub-queries that can use the keys of a join: those below its probe side, in which a column is the join's
//! key. DataFusion has a rule for this, which matches columns by name and therefore cannot be used where two tables
//! have a column of the same name (`workarounds::filters`). `lineage` follows them by position.

use std::{collections::BTreeMap, sync::Arc};

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    physical_expr::{
        PhysicalExpr,
        expressions::{Column, DynamicFilterPhysicalExpr, lit},
    },
    physical_plan::{ExecutionPlan, filter::FilterExec, joins::HashJoinExec},
};
use datafusion_distributed::NetworkBoundaryExt;

use super::{
    JoinedColumn, KeyFilter,
    build_keys::{BuildKeysExec, is_integer},
    exposure::list_safe_leaves,
    lineage::{find_column, list_leaves, needs_only_matches},
};
use crate::{
    execution::{
        common_tables::CommonScanExec, distributed::staged::StagedExec, edge_scan::EdgeScanExec, hidden::HiddenExec,
    },
    optimizer::workarounds::key_filters::remove_harmful_filters,
    pushdown::scan::EdgeScan,
};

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
    if !needs_only_matches(join) {
        return Vec::new();
    }
    let describe = |(left_key, right_key): &JoinOnPair| {
        let built = left_key.downcast_ref::<Column>()?.index();
        let readers = list_readers(join, find_column(right_key, &join.right().schema())?);
        Some(JoinKey { column: built, distinct: distinct(join.left(), built), readers })
    };
    join.on().iter().filter_map(describe).collect()
}

type JoinOnPair = (Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>);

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
        let Some(joined) = find_column(key, &schema) else { continue };
        let scans = list_readers(join, joined);
        let is_remembered = selects
            && is_integer(schema.field(joined).data_type())
            && scans.iter().any(|(scan, _)| scan.query.accepts_sets());
        let seen = is_remembered.then(|| left.remember(left_key));
        let distinct =
            find_column(left_key, &join.left().schema()).and_then(|left_key| distinct(join.left(), left_key));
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

/// Lists the columns of sub-queries that a column of an operator equals, and that accept keys.
pub(crate) fn origins(node: &Arc<dyn ExecutionPlan>, at: usize) -> Vec<(&EdgeScan, usize)> {
    select_scans(list_leaves(node, at))
}

/// Lists those of the origins of a column of a join's probe side that may get the join's keys.
fn list_readers(join: &HashJoinExec, at: usize) -> Vec<(&EdgeScan, usize)> {
    select_scans(list_safe_leaves(join, at))
}

fn select_scans(leaves: Vec<(&Arc<dyn ExecutionPlan>, usize)>) -> Vec<(&EdgeScan, usize)> {
    let leaves = leaves.into_iter();
    let scans = leaves.filter_map(|(leaf, at)| Some((leaf.downcast_ref::<EdgeScanExec>()?.scan().as_ref(), at)));
    scans.filter(|(scan, at)| scan.query.accepts_keys(*at)).collect()
}
