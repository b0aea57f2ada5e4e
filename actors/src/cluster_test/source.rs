//! A fake source whose edges can be made to fail, and which counts all operations. Every edge returns the rows in its
//! own order, so that mixing the rows of two attempts always gives a wrong result.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Instant,
};

use arrow::{
    array::{Int64Array, RecordBatch, StringArray},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use async_trait::async_trait;
use futures::StreamExt;
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    messages::edge::{Keyset, SharedSnapshot},
    schema::{Dialect, NativeColumn, SourceSchema, TableSchema, WireSchema},
    state::SourceSpec,
    statement::BatchStream,
};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::ports::edge::{Basis, Connector, ConnectorFactory, ConnectorQuery, EdgeRows, HeldSnapshot, Secrets};

/// What an edge does with a sub-query.
#[derive(Debug, Clone)]
pub enum Act {
    /// Fails with this error after this many rows.
    FailAfter(u64, MeshError),
    PanicAfter(u64),
    /// Sends nothing more after this many rows, until the sub-query is cancelled.
    HangAfter(u64),
    /// After this many rows, waits until `FakeSource::lose` is called, and then fails.
    FailWhenTold(u64),
    /// Hangs before the first row.
    HangAtOnce,
    FailAtOnce(MeshError),
    /// Notices the edge's stop before the edge does, after this many rows or before the first.
    SeeStopAfter(Option<u64>),
}

#[derive(Default)]
struct Script {
    /// The next acts of each edge, one per sub-query. Without an act, a sub-query succeeds.
    acts: BTreeMap<usize, VecDeque<Act>>,
    /// Edges in the order in which they were called.
    requested: Vec<usize>,
    cancelled: Vec<Instant>,
}

/// Shared by all edges of a test.
pub struct FakeSource {
    pub rows: u64,
    /// Rows produced so far.
    pub produced: AtomicU64,
    /// Sub-queries in progress.
    pub live: AtomicU64,
    /// Whether all edges return the rows in the same order.
    pub one_order: AtomicBool,
    /// Name of the current state of the data, if the source provides it.
    pub snapshot: Mutex<Option<String>>,
    /// Snapshots in use, each with the edge that holds it.
    pub held: Mutex<BTreeMap<String, usize>>,
    /// Whether a snapshot can be read only at the edge that holds it.
    pub one_by_one: AtomicBool,
    /// Names of the snapshots that sub-queries have read, in order.
    pub read_in: Mutex<Vec<String>>,
    /// How often the schema was read.
    pub described: AtomicU64,
    /// Notified when an edge begins to hang.
    pub hanging: Notify,
    reported: Notify,
    script: Mutex<Script>,
}

impl FakeSource {
    pub fn new(rows: u64) -> Arc<Self> {
        Arc::new(Self {
            rows,
            produced: AtomicU64::new(0),
            live: AtomicU64::new(0),
            one_order: AtomicBool::new(false),
            snapshot: Mutex::default(),
            held: Mutex::default(),
            one_by_one: AtomicBool::new(false),
            read_in: Mutex::default(),
            described: AtomicU64::new(0),
            hanging: Notify::new(),
            reported: Notify::new(),
            script: Mutex::default(),
        })
    }

    pub fn tell(&self, edge: usize, act: Act) {
        self.script.lock().unwrap().acts.entry(edge).or_default().push_back(act);
    }

    /// Removes all acts that have not started.
    pub fn forget(&self) {
        self.script.lock().unwrap().acts.clear();
    }

    /// Makes sub-queries with [`Act::FailWhenTold`] fail now.
    pub fn lose(&self) {
        self.reported.notify_waiters();
    }

    pub fn requested(&self) -> Vec<usize> {
        self.script.lock().unwrap().requested.clone()
    }

    /// Times at which sub-queries were cancelled.
    pub fn cancelled(&self) -> Vec<Instant> {
        self.script.lock().unwrap().cancelled.clone()
    }

    pub fn live(&self) -> u64 {
        self.live.load(Ordering::SeqCst)
    }
}

/// In the SQL of a query by key, precedes the key after which the rows start.
pub const AFTER: &str = "SELECT AFTER ";

pub fn schema() -> SchemaRef {
    Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, false), Field::new("v", DataType::Utf8, true)]))
}

/// The value of column `v` for this key.
pub fn value(k: i64) -> Option<String> {
    (k % 7 != 0).then(|| format!("value {k}"))
}

/// The connector factory of one node.
pub struct FakeConnectors {
    pub edge: usize,
    pub source: Arc<FakeSource>,
}

#[async_trait]
impl ConnectorFactory for FakeConnectors {
    fn kinds(&self) -> Vec<&'static str> {
        vec!["fake"]
    }

    fn validate(&self, spec: &SourceSpec) -> Result<()> {
        match spec.options.contains_key("wrong") {
            true => Err(MeshError::new(ErrorCode::InvalidResource, "option `wrong` is not known")),
            false => Ok(()),
        }
    }

    async fn open(&self, spec: &SourceSpec, _secrets: &dyn Secrets) -> Result<Arc<dyn Connector>> {
        if spec.options.contains_key("closed") {
            return Err(MeshError::new(ErrorCode::SourceUnreachable, "the source is closed"));
        }
        Ok(Arc::new(FakeConnector { name: spec.name.clone(), edge: self.edge, source: self.source.clone() }))
    }
}

struct FakeConnector {
    name: SourceName,
    edge: usize,
    source: Arc<FakeSource>,
}

/// Counts a sub-query as live until dropped.
struct Live(Arc<FakeSource>);

impl Drop for Live {
    fn drop(&mut self) {
        self.0.live.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Holds a snapshot until dropped.
struct Holding(Arc<FakeSource>, String);

impl Drop for Holding {
    fn drop(&mut self) {
        self.0.held.lock().unwrap().remove(&self.1);
    }
}

#[async_trait]
impl Connector for FakeConnector {
    async fn snapshot(&self) -> Result<Option<HeldSnapshot>> {
        let name = uuid::Uuid::new_v4().to_string();
        self.source.held.lock().unwrap().insert(name.clone(), self.edge);
        let held = Box::new(Holding(self.source.clone(), name.clone()));
        let one_by_one = self.source.one_by_one.load(Ordering::SeqCst);
        Ok(Some(HeldSnapshot { shared: SharedSnapshot { name, one_by_one }, held }))
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        if let Some(name) = basis.snapshot {
            let one_by_one = self.source.one_by_one.load(Ordering::SeqCst);
            let holder = self.source.held.lock().unwrap().get(&name).copied();
            if holder.is_none_or(|holder| one_by_one && holder != self.edge) {
                return Err(MeshError::new(ErrorCode::SnapshotLost, "the snapshot is not held"));
            }
            self.source.read_in.lock().unwrap().push(name);
        }
        match basis.keyset {
            Some(keyset) => self.query_by_key(query, keyset).await,
            None => self.query(query).await.map(EdgeRows::plain),
        }
    }

    async fn schema(&self) -> Result<SourceSchema> {
        self.source.described.fetch_add(1, Ordering::SeqCst);
        let native = vec![NativeColumn::default(), NativeColumn::default()];
        let table = TableSchema {
            schema: "main".into(),
            name: "t".into(),
            columns: WireSchema(schema()),
            native,
            primary_key: vec!["k".into()],
            unique: Vec::new(),
            foreign_keys: Vec::new(),
            rows: Some(self.source.rows),
            bytes: None,
            row_groups: None,
            definition: String::new(),
            unsupported: Vec::new(),
            comment: None,
        };
        Ok(SourceSchema {
            source: self.name.clone(),
            kind: "fake".into(),
            dialect: Dialect::Sqlite,
            version: "1".into(),
            default_schema: "main".into(),
            tables: vec![table],
        })
    }

    async fn ping(&self) -> Result<()> {
        Ok(())
    }

    async fn query_by_key(&self, query: ConnectorQuery, keyset: Keyset) -> Result<EdgeRows> {
        let snapshot = self.source.snapshot.lock().unwrap().clone();
        let after = keyset.after.filter(|after| snapshot.as_ref() == Some(&after.snapshot));
        let (after_key, sql) = (after.is_some(), after.map_or(query.sql, |after| after.sql));
        let rows = self.query(ConnectorQuery { sql, ..query }).await?;
        Ok(EdgeRows { rows, snapshot, after_key })
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        let source = self.source.clone();
        let first = query.sql.strip_prefix(AFTER).map_or(0, |key| key.parse::<u64>().unwrap() + 1);
        let act = {
            let mut script = source.script.lock().unwrap();
            script.requested.push(self.edge);
            script.acts.get_mut(&self.edge).and_then(VecDeque::pop_front)
        };
        source.live.fetch_add(1, Ordering::SeqCst);
        let live = Live(source.clone());
        let (watched, cancel) = (source.clone(), query.cancel.clone());
        tokio::spawn(async move {
            cancel.cancelled().await;
            watched.script.lock().unwrap().cancelled.push(Instant::now());
        });
        match &act {
            Some(Act::FailAtOnce(error)) => return Err(error.clone()),
            Some(Act::SeeStopAfter(None)) => return Err(see_stop(&query.cancel)),
            Some(Act::HangAtOnce) => {
                source.hanging.notify_one();
                std::future::pending::<()>().await;
            }
            _ => {}
        }
        // Uses a different batch size than requested.
        let step = (query.batch_rows as u64 * 2 / 3).max(1);
        let edge = if source.one_order.load(Ordering::SeqCst) { 0 } else { self.edge };
        Ok(futures::stream::unfold((first, live), move |(sent, live)| {
            let (source, act, cancel) = (source.clone(), act.clone(), query.cancel.clone());
            async move {
                let until = match &act {
                    Some(Act::FailAfter(rows, _) | Act::PanicAfter(rows) | Act::HangAfter(rows)) => *rows,
                    Some(Act::FailWhenTold(rows) | Act::SeeStopAfter(Some(rows))) => *rows,
                    _ => source.rows,
                };
                if sent == until {
                    return match act {
                        Some(Act::FailAfter(_, error)) => Some((Err(error), (u64::MAX, live))),
                        Some(Act::SeeStopAfter(_)) => Some((Err(see_stop(&cancel)), (u64::MAX, live))),
                        Some(Act::PanicAfter(_)) => panic!("the connector was told to panic"),
                        Some(Act::FailWhenTold(_)) => {
                            let reported = source.reported.notified();
                            source.hanging.notify_one();
                            reported.await;
                            let error = MeshError::new(ErrorCode::SourceUnreachable, "told to fail");
                            Some((Err(error), (u64::MAX, live)))
                        }
                        Some(Act::HangAfter(_)) => {
                            source.hanging.notify_one();
                            std::future::pending().await
                        }
                        _ => None,
                    };
                }
                if sent > source.rows {
                    return None;
                }
                let rows = step.min(until - sent);
                source.produced.fetch_add(rows, Ordering::SeqCst);
                Some((Ok(batch(edge, source.rows, sent, rows)), (sent + rows, live)))
            }
        })
        .boxed())
    }
}

fn see_stop(cancel: &CancellationToken) -> MeshError {
    cancel.cancel();
    MeshError::new(ErrorCode::Cancelled, "the sub-query was cancelled")
}

/// Rows `from..from + rows` in the order of this edge.
pub fn batch(edge: usize, all: u64, from: u64, rows: u64) -> RecordBatch {
    let keys: Vec<i64> = (from..from + rows).map(|n| ((n + edge as u64 * all / 3) % all) as i64).collect();
    let values: StringArray = keys.iter().map(|k| value(*k)).collect();
    RecordBatch::try_new(schema(), vec![Arc::new(Int64Array::from(keys)), Arc::new(values)]).unwrap()
}

pub struct NoSecrets;

impl Secrets for NoSecrets {
    fn resolve(&self, _: &str) -> Result<String> {
        Err(MeshError::new(ErrorCode::InvalidResource, "no secrets in this test"))
    }
}
