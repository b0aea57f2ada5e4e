//! Calls a Flight SQL server: signs in, runs a command, reads its endpoints in order, and cancels what is left.
//!
//! INVARIANT: a ticket is redeemed only at a server that the source declares, so the source's credentials go nowhere else.

use std::sync::Arc;

use arrow_flight::{
    Action, CancelFlightInfoRequest, FlightDescriptor, FlightInfo, HandshakeRequest, Ticket,
    decode::FlightRecordBatchStream, error::FlightError, flight_service_client::FlightServiceClient,
    sql::ProstMessageExt,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use futures::{StreamExt, TryStreamExt, stream};
use greylag_connectors_base::{
    egress::{CONNECT_MAX, write_root},
    errors::find_cause,
    options::OptionReader,
    secrets::reread_files,
    threads::get_io_runtime,
};
use greylag_egress::{Connector, Route};
use greylag_ports::edge::Options;
use greylag_protocol::{
    ErrorCode, MeshError, MeshId, Result,
    frame::MESH_HEADER,
    ipc::{BATCH_BYTES_MAX, check_inflated_size},
    state::SourceSpec,
    statement::BatchStream,
};
use parking_lot::Mutex;
use prost::Message;
use tonic::{
    Code, Request, Status,
    metadata::MetadataMap,
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity},
};
use url::Url;

use super::locations::Locations;
use crate::standard::redact_message;

const AUTHORIZATION: &str = "authorization";
/// What a server may send ahead of a reader. The connection has room for all streams, so none holds up another.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = i32::MAX as u32;

pub(super) struct Client {
    pub spec: SourceSpec,
    options: Options,
    locations: Locations,
    /// There is a service for each server of `locations`. The first is that of `endpoint`.
    services: Vec<FlightServiceClient<Channel>>,
    headers: MetadataMap,
    /// The headers with what the server has given for user and password.
    session: Mutex<Option<MetadataMap>>,
}

impl Client {
    /// The client connects with its first call.
    pub(super) fn new(
        spec: &SourceSpec,
        options: &Options,
        reader: &OptionReader<'_>,
        locations: Locations,
        route: &Route,
        mesh: Option<MeshId>,
    ) -> Result<Self> {
        let mut headers = MetadataMap::from_headers(reader.headers()?);
        if let Some(Ok(mesh)) = mesh.map(|mesh| mesh.to_string().parse()) {
            headers.insert(MESH_HEADER, mesh);
        }
        let services = locations.servers.iter().map(|url| open_service(url, reader, route)).collect::<Result<_>>()?;
        Ok(Self {
            spec: spec.clone(),
            options: options.clone(),
            locations,
            services,
            headers,
            session: Mutex::default(),
        })
    }

    /// GL1005 if the server does not have the command.
    pub(super) async fn execute(self: Arc<Self>, command: impl ProstMessageExt) -> Result<BatchStream> {
        let descriptor = FlightDescriptor::new_cmd(command.as_any().encode_to_vec());
        let mut had_session = self.session.lock().is_some();
        let (headers, info) = loop {
            let headers = self.sign_in().await?;
            match self.services[0].clone().get_flight_info(build_request(&headers, descriptor.clone())).await {
                Err(status) if status.code() == Code::Unauthenticated && std::mem::take(&mut had_session) => {
                    self.session.lock().take();
                }
                reply => break (headers, reply.map_err(|status| self.translate(&status))?.into_inner()),
            }
        };
        let unfinished = Unfinished(Some((self.services[0].clone(), headers.clone(), info.clone())));
        let tickets = info.endpoint.into_iter().map(|endpoint| {
            Ok((self.locations.choose_server(&endpoint.location)?, endpoint.ticket.unwrap_or_default()))
        });
        let tickets: Vec<(usize, Ticket)> = tickets.collect::<Result<_>>()?;
        let parts = stream::iter(tickets)
            .then(move |(server, ticket)| self.clone().redeem(server, build_request(&headers, ticket)));
        let end = stream::once(async move { unfinished.finish() }).flat_map(|()| stream::empty());
        Ok(parts.try_flatten().chain(end).boxed())
    }

    async fn redeem(self: Arc<Self>, server: usize, ticket: Request<Ticket>) -> Result<BatchStream> {
        let messages =
            self.services[server].clone().do_get(ticket).await.map_err(|status| self.translate(&status))?.into_inner();
        let messages = messages.try_filter(|data| std::future::ready(!data.data_header.is_empty())).map(|data| {
            let data = data?;
            check_inflated_size(&data.data_header, &data.data_body)
                .map_err(|error| FlightError::ExternalError(error.into()))?;
            Ok(data)
        });
        let explain = move |error| match error {
            FlightError::Tonic(status) => self.translate(&status),
            error => MeshError::source_refused(
                find_cause(&error).map_or_else(|| "its result is not valid Arrow".to_owned(), |own| own.message),
            ),
        };
        Ok(FlightRecordBatchStream::new_from_flight_data(messages).map_err(explain).boxed())
    }

    /// The headers of a call. A user's password is exchanged for a token, if the server gives one.
    async fn sign_in(&self) -> Result<MetadataMap> {
        if let Some(session) = self.session.lock().clone() {
            return Ok(session);
        }
        let options = reread_files(&self.spec, self.options.clone())?;
        let mut headers = self.headers.clone();
        let credential = match ["token", "user", "password"].map(|key| options.get(key).map(String::as_str)) {
            [Some(token), ..] => format!("Bearer {token}"),
            [_, Some(user), password] => {
                format!("Basic {}", STANDARD.encode([user, password.unwrap_or_default()].join(":")))
            }
            _ => return Ok(headers),
        };
        headers.insert(
            AUTHORIZATION,
            credential.parse().map_err(|_| MeshError::source_refused("option `token` contains a control character"))?,
        );
        if options.contains_key("token") {
            return Ok(headers);
        }
        match self.shake_hands(&headers).await {
            Ok(reply) => drop(reply.get(AUTHORIZATION).map(|token| headers.insert(AUTHORIZATION, token.clone()))),
            Err(status) if status.code() == Code::Unimplemented => {}
            Err(status) => return Err(self.translate(&status)),
        }
        Ok(self.session.lock().insert(headers).clone())
    }

    /// Servers put the token into headers or trailers.
    async fn shake_hands(&self, headers: &MetadataMap) -> Result<MetadataMap, Status> {
        let request = build_request(headers, stream::iter([HandshakeRequest::default()]));
        let (first, mut messages, _) = self.services[0].clone().handshake(request).await?.into_parts();
        Ok(messages.trailers().await?.filter(|last| last.contains_key(AUTHORIZATION)).unwrap_or(first))
    }

    /// Only messages about the call itself are passed on: others may quote a row.
    fn translate(&self, status: &Status) -> MeshError {
        if std::error::Error::source(status).is_some() {
            return MeshError::source_unreachable(write_root(status));
        }
        let options = reread_files(&self.spec, self.options.clone()).unwrap_or_else(|_| self.options.clone());
        let message = redact_message(status.message(), &options);
        tracing::debug!(message, "a call of a Flight SQL server failed");
        let far = status.metadata().get("greylag-code").and_then(|code| code.to_str().ok()?.get(2..)?.parse().ok());
        let code = match (far.and_then(ErrorCode::from_number), status.code()) {
            (Some(ErrorCode::UnknownTable | ErrorCode::UnknownColumn), _) => ErrorCode::TablesChanged,
            (Some(far), _) if far != ErrorCode::Execution && !MeshError::new(far, "").is_retryable() => {
                ErrorCode::SourceRefused
            }
            (_, Code::Unavailable | Code::Aborted | Code::Cancelled) => ErrorCode::SourceUnreachable,
            (_, Code::ResourceExhausted) => ErrorCode::SourceBusy,
            (_, Code::Unimplemented) => ErrorCode::Unsupported,
            (_, Code::Unauthenticated | Code::PermissionDenied | Code::NotFound) => ErrorCode::SourceRefused,
            (_, other) => {
                return MeshError::source_refused(format!(
                    "the server answers `{other:?}`; its message may quote a row, so the edge logs it at level `debug`"
                ));
            }
        };
        MeshError::new(code, message)
    }
}

/// The service connects with its first call.
fn open_service(url: &Url, reader: &OptionReader<'_>, route: &Route) -> Result<FlightServiceClient<Channel>> {
    let unusable =
        |error| reader.invalid(format!("`endpoint` or a file for TLS cannot be used: {}", write_root(&error)));
    let mut endpoint = Endpoint::from_shared(url.to_string())
        .map_err(unusable)?
        .connect_timeout(CONNECT_MAX)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    if url.scheme() == "https" {
        endpoint = endpoint.tls_config(read_tls(reader)?).map_err(unusable)?;
    }
    let _runtime = get_io_runtime()?.enter();
    let channel = endpoint.connect_with_connector_lazy(Connector::new(route.clone()));
    Ok(FlightServiceClient::new(channel).max_decoding_message_size(BATCH_BYTES_MAX))
}

/// Cancels a command when it is dropped. Some servers go on computing without a reader.
struct Unfinished(Option<(FlightServiceClient<Channel>, MetadataMap, FlightInfo)>);

impl Unfinished {
    fn finish(mut self) {
        self.0 = None;
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        let Some((mut service, headers, info)) = self.0.take() else { return };
        let Ok(runtime) = get_io_runtime() else { return };
        let action = Action::new("CancelFlightInfo", CancelFlightInfoRequest::new(info).encode_to_vec());
        let cancel =
            async move { service.do_action(build_request(&headers, action)).await?.into_inner().message().await };
        runtime.spawn(async { tokio::time::timeout(CONNECT_MAX, cancel).await });
    }
}

fn build_request<T>(headers: &MetadataMap, message: T) -> Request<T> {
    Request::from_parts(headers.clone(), Default::default(), message)
}

fn read_tls(reader: &OptionReader<'_>) -> Result<ClientTlsConfig> {
    let read = |key| {
        std::fs::read(reader.required(key)?)
            .map_err(|error| reader.invalid(format!("the file of option `{key}` cannot be read: {error}")))
    };
    let tls = match reader.text("tls_ca") {
        Some(_) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read("tls_ca")?)),
        None => ClientTlsConfig::new().with_webpki_roots(),
    };
    Ok(match reader.text("tls_cert").or(reader.text("tls_key")) {
        Some(_) => tls.identity(Identity::from_pem(read("tls_cert")?, read("tls_key")?)),
        None => tls,
    })
}
