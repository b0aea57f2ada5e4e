//! Decides which stages offer the keys of a join, and which sub-queries wait for them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arrow::datatypes::DataType;
use datafusion::{
    common::{JoinSide, Result},
    physical_expr::expressions::Column,
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, coalesce_partitions::CoalescePartitionsExec, joins::HashJoinExec,
        projection::ProjectionExec,
    },
};
use datafusion_distributed::{BroadcastExec, NetworkBoundaryExt};
use greylag_protocol::NodeId;
use serde::{Deserialize, Serialize};

use super::super::{
    estimates::{estimate_rows, filters_groups},
    placement::{Placement, list_own_operators},
};
use crate::{
    execution::{
        dynamic_filter::{JoinKey, find_joined_column, is_integer, list_join_keys, selects},
        edge_scan::EdgeScanExec,
        operators::list_operators,
    },
    thresholds::{KEYS_BYTES_MAX, KEYS_MAX, STAGE_KEYS_MAX},
};

/// One task may have so many times its even share of the keys.
const UNEVEN_FACTOR: usize = 4;

/// The routes of one plan. The encoder of its tasks finds them among the extensions of its configuration.
#[derive(Debug, Default)]
pub(in crate::execution::distributed) struct KeyRoutes {
    /// The offers of each stage, by its number.
    offers: BTreeMap<u32, Vec<KeyOffer>>,
    /// The sources of each sub-query's keys, by its ordinal.
    sources: BTreeMap<u32, Vec<KeySource>>,
}

/// A column of a task's output that others need as keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::execution::distributed) struct KeyOffer {
    pub(super) column: usize,
    pub(super) bytes_max: usize,
}

/// Where a sub-query finds the keys for one of its columns.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::execution::distributed) struct KeySource {
    pub(super) column: usize,
    pub(in crate::execution::distributed) stage: u32,
    pub(super) partition: u32,
    /// The node of each task of the stage. Kept output is read from wherever it is.
    pub(super) nodes: Vec<NodeId>,
    /// How many values the keys have in the table that they come from.
    pub(super) distinct: Option<u64>,
}

/// The stage that computes the build side of a join.
struct BuildStage<'a> {
    plan: &'a Arc<dyn ExecutionPlan>,
    number: usize,
    tasks: usize,
}

impl KeyRoutes {
    /// The stages below `head` have their final numbers.
    pub(in crate::execution::distributed) fn find(
        head: &Arc<dyn ExecutionPlan>,
        placement: &Placement,
    ) -> Result<Self> {
        let mut routes = Self::default();
        for join in list_operators(head).filter_map(|node| node.downcast_ref::<HashJoinExec>()) {
            // The join itself passes its keys to these.
            let own =
                list_own_operators(join.right()).into_iter().filter_map(|node| node.downcast_ref::<EdgeScanExec>());
            let own: BTreeSet<u32> = own.map(|leaf| leaf.scan().ordinal).collect();
            for mut key in list_join_keys(join) {
                let Some((stage, column)) = find_build_stage(join.left(), key.column) else { continue };
                key.column = column;
                key.readers.retain(|(scan, _)| !own.contains(&scan.ordinal));
                if let Some(bytes_max) = limit_keys(&stage, &key, placement)? {
                    routes.add_route(&stage, &key, bytes_max, placement);
                }
            }
        }
        Ok(routes)
    }

    fn add_route(&mut self, stage: &BuildStage<'_>, key: &JoinKey<'_>, bytes_max: usize, placement: &Placement) {
        // A task whose output is kept makes no copies for the readers of a broadcast.
        let root = match stage.plan.downcast_ref::<BroadcastExec>() {
            Some(broadcast) if placement.keeps_output() => broadcast.input(),
            _ => stage.plan,
        };
        let offers = self.offers.entry(stage.number as u32).or_default();
        let share = (bytes_max * UNEVEN_FACTOR / stage.tasks.max(1)).min(bytes_max);
        // Several joins may need the same keys.
        let offer = KeyOffer { column: key.column, bytes_max: share };
        let position = offers.iter().position(|earlier| *earlier == offer).unwrap_or(offers.len());
        if position == offers.len() {
            offers.push(offer);
        }
        let partition = (root.output_partitioning().partition_count() + position) as u32;
        let nodes = placement.place_tasks(stage.plan, stage.number, stage.tasks);
        for (scan, column) in &key.readers {
            let source = KeySource {
                column: *column,
                stage: stage.number as u32,
                partition,
                nodes: nodes.clone(),
                distinct: key.distinct,
            };
            self.sources.entry(scan.ordinal).or_default().push(source);
        }
    }

    pub(in crate::execution::distributed) fn get_offers(&self, stage: u32) -> &[KeyOffer] {
        self.offers.get(&stage).map_or(&[], Vec::as_slice)
    }

    pub(in crate::execution::distributed) fn get_sources(&self, ordinal: u32) -> &[KeySource] {
        self.sources.get(&ordinal).map_or(&[], Vec::as_slice)
    }
}

/// Returns the stage that has all values of a column of a build side, with the column's position there.
///
/// The side may be a join itself, whose own build side then has these values and perhaps more. Only a stage that is read
/// to its end counts: one below a limit or on a probe side might never finish.
fn find_build_stage(side: &Arc<dyn ExecutionPlan>, column: usize) -> Option<(BuildStage<'_>, usize)> {
    if side.fetch().is_some() {
        return None;
    }
    if let Some(merge) = side.downcast_ref::<CoalescePartitionsExec>() {
        return find_build_stage(merge.input(), column);
    }
    if let Some(join) = side.downcast_ref::<HashJoinExec>() {
        let origin = find_joined_column(join, column).filter(|origin| origin.side == JoinSide::Left)?;
        return find_build_stage(join.left(), origin.index);
    }
    if let Some(projection) = side.downcast_ref::<ProjectionExec>() {
        let copied = projection.expr().get(column)?.expr.downcast_ref::<Column>()?;
        return find_build_stage(projection.input(), copied.index());
    }
    let stage = side.as_network_boundary()?.input_stage();
    Some((BuildStage { plan: side.children().pop()?, number: stage.num(), tasks: stage.task_count() }, column))
}

/// Returns the most bytes of keys that a stage may offer, or `None` if they are not worth waiting for.
fn limit_keys(stage: &BuildStage<'_>, key: &JoinKey<'_>, placement: &Placement) -> Result<Option<usize>> {
    let schema = stage.plan.schema();
    let data_type = schema.field(key.column).data_type();
    let is_listed = data_type.is_string() || matches!(data_type, DataType::Decimal128(..) | DataType::Timestamp(..));
    if key.readers.is_empty() || !(is_integer(data_type) || is_listed) {
        return Ok(None);
    }
    // If the build side has all rows of its tables, many keys are probably all there are.
    let may_be_set = is_integer(data_type) && key.readers.iter().any(|(scan, _)| scan.query.accepts_sets());
    let is_selective = selects(stage.plan);
    let is_set = may_be_set && is_selective;
    let keys_max = if is_set { STAGE_KEYS_MAX } else { KEYS_MAX };
    let bytes_max = if is_set { STAGE_KEYS_MAX * size_of::<i64>() } else { KEYS_BYTES_MAX };
    // Estimates of filters are rough, and an offer that is too large costs only its collection.
    let rows_max = if is_selective { keys_max * UNEVEN_FACTOR } else { keys_max };
    let is_unknown = is_set && filters_groups(stage.plan);
    let may_fit = placement.is_forced() || is_unknown || estimate_rows(stage.plan)?.is_none_or(|rows| rows <= rows_max);
    Ok(may_fit.then_some(bytes_max))
}
