//! A client that fails over between the gateways of a mesh. Replies list the gateways that accept the ticket. When the
//! current gateway is lost, the client redeems the ticket at another one, which continues after the rows already
//! received; the reader only notices a pause.
//!
//! Without `resumable` in its options, it learns of no gateways from statements, and a connection lost while rows are
//! read ends the statement.
//!
//! A single address may be that of a load balancer, so the client connects to it again if its server stops or is lost.
//!
//! If two servers are lost while they run the same statement, it is not sent to a third, because it may have crashed
//! them. Servers that refuse the statement, shut down or cannot be reached do not count.
//!
//! INVARIANT: if the token was sent to the first gateway over TLS, it is sent to others over TLS only; otherwise it is
//! never sent to a gateway on another machine unless the caller named that gateway. Rows are returned only together
//! with the gateway's resume point for them, so the next gateway always continues exactly after the returned rows.

mod reading;
mod stagger;

use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use arrow_flight::{FlightInfo, PollInfo, Ticket};
use futures::{StreamExt, stream};
use greylag_protocol::{
    Backoff, ErrorCode, MeshError, QueryId, Result,
    statement::{AdminCall, AdminReply, SessionOptions},
};
use parking_lot::Mutex;

use self::reading::Reading;
use crate::{
    address::GatewayAddress,
    client::{Access, Answer, Client, Cookies, is_lost_with_call, schema_of, statement_ticket, ticket_of},
    job_handle::JobHandle,
    wire::FAILOVER_HEADER,
};

/// How long a client looks for a gateway that can continue, counted from the last row received.
pub const FAILOVER_MAX: Duration = Duration::from_secs(30);
/// Extra time before the client reports a timeout itself: a healthy gateway reports it first.
const LATE_MAX: Duration = Duration::from_secs(1);
/// A statement is not retried after this many servers were lost with it.
const SERVERS_LOST_MAX: u32 = 2;
/// Pauses after all gateways have been tried.
const PAUSE: Backoff = Backoff { min: Duration::from_millis(50), max: Duration::from_millis(800) };
/// How long a gateway has to answer a new connection before the next one is tried beside it.
const STAGGER: Backoff = Backoff { min: Duration::from_millis(500), max: Duration::from_secs(8) };
/// How often a call is repeated at the only address that is known.
const RECONNECTS_MAX: usize = 3;
/// Maximum number of remembered gateways.
const GATEWAYS_MAX: usize = 64;

/// A connection to any available gateway. Clones share it.
#[derive(Clone)]
pub struct FailoverClient {
    shared: Arc<Shared>,
}

struct Shared {
    access: Access,
    options: SessionOptions,
    /// The first one is in use.
    gateways: Mutex<Vec<GatewayAddress>>,
    /// Whether all of them use TLS.
    tls: bool,
    current: Mutex<Option<Client>>,
    /// Set after a server was lost. Others may be gone as well, so a server must respond before it gets the statement.
    /// Otherwise the statement would be blamed for servers that never received it.
    doubtful: AtomicBool,
    /// The session cookie, shared by all gateways.
    cookies: Cookies,
}

impl FailoverClient {
    /// `gateways` are `host:port` or any other form that [`GatewayAddress::parse`] accepts; replies add more. GL4013 if
    /// none is reachable.
    pub async fn connect(gateways: Vec<String>, token: &str, options: SessionOptions) -> Result<Self> {
        Self::connect_as(gateways, Access::by_token(token), options).await
    }

    /// If one gateway or `access` uses TLS, all gateways must; GL6001 for an address without it.
    pub async fn connect_as(gateways: Vec<String>, access: Access, options: SessionOptions) -> Result<Self> {
        let some_tls =
            gateways.iter().any(|gateway| GatewayAddress::parse(gateway, false).is_ok_and(|gateway| gateway.is_tls()));
        let tls = access.tls.is_some() || some_tls;
        let gateways =
            gateways.iter().map(|gateway| GatewayAddress::parse(gateway, tls)).collect::<Result<Vec<_>>>()?;
        Self::connect_any(gateways, tls, access, options).await
    }

    async fn connect_any(
        gateways: Vec<GatewayAddress>,
        tls: bool,
        access: Access,
        options: SessionOptions,
    ) -> Result<Self> {
        let shared = Shared {
            access,
            options,
            gateways: Mutex::new(gateways),
            tls,
            current: Mutex::default(),
            doubtful: AtomicBool::new(false),
            cookies: Cookies::default(),
        };
        let client = Self { shared: Arc::new(shared) };
        client.shared.client().await?;
        Ok(client)
    }

    /// Another session with the same gateways and credentials, without what `SET` has changed in this one.
    pub async fn open_session(&self) -> Result<Self> {
        let gateways = self.shared.gateways.lock().clone();
        Self::connect_any(gateways, self.shared.tls, self.shared.access.clone(), self.shared.options.clone()).await
    }

    /// Runs a statement and streams its rows with back-pressure.
    pub async fn query(&self, sql: &str) -> Result<Answer> {
        let deadline = Deadline::of(&self.shared);
        deadline.bound(&self.shared, self.start(sql, deadline)).await
    }

    /// The same with one row of values, which has a column for each placeholder: `?`, or `$1`, `$2`, ...
    pub async fn query_with(&self, sql: &str, parameters: &RecordBatch) -> Result<Answer> {
        let deadline = Deadline::of(&self.shared);
        let started = async {
            let info = self.call_any(|client| async move { client.bind_parameters(sql, parameters).await }).await?;
            if self.shared.options.resumable {
                self.shared.learn(list_locations(&info));
            }
            let Some(ticket) = ticket_of(&info) else { return Answer::empty(&info) };
            self.read(ticket, None, deadline).await
        };
        deadline.bound(&self.shared, started).await
    }

    async fn start(&self, sql: &str, deadline: Deadline) -> Result<Answer> {
        if !greylag_protocol::sql::writes::is_write(sql) {
            return self.read(statement_ticket(sql), None, deadline).await;
        }
        // The mesh commits once for each ticket, however often that is redeemed.
        let info = self.call_any(|client| async move { client.flight_info(sql).await }).await?;
        self.shared.learn(list_locations(&info));
        let Some(ticket) = ticket_of(&info) else { return Answer::empty(&info) };
        self.read(ticket, None, deadline).await
    }

    /// Starts a statement in the background.
    pub async fn submit(&self, sql: &str) -> Result<JobHandle> {
        JobHandle::of(&self.polled(|client| async move { client.submit(sql).await }).await?)
    }

    /// The number of rows of a finished background statement; `None` while it runs. The gateway waits a moment for it
    /// to finish. If its coordinator was lost, the statement restarts at another one.
    pub async fn poll(&self, job: &JobHandle) -> Result<Option<u64>> {
        let poll = self.polled(|client| async move { client.poll(job.descriptor()).await }).await?;
        let rows = poll.info.and_then(|info| u64::try_from(info.total_records).ok());
        Ok(rows.filter(|_| poll.flight_descriptor.is_none()))
    }

    async fn polled<F: Future<Output = Result<PollInfo>>>(&self, ask: impl Fn(Client) -> F) -> Result<PollInfo> {
        let poll = Search::new().ask(&self.shared, ask).await?;
        self.shared.learn(poll.info.iter().flat_map(list_locations));
        Ok(poll)
    }

    /// Streams the rows of a background statement, also while it still runs.
    pub async fn results(&self, job: &JobHandle) -> Result<Answer> {
        let poll = self.polled(|client| async move { client.poll(job.descriptor()).await }).await?;
        let info = poll.info.ok_or_else(|| MeshError::internal("the gateway's reply has no flight info"))?;
        let deadline = Deadline::of(&self.shared);
        let Some(ticket) = ticket_of(&info) else { return Answer::empty(&info) };
        let schema = schema_of(&info)?;
        deadline.bound(&self.shared, self.read(ticket, Some(schema), deadline)).await
    }

    /// Cancels a background statement and deletes its rows. False if no coordinator knows it.
    pub async fn cancel_job(&self, job: &JobHandle) -> Result<bool> {
        self.shared.client().await?.cancel_flight(job.info()).await
    }

    /// Without a schema, that of the first reply counts.
    async fn read(&self, ticket: Ticket, schema: Option<SchemaRef>, deadline: Deadline) -> Result<Answer> {
        let mut reading = Reading::new(self.shared.clone(), ticket, schema);
        let (query, correction) = reading.open(Search::new()).await?;
        let schema = reading.schema().await?;
        let batches = stream::unfold(Some(reading), move |reading| async move {
            let mut reading = reading?;
            let shared = reading.shared.clone();
            match deadline.bound(&shared, reading.next()).await {
                Ok(Some(batch)) => Some((Ok(batch), Some(reading))),
                Ok(None) => None,
                Err(error) => Some((Err(error), None)),
            }
        });
        Ok(Answer { query, schema, batches: batches.boxed(), correction })
    }

    pub async fn admin(&self, call: &AdminCall) -> Result<AdminReply> {
        self.shared.client().await?.admin(call).await
    }

    pub async fn cancel(&self, query: QueryId) -> Result<bool> {
        self.shared.client().await?.cancel(query).await
    }

    pub async fn link_console(&self) -> Result<crate::wire::ConsoleLink> {
        self.shared.client().await?.link_console().await
    }

    /// Makes a call that may be repeated at the first gateway that replies.
    pub(crate) async fn call_any<T, F: Future<Output = Result<T>>>(&self, call: impl Fn(Client) -> F) -> Result<T> {
        Search::new().ask(&self.shared, call).await
    }
}

fn list_locations(info: &FlightInfo) -> impl Iterator<Item = &str> {
    info.endpoint.iter().flat_map(|endpoint| &endpoint.location).map(|location| location.uri.as_str())
}

impl Shared {
    /// The connection in use, or a new one to the first gateway that responds.
    async fn client(&self) -> Result<Client> {
        self.find_client(STAGGER.min).await
    }

    async fn find_client(&self, stagger: Duration) -> Result<Client> {
        if let Some(client) = self.current.lock().clone() {
            return Ok(client);
        }
        let gateways = self.gateways.lock().clone();
        // The kernel accepts connections for a process that hangs, so only a reply shows which gateway to choose.
        let needs_reply = gateways.len() > 1 || self.doubtful.load(Ordering::Relaxed);
        let attempts = gateways.into_iter().map(|gateway| self.open(gateway, needs_reply)).collect();
        let (gateway, client) = stagger::race(attempts, stagger).await?;
        self.doubtful.store(false, Ordering::Relaxed);
        let mut gateways = self.gateways.lock();
        let position = gateways.iter().position(|known| *known == gateway).unwrap_or(0);
        gateways.rotate_left(position);
        *self.current.lock() = Some(client.clone());
        Ok(client)
    }

    async fn open(&self, gateway: GatewayAddress, needs_reply: bool) -> Result<(GatewayAddress, Client)> {
        let mut client = Client::open(&gateway, &self.access, self.cookies.clone()).await?;
        client.set_options(&self.options)?;
        client.set_header(FAILOVER_HEADER, "true")?;
        if needs_reply {
            client.confirm().await?;
        }
        Ok((gateway, client))
    }

    /// Switches to the next gateway.
    fn leave(&self) {
        self.doubtful.store(true, Ordering::Relaxed);
        *self.current.lock() = None;
        let mut gateways = self.gateways.lock();
        if !gateways.is_empty() {
            gateways.rotate_left(1);
        }
    }

    fn learn<'a>(&self, uris: impl Iterator<Item = &'a str>) {
        let mut gateways = self.gateways.lock();
        for uri in uris {
            if let Some(gateway) = GatewayAddress::of_location(uri)
                && gateway.is_tls() == self.tls
                && gateway.is_private()
                && gateways.len() < GATEWAYS_MAX
                && !gateways.contains(&gateway)
            {
                gateways.push(gateway);
            }
        }
    }
}

/// When the client stops waiting for a statement, whether or not a gateway has replied.
#[derive(Clone, Copy)]
struct Deadline(Option<Instant>);

impl Deadline {
    fn of(shared: &Shared) -> Self {
        Self(shared.options.timeout.and_then(|timeout| Instant::now().checked_add(timeout.saturating_add(LATE_MAX))))
    }

    /// GL5002 if the work is not done in time. The next statement then uses another gateway.
    async fn bound<T>(self, shared: &Shared, work: impl Future<Output = Result<T>>) -> Result<T> {
        let Some(at) = self.0 else { return work.await };
        match tokio::time::timeout_at(at.into(), work).await {
            Ok(done) => done,
            Err(_) => {
                shared.leave();
                Err(MeshError::new(ErrorCode::Deadline, "no gateway has replied in time"))
            }
        }
    }
}

/// The search for a gateway that can continue.
struct Search {
    until: Instant,
    tried: usize,
    /// How often all gateways have been tried.
    rounds: u32,
    /// Servers lost with the statement, including earlier searches.
    lost: u32,
    /// Why the only known address was left. It is reported if no other server takes the call there.
    first_error: Option<MeshError>,
}

impl Search {
    fn new() -> Self {
        Self::after(0)
    }

    /// For a statement with which `lost` servers were lost.
    fn after(lost: u32) -> Self {
        Self { until: Instant::now() + FAILOVER_MAX, tried: 0, rounds: 0, lost, first_error: None }
    }

    /// The reply of the first gateway that gives one.
    async fn ask<T, F: Future<Output = Result<T>>>(&mut self, shared: &Shared, ask: impl Fn(Client) -> F) -> Result<T> {
        loop {
            // The delay grows, or gateways that refuse at once would always win against a distant one.
            let asked = match shared.find_client(STAGGER.delay(self.rounds + 1)).await {
                Ok(client) => ask(client).await,
                Err(error) => {
                    // All gateways have been tried, so this round ends with the next step.
                    let gateways = shared.gateways.lock().len().max(1);
                    self.tried += gateways - 1 - self.tried % gateways;
                    Err(error)
                }
            };
            match asked {
                Ok(reply) => return Ok(reply),
                Err(error) => self.next(shared, error).await?,
            }
        }
    }

    /// Switches from the gateway that returned `error` to the next, and pauses once all have been tried. Returns the
    /// error if another gateway would not help.
    async fn next(&mut self, shared: &Shared, error: MeshError) -> Result<()> {
        if is_lost_with_call(&error) {
            self.lost += 1;
            if self.lost >= SERVERS_LOST_MAX {
                // The next statement uses another gateway.
                shared.leave();
                let message = format!("{} servers were lost while running the statement: {}", self.lost, error.message);
                return Err(MeshError { code: ErrorCode::NodesLost, message, ..error });
            }
        }
        let lost = serves_nobody(error.code);
        // Shortly after a node is lost, the mesh may have no leader, policy node or edge.
        let passing = self.tried > 0 && error.is_retryable() && error.code != ErrorCode::ReplayDiffers;
        let gateways = shared.gateways.lock().len();
        if !(lost || passing) || Instant::now() >= self.until {
            return Err(error);
        }
        if gateways < 2 {
            let first_error = self.first_error.get_or_insert_with(|| error.clone());
            let has_left = error.code == ErrorCode::ShuttingDown || is_lost_with_call(&error);
            if !has_left || self.tried >= RECONNECTS_MAX {
                return Err(first_error.clone());
            }
        }
        tracing::info!(%error, "gateway lost; continuing at another");
        shared.leave();
        self.tried += 1;
        if self.tried.is_multiple_of(gateways.max(1)) {
            self.rounds += 1;
            tokio::time::sleep(PAUSE.delay(self.rounds)).await;
        }
        Ok(())
    }
}

/// Whether this gateway's node cannot run any statement now, but another may.
pub fn serves_nobody(code: ErrorCode) -> bool {
    use ErrorCode::{
        AuditUnavailable, ClockSkew, DiskFull, GatewayFull, NoLeader, NoPolicy, PeerUnreachable, ShuttingDown,
    };
    matches!(
        code,
        PeerUnreachable | ShuttingDown | GatewayFull | NoPolicy | NoLeader | ClockSkew | DiskFull | AuditUnavailable
    )
}
