//! The gRPC service behind `authenticate`. It checks that the credential's scopes cover the call, adds the session to
//! the call, and passes it to the gateway.
//!
//! INVARIANT: every call except the handshake reaches the gateway with a session.

use std::sync::Arc;

use arrow_flight::{
    Action, Criteria, Empty, FlightData, FlightDescriptor, FlightInfo, HandshakeRequest, HandshakeResponse, PollInfo,
    SchemaResult, Ticket, flight_service_server::FlightService,
};
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use greylag_client::status::{normal, to_status};
use greylag_protocol::{
    MeshError,
    claims::Choice,
    principal::Principal,
    statement::{Session, SessionOptions},
};
use tokio_util::sync::CancellationToken;
use tonic::{
    Extensions, Request, Response, Status, Streaming,
    metadata::{MetadataMap, MetadataValue},
};

use super::{
    GatewayParts, authenticate::authorization, deprecated::first_client, gateway::Gateway, headers, needs,
    ticket::Sealer,
};
use crate::{
    clock::now_unix_ms,
    front::{choose_principal, session, shutting_down},
    identity::{HandshakeTokens, Need, open_password_session, secret},
    listener::Client,
    session::{choice_of, find_user},
};

/// Name of this gateway in `system.queries`.
const GATEWAY: &str = "flight";
/// Header of the handshake response that contains the token.
const AUTHORIZATION: &str = "authorization";

pub(super) struct Sessions {
    gateway: Gateway,
    sealer: Arc<dyn Sealer>,
    handshake_tokens: HandshakeTokens,
    closing: CancellationToken,
}

impl Sessions {
    /// `own` is this gateway's address.
    pub(super) fn new(parts: GatewayParts, own: String, closing: CancellationToken) -> Self {
        let gateway = Gateway::new(&parts, own, closing.clone());
        Self { gateway, sealer: parts.sealer, handshake_tokens: HandshakeTokens::default(), closing }
    }

    /// Adds the session to the request if the caller's credential covers `need`.
    async fn admit<T>(&self, request: Request<T>, need: Need) -> Result<Request<T>, Status> {
        let (headers, mut extensions, message) = request.into_parts();
        let session = self.session(&headers, &extensions, need).await.map_err(|e| to_status(&e))?;
        extensions.insert(session);
        Ok(Request::from_parts(headers, extensions, message))
    }

    async fn session(
        &self,
        headers: &MetadataMap,
        extensions: &Extensions,
        need: Need,
    ) -> greylag_protocol::Result<Session> {
        let client = extensions.get::<Client>();
        let choice = choice_of(headers.as_ref())?;
        let user = find_user(headers.as_ref())?;
        let service = self.gateway.service.as_ref();
        let principal = choose_principal(service, GATEWAY, principal(extensions)?, user, &choice, client).await?;
        let options = |principal: &_| headers::options_of(headers, principal, self.sealer.as_ref(), now_unix_ms());
        session(GATEWAY, principal, need, choice, options, client)
    }

    /// The credential for all further calls: the token or key of the handshake, or a token in place of its password.
    async fn choose_token(&self, headers: &MetadataMap, extensions: &Extensions) -> greylag_protocol::Result<String> {
        let caller = principal(extensions)?;
        let needless = || MeshError::unauthenticated("no handshake is needed with a client certificate alone");
        let presented = authorization(headers.as_ref())?.ok_or_else(needless)?;
        let authenticator = &self.gateway.authenticator;
        if !authenticator.has_password(presented) {
            return secret(presented);
        }
        let client = extensions.get::<Client>();
        if let Some((token, client)) = self.handshake_tokens.find(&caller.id).zip(client)
            && client.authenticate(authenticator, Some(&format!("Bearer {token}"))).await.is_ok()
        {
            return Ok(token);
        }
        let person = caller.id.clone();
        let own =
            session(GATEWAY, caller, Need::DESCRIBE, Choice::default(), |_| Ok(SessionOptions::default()), client)?;
        let token = open_password_session(self.gateway.service.as_ref(), own).await?;
        self.handshake_tokens.keep(person, token.clone());
        Ok(token)
    }

    /// Awaits a call of the gateway, or fails when the gateway shuts down.
    async fn until_closing<T>(&self, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        tokio::select! {
            biased;
            () = self.closing.cancelled() => {
                Err(to_status(&shutting_down()))
            }
            answer = call => answer.map_err(normal),
        }
    }
}

/// The caller, as authenticated by `authenticate`.
fn principal(extensions: &Extensions) -> greylag_protocol::Result<Principal> {
    let principal = extensions.get::<Principal>().cloned();
    principal.ok_or_else(|| MeshError::internal("the call was not authenticated"))
}

fn not_offered<T>(what: &str) -> Result<T, Status> {
    Err(to_status(&MeshError::unsupported(format!("`{what}` is not supported by this gateway"))))
}

#[tonic::async_trait]
impl FlightService for Sessions {
    type HandshakeStream = BoxStream<'static, Result<HandshakeResponse, Status>>;
    type ListFlightsStream = BoxStream<'static, Result<FlightInfo, Status>>;
    type DoGetStream = <Gateway as FlightService>::DoGetStream;
    type DoPutStream = <Gateway as FlightService>::DoPutStream;
    type DoActionStream = <Gateway as FlightService>::DoActionStream;
    type ListActionsStream = <Gateway as FlightService>::ListActionsStream;
    type DoExchangeStream = BoxStream<'static, Result<FlightData, Status>>;

    async fn handshake(
        &self,
        request: Request<Streaming<HandshakeRequest>>,
    ) -> Result<Response<Self::HandshakeStream>, Status> {
        let (headers, extensions, _) = request.into_parts();
        let token = self.choose_token(&headers, &extensions).await.map_err(|e| to_status(&e))?;
        let header = MetadataValue::try_from(format!("Bearer {token}"))
            .map_err(|_| to_status(&MeshError::unauthenticated("the token is not plain text")))?;
        let answer = HandshakeResponse { protocol_version: 0, payload: token.into() };
        let mut response: Response<Self::HandshakeStream> =
            Response::new(Box::pin(futures::stream::iter([Ok(answer)])));
        response.metadata_mut().insert(AUTHORIZATION, header);
        Ok(response)
    }

    async fn get_flight_info(&self, request: Request<FlightDescriptor>) -> Result<Response<FlightInfo>, Status> {
        let request = self.admit(request, Need::DESCRIBE).await?;
        self.until_closing(FlightService::get_flight_info(&self.gateway, request)).await
    }

    async fn get_schema(&self, request: Request<FlightDescriptor>) -> Result<Response<SchemaResult>, Status> {
        let request = self.admit(request, Need::DESCRIBE).await?;
        self.until_closing(self.gateway.schema_of(request)).await
    }

    async fn do_get(&self, request: Request<Ticket>) -> Result<Response<Self::DoGetStream>, Status> {
        let need = needs::of_ticket(request.get_ref());
        let request = self.admit(request, need).await?;
        let pads = first_client::is_caller(request.metadata());
        let response = self.until_closing(FlightService::do_get(&self.gateway, request)).await?;
        Ok(response
            .map(|messages| if pads { messages.map_ok(first_client::pad_resume_point).boxed() } else { messages }))
    }

    async fn do_put(&self, request: Request<Streaming<FlightData>>) -> Result<Response<Self::DoPutStream>, Status> {
        let request = self.admit(request, Need::QUERY).await?;
        self.until_closing(FlightService::do_put(&self.gateway, request)).await
    }

    async fn do_action(&self, request: Request<Action>) -> Result<Response<Self::DoActionStream>, Status> {
        let need = needs::of_action(request.get_ref());
        let request = self.admit(request, need).await?;
        self.until_closing(FlightService::do_action(&self.gateway, request)).await
    }

    async fn list_actions(&self, request: Request<Empty>) -> Result<Response<Self::ListActionsStream>, Status> {
        let request = self.admit(request, Need::DESCRIBE).await?;
        self.until_closing(FlightService::list_actions(&self.gateway, request)).await
    }

    async fn list_flights(&self, request: Request<Criteria>) -> Result<Response<Self::ListFlightsStream>, Status> {
        self.admit(request, Need::DESCRIBE).await?;
        not_offered("ListFlights")
    }

    async fn poll_flight_info(&self, request: Request<FlightDescriptor>) -> Result<Response<PollInfo>, Status> {
        let request = self.admit(request, Need::QUERY).await?;
        self.until_closing(self.gateway.poll(request)).await
    }

    async fn do_exchange(
        &self,
        request: Request<Streaming<FlightData>>,
    ) -> Result<Response<Self::DoExchangeStream>, Status> {
        self.admit(request, Need::QUERY).await?;
        not_offered("DoExchange")
    }
}
