//! Reads the keys that all tasks of a stage offer, for the sub-queries of one task.

use std::{collections::BTreeMap, sync::Arc};

use arrow::array::ArrayRef;
use datafusion::common::Result;
use futures::{
    FutureExt, TryStreamExt,
    future::{BoxFuture, try_join_all},
    stream::select_all,
};
use greylag_ports::worker::TaskId;
use greylag_protocol::NodeId;
use tokio::sync::OnceCell;

use super::{super::outputs::Outputs, routes::KeySource};
use crate::{
    error::external,
    execution::dynamic_filter::{RemoteKeys, Required, summarize_keys},
    pushdown::source_query::Keys,
};

pub(in crate::execution::distributed) struct KeyFetcher {
    outputs: Outputs,
    /// The sources of each sub-query's keys, by its ordinal.
    sources: BTreeMap<u32, Vec<KeySource>>,
    /// The parts of a table need the same keys, so each stage and partition is read once. `None` means that no row
    /// can match.
    received: BTreeMap<(u32, u32), OnceCell<Option<Keys>>>,
}

impl KeyFetcher {
    pub(in crate::execution::distributed) fn new(outputs: Outputs, sources: BTreeMap<u32, Vec<KeySource>>) -> Self {
        let received = sources.values().flatten().map(|source| ((source.stage, source.partition), OnceCell::new()));
        Self { outputs, received: received.collect(), sources }
    }

    async fn require_keys(&self, ordinal: u32) -> Result<Required> {
        let mut required = Required::default();
        for source in self.sources.get(&ordinal).into_iter().flatten() {
            let Some(cell) = self.received.get(&(source.stage, source.partition)) else { continue };
            required = match cell.get_or_try_init(|| self.receive_keys(source)).await? {
                Some(keys) => required.and(Required::one(source.column, keys.clone())),
                None => return Ok(Required::NoRows),
            };
        }
        Ok(required)
    }

    async fn receive_keys(&self, source: &KeySource) -> Result<Option<Keys>> {
        let reading = (0..).zip(&source.nodes).map(|(task, node)| self.read_task(source, task, *node));
        let tasks = try_join_all(reading).await.map_err(external)?;
        if tasks.iter().any(Vec::is_empty) {
            return Ok(Some(Keys::default()));
        }
        Ok(summarize_keys(&tasks.concat())?.map(|keys| Keys { distinct: source.distinct, ..keys }))
    }

    async fn read_task(&self, source: &KeySource, task: u32, node: NodeId) -> greylag_protocol::Result<Vec<ArrayRef>> {
        let id = TaskId { stage: source.stage, task };
        let partitions = self.outputs.read_stage(node, id, source.partition..source.partition + 1).await?;
        let batches: Vec<_> = select_all(partitions).try_collect().await?;
        Ok(batches.iter().flat_map(|batch| batch.columns().first()).map(Arc::clone).collect())
    }
}

impl RemoteKeys for KeyFetcher {
    fn has_keys(&self, ordinal: u32) -> bool {
        self.sources.get(&ordinal).is_some_and(|sources| !sources.is_empty())
    }

    fn await_keys(&self, ordinal: u32) -> BoxFuture<'_, Result<Required>> {
        self.require_keys(ordinal).boxed()
    }
}
