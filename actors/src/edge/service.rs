//! One opened source and the calls on it. Opens the connector on first use and again when the declaration has changed.
//! While opening fails, the number of attempts is limited.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use greylag_cluster::environment::{Cores, LaneClock};
use greylag_macros::outline_futures;
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    messages::{
        capture::{CaptureReply, CaptureRequest},
        write::{WriteReply, WriteRequest},
    },
    resume::ResumePoint,
    schema::SourceSchema,
    source_role::Privileges,
    state::{Role, Source},
    statement::BatchStream,
    versions::{FileRow, Pin, PinRequest},
};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    ping::Pinger,
    stream::{CancelOnDrop, EdgeStream, Format, report_stop},
    withheld::withhold_unsendable,
};
use crate::{
    NodeCtx,
    limits::admission_queue::{AdmissionQueue, Entry, Permit},
    ports::edge::{Basis, Connector, ConnectorQuery, EdgeRows, HeldSnapshot, LocalEdge, LocalSubquery},
    probe::refuse_links,
    sealed::SourceSecrets,
    task::{caught, computed},
};

/// Most sub-queries that wait for a permit at one edge.
const QUEUE_MAX: u64 = 256;
/// Longest wait for a permit, then GL3010. Without this limit, two statements could wait for each other's permits
/// forever.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(5);
/// Time limit for opening a source.
const OPEN_MAX: Duration = Duration::from_secs(15);
/// How long a failure to open is reported again before the next attempt.
const REOPEN_AFTER: Duration = Duration::from_millis(250);

pub struct SourceService {
    ctx: Arc<NodeCtx>,
    source: SourceName,
    queue: AdmissionQueue,
    stop: CancellationToken,
    opened: Mutex<Opened>,
    pinger: Pinger,
}

#[derive(Default)]
struct Opened {
    /// Version of the declaration that the other fields belong to.
    version: u64,
    connector: Option<Arc<dyn Connector>>,
    failed: Option<(Instant, MeshError)>,
}

impl SourceService {
    pub fn new(ctx: Arc<NodeCtx>, source: SourceName, stop: CancellationToken) -> Self {
        let queue = AdmissionQueue::new(
            ctx.bounds.open(
                "limits.edge_subqueries_max",
                source.to_string(),
                ctx.limits.edge_subqueries_max.max(1).into(),
            ),
            ctx.bounds.open("edge.queue_max", source.to_string(), QUEUE_MAX),
        );
        Self { ctx, source, queue, stop, opened: Mutex::default(), pinger: Pinger::default() }
    }

    /// Opens the source ahead of the first call, so that a wrong declaration appears in the log immediately.
    pub async fn warm(&self) {
        if let Err(error) = self.connector().await {
            tracing::warn!(source = %self.source, code = %error.code, "the source cannot be opened yet");
        }
    }

    fn declaration(&self) -> Result<Source> {
        let state = self.ctx.mesh.state();
        let none = || MeshError::new(ErrorCode::NoEdge, format!("`{}` is no longer declared", self.source));
        let source = state.sources.get(&self.source).ok_or_else(none)?;
        // At each call, since an organisation may be able to write to its folders.
        refuse_links(&self.ctx, &source.spec, state.find_organisation(self.source.as_str()))
            .map_err(|error| self.named(error))?;
        Ok(source.clone())
    }

    async fn connector(&self) -> Result<Arc<dyn Connector>> {
        self.open_declared(self.declaration()?).await
    }

    /// GL2009 unless the sub-query has a role exactly if the source asks for one. Without a role it would get the
    /// rights of the account.
    async fn open_for_role(&self, role: Option<&str>) -> Result<Arc<dyn Connector>> {
        let declared = self.declaration()?;
        if declared.spec.has_user_roles() != role.is_some() {
            let message = "the source's option `user_role` has changed since the statement was authorized";
            return Err(MeshError::new(ErrorCode::StaleDecision, message));
        }
        self.open_declared(declared).await
    }

    async fn open_declared(&self, declared: Source) -> Result<Arc<dyn Connector>> {
        let mut opened = self.opened.lock().await;
        if opened.version != declared.version {
            *opened = Opened { version: declared.version, ..Opened::default() };
        }
        if let Some(connector) = &opened.connector {
            return Ok(connector.clone());
        }
        if let Some((at, error)) = &opened.failed
            && at.elapsed() < REOPEN_AFTER
        {
            return Err(error.clone());
        }
        let secrets = SourceSecrets { ctx: &self.ctx, spec: &declared.spec };
        let opening = self.ctx.connectors.open(&declared.spec, &secrets);
        let outcome = timeout(OPEN_MAX, caught("opening a source", opening)).await.unwrap_or_else(|_| {
            let message = format!("the source was not opened within {} s", OPEN_MAX.as_secs());
            Err(MeshError::source_unreachable(message))
        });
        match outcome {
            Ok(connector) => {
                connector.bounds().iter().for_each(|bound| self.ctx.bounds.list(bound));
                opened.connector = Some(connector.clone());
                opened.failed = None;
                Ok(connector)
            }
            Err(error) => {
                let error = self.named(error);
                opened.failed = Some((Instant::now(), error.clone()));
                Err(error)
            }
        }
    }

    async fn permit(&self) -> Result<Permit> {
        let busy = |why: String| MeshError::new(ErrorCode::SourceBusy, why);
        match self.queue.enter() {
            Entry::Admitted(permit) => Ok(permit),
            Entry::Queued(queued) => match timeout(QUEUE_WAIT_MAX, queued.wait()).await {
                Ok(Some(permit)) => Ok(permit),
                Ok(None) => Err(report_stop()),
                Err(_) => Err(busy(format!("no permit became free within {} s", QUEUE_WAIT_MAX.as_secs()))),
            },
            Entry::Refused => Err(busy(format!("{QUEUE_MAX} sub-queries are already waiting for a permit"))),
        }
    }

    /// Starts a sub-query on threads of its own, and charges their processor time to the statement's pool.
    async fn compute_subquery(
        &self,
        connector: Arc<dyn Connector>,
        query: ConnectorQuery,
        basis: Basis,
    ) -> Result<EdgeRows> {
        let lane = Arc::new(OnceLock::<Option<LaneClock>>::new());
        let started = lane.clone();
        let read_lane = move || lane.get().and_then(Option::as_ref).map_or(Duration::ZERO, LaneClock::read);
        let cpu = basis.pool.get_pool().map(|pool| self.ctx.pools.watch_cpu(pool, read_lane));
        let request = async move {
            started.get_or_init(LaneClock::start);
            connector.query_on(query, basis).await
        };
        computed(&self.ctx.computing, Cores::All, "a sub-query", cpu, request).await
    }

    /// Runs a call until it ends, the edge stops or the deadline passes.
    async fn bounded<T>(&self, deadline: Instant, call: impl Future<Output = Result<T>>) -> Result<T> {
        let outcome = tokio::select! {
            biased;
            () = self.stop.cancelled() => Err(report_stop()),
            outcome = caught("a source's connector", call) => outcome,
            () = sleep_until(deadline) => Err(MeshError::new(ErrorCode::Deadline, "the edge call's deadline has passed")),
        };
        outcome.map_err(|error| self.named(error))
    }

    fn named(&self, error: MeshError) -> MeshError {
        error.of_source(self.source.clone()).at_node(self.ctx.node)
    }
}

#[async_trait]
#[outline_futures]
impl LocalEdge for SourceService {
    async fn query(&self, subquery: LocalSubquery) -> Result<EdgeRows> {
        let deadline = Instant::now() + subquery.timeout;
        let cancel = CancelOnDrop::new(self.stop.child_token());
        let token = cancel.token();
        let schema = subquery.schema.clone();
        let is_direct = subquery.basis.is_direct;
        let busy = self.ctx.work.begin(Role::Edge(self.source.clone())).map_err(|error| self.named(error))?;
        let opening = async {
            let permit = self.permit().await?;
            let delay = self.ctx.chaos.faults.lock().find_delay(&self.source, Instant::now());
            if let Some(delay) = delay {
                sleep(delay).await;
            }
            let connector = self.open_for_role(subquery.basis.role.as_deref()).await?;
            let computes = connector.computes();
            let query = ConnectorQuery {
                sql: subquery.sql,
                schema: subquery.schema,
                batch_rows: subquery.batch_rows,
                timeout: deadline.saturating_duration_since(Instant::now()),
                cancel: token,
                label: subquery.label,
            };
            let answer = if computes {
                self.compute_subquery(connector, query, subquery.basis).await
            } else {
                connector.query_on(query, subquery.basis).await
            };
            Ok((permit, answer.map_err(|error| cancel.classify_error(error))?))
        };
        let (permit, answer) = self.bounded(deadline, opening).await?;
        self.pinger.note_answer();
        let owner = (self.source.clone(), self.ctx.node);
        // Rows after the key do not contain the ones already consumed, so nothing is left out.
        let resume = if answer.after_key { ResumePoint::default() } else { subquery.resume };
        let desired = Format { schema, batch_rows: subquery.batch_rows, resume, is_direct };
        let rows = Box::pin(EdgeStream::new(answer.rows, desired, deadline, owner, cancel, (permit, busy)));
        Ok(EdgeRows { rows, ..answer })
    }

    async fn schema(&self, timeout: Duration) -> Result<SourceSchema> {
        let call = async { self.connector().await?.schema().await };
        let mut schema = self.bounded(Instant::now() + timeout, call).await?;
        schema.tables.iter_mut().for_each(withhold_unsendable);
        Ok(schema)
    }

    async fn snapshot(&self, timeout: Duration) -> Result<Option<HeldSnapshot>> {
        // The edge is busy while a statement reads the snapshot.
        let busy = self.ctx.work.begin(Role::Edge(self.source.clone())).map_err(|error| self.named(error))?;
        let call = async { self.connector().await?.snapshot().await };
        let snapshot = self.bounded(Instant::now() + timeout, call).await?;
        Ok(snapshot.map(|HeldSnapshot { shared, held }| HeldSnapshot { shared, held: Box::new((held, busy)) }))
    }

    async fn pin(&self, tables: Vec<PinRequest>, timeout: Duration) -> Result<Vec<Pin>> {
        let call = async { self.connector().await?.pin(tables).await };
        let mut pins = self.bounded(Instant::now() + timeout, call).await?;
        pins.iter_mut().filter_map(|pin| pin.described.as_mut()).for_each(withhold_unsendable);
        Ok(pins)
    }

    async fn list_files(&self, timeout: Duration) -> Result<Vec<FileRow>> {
        let call = async { self.connector().await?.list_files().await };
        self.bounded(Instant::now() + timeout, call).await
    }

    async fn list_privileges(&self, role: &str, timeout: Duration) -> Result<Privileges> {
        let call = async { self.open_for_role(Some(role)).await?.list_privileges(role).await };
        self.bounded(Instant::now() + timeout, call).await
    }

    async fn write(&self, request: WriteRequest, rows: BatchStream, timeout: Duration) -> Result<WriteReply> {
        let call =
            async {
                let (busy, connector) =
                    (self.ctx.work.begin(Role::Edge(self.source.clone()))?, self.connector().await?);
                computed(&self.ctx.computing, Cores::One, "writing", busy, async move {
                    connector.write(request, rows).await
                })
                .await
            };
        self.bounded(Instant::now() + timeout, call).await
    }

    async fn capture(&self, request: CaptureRequest, timeout: Duration) -> Result<(CaptureReply, BatchStream)> {
        let call = async {
            // The rows of a source with `user_role` depend on who reads them, but its former slots still have to go.
            let is_sweep = matches!(request, CaptureRequest::Sweep { .. });
            let connector = if is_sweep { self.connector().await? } else { self.open_for_role(None).await? };
            connector.capture(request, timeout).await
        };
        self.bounded(Instant::now() + timeout, call).await
    }

    async fn ping(&self, timeout: Duration) -> Result<Duration> {
        let call = async {
            let connector = self.connector().await?;
            // A connector gets a new pool with each new credential from Vault.
            connector.bounds().iter().for_each(|bound| self.ctx.bounds.list(bound));
            self.pinger.ping(&*connector).await
        };
        self.bounded(Instant::now() + timeout, call).await
    }
}
