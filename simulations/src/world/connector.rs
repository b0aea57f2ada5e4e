//! What an edge opens in place of a real source. A database behaves as PostgreSQL does, with snapshots; only `postgres`
//! resumes after a key. A lake keeps its versions, and `files` loses a version at each change.

use std::{sync::Arc, time::Duration};

use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::Int64Type,
};
use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_actors::ports::edge::{
    Basis, Connector, ConnectorFactory, ConnectorQuery, EdgeRows, HeldSnapshot, Secrets,
};
use greylag_connectors::KINDS;
use greylag_macros::outline_futures;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::{
        edge::SharedSnapshot,
        write::{WriteReply, WriteRequest, WriteStep},
    },
    schema::{Dialect, SourceSchema},
    state::SourceSpec,
    statement::BatchStream,
    versions::{Pin, PinRequest, parse_snapshot},
};

use super::source::{SimSource, Sources, Version};

const ROUND_TRIP: Duration = Duration::from_millis(2);
/// Sources are slow, so that faults meet running sub-queries: a result takes up to 1.6 s.
const CHUNK_TIME: Duration = Duration::from_millis(100);
const CHUNK_ROWS_MIN: usize = 100;
const CHUNKS_MAX: usize = 16;

pub struct SimConnectors {
    pub sources: Sources,
    pub machine: usize,
}

#[async_trait]
#[outline_futures]
impl ConnectorFactory for SimConnectors {
    fn kinds(&self) -> Vec<&'static str> {
        KINDS.to_vec()
    }

    /// Options say where the real source is, so they are not read.
    fn validate(&self, _: &SourceSpec) -> Result<()> {
        Ok(())
    }

    async fn open(&self, spec: &SourceSpec, _: &dyn Secrets) -> Result<Arc<dyn Connector>> {
        let source = self.sources.get(&spec.name).ok_or_else(|| MeshError::internal("the source is not simulated"))?;
        let connector = SimConnector { source: source.clone(), machine: self.machine };
        connector.ping().await?;
        Ok(Arc::new(connector))
    }
}

struct SimConnector {
    source: Arc<SimSource>,
    machine: usize,
}

#[async_trait]
#[outline_futures]
impl Connector for SimConnector {
    async fn schema(&self) -> Result<SourceSchema> {
        self.ping().await?;
        Ok(self.source.describe(if self.is_database() { Dialect::Postgres } else { Dialect::DataFusion }))
    }

    async fn ping(&self) -> Result<()> {
        let deaths = self.source.health.borrow().deaths;
        await_reply(&self.source, deaths, ROUND_TRIP).await
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        Ok(self.query_on(query, Basis::default()).await?.rows)
    }

    async fn snapshot(&self) -> Result<Option<HeldSnapshot>> {
        self.ping().await?;
        let (version, mut snapshots) = (Arc::new(self.source.get_version()), self.source.snapshots.lock());
        let shared = SharedSnapshot { name: snapshots.len().to_string(), one_by_one: !self.is_postgres() };
        snapshots.push(Arc::downgrade(&version));
        Ok(Some(HeldSnapshot { shared, held: Box::new((version, self.source.connection.clone())) }))
    }

    async fn pin(&self, tables: Vec<PinRequest>) -> Result<Vec<Pin>> {
        self.ping().await?;
        let pin_table = |table: PinRequest| {
            let version = table.version.unwrap_or_else(|| self.source.get_version().to_string());
            Pin { shown: version.clone(), version, is_lasting: self.is_lake(), content: None, described: None }
        };
        Ok(tables.into_iter().map(pin_table).collect())
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        self.ping().await?;
        let is_current =
            |name: &String| (0..self.source.tables.len()).any(|at| self.source.name_definition(at) == *name);
        if !basis.definitions.iter().all(is_current) {
            return Err(MeshError::new(ErrorCode::TablesChanged, "the definition of a table has changed"));
        }
        let lost = || MeshError::new(ErrorCode::SnapshotLost, "the source no longer has the snapshot");
        let version = match &basis.snapshot {
            Some(name) => self.find_snapshot(name).ok_or_else(lost)?,
            None => self.source.get_version(),
        };
        let content = self.is_postgres().then(|| version.to_string());
        let after =
            basis.keyset.and_then(|keyset| keyset.after).filter(|after| Some(&after.snapshot) == content.as_ref());
        let sql = after.as_ref().map_or(&query.sql, |after| &after.sql);
        let rows = self.source.compute_rows(sql, &query.schema, version).await?;
        // The label is `greylag QUERY/...`.
        let id = query.label.split([' ', '/']).nth(1).unwrap_or_default();
        self.source.readers.lock().entry(id.to_owned()).or_default().insert(self.machine);
        Ok(EdgeRows { rows: self.stream_rows(rows), snapshot: content, after_key: after.is_some() })
    }

    async fn write(&self, request: WriteRequest, mut rows: BatchStream) -> Result<WriteReply> {
        let mut values = Vec::new();
        while let Some(batch) = rows.try_next().await? {
            values.extend(batch.column(0).as_primitive::<Int64Type>().values());
        }
        tokio::time::sleep(CHUNK_TIME).await;
        let reply = match request.step {
            WriteStep::Table(step) => self.source.written.lock().take_step(&request.table, step, values),
            step => self.source.stored.lock().take_step(step, values),
        };
        // Time for a fault between a commit and its reply.
        tokio::time::sleep(CHUNK_TIME * 3).await;
        reply
    }
}

impl SimConnector {
    fn is_postgres(&self) -> bool {
        self.source.spec.kind == "postgres"
    }

    fn is_lake(&self) -> bool {
        matches!(self.source.spec.kind.as_str(), "delta" | "iceberg")
    }

    fn is_database(&self) -> bool {
        !self.is_lake() && self.source.spec.kind != "files"
    }

    fn find_snapshot(&self, name: &str) -> Option<Version> {
        if self.is_database() {
            return Some(*self.source.snapshots.lock().get(name.parse::<usize>().ok()?)?.upgrade()?);
        }
        let [_, _, version] = parse_snapshot(name).ok()?.pop()?;
        version.parse().ok().filter(|version| self.is_lake() || *version == self.source.get_version())
    }

    fn stream_rows(&self, rows: RecordBatch) -> BatchStream {
        let (source, deaths) = (self.source.clone(), self.source.health.borrow().deaths);
        let (total, connection) = (rows.num_rows(), source.connection.clone());
        let size = total.div_ceil(CHUNKS_MAX).max(CHUNK_ROWS_MIN);
        let send_chunk = move |offset: usize| {
            let (source, chunk, _open) = (source.clone(), rows.slice(offset, size.min(total - offset)), &connection);
            let time = if offset == 0 { ROUND_TRIP } else { CHUNK_TIME };
            async move { await_reply(&source, deaths, time).await.map(|()| chunk) }
        };
        stream::iter((0..total).step_by(size)).then(send_chunk).boxed()
    }
}

/// Waits while the source stalls. `deaths` is its count from when the connection was opened.
async fn await_reply(source: &SimSource, deaths: u32, time: Duration) -> Result<()> {
    tokio::time::sleep(time).await;
    let mut health = source.health.subscribe();
    match health.wait_for(|health| health.stalls == 0 || health.outages > 0).await {
        Ok(health) if health.outages == 0 && health.deaths == deaths => Ok(()),
        _ => Err(MeshError::source_unreachable("the source has closed the connection")),
    }
}
