//! Decision: whether the statement is permitted, and which row filters and masks apply. The request holds the tables'
//! columns as the plan will see them, so that nothing is planned that was not decided about.

use std::time::Duration;

use greylag_protocol::{QueryId, Result, claims::Claims, messages::control::Action, statement::Session};
use tokio::time::timeout;

use super::{restart::Restarts, state::Query};
pub use crate::coordinator::catalog::requested;
use crate::{
    disclosure::keeps_back,
    policy::port::{AuthorizationRequest, Decided, decide},
    ports::planner::{Catalog, References},
};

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
    // Changed policies are tried on the reader's request, which lacks what is behind shared views.
    let own_tables = || References {
        tables: authorization.tables.iter().map(|own| own.table.clone()).collect(),
        ..references.clone()
    };
    let own = (!authorization.shared.is_empty()).then(own_tables);
    ctx.history.requests.note(
        query.id,
        &query.session,
        own.as_ref().unwrap_or(references),
        is_permitted,
        ctx.environment.clock.unix_ms(),
    );
    if let Decided::Permitted(grant) = &decided {
        query.history.decided(grant.epoch(), keeps_back(grant));
        if let Some(access) = &query.access {
            access.set(authorization, grant);
        }
    }
    Ok(decided)
}

/// The request to decide about a statement, whether it is to be run or only described. GL1002 for a table that has gone
/// from the catalog.
pub fn request(query: QueryId, session: &Session, references: &References) -> Result<AuthorizationRequest> {
    let action = references.statement.action();
    let mut request = AuthorizationRequest { action, ..AuthorizationRequest::of(query, session, Vec::new()) };
    if references.catalog.views.is_empty() {
        request.tables =
            references.tables.iter().map(|table| requested(table, &references.catalog)).collect::<Result<_>>()?;
    } else {
        add_tables(&mut request, references, &references.catalog)?;
    }
    Ok(request)
}

/// Adds the tables that a statement names, with their columns in `catalog`. Those of a shared view get a request of its
/// owner. Those of other nested views are the reader's own, so that `context.tables` has them all.
fn add_tables(request: &mut AuthorizationRequest, named: &References, catalog: &Catalog) -> Result<()> {
    for table in named.statement.tables(&named.catalog)? {
        let Err(position) = request.tables.binary_search_by(|known| known.table.cmp(&table)) else { continue };
        request.tables.insert(position, requested(&table, catalog)?);
        let Some(view) = named.catalog.find_view(&table) else {
            continue;
        };
        let Some(owner) = &view.owner else {
            add_tables(request, &view.query, catalog)?;
            continue;
        };
        let mut owners = AuthorizationRequest {
            query: request.query,
            principal: owner.clone(),
            action: Action::Select,
            origin: request.origin.clone(),
            tables: Vec::new(),
            claims: Claims::default(),
            shared: Vec::new(),
            within: Some((table.table, view.version)),
            changes: Default::default(),
        };
        add_tables(&mut owners, &view.query, catalog)?;
        request.shared.push(owners);
    }
    Ok(())
}
