//! A thin client for one gateway, used by the command line, the demo and tests. It speaks plain Flight SQL plus the
//! gateway's own actions, and returns errors as the mesh created them.

use std::{sync::Arc, time::Duration};

use arrow::datatypes::{Schema, SchemaRef};
use arrow_flight::{
    Action, CancelFlightInfoRequest, CancelFlightInfoResult, CancelStatus, Empty, FlightData, FlightDescriptor,
    FlightInfo, PollInfo, SchemaAsIpc, SchemaResult, Ticket,
    decode::{DecodedPayload, FlightDataDecoder, FlightRecordBatchStream},
    error::FlightError,
    flight_service_client::FlightServiceClient,
    sql::{CommandStatementQuery, ProstMessageExt},
};
use futures::{StreamExt, TryStreamExt};
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result,
    partial::{list_missing, set_label},
    statement::{AdminCall, AdminReply, BatchStream, SessionOptions},
    wire::skip_unknown_fields,
};
use parking_lot::Mutex;
use prost::Message;
use tonic::{
    Request,
    metadata::{AsciiMetadataKey, AsciiMetadataValue, MetadataMap},
    transport::{Channel, Endpoint},
};

use crate::{
    address::GatewayAddress,
    deprecated::{explain_unknown_call, needs_ticket},
    status::{CODE, from_status},
    tls::{ClientTls, with_causes},
    wire::{
        ADMIN_ACTION, BATCH_ROWS_HEADER, CACHE_HEADER, CANCEL_ACTION, CLIENT_HEADER, CONSOLE_ACTION, CORRECTION_HEADER,
        ConsoleLink, DELIVERY_HEADER, DIALECT_HEADER, DISTRIBUTION_HEADER, GATEWAYS_HEADER, MESSAGE_BYTES_MAX,
        MISSING_SOURCES_HEADER, PARTIAL_RESULTS_HEADER, QUERY_HEADER, REPAIR_HEADER, REQUEST_BYTES_MAX,
        RESUMABLE_HEADER, RESUME_HEADER, REWRITE_HEADER, STAGE_OUTPUT_HEADER, TIME_ZONE_HEADER, TIMEOUT_HEADER,
        TRACE_HEADER, WIDE_DECIMALS_HEADER, read_correction,
    },
};

/// Time limit for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Further time for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// A gateway that does not respond to pings for this long while a statement runs is considered lost: its process is
/// stopped or the network drops packets.
const GATEWAY_PING: Duration = Duration::from_secs(1);
const GATEWAY_SILENCE_MAX: Duration = Duration::from_secs(2);
/// HTTP/2 flow-control windows: unread bytes per statement and per connection.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// How a client connects and authenticates.
#[derive(Clone, Default)]
pub struct Access {
    /// Bearer token or API key. `None`: the client certificate names the principal.
    pub token: Option<String>,
    /// `Some`: all gateways must use TLS. `None`: the address decides, and TLS trusts the public CAs.
    pub tls: Option<ClientTls>,
}

impl Access {
    pub fn by_token(token: &str) -> Self {
        Self { token: Some(token.to_owned()), tls: None }
    }
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Access").field("shows_token", &self.token.is_some()).field("tls", &self.tls).finish()
    }
}

/// An authenticated connection to one gateway. Clones share it.
#[derive(Clone)]
pub struct Client {
    pub(crate) service: FlightServiceClient<Channel>,
    headers: MetadataMap,
    cookies: Cookies,
}

/// The session cookie, sent with each call. Clones share it.
#[derive(Clone, Default)]
pub struct Cookies(Arc<Mutex<Option<AsciiMetadataValue>>>);

impl Cookies {
    fn keep(&self, headers: &MetadataMap) {
        let pair = |line: &AsciiMetadataValue| line.to_str().ok()?.split(';').next()?.parse().ok();
        if let Some(cookie) = headers.get_all("set-cookie").iter().filter_map(pair).next_back() {
            *self.0.lock() = Some(cookie);
        }
    }

    pub(crate) fn held(&self) -> Option<AsciiMetadataValue> {
        self.0.lock().clone()
    }
}

/// A running statement. Dropping `batches` cancels it.
pub struct Answer {
    /// `None` if the server is not a Greylag gateway.
    pub query: Option<QueryId>,
    pub schema: SchemaRef,
    pub batches: BatchStream,
    /// Set if a model's correction runs in place of the statement.
    pub correction: Option<String>,
}

impl Client {
    /// Connects to `endpoint`, `http://host:port` or any other form that [`GatewayAddress::parse`] accepts. GL4013 if
    /// there is no gateway; the token is checked at the first call.
    pub async fn connect(endpoint: &str, token: &str) -> Result<Self> {
        Self::open(&GatewayAddress::parse(endpoint, false)?, &Access::by_token(token), Cookies::default()).await
    }

    /// Connects with the session of another gateway of the mesh. The server's certificate must match the host in the
    /// address.
    pub async fn open(gateway: &GatewayAddress, access: &Access, cookies: Cookies) -> Result<Self> {
        let mut endpoint = Endpoint::from_shared(gateway.endpoint())
            .map_err(|_| MeshError::invalid_config(format!("`{gateway}` is not a valid gateway address")))?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(GATEWAY_PING)
            .keep_alive_timeout(GATEWAY_SILENCE_MAX)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        if gateway.is_tls() {
            endpoint = access.tls.clone().unwrap_or_default().secure(endpoint).map_err(|error| {
                let why = with_causes(&error);
                MeshError::invalid_config(format!("TLS to `{gateway}` cannot be set up: {why}"))
            })?;
        } else if access.tls.is_some() {
            let message = format!("`{gateway}` is a gateway without TLS, but TLS is required");
            return Err(MeshError::invalid_config(message));
        }
        let unreachable =
            |why: &str| MeshError::peer_unreachable(format!("no gateway reachable at `{gateway}`: {why}"));
        let connected = tokio::time::timeout(CONNECT_TIMEOUT + HANDSHAKE_TIMEOUT, endpoint.connect()).await;
        let connected = connected.map_err(|_| unreachable("the TLS handshake has not ended in time"))?;
        let channel = connected.map_err(|error| unreachable(&explain_connect_error(&error)))?;
        let service = FlightServiceClient::new(channel)
            .max_encoding_message_size(REQUEST_BYTES_MAX)
            .max_decoding_message_size(MESSAGE_BYTES_MAX + (64 << 10));
        let mut client = Self { service, headers: MetadataMap::new(), cookies };
        client.set_header(CLIENT_HEADER, env!("CARGO_PKG_VERSION"))?;
        if let Some(token) = &access.token {
            client.set_header("authorization", &format!("Bearer {token}"))?;
        }
        Ok(client)
    }

    /// Sends a header with every call from now on, such as `greylag-agent-id`.
    pub fn set_header(&mut self, name: &str, value: &str) -> Result<()> {
        let wrong = || MeshError::invalid_config(format!("header `{name}` is not plain text"));
        let key: AsciiMetadataKey = name.parse().map_err(|_| wrong())?;
        let value: AsciiMetadataValue = value.parse().map_err(|_| wrong())?;
        self.headers.insert(key, value);
        Ok(())
    }

    /// Sends these options with every call from now on, overriding the session. Options at their default are left to
    /// the session.
    pub fn set_options(&mut self, options: &SessionOptions) -> Result<()> {
        let usual = SessionOptions::default();
        let timeout = options.timeout.map(|timeout| timeout.as_millis().to_string());
        let delivery = (options.delivery != usual.delivery).then(|| options.delivery.name().to_owned());
        let batch_rows = (options.batch_rows != usual.batch_rows).then(|| options.batch_rows.to_string());
        let resumable = options.resumable.then(|| "true".to_owned());
        for (name, value) in [
            (TIMEOUT_HEADER, timeout),
            (DELIVERY_HEADER, delivery),
            (BATCH_ROWS_HEADER, batch_rows),
            (RESUMABLE_HEADER, resumable),
            (DISTRIBUTION_HEADER, (!options.distribution.is_auto()).then(|| options.distribution.name().to_owned())),
            (STAGE_OUTPUT_HEADER, (!options.stage_output.is_auto()).then(|| options.stage_output.name().to_owned())),
            (DIALECT_HEADER, (!options.dialect.is_native()).then(|| options.dialect.name().to_owned())),
            (REPAIR_HEADER, (!options.repair.is_default()).then(|| options.repair.name().to_owned())),
            (CACHE_HEADER, options.skips_cache.then(|| "false".to_owned())),
            (REWRITE_HEADER, options.skips_rewriting.then(|| "false".to_owned())),
            (PARTIAL_RESULTS_HEADER, options.partial_results.then(|| "true".to_owned())),
            (WIDE_DECIMALS_HEADER, options.wide_decimals.map(|choice| choice.name().to_owned())),
            (TRACE_HEADER, options.trace.map(|parent| parent.to_string())),
            (TIME_ZONE_HEADER, options.time_zone.as_ref().map(|_| options.find_zone().write_setting())),
        ] {
            match value {
                Some(value) => self.set_header(name, &value)?,
                None => drop(self.headers.remove(name)),
            }
        }
        Ok(())
    }

    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        self.request_of(message, self.cookies.held())
    }

    fn request_of<T>(&self, message: T, cookie: Option<AsciiMetadataValue>) -> Request<T> {
        let mut request = Request::new(message);
        *request.metadata_mut() = self.headers.clone();
        if let Some(cookie) = cookie {
            request.metadata_mut().insert("cookie", cookie);
        }
        request
    }

    /// Plans a statement without running it, and returns the info needed to fetch its result. A statement that writes
    /// to a table does run, unless this client has asked for failover.
    pub async fn flight_info(&self, sql: &str) -> Result<FlightInfo> {
        self.request_info(self.request(statement(sql))).await
    }

    pub(crate) async fn request_info(&self, descriptor: Request<FlightDescriptor>) -> Result<FlightInfo> {
        let response = self.service.clone().get_flight_info(descriptor).await.map_err(mesh_error)?;
        self.cookies.keep(response.metadata());
        Ok(response.into_inner())
    }

    /// Starts a statement in the background. The reply contains the descriptor to poll with.
    pub async fn submit(&self, sql: &str) -> Result<PollInfo> {
        self.poll(statement(sql)).await
    }

    /// Polls a statement in the background with the descriptor from the previous poll.
    pub async fn poll(&self, descriptor: FlightDescriptor) -> Result<PollInfo> {
        let request = self.request(descriptor);
        Ok(self.service.clone().poll_flight_info(request).await.map_err(mesh_error)?.into_inner())
    }

    /// Cancels the statements of a flight info. False if none is running.
    pub async fn cancel_flight(&self, info: FlightInfo) -> Result<bool> {
        let body = CancelFlightInfoRequest::new(info).encode_to_vec();
        let action = self.request(Action::new("CancelFlightInfo", body));
        let mut answers = self.service.clone().do_action(action).await.map_err(mesh_error)?.into_inner();
        let answer = answers.message().await.map_err(mesh_error)?.unwrap_or_default();
        let result = CancelFlightInfoResult::decode(&*answer.body).map_err(|_| {
            MeshError::new(ErrorCode::ProtocolVersion, "the reply to `CancelFlightInfo` cannot be read")
        })?;
        Ok(result.status() == CancelStatus::Cancelled)
    }

    /// Checks that a server responds: the connection may end at a proxy whose server is gone. An error reply counts as
    /// a response; GL4013 if there is none.
    pub(crate) async fn confirm(&self) -> Result<()> {
        let Err(status) = self.service.clone().list_actions(self.request(Empty {})).await else { return Ok(()) };
        let error = failure(&status);
        if is_lost_with_call(&error) {
            return Err(MeshError { message: "no server responds on the new connection".to_owned(), ..error });
        }
        Ok(())
    }

    /// Schema of a statement's result, without running it.
    pub async fn schema(&self, sql: &str) -> Result<SchemaRef> {
        let descriptor = self.request(statement(sql));
        let answer: SchemaResult = self.service.clone().get_schema(descriptor).await.map_err(mesh_error)?.into_inner();
        Ok(SchemaRef::new(Schema::try_from(answer).map_err(unreadable)?))
    }

    /// Runs a statement and streams its rows with back-pressure.
    pub async fn query(&self, sql: &str) -> Result<Answer> {
        let Redeemed { query, mut messages, correction, .. } =
            self.redeem(&statement_ticket(sql), None, self.cookies.held()).await?;
        let first = messages.next().await.transpose().map_err(flight_error)?;
        let Some(DecodedPayload::Schema(schema)) = first.map(|message| message.payload) else {
            return Err(no_schema());
        };
        let batches = FlightRecordBatchStream::new(messages).map_err(flight_error).boxed();
        Ok(Answer { query, schema, batches, correction })
    }

    /// Fetches the result of a flight info.
    pub async fn fetch(&self, info: &FlightInfo) -> Result<Answer> {
        let Some(ticket) = ticket_of(info) else { return Answer::empty(info) };
        let Redeemed { query, messages, correction, label, .. } =
            self.redeem(&ticket, None, self.cookies.held()).await?;
        let batches = FlightRecordBatchStream::new(messages).map_err(flight_error).boxed();
        Ok(Answer { query, schema: set_label(schema_of(info)?, label.as_deref()), batches, correction })
    }

    /// Streams the messages of a ticket's result that follow `resume`. `cookie` has the session's options.
    pub(crate) async fn redeem(
        &self,
        ticket: &Ticket,
        resume: Option<AsciiMetadataValue>,
        cookie: Option<AsciiMetadataValue>,
    ) -> Result<Redeemed> {
        match self.open_result(ticket, resume.clone(), cookie.clone()).await {
            Err(error) if needs_ticket(&error) => self.plan_and_open_result(ticket, resume, cookie).await,
            redeemed => redeemed,
        }
    }

    /// Runs a statement in two calls, as plain Flight SQL does.
    async fn plan_and_open_result(
        &self,
        statement: &Ticket,
        resume: Option<AsciiMetadataValue>,
        cookie: Option<AsciiMetadataValue>,
    ) -> Result<Redeemed> {
        let request = self.request_of(FlightDescriptor::new_cmd(statement.ticket.clone()), cookie.clone());
        let info = self.request_info(request).await?;
        let Some(ticket) = ticket_of(&info) else {
            let schema = FlightData::from(SchemaAsIpc::new(&*schema_of(&info)?, &Default::default()));
            let messages = FlightDataDecoder::new(futures::stream::iter([Ok(schema)]));
            return Ok(Redeemed { query: None, gateways: String::new(), messages, correction: None, label: None });
        };
        let locations = info.endpoint.iter().flat_map(|endpoint| &endpoint.location);
        let gateways = locations.map(|location| location.uri.as_str()).collect::<Vec<_>>().join(" ");
        Ok(Redeemed { gateways, ..self.open_result(&ticket, resume, cookie).await? })
    }

    async fn open_result(
        &self,
        ticket: &Ticket,
        resume: Option<AsciiMetadataValue>,
        cookie: Option<AsciiMetadataValue>,
    ) -> Result<Redeemed> {
        let mut request = self.request_of(ticket.clone(), cookie);
        if let Some(resume) = resume {
            request.metadata_mut().insert(RESUME_HEADER, resume);
        }
        let response = self.service.clone().do_get(request).await.map_err(mesh_error)?;
        self.cookies.keep(response.metadata());
        let header = |name| response.metadata().get(name).and_then(|value| value.to_str().ok());
        let query = header(QUERY_HEADER).and_then(|id| id.parse().ok());
        let gateways = header(GATEWAYS_HEADER).unwrap_or_default().to_owned();
        let correction = header(CORRECTION_HEADER).map(read_correction);
        let label = header(MISSING_SOURCES_HEADER).map(str::to_owned);
        let messages = FlightDataDecoder::new(response.into_inner().map_err(FlightError::from));
        Ok(Redeemed { query, gateways, messages, correction, label })
    }

    /// GL4009 if the node is too old to know the call.
    pub async fn admin(&self, call: &AdminCall) -> Result<AdminReply> {
        let body = serde_json::to_vec(call)
            .map_err(|e| MeshError::internal(format!("the call cannot be encoded as JSON: {e}")))?;
        self.json_action(ADMIN_ACTION, body).await.map_err(explain_unknown_call)
    }

    /// Cancels a query of this principal. False if no such query runs at this gateway's node.
    pub async fn cancel(&self, query: QueryId) -> Result<bool> {
        self.json_action(CANCEL_ACTION, query.to_string().into_bytes()).await
    }

    pub async fn link_console(&self) -> Result<ConsoleLink> {
        self.json_action(CONSOLE_ACTION, Vec::new()).await
    }

    pub(crate) async fn json_action<T: serde::de::DeserializeOwned>(&self, name: &str, body: Vec<u8>) -> Result<T> {
        let action = self.request(Action::new(name, body));
        let mut answers = self.service.clone().do_action(action).await.map_err(mesh_error)?.into_inner();
        let answer = answers.message().await.map_err(mesh_error)?;
        let answer = answer.ok_or_else(|| MeshError::internal(format!("no reply to action `{name}`")))?;
        skip_unknown_fields(|| serde_json::from_slice(&answer.body)).map_err(|e| {
            let message = format!("the reply to `{name}` cannot be read, so the node has another release: {e}");
            MeshError::new(ErrorCode::ProtocolVersion, message)
        })
    }
}

/// The reply to a ticket.
pub(crate) struct Redeemed {
    /// `None` if the server is not a Greylag gateway.
    pub query: Option<QueryId>,
    /// URIs of the gateways that accept the same ticket, separated by spaces.
    pub gateways: String,
    pub messages: FlightDataDecoder,
    pub correction: Option<String>,
    /// Set for a partial result.
    pub label: Option<String>,
}

/// `None` for a result that has no rows.
pub(crate) fn ticket_of(info: &FlightInfo) -> Option<Ticket> {
    info.endpoint.first().and_then(|endpoint| endpoint.ticket.clone())
}

impl Answer {
    /// The sources that a partial result lacks. Empty for a complete one.
    pub fn list_missing_sources(&self) -> Vec<&str> {
        list_missing(&self.schema)
    }

    /// A result without rows.
    pub(crate) fn empty(info: &FlightInfo) -> Result<Self> {
        Ok(Self { query: None, schema: schema_of(info)?, batches: futures::stream::empty().boxed(), correction: None })
    }
}

pub(crate) fn schema_of(info: &FlightInfo) -> Result<SchemaRef> {
    Ok(SchemaRef::new(info.clone().try_decode_schema().map_err(unreadable)?))
}

fn command(sql: &str) -> Vec<u8> {
    CommandStatementQuery { query: sql.to_owned(), transaction_id: None }.as_any().encode_to_vec()
}

fn statement(sql: &str) -> FlightDescriptor {
    FlightDescriptor::new_cmd(command(sql))
}

/// Gateways accept a statement in place of a ticket, which saves the call that would return one.
pub(crate) fn statement_ticket(sql: &str) -> Ticket {
    Ticket::new(command(sql))
}

pub(crate) fn no_schema() -> MeshError {
    MeshError::malformed_frame("the server's reply does not begin with a schema")
}

/// Prefix of the message if a connection broke during a call. Errors sent by a server never have it.
const CONNECTION_LOST: &str = "the connection was lost";

pub(crate) fn mesh_error(status: tonic::Status) -> MeshError {
    failure(&status)
}

fn failure(status: &tonic::Status) -> MeshError {
    let error = from_status(status);
    let answered = status.metadata().contains_key(CODE);
    if error.code != ErrorCode::PeerUnreachable || answered || never_connected(status) {
        return error;
    }
    MeshError { message: format!("{CONNECTION_LOST}: {}", error.message), ..error }
}

/// Whether the call was never sent because no connection could be made.
fn never_connected(status: &tonic::Status) -> bool {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Whether the server was lost after it had received a call. That call may have caused the failure.
pub(crate) fn is_lost_with_call(error: &MeshError) -> bool {
    error.code == ErrorCode::PeerUnreachable && error.message.starts_with(CONNECTION_LOST)
}

fn explain_connect_error(error: &tonic::transport::Error) -> String {
    let why = with_causes(error);
    if why.contains("UnknownIssuer") {
        return format!("{why}; name its CA, or the certificate if it is self-signed, with `--tls-ca` or `ClientTls`");
    }
    why
}

fn unreadable(error: arrow::error::ArrowError) -> MeshError {
    MeshError::malformed_frame(format!("the server's schema cannot be read: {error}"))
}

pub(crate) fn flight_error(error: FlightError) -> MeshError {
    match error {
        FlightError::Tonic(status) => failure(&status),
        other => MeshError::malformed_frame(format!("the server's reply cannot be read: {other}")),
    }
}
