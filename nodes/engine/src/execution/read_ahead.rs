//! Starts the small build sides of a plan together. A join asks for its probe side only after it has read its build
//! side, so a chain of joins would otherwise wait for one source after the other.
//!
//! The coordinator buffers such a sub-query to its end, so one that is read ahead does not hold a connection of its
//! source while the plan is busy elsewhere.

use arrow::array::RecordBatch;
use datafusion::common::{Result, runtime::SpawnedTask};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use greylag_ports::planner::{SubqueryOpener, SubqueryPlan};
use greylag_protocol::MeshError;

use crate::{error::external, thresholds::READ_AHEAD_BYTES_MAX};

type Batches = BoxStream<'static, Result<RecordBatch>>;

/// Returns whether a sub-query is a small build side, the plan has another build side to read meanwhile, and the source
/// has connections for both.
pub(super) fn is_worth_reading_ahead(
    subquery: &SubqueryPlan,
    all: &[SubqueryPlan],
    opener: &dyn SubqueryOpener,
) -> bool {
    let is_small = subquery.estimate.is_some_and(|estimate| estimate.bytes <= READ_AHEAD_BYTES_MAX);
    let is_other_build_side = |other: &SubqueryPlan| other.blocks_consumer && other.ordinal != subquery.ordinal;
    subquery.blocks_consumer
        && is_small
        && all.iter().any(is_other_build_side)
        && opener.has_spare_connections(&subquery.source)
}

/// Requests the first batch now. An error stays in the stream, so it matters only if the plan needs these rows.
pub(super) fn read_ahead(batches: Batches) -> Batches {
    let task = SpawnedTask::spawn(batches.fuse().into_future());
    let resumed = async move {
        let stopped = |_| external(MeshError::internal("reading a sub-query ahead has stopped"));
        let joined = task.join_unwind().await.map_err(stopped);
        joined.map(|(first, rest)| stream::iter(first).chain(rest))
    };
    stream::once(resumed).try_flatten().boxed()
}
