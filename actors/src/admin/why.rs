//! Explains what would happen to a principal's statement, and which policies decide it. Names are resolved and a policy
//! actor is called as for a real statement, but nothing is run. For another point in time no policy actor can be
//! called, so this coordinator evaluates the policies itself.

use std::sync::Arc;

use greylag_cluster::environment::Cores;
use greylag_governance::policy::may_be_named;
use greylag_protocol::{
    ErrorCode, QueryId, Result,
    admin::{Explanation, TableExplanation, WhyRequest},
    claims::Choice,
    messages::control::{TableName, Verdict},
    obligation::TableObligation,
    statement::{AdminReply, Session},
};
use uuid::Uuid;

use crate::{
    coordinator::{
        Coordinator,
        query::{decision, planning},
    },
    disclosure::find_hidden_column,
    management::{
        Manager, check_principal,
        policy_validator::{Asked, PolicyValidator, show_obligation},
    },
    policy::port::{Decided, Rehearsal, ask, decide_in},
    ports::planner::{Grant, References},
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
    let choice = Choice { acts_for: None, claims: claims.clone() };
    // Without a choice among several agents, the question is about the credential itself.
    let principal = principal.clone().narrowed(&choice).unwrap_or(principal);
    let reader = Session {
        principal: principal.clone(),
        gateway: origin.clone().into(),
        claims: claims.clone(),
        ..session.clone()
    };
    let written = sql.clone();
    let ctx = &coordinator.ctx;
    let resolver = coordinator.clone();
    let session = session.clone();
    let own = manager.get_organisation();
    let state = ctx.mesh.state();
    let mut views = state.views.clone();
    views.retain(|_, view| view.value.sharing.is_none() && !may_be_named(&state, &view.value));
    views.retain(|name, _| own.is_none_or(|own| own.owns_identifier(name)));
    let references = computed(&ctx.computing, Cores::One, "parsing", (), async move {
        let sql = resolver.translate(&session, &sql)?;
        // A materialized view is explained as its query, not as the table that the administrator would get.
        let sql = resolver.ctx.engine.expand(&sql, &views)?.unwrap_or(sql);
        let statement = resolver.catalog.parse_with_views(&session, &sql).await?;
        resolver.catalog.references(&statement, &session).await
    });
    let references = references.await?;
    let call = decision::request(QueryId(Uuid::new_v4()), &reader, &references)?;
    let names: Vec<TableName> = call.tables.iter().map(|requested| requested.table.clone()).collect();
    if let Some(own) = own
        && names.iter().any(|table| !own.owns_subject(&table.to_string()))
    {
        return Err(own.refuse("you can ask only about your own sources"));
    }
    let asked_unix_ms = at_unix_ms.unwrap_or_else(|| ctx.environment.clock.unix_ms());
    let question = Asked { principal, action: call.action, tables: names, origin, at_unix_ms: asked_unix_ms, claims };
    let policy_validator = PolicyValidator::over(ctx, references.catalog.clone(), state.governance.clone());
    let mut explanation = policy_validator.explain(state.epoch, question).await?;
    let manages_all = own.is_none();
    let coordinator = coordinator.clone();
    let deciding = async move {
        let rehearsal = at_unix_ms.map(|at_unix_ms| Rehearsal::new(state, at_unix_ms));
        let denial = match decide_in(&coordinator.ctx, &call, rehearsal.as_ref()).await? {
            Decided::Denied(_, error) => Some(error.message),
            Decided::Permitted(grant) => {
                show_grant(&mut explanation, &grant);
                if manages_all {
                    show_owners(&mut explanation, &grant);
                }
                match find_forbidden_column(&coordinator, &reader, &references, &grant).await {
                    None if rehearsal.is_none() => find_refused_view(&coordinator, &reader, &written).await?,
                    found => found,
                }
            }
        };
        explanation.verdict = denial.map_or(Verdict::Permit, |reason| Verdict::Deny { reason });
        Ok(AdminReply::Why(Box::new(explanation)))
    };
    computed(&ctx.computing, Cores::One, "explaining a decision", (), deciding).await
}

/// Replaces the locally evaluated decision with the one that a statement would get.
fn show_grant(explanation: &mut Explanation, grant: &Grant) {
    explanation.epoch = grant.epoch();
    explanation.policies.clone_from(&grant.reasons().policies);
    explanation.notices.clone_from(&grant.reasons().notices);
    for table in &mut explanation.tables {
        let obligation = grant.obligation(&table.table);
        show_obligation(table, obligation);
        let role = grant.table_roles().iter().find(|(name, _)| *name == table.table);
        table.source_role = role.map(|(_, role)| role.clone());
    }
}

/// Adds the inputs of shared views that policies restrict for their owners.
fn show_owners(explanation: &mut Explanation, grant: &Grant) {
    for (view, obligation) in grant.list_owners_obligations() {
        let TableObligation { table, filter, masks, hidden, .. } = obligation.clone();
        let behind_view = Some(view);
        explanation.tables.push(TableExplanation {
            table,
            filter,
            masks,
            hidden,
            words: Vec::new(),
            source_role: None,
            behind_view,
        });
    }
}

/// Only planning shows whether a statement names a hidden column.
async fn find_forbidden_column(
    coordinator: &Arc<Coordinator>,
    reader: &Session,
    references: &References,
    grant: &Grant,
) -> Option<String> {
    if grant.obligations().iter().all(|obligation| obligation.hidden.is_empty()) {
        return None;
    }
    let error = coordinator.ctx.engine.plan(&planning::request(coordinator, reader, references, grant)).await.err()?;
    let (table, hidden) = find_hidden_column(&error, grant.obligations())?;
    Some(format!("policy `{}` forbids column `{}` of `{table}`", hidden.policies.join("`, `"), hidden.column))
}

/// A reader who may read a view's tables still cannot name it if it is another organisation's, or read it if a hidden
/// column would change its meaning.
async fn find_refused_view(coordinator: &Arc<Coordinator>, reader: &Session, sql: &str) -> Result<Option<String>> {
    let statement = coordinator.catalog.parse_with_views(reader, &coordinator.translate(reader, sql)?).await?;
    let trying = async {
        let references = coordinator.catalog.references(&statement, reader).await?;
        if !references.catalog.views.is_empty() {
            let grant = ask(&coordinator.ctx, &decision::request(QueryId(Uuid::nil()), reader, &references)?).await?;
            coordinator.ctx.engine.plan(&planning::request(coordinator, reader, &references, &grant)).await?;
        }
        Result::<()>::Ok(())
    };
    let refusals = [ErrorCode::UnknownTable, ErrorCode::Denied, ErrorCode::SharingEnded];
    let error = trying.await.err().filter(|error| refusals.contains(&error.code));
    Ok(error.map(|error| error.cause().to_owned()))
}
