//! The span of a whole statement. Its attributes follow OpenTelemetry's conventions for databases where those have one.

use greylag_protocol::{ErrorCode, QueryId};
use parking_lot::Mutex;

use super::{findings::Findings, request::StatementRequest};
use crate::{
    NodeCtx,
    history::{QueryEntry, UNREADABLE},
    trace::{Span, SpanKind},
};

pub fn begin(ctx: &NodeCtx, id: QueryId, request: &StatementRequest) -> Span {
    let session = &request.session;
    let mut span = match (&request.moved, &request.admission) {
        (Some(_), _) => ctx.tracer.begin("moved statement", SpanKind::Server, session.options.trace),
        (None, Some(_)) => ctx.tracer.begin_call("statement", session.options.trace),
        (None, None) => ctx.tracer.begin_call("describe", session.options.trace),
    };
    span.set_text("db.system.name", "greylag");
    span.set_text("greylag.query", id);
    span.set_text("greylag.gateway", &session.gateway);
    span.set_text("enduser.id", &session.principal.id);
    for (key, value) in [
        ("greylag.organisation", session.principal.organisation()),
        ("greylag.agent", session.principal.agent_id()),
        ("greylag.claimed.request_id", session.claims.request_id.as_deref()),
        ("greylag.written_by", session.options.written_by.map(|task| task.name())),
    ] {
        if let Some(value) = value {
            span.set_text(key, value);
        }
    }
    span
}

pub fn end(mut span: Span, history: &QueryEntry, findings: &Mutex<Findings>, code: Option<ErrorCode>) {
    if !span.is_recorded() {
        return;
    }
    let statement = findings.lock().references.as_ref().map(|references| references.statement.clone());
    span.set_text("db.query.text", statement.as_ref().map_or(UNREADABLE, |statement| statement.redacted()));
    if let Some((totals, _)) = history.totals() {
        span.set_count("db.response.returned_rows", totals.rows);
        span.set_count("greylag.restarts", totals.restarts.into());
    }
    if let Some(code) = code {
        span.fail(code);
    }
}
