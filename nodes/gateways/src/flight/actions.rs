//! Flight actions that are not part of Flight SQL: cancelling, session options, and the mesh's own calls. The mesh's
//! calls have JSON bodies, so that any Flight client can make them.

use arrow_flight::{
    Action, ActionType, CancelFlightInfoRequest, CancelFlightInfoResult, CancelStatus, FlightInfo,
    Result as ActionResult,
    sql::{Any, TicketStatementQuery},
};
use futures::{StreamExt, stream::BoxStream};
use greylag_client::{
    session_options::{
        CLOSE_SESSION, CloseSessionResult, GET_SESSION_OPTIONS, GetSessionOptionsResult, SET_SESSION_OPTIONS,
        SetSessionOptionsRequest, SetSessionOptionsResult,
    },
    wire::{ADMIN_ACTION, ASK_ACTION, CANCEL_ACTION, CONSOLE_ACTION, TOOL_ACTION, ToolCall},
};
use greylag_protocol::{
    JobId, MeshError, QueryId, Result,
    statement::{AdminCall, Session},
};
use prost::Message;
use tonic::{
    Response, Status,
    metadata::{MetadataMap, MetadataValue},
};

use super::{
    deprecated::first_client,
    gateway::Gateway,
    headers,
    ticket::{Purpose, Ticket},
};
use crate::{clock::now_unix_ms, identity::secret, mcp, model, session, tools::Tools};

pub(super) const CANCEL_FLIGHT_INFO: &str = "CancelFlightInfo";

type Answers = Response<BoxStream<'static, Result<ActionResult, Status>>>;

pub(super) fn listed() -> Vec<ActionType> {
    [
        (ADMIN_ACTION, "Changes resources, tokens, membership. Body: AdminCall as JSON. Result: AdminReply as JSON."),
        (CANCEL_ACTION, "Cancels a query. Body: its id as text. Result: true or false as JSON."),
        (CONSOLE_ACTION, "Creates a link that signs one browser in at the console. Result: `url` and `code` as JSON."),
        (TOOL_ACTION, "Runs a tool of the MCP server. Body: `name` and `arguments` as JSON. Result: its data as JSON."),
        (ASK_ACTION, "Has the node's model answer a question. Body and result: JSON, as for `POST /v1/ask`."),
        (CANCEL_FLIGHT_INFO, "Cancels the statements of a flight's tickets. Body: CancelFlightInfoRequest."),
        (SET_SESSION_OPTIONS, "Sets greylag.* options, kept in a cookie. Body: SetSessionOptionsRequest."),
        (GET_SESSION_OPTIONS, "Returns the session's options. Body: GetSessionOptionsRequest."),
        (CLOSE_SESSION, "Resets the session's options. Body: CloseSessionRequest."),
    ]
    .map(|(name, description)| ActionType { r#type: name.into(), description: description.into() })
    .into()
}

pub(super) async fn run(
    gateway: &Gateway,
    session: &Session,
    action: &Action,
    metadata: &MetadataMap,
) -> Result<Answers> {
    match action.r#type.as_str() {
        ADMIN_ACTION => admin(gateway, session, &action.body, metadata).await,
        CANCEL_ACTION => {
            let text = std::str::from_utf8(&action.body).unwrap_or_default();
            let query: QueryId = text.parse().map_err(|_| unreadable(CANCEL_ACTION, "a query's id"))?;
            json(&gateway.service.cancel(session, query).await?)
        }
        CONSOLE_ACTION => {
            let missing = || MeshError::unsupported("a browser needs a token or API key: pass `--token`");
            let presented = session::header_text(metadata.as_ref(), "authorization")?;
            let presented = presented.filter(|header| !gateway.authenticator.has_password(header));
            let credential = secret(presented.ok_or_else(missing)?)?;
            let host = gateway.own.rsplit_once(':').map_or(gateway.own.as_str(), |(host, _)| host);
            json(&gateway.authenticator.codes.issue_link(&session.principal, credential, host)?)
        }
        TOOL_ACTION => {
            let ToolCall { name, arguments } =
                serde_json::from_slice(&action.body).map_err(|_| unreadable(TOOL_ACTION, "a tool's call"))?;
            let session = Session { gateway: mcp::GATEWAY.into(), ..session.clone() };
            json(&Tools { service: gateway.service.as_ref(), session: &session }.call(&name, arguments).await?)
        }
        ASK_ACTION => {
            let question = serde_json::from_slice(&action.body).map_err(|_| unreadable(ASK_ACTION, "a question"))?;
            json(&model::ask(gateway.model.as_deref(), gateway.service.as_ref(), session, question).await?)
        }
        CANCEL_FLIGHT_INFO => {
            let request = CancelFlightInfoRequest::decode(&*action.body).ok().and_then(|request| request.info);
            let info = request.ok_or_else(|| unreadable(CANCEL_FLIGHT_INFO, "a CancelFlightInfoRequest"))?;
            let status = cancel(gateway, session, &info).await?;
            Ok(answer(CancelFlightInfoResult::new(status).encode_to_vec()))
        }
        SET_SESSION_OPTIONS => set_options(gateway, session, &action.body),
        GET_SESSION_OPTIONS => {
            let options = session::listed(&session.options);
            Ok(answer(GetSessionOptionsResult::new(options).encode_to_vec()))
        }
        CLOSE_SESSION => with_cookie(answer(CloseSessionResult::closed().encode_to_vec()), &headers::cookie_end()),
        other => Err(MeshError::unsupported(format!("action `{other}` is not supported by this gateway"))),
    }
}

async fn admin(gateway: &Gateway, session: &Session, body: &[u8], metadata: &MetadataMap) -> Result<Answers> {
    let call: AdminCall = serde_json::from_slice(body).map_err(|e| {
        // Clients recognise an older node by the beginning of this message.
        let is_unknown = e.to_string().starts_with("unknown ");
        let cause = if is_unknown { "; if the name is right, this node is older than the client" } else { "" };
        MeshError::invalid_resource(format!("the body of `{ADMIN_ACTION}` cannot be read: {e}{cause}"))
    })?;
    let reply = gateway.service.admin(session, call).await?;
    if first_client::is_caller(metadata)
        && let Some(reshaped) = first_client::reshape_reply(&reply)
    {
        return json(&reshaped);
    }
    json(&reply)
}

/// Cancels all statements running on these tickets. Every ticket must belong to the caller.
pub(super) async fn cancel(gateway: &Gateway, session: &Session, info: &FlightInfo) -> Result<CancelStatus> {
    let mut status = CancelStatus::NotCancellable;
    for ticket in info.endpoint.iter().filter_map(|endpoint| endpoint.ticket.as_ref()) {
        let statement = Any::decode(&*ticket.ticket).ok().and_then(|any| any.unpack::<TicketStatementQuery>().ok());
        let Some(statement) = statement.flatten() else { continue };
        let sealed = &statement.statement_handle;
        let sealer = gateway.sealer.as_ref();
        let purposes = [Purpose::Statement, Purpose::Job];
        let ticket = Ticket::open_of_any_age(sealer, sealed, &purposes, &session.principal)?;
        if ticket.purpose == Purpose::Job && gateway.service.cancel_job(session, JobId(ticket.nonce)).await? {
            status = CancelStatus::Cancelled;
        }
        for query in gateway.running.of(ticket.nonce) {
            if gateway.service.cancel(session, query).await? {
                status = CancelStatus::Cancelled;
            }
        }
    }
    Ok(status)
}

fn set_options(gateway: &Gateway, session: &Session, body: &[u8]) -> Result<Answers> {
    let request = SetSessionOptionsRequest::decode(body)
        .map_err(|_| unreadable(SET_SESSION_OPTIONS, "a SetSessionOptionsRequest"))?;
    let mut options = session.options.clone();
    let mut faults = Vec::new();
    for (name, value) in request.options() {
        if let Err(fault) = session::set(&mut options, &name, &value) {
            faults.push((name, fault));
        }
    }
    let cookie = headers::cookie_line(options, &session.principal, gateway.sealer.as_ref(), now_unix_ms())?;
    with_cookie(answer(SetSessionOptionsResult::new(faults).encode_to_vec()), &cookie)
}

fn with_cookie(mut answers: Answers, cookie: &str) -> Result<Answers> {
    let cookie = MetadataValue::try_from(cookie).map_err(|_| MeshError::internal("the cookie is not plain text"))?;
    answers.metadata_mut().insert("set-cookie", cookie);
    Ok(answers)
}

fn json(value: &impl serde::Serialize) -> Result<Answers> {
    let body = serde_json::to_vec(value)
        .map_err(|e| MeshError::internal(format!("the reply cannot be encoded as JSON: {e}")))?;
    Ok(answer(body))
}

fn answer(body: Vec<u8>) -> Answers {
    Response::new(futures::stream::iter([Ok(ActionResult::new(body))]).boxed())
}

fn unreadable(action: &str, expected: &str) -> MeshError {
    MeshError::invalid_statement(format!("the body of `{action}` is not {expected}"))
}
