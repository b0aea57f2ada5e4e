//! Explains what would happen to a principal's statement, and which policies decide it. Names are resolved and a policy
//! actor is called as for a real statement, but nothing is planned or run. For another point in time no policy actor
//! can be called, so this coordinator evaluates the policies itself.

use std::sync::Arc;

use greylag_cluster::environment::Cores;
use greylag_protocol::{
    ErrorCode, QueryId, Result,
    admin::{Explanation, WhyRequest},
    messages::control::Verdict,
    statement::{AdminReply, Session},
};
use uuid::Uuid;

use crate::{
    coordinator::{Coordinator, catalog::requested},
    management::{
        Manager, check_principal,
        policy_validator::{Asked, PolicyValidator, show_obligation},
    },
    policy::port::{AuthorizationRequest, ask},
    ports::planner::References,
    task::computed,
};

pub(super) async fn explain(
    coordinator: &Arc<Coordinator>,
    session: &Session,
    manager: Manager,
    request: WhyRequest,
) -> Result<AdminReply> {
    let WhyRequest { principal, sql, origin, at_unix_ms, claims } = request;
    check_principal(&principal)?;
    let ctx = &coordinator.ctx;
    let resolver = coordinator.clone();
    let session = session.clone();
    let own = manager.get_organisation();
    let mut views = ctx.mesh.state().views.clone();
    views.retain(|name, _| own.is_none_or(|own| own.owns_identifier(name)));
    let references = computed(&ctx.computing, Cores::One, "parsing", (), async move {
        let sql = resolver.translate(&session, &sql)?;
        // A materialized view is explained as its query, not as the table that the administrator would get.
        let sql = resolver.ctx.engine.expand(&sql, &views)?.unwrap_or(sql);
        let statement = resolver.catalog.parse_with_views(&session, &sql).await?;
        resolver.catalog.references(&statement, &session).await
    });
    let References { statement, catalog, tables: names } = references.await?;
    if let Some(own) = own
        && names.iter().any(|table| !own.owns_identifier(&table.source))
    {
        return Err(own.refuse("you can ask only about your own sources"));
    }
    let tables = names.iter().map(|table| requested(table, &catalog)).collect::<Result<Vec<_>>>()?;
    let state = ctx.mesh.state();
    let question = Asked {
        principal: principal.clone(),
        action: statement.action(),
        tables: names,
        origin: origin.clone(),
        at_unix_ms: at_unix_ms.unwrap_or_else(|| ctx.environment.clock.unix_ms()),
        claims: claims.clone(),
    };
    let policy_validator = PolicyValidator::over(ctx, catalog, state.governance.clone());
    let mut explanation = policy_validator.explain(state.epoch, question).await?;
    if at_unix_ms.is_none() {
        let query = QueryId(Uuid::new_v4());
        let call = AuthorizationRequest { query, principal, action: explanation.action, origin, tables, claims };
        decided(coordinator, &mut explanation, &call).await?;
    }
    Ok(AdminReply::Why(Box::new(explanation)))
}

/// Replaces the locally evaluated decision with that of a policy actor.
async fn decided(
    coordinator: &Arc<Coordinator>,
    explanation: &mut Explanation,
    call: &AuthorizationRequest,
) -> Result<()> {
    let grant = match ask(&coordinator.ctx, call).await {
        Ok(grant) => grant,
        Err(error) if error.code == ErrorCode::Denied => {
            explanation.verdict = Verdict::Deny { reason: error.message };
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    explanation.verdict = Verdict::Permit;
    explanation.epoch = grant.epoch();
    explanation.policies.clone_from(&grant.reasons().policies);
    explanation.notices.clone_from(&grant.reasons().notices);
    for table in &mut explanation.tables {
        let obligation = grant.obligation(&table.table);
        show_obligation(table, obligation);
    }
    Ok(())
}
