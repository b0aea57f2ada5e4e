//! Wraps a connector, and charges its batches to the node's memory for as long as anything on the node holds them: a
//! queue, a transfer, or a replay buffer.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{StreamExt, future};
use greylag_engine::NodeMemory;
use greylag_macros::outline_futures;
use greylag_ports::{
    bounds::Bound,
    edge::{Basis, Connector, ConnectorQuery, EdgeRows, HeldSnapshot},
};
use greylag_protocol::{
    Result, SourceName,
    messages::capture::{CaptureReply, CaptureRequest},
    messages::edge::Keyset,
    schema::SourceSchema,
    source_role::Privileges,
    state::PoolMemory,
    statement::BatchStream,
};

pub(crate) struct Metered {
    source: SourceName,
    connector: Arc<dyn Connector>,
    memory: NodeMemory,
}

impl Metered {
    pub(crate) fn over(source: SourceName, connector: Arc<dyn Connector>, memory: NodeMemory) -> Arc<dyn Connector> {
        Arc::new(Self { source, connector, memory })
    }

    /// Ends after the first batch for which there is no room (GL5004).
    fn charged(&self, rows: BatchStream, pool: &PoolMemory) -> BatchStream {
        let memory = self.memory.within_pool(pool).query();
        let source = self.source.clone();
        let charged = rows.map(move |batch| {
            batch.and_then(|batch| memory.hold(batch).map_err(|error| error.of_source(source.clone())))
        });
        let ended = charged.scan(false, |failed, batch| {
            let before = std::mem::replace(failed, *failed || batch.is_err());
            future::ready((!before).then_some(batch))
        });
        Box::pin(ended)
    }
}

#[async_trait]
#[outline_futures]
impl Connector for Metered {
    async fn schema(&self) -> Result<SourceSchema> {
        self.connector.schema().await
    }

    async fn list_privileges(&self, role: &str) -> Result<Privileges> {
        self.connector.list_privileges(role).await
    }

    async fn ping(&self) -> Result<()> {
        self.connector.ping().await
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        self.connector.query(query).await.map(|rows| self.charged(rows, &PoolMemory::default()))
    }

    async fn query_by_key(&self, query: ConnectorQuery, keyset: Keyset) -> Result<EdgeRows> {
        let answer = self.connector.query_by_key(query, keyset).await?;
        Ok(EdgeRows { rows: self.charged(answer.rows, &PoolMemory::default()), ..answer })
    }

    async fn snapshot(&self) -> Result<Option<HeldSnapshot>> {
        self.connector.snapshot().await
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        let pool = basis.pool.clone();
        let answer = self.connector.query_on(query, basis).await?;
        Ok(EdgeRows { rows: self.charged(answer.rows, &pool), ..answer })
    }

    async fn capture(&self, request: CaptureRequest, timeout: Duration) -> Result<(CaptureReply, BatchStream)> {
        let (reply, rows) = self.connector.capture(request, timeout).await?;
        Ok((reply, self.charged(rows, &PoolMemory::default())))
    }

    fn computes(&self) -> bool {
        self.connector.computes()
    }

    fn bounds(&self) -> Vec<Arc<Bound>> {
        self.connector.bounds()
    }
}
