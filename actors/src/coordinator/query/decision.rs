//! Decision: whether the statement is permitted, and which row filters and masks apply. The request holds the tables'
//! columns as the plan will see them, so that nothing is planned that was not decided about.

use crate::{
    disclosure::is_kept_back,
    policy::port::{AuthorizationRequest, Decided, decide},
    ports::planner::References,
};
use greylag_protocol::{QueryId, Result, statement::Session};
use std::time::Duration;

use tokio::time::timeout;

use super::{restart::Restarts, state::Query};
pub use crate::coordinator::catalog::requested;

/// Longest wait for log entries that this node lacks, after an edge has refused a decision as outdated.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// Asks a policy actor about the statement. GL2004 if none answers.
pub(super) async fn ask(query: &Query, references: &References, restarts: &Restarts) -> Result<Decided> {
    let ctx = query.ctx();
    if restarts.was_outdated() {
        // Without a leader the statement is decided by what is known here, and the edge refuses once more.
        let _ = timeout(CATCH_UP_MAX, ctx.mesh.catch_up()).await;
    }
    let authorization = request(query.id, &query.session, references)?;
    let decided = decide(ctx, &authorization).await?;
    let is_permitted = matches!(decided, Decided::Permitted(_));
    ctx.history.requests.note(query.id, &query.session, references, is_permitted, ctx.environment.clock.unix_ms());
    if let Decided::Permitted(grant) = &decided {
        query.history.decided(grant.epoch(), is_kept_back(grant.obligations()));
        if let Some(access) = &query.access {
            access.set(authorization, grant);
        }
    }
    Ok(decided)
}

/// The request to decide about a statement, whether it is to be run or only described. GL1002 for a table that has gone
/// from the catalog.
pub fn request(query: QueryId, session: &Session, references: &References) -> Result<AuthorizationRequest> {
    let tables = references.tables.iter().map(|table| requested(table, &references.catalog)).collect::<Result<_>>()?;
    let Session { principal, claims, .. } = session.clone();
    let action = references.statement.action();
    Ok(AuthorizationRequest { query, principal, action, origin: session.gateway.to_string(), tables, claims })
}
