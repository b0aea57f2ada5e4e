//! How a decision is asked for, and the only place where one becomes a [`Grant`].
//!
//! INVARIANT: a `Grant` is made from a policy actor's own `Permit` verdict about exactly the query and the tables that
//! were asked about, at an epoch no older than the last change of policies that this node knows. No policy actor, no
//! permit.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use greylag_governance::policy::describe_stored_view;
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, NodeId, QueryId, Result,
    claims::Claims,
    messages::control::{
        Action, CONTROL_BYTES_MAX, ControlReply, ControlRequest, DECISION_BYTES_MAX, DecideRequest, Decision,
        RequestedTable, TableName, Verdict, Visibility, VisibilityRequest,
    },
    obligation::Mask,
    owner::Owner,
    principal::Principal,
    source_role::TableRole,
    state::{Changes, ControlState, Role, View},
    statement::Session,
    wire,
};
use tokio::time::{Instant, sleep};

pub use super::{
    inputs::{add_columns, is_restricted, is_stored},
    origins::{CurrentSchemas, describe_origin, has_present_inputs, is_in_doubt, is_same_input, note_used_views},
    rehearsal::Rehearsal,
    sharing::{find_view_owner, is_private, report_ended_sharing, share_view},
    source_roles::RolePrivileges,
    users::{check_user, describe_user},
};
use super::{
    inputs::{copy_view_obligation, find_refusal, list_named_views, substitute_inputs},
    memories::add_owner_filter,
    sharing::is_view_owner,
    source_roles::{apply_grants, narrow_visibilities},
};
use crate::{
    NodeCtx,
    disclosure::{VisibleMetrics, keeps_back, visible_metrics},
    ports::planner::{Grant, Reasons},
};

/// Longest time one policy actor is waited for before the next is asked.
pub const DECISION_TRY_MS_MAX: u64 = 1_000;
/// Policy actors asked about one statement.
pub const DECISION_TRIES_MAX: usize = 5;
/// Bytes of tables that share one question. Far below the size of a message, because the answer may be many times
/// larger. A wider table gets a question of its own.
const ASKED_BYTES_MAX: usize = CONTROL_BYTES_MAX / 15;
/// More columns never fit into these bytes, so a table with more need not be encoded to find that out.
const ASKED_COLUMNS_MAX: usize = ASKED_BYTES_MAX / 16;
/// More than a table takes in a question besides its names and columns, bytes.
const TABLE_BYTES_MAX: usize = 64;
/// Until all are asked again: somebody's state was behind, or the role is on its way from one node to another.
const PAUSE: Duration = Duration::from_millis(10);

/// What is to be decided.
#[derive(Debug, Clone)]
pub struct AuthorizationRequest {
    pub query: QueryId,
    pub principal: Principal,
    pub action: Action,
    /// The gateway that it came by.
    pub origin: String,
    /// Sorted by name, each once.
    pub tables: Vec<RequestedTable>,
    /// What the caller says about itself.
    pub claims: Claims,
    /// The requests of the owners of the shared views among the tables.
    pub shared: Vec<AuthorizationRequest>,
    /// For such a request, the name and version of the view.
    pub within: Option<(String, u64)>,
    /// What the principal's session has written and not committed.
    pub changes: Arc<Changes>,
}

impl AuthorizationRequest {
    /// Whether the session's principal may select from these tables.
    pub fn of(query: QueryId, session: &Session, tables: Vec<RequestedTable>) -> Self {
        let (principal, origin) = (session.principal.clone(), session.gateway.to_string());
        Self {
            query,
            principal,
            action: Action::Select,
            origin,
            tables,
            claims: session.claims.clone(),
            shared: Vec::new(),
            within: None,
            changes: session.options.workspace.get_changes(),
        }
    }

    /// One request for each part of the tables; one without tables if there are none. GL3018 for a table whose edge has
    /// withheld its columns.
    fn requests(&self) -> Result<Vec<DecideRequest>> {
        for RequestedTable { table, columns } in &self.tables {
            if let Some(reason) = columns.find_withholding_reason() {
                return Err(MeshError::new(
                    ErrorCode::TableTooLarge,
                    format!("table `{table}` cannot be read: {reason}"),
                ));
            }
        }
        let tables: Vec<TableName> = self.tables.iter().map(|requested| requested.table.clone()).collect();
        let request = |requested| DecideRequest {
            query: self.query,
            principal: self.principal.clone(),
            action: self.action,
            origin: self.origin.clone(),
            tables: tables.clone(),
            requested,
            claims: self.claims.clone(),
        };
        let parts = parts(&self.tables);
        Ok(if parts.is_empty() { vec![request(Vec::new())] } else { parts.into_iter().map(request).collect() })
    }
}

fn bytes_max(requested: &RequestedTable) -> usize {
    let TableName { source, schema, table } = &requested.table;
    TABLE_BYTES_MAX + source.len() + schema.len() + table.len() + requested.columns.bytes_max()
}

/// The size of a table in a question, or `None` if it is too wide to share one.
fn measure_shared(requested: &RequestedTable) -> Option<usize> {
    if requested.columns.0.fields().len() > ASKED_COLUMNS_MAX {
        return None;
    }
    wire::encode(requested, ASKED_BYTES_MAX).ok().map(|bytes| bytes.len())
}

/// Cuts a list of tables into those of each question, in order.
fn parts(tables: &[RequestedTable]) -> Vec<Vec<RequestedTable>> {
    if tables.iter().map(bytes_max).sum::<usize>() <= ASKED_BYTES_MAX {
        return if tables.is_empty() { Vec::new() } else { vec![tables.to_vec()] };
    }
    let mut parts: Vec<Vec<RequestedTable>> = Vec::new();
    let mut room = 0;
    for requested in tables {
        let bytes = measure_shared(requested).unwrap_or(ASKED_BYTES_MAX);
        match parts.last_mut() {
            Some(part) if bytes <= room => part.push(requested.clone()),
            _ => {
                parts.push(vec![requested.clone()]);
                room = ASKED_BYTES_MAX;
            }
        }
        room -= bytes;
    }
    parts
}

/// What was decided about a statement.
#[derive(Debug)]
pub enum Decided {
    Permitted(Grant),
    /// With the error that its caller gets.
    Denied(Box<Decision>, MeshError),
}

/// Turns the answers to all of a statement's requests into a grant. GL2003 with the reason if one was denied, GL2005
/// if one is about anything else than what was asked.
pub fn grant(answers: Vec<(DecideRequest, Decision)>, salt: &Arc<[u8]>) -> Result<Grant> {
    match decided(answers, Vec::new(), salt)? {
        Decided::Permitted(grant) => Ok(grant),
        Decided::Denied(_, error) => Err(error),
    }
}

fn decided(
    answers: Vec<(DecideRequest, Decision)>,
    roles: Vec<(TableName, TableRole)>,
    salt: &Arc<[u8]>,
) -> Result<Decided> {
    let (mut grant, mut obligations): (Option<Grant>, Vec<_>) = (None, Vec::new());
    let (mut reasons, mut asker) = (Reasons::default(), None);
    for (requested, decision) in answers {
        let of = requested.requested.iter().map(|a| &a.table);
        if decision.query != requested.query || decision.tables != requested.tables || !decision.requested.iter().eq(of)
        {
            let message = format!("a decision of {} is about another statement", decision.decided_by);
            return Err(MeshError::new(ErrorCode::NoDecision, message).at_node(decision.decided_by));
        }
        reasons.add(&decision);
        if let Verdict::Deny { reason } = &decision.verdict {
            let error = denied(reason, &decision.policies);
            return Ok(Decided::Denied(Box::new(decision), error));
        }
        // The oldest of the epochs holds for all.
        let epoch = grant.as_ref().map_or(decision.epoch, |p: &Grant| p.epoch().min(decision.epoch));
        let is_run = requested.principal.is_scheduler_at(&requested.origin);
        grant = Some(Grant::new(decision.query, epoch, decision.tables).for_scheduler(is_run));
        asker = Some(requested.principal);
        obligations.extend(decision.obligations);
    }
    obligations.sort_by(|a, b| a.table.cmp(&b.table));
    let grant = grant.ok_or_else(|| MeshError::new(ErrorCode::NoDecision, "nothing was decided"))?;
    let grant = grant.with_obligations(obligations, Arc::clone(salt)).with_table_roles(roles);
    let kept_back = keeps_back(&grant);
    let reported = asker.map_or(VisibleMetrics::None, |asker| visible_metrics(&asker, &Owner::from(&asker), kept_back));
    Ok(Decided::Permitted(grant.with_reasons(reasons).with_visible_metrics(reported)))
}

/// The reason names the policies, unless there is none.
fn denied(reason: &str, policies: &[String]) -> MeshError {
    let unnamed = policies.iter().any(|policy| !reason.contains(&format!("`{policy}`")));
    let message = if unnamed { format!("{reason} (policy `{}`)", policies.join("`, `")) } else { reason.to_owned() };
    MeshError::denied(message)
}

/// Asks for a grant. GL2003 if there is none, GL2004 if no policy actor answers.
pub async fn ask(ctx: &Arc<NodeCtx>, requesting: &AuthorizationRequest) -> Result<Grant> {
    match decide(ctx, requesting).await? {
        Decided::Permitted(grant) => Ok(grant),
        Decided::Denied(_, error) => Err(error),
    }
}

/// Asks this node's policy actor, then the others, until one answers. GL2004 if none does.
pub async fn decide(ctx: &Arc<NodeCtx>, requesting: &AuthorizationRequest) -> Result<Decided> {
    decide_in(ctx, requesting, None).await
}

/// With a rehearsal, decides without a policy actor. Its grant must not be used to run a statement.
pub async fn decide_in(
    ctx: &Arc<NodeCtx>,
    requesting: &AuthorizationRequest,
    rehearsal: Option<&Rehearsal>,
) -> Result<Decided> {
    match decide_tables(ctx, requesting, rehearsal).await? {
        Decided::Permitted(grant) if !requesting.shared.is_empty() => {
            add_shared_views(ctx, requesting, rehearsal, grant).await.map(Decided::Permitted)
        }
        decided => Ok(decided),
    }
}

/// Decides for the owners of shared views. They are looked up again, because a stored result outlives its request.
fn add_shared_views<'a>(
    ctx: &'a Arc<NodeCtx>,
    requesting: &'a AuthorizationRequest,
    rehearsal: Option<&'a Rehearsal>,
    mut grant: Grant,
) -> BoxFuture<'a, Result<Grant>> {
    Box::pin(async move {
        let state = ctx.mesh.state();
        for request in &requesting.shared {
            let (name, version) = request.within.clone().unwrap_or_default();
            let changed = || MeshError::new(ErrorCode::StaleDecision, format!("the view `{name}` has changed"));
            let view = state.views.get(&name).filter(|view| view.version == version).ok_or_else(changed)?;
            let request =
                AuthorizationRequest { principal: find_view_owner(ctx, &state, &view.value).await?, ..request.clone() };
            match decide_in(ctx, &request, rehearsal).await? {
                Decided::Permitted(owners) => grant = grant.with_shared_view(name, owners),
                Decided::Denied(..) => return Err(report_ended_sharing(&name)),
            }
        }
        let reader = &requesting.principal;
        Ok(grant.with_visible_metrics(visible_metrics(reader, &Owner::from(reader), true)))
    })
}

async fn decide_tables(
    ctx: &Arc<NodeCtx>,
    requesting: &AuthorizationRequest,
    rehearsal: Option<&Rehearsal>,
) -> Result<Decided> {
    let state = rehearsal.map_or_else(|| ctx.mesh.state(), |rehearsal| rehearsal.state.clone());
    let names = || requesting.tables.iter().map(|requested| &requested.table);
    if !names().any(|table| is_stored(&state, table)) {
        let answers = gather_answers(ctx, requesting, rehearsal).await?;
        return conclude(ctx, &state, answers, rehearsal).await;
    }
    // A refresh and a contract need a view's true rows. The policies on a shared view are applied to its reader.
    let is_run = requesting.principal.is_scheduler_at(&requesting.origin);
    let is_governed = |view: &View| {
        let is_own_run = is_run && state.shows_unpublished(&view.name, &requesting.principal);
        !is_own_run && requesting.within.as_ref().is_none_or(|(name, _)| *name != view.name)
    };
    let written = state.written.view_with(&requesting.changes);
    let tables = substitute_inputs(&state, &requesting.tables, is_governed);
    let mut answers = gather_answers(ctx, &AuthorizationRequest { tables, ..requesting.clone() }, rehearsal).await?;
    for (_, decision) in &mut answers {
        add_owner_filter(&state, &requesting.principal, decision)?;
        names().for_each(|table| copy_view_obligation(&state, table, &mut decision.obligations));
        let refuse = |table: &TableName| match written.find_relation(table) {
            Some(relation) if relation.admits(&requesting.principal) => None,
            Some(_) => Some(format!("the owner of `{table}` has not shared it")),
            None => find_refusal(&state, &requesting.principal, table, &decision.obligations),
        };
        if let Some(reason) = names().find_map(refuse) {
            decision.verdict = Verdict::Deny { reason };
        }
    }
    if let Some((_, decision)) = answers.iter_mut().max_by_key(|(_, decision)| decision.epoch)
        && decision.verdict == Verdict::Permit
        && let Some(reason) = Box::pin(find_doubt(ctx, &state, requesting, decision.epoch)).await?
    {
        decision.verdict = Verdict::Deny { reason };
    }
    // All versions come from one state, so a statement sees all of a transaction or none of it.
    let find_version = |table: &TableName| match written.find_relation(table) {
        Some(relation) => Some(written.find_version(relation.storage.as_ref()?).to_string()),
        None => Some(state.find_publication(table)?.stored.name.clone()),
    };
    let versions = names().filter_map(|table| Some((table.clone(), find_version(table)?))).collect();
    Ok(match conclude(ctx, &state, answers, rehearsal).await? {
        Decided::Permitted(grant) => Decided::Permitted(grant.with_versions(names().cloned().collect(), versions)),
        denied => denied,
    })
}

/// Why stored rows are withheld although their inputs are permitted. Those who may read every version of a stored table
/// are exempt, which lets a refresh check its new rows. They cannot share that exemption through a view.
async fn find_doubt(
    ctx: &NodeCtx,
    state: &ControlState,
    requesting: &AuthorizationRequest,
    decided_at: Epoch,
) -> Result<Option<String>> {
    for RequestedTable { table, .. } in &requesting.tables {
        let Some(publication) = state.find_publication(table) else { continue };
        if state.shows_unpublished(&table.source, &requesting.principal) && !is_view_owner(&requesting.principal) {
            continue;
        }
        // The policy actor may know of changes that this node does not.
        if ctx.mesh.state().epoch < decided_at {
            ctx.mesh.catch_up().await?;
        }
        if is_in_doubt(ctx, &ctx.mesh.state(), publication).await {
            return Ok(Some(format!(
                "policies have changed since `{table}` was refreshed, and its inputs may have too; refresh the view"
            )));
        }
    }
    Ok(None)
}

/// Whether the session's principal may read what a materialized view has published in this table.
pub async fn may_read_stored(ctx: &Arc<NodeCtx>, session: &Session, table: TableName) -> Result<bool> {
    let tables = vec![RequestedTable { table, columns: arrow::datatypes::Schema::empty().into() }];
    let request = AuthorizationRequest::of(QueryId(uuid::Uuid::nil()), session, tables);
    Ok(matches!(Box::pin(decide(ctx, &request)).await?, Decided::Permitted(grant) if !grant.versions().is_empty()))
}

async fn gather_answers(
    ctx: &Arc<NodeCtx>,
    requesting: &AuthorizationRequest,
    rehearsal: Option<&Rehearsal>,
) -> Result<Vec<(DecideRequest, Decision)>> {
    let mut answers = Vec::new();
    for request in requesting.requests()? {
        if let Some(rehearsal) = rehearsal {
            let decision = rehearsal.decide(&request, ctx.node)?;
            answers.push((request, decision));
            continue;
        }
        let decision = first_answer(ctx, ControlRequest::Decide(request.clone()), |node, reply, since| match reply {
            ControlReply::Decision(decision) if decision.decided_by != node => Err(Unfit::Other),
            ControlReply::Decision(decision) if decision.epoch < since => Err(Unfit::Behind),
            ControlReply::Decision(decision) => Ok(decision),
            _ => Err(Unfit::Other),
        });
        answers.push((request, decision.await?));
    }
    Ok(answers)
}

/// Applies the grants of the principal's database roles to what policies have permitted, and returns these roles.
async fn consult_sources(
    ctx: &NodeCtx,
    state: &ControlState,
    answers: &mut [(DecideRequest, Decision)],
    rehearsal: Option<&Rehearsal>,
) -> Result<Vec<(TableName, TableRole)>> {
    let mut roles = Vec::new();
    if answers.iter().any(|(_, decision)| decision.verdict != Verdict::Permit) {
        return Ok(roles);
    }
    for (request, decision) in answers {
        for requested in &request.requested {
            let Some(source) = state.find_role_source(&requested.table.source) else { continue };
            if rehearsal.is_some_and(|rehearsal| rehearsal.waives_role(source, &request.principal)) {
                continue;
            }
            match Box::pin(apply_grants(ctx, source, request, requested, &mut decision.obligations)).await {
                Ok(role) => roles.push((requested.table.clone(), role)),
                Err(error) if error.code == ErrorCode::Denied => {
                    decision.verdict = Verdict::Deny { reason: error.message };
                    decision.policies.clear();
                }
                Err(error) => return Err(error),
            }
        }
    }
    Ok(roles)
}

async fn conclude(
    ctx: &NodeCtx,
    state: &ControlState,
    mut answers: Vec<(DecideRequest, Decision)>,
    rehearsal: Option<&Rehearsal>,
) -> Result<Decided> {
    let roles = consult_sources(ctx, state, &mut answers, rehearsal).await?;
    // Nothing else needs it, and it may have to be asked for.
    let salt =
        if answers.iter().any(|(_, decision)| hashes(decision)) { ctx.mesh.mask_salt().await?.0 } else { vec![] };
    decided(answers, roles, &Arc::from(salt))
}

fn hashes(decision: &Decision) -> bool {
    let masks = decision.obligations.iter().flat_map(|obligation| &obligation.masks);
    masks.flat_map(|mask| &mask.rules).any(|rule| rule.mask == Mask::Hash)
}

/// What the caller may know of each of these tables, in order. GL2004 if no policy actor answers. A table that is too
/// wide for an answer fails nothing: all its columns count as hidden.
pub async fn visibility_of(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    tables: &[RequestedTable],
) -> Result<Vec<Visibility>> {
    let mut all = Vec::with_capacity(tables.len());
    for part in parts(tables) {
        match ask_visibility(ctx, session, part.clone()).await {
            Ok(found) => all.extend(found),
            Err(error) if is_caused_by_tables(&error, &part) => {
                tracing::debug!(code = %error.code, "tables are listed without their columns");
                let bare = ask_visibility(ctx, session, part.iter().map(remove_columns).collect()).await?;
                all.extend(part.iter().zip(&bare).map(|(requested, bare)| hide_columns(requested, bare)));
            }
            Err(error) => return Err(error),
        }
    }
    let state = ctx.mesh.state();
    let changes = session.options.workspace.get_changes();
    narrow_visibilities(ctx, &state, &session.principal, tables, &mut all).await;
    for (RequestedTable { table, columns }, visibility) in tables.iter().zip(&mut all) {
        if let Some(relation) = state.written.view_with(&changes).find_relation(table) {
            if !relation.admits(&session.principal) {
                *visibility = Visibility::default();
            }
        } else if state.is_memory_table(table) {
            (visibility.whole, visibility.plain) = (false, false);
        } else if state.find_publication(table).is_some()
            || (state.is_writable(&table.source) && !state.shows_unpublished(&table.source, &session.principal))
        {
            let may = may_read_stored(ctx, session, table.clone()).await?;
            *visibility = Visibility { described: may, whole: may, readable: may, plain: may, ..Visibility::default() };
            if may && let Some(view) = list_named_views(&state, table).into_iter().find(|view| view.name == table.table)
            {
                let described = vec![describe_stored_view(view, Some(columns))];
                *visibility = ask_visibility(ctx, session, described).await?.pop().unwrap_or_default();
            }
        }
    }
    Ok(all)
}

async fn ask_visibility(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    requested: Vec<RequestedTable>,
) -> Result<Vec<Visibility>> {
    let expected = requested.len();
    let request = VisibilityRequest {
        principal: session.principal.clone(),
        origin: session.gateway.to_string(),
        requested,
        claims: session.claims.clone(),
    };
    let found = first_answer(ctx, ControlRequest::Visibility(request), |_, reply, _| match reply {
        ControlReply::Visibility(found) if found.len() == expected => Ok(found),
        _ => Err(Unfit::Other),
    });
    found.await
}

/// Whether a question may have failed because of its tables. One about a wide table may also have taken too long.
fn is_caused_by_tables(error: &MeshError, part: &[RequestedTable]) -> bool {
    error.code == ErrorCode::TableTooLarge || matches!(part, [alone] if measure_shared(alone).is_none())
}

fn remove_columns(requested: &RequestedTable) -> RequestedTable {
    RequestedTable { table: requested.table.clone(), columns: requested.columns.without_columns() }
}

/// What may be known of a table if `bare` is the answer about it without its columns: at most that it exists.
fn hide_columns(requested: &RequestedTable, bare: &Visibility) -> Visibility {
    let mut hidden: Vec<String> = requested.columns.0.fields().iter().map(|field| field.name().clone()).collect();
    hidden.sort();
    Visibility { described: bare.described, readable: bare.readable, hidden, ..Visibility::default() }
}

/// The error names no table, since the question may be about the inputs of a view, which its reader may not know of.
fn report_too_large() -> MeshError {
    let message = format!(
        "the columns of a table, or their masks, exceed the size of a policy decision: {DECISION_BYTES_MAX} bytes, or \
         {CONTROL_BYTES_MAX} at nodes of earlier releases"
    );
    MeshError::new(ErrorCode::TableTooLarge, message)
}

/// Why an answer is of no use.
enum Unfit {
    /// Its node has not applied yet what this one has.
    Behind,
    Other,
}

async fn first_answer<T>(
    ctx: &Arc<NodeCtx>,
    request: ControlRequest,
    fit: impl Fn(NodeId, ControlReply, Epoch) -> Result<T, Unfit>,
) -> Result<T> {
    let peers = ctx.peers()?;
    let patience = Duration::from_millis(ctx.timing.call_timeout_ms.min(DECISION_TRY_MS_MAX));
    let until = Instant::now() + patience;
    loop {
        let mut reasons = Vec::new();
        let mut too_large = 0;
        let nodes = in_order(ctx.node, peers.members(&Role::Policy));
        for &node in &nodes {
            // On a busy machine all are slow, and nobody is left to ask after the last.
            let patience =
                if nodes.last() == Some(&node) { Duration::from_millis(ctx.timing.call_timeout_ms) } else { patience };
            let since = ctx.mesh.state().governance.decided_since;
            match peers.call(node, &Role::Policy, request.clone(), patience).await {
                Ok(ControlReply::Error(error)) | Err(error) => {
                    too_large += usize::from(error.code == ErrorCode::FrameTooLarge);
                    reasons.push(format!("{node}: {}", error.code));
                }
                Ok(reply) => match fit(node, reply, since) {
                    Ok(answer) => return Ok(answer),
                    Err(Unfit::Behind) => reasons.push(format!("{node} is behind")),
                    Err(Unfit::Other) => reasons.push(format!("{node} gave another kind of answer")),
                },
            }
        }
        if too_large > 0 && too_large == nodes.len() {
            return Err(report_too_large());
        }
        if Instant::now() >= until {
            let why = if reasons.is_empty() { "none is known".to_owned() } else { reasons.join(", ") };
            return Err(MeshError::new(ErrorCode::NoPolicy, format!("no policy actor answered ({why})")));
        }
        sleep(PAUSE).await;
    }
}

/// The own node first, then the others in order of id.
fn in_order(own: NodeId, mut members: Vec<NodeId>) -> Vec<NodeId> {
    members.sort();
    members.dedup();
    members.sort_by_key(|node| *node != own);
    members.truncate(DECISION_TRIES_MAX);
    members
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::{collections::BTreeMap, sync::Arc};

    use arrow::datatypes::{DataType, Field, Schema};
    use greylag_protocol::{obligation::TableObligation, principal::PrincipalKind, schema::WireSchema};

    use super::*;

    fn table(name: &str, columns: usize) -> RequestedTable {
        let fields: Vec<Field> =
            (0..columns).map(|n| Field::new(format!("column_with_a_long_name_{n}"), DataType::Utf8, true)).collect();
        let table = TableName { source: "a".into(), schema: "main".into(), table: name.into() };
        RequestedTable { table, columns: WireSchema(Arc::new(Schema::new(fields))) }
    }

    fn requesting(tables: Vec<RequestedTable>) -> AuthorizationRequest {
        AuthorizationRequest {
            shared: Vec::new(),
            within: None,
            changes: Default::default(),
            query: QueryId(uuid::Uuid::from_u128(7)),
            principal: Principal {
                id: "ada".into(),
                kind: PrincipalKind::Person,
                roles: vec![],
                attributes: BTreeMap::new(),
            },
            action: Action::Select,
            origin: "flight".into(),
            tables,
            claims: Claims::default(),
        }
    }

    fn answer(request: &DecideRequest, epoch: u64) -> Decision {
        let mut decision = Decision::plain(request.clone(), Verdict::Permit, Epoch(epoch), NodeId(2));
        let of = |requested: &RequestedTable| TableObligation {
            table: requested.table.clone(),
            filter: None,
            masks: vec![],
            hidden: vec![],
            policies: vec!["p".into()],
        };
        decision.obligations = request.requested.iter().map(of).collect();
        decision.policies = vec!["p".into()];
        decision
    }

    #[test]
    fn many_tables_are_asked_about_in_parts_and_permitted_together_at_the_oldest_epoch() {
        let requesting = requesting((0..40).map(|n| table(&format!("t{n:02}"), 60)).collect());
        let requests = requesting.requests().unwrap();
        assert!(requests.len() > 1);
        assert!(requests.iter().all(|r| wire::encode(r, CONTROL_BYTES_MAX).is_ok() && r.tables.len() == 40));
        let answers = requests.iter().zip(5..).map(|(r, epoch)| (r.clone(), answer(r, epoch))).collect();
        let grant = grant(answers, &Arc::from([])).unwrap();
        assert_eq!((grant.query(), grant.epoch()), (requesting.query, Epoch(5)));
        assert!(requesting.tables.iter().all(|t| grant.covers(&t.table) && grant.obligation(&t.table).is_some()));
        assert_eq!(grant.reasons().policies, ["p"]);
    }

    #[test]
    fn a_wide_table_gets_a_question_of_its_own() {
        let widths = [("a", 1), ("b", 1), ("c", 600), ("d", 10_000), ("e", 1)];
        let requests = requesting(widths.map(|(name, columns)| table(name, columns)).to_vec()).requests().unwrap();
        assert_eq!(requests.iter().map(|request| request.requested.len()).collect::<Vec<_>>(), [2, 1, 1, 1]);
        assert!(requests.iter().all(|request| wire::encode(request, DECISION_BYTES_MAX).is_ok()));
        let late = MeshError::new(ErrorCode::NoPolicy, "no policy actor answered");
        let excused: Vec<bool> =
            requests.iter().map(|request| is_caused_by_tables(&late, &request.requested)).collect();
        assert_eq!(excused, [false, true, true, false]);
        assert!(is_caused_by_tables(&report_too_large(), &requests[0].requested));
    }

    #[test]
    fn a_table_without_an_answer_shows_only_that_it_exists() {
        let requested = table("t", 11);
        let all = Visibility { described: true, readable: true, whole: true, plain: true, ..Visibility::default() };
        let shown = hide_columns(&requested, &all);
        assert!(shown.described && shown.readable && !shown.whole && !shown.plain);
        assert!(shown.hidden.len() == 11 && shown.hidden.is_sorted());
        assert!(!hide_columns(&requested, &Visibility::default()).known());
    }

    #[test]
    fn nothing_is_decided_about_a_withheld_table() {
        let mut withheld = table("t", 1);
        withheld.columns = withheld.columns.withhold("it is too wide");
        let error = requesting(vec![table("s", 1), withheld]).requests().unwrap_err();
        assert_eq!(error.code, ErrorCode::TableTooLarge);
        assert_eq!(error.message, "table `a.main.t` cannot be read: it is too wide");
    }

    #[test]
    fn one_denial_denies_all_and_names_the_policy() {
        let requests = requesting(vec![table("t", 1)]).requests().unwrap();
        let deny = Verdict::Deny { reason: "not at night".into() };
        let decision = Decision { verdict: deny, ..answer(&requests[0], 5) };
        let error = grant(vec![(requests[0].clone(), decision)], &Arc::from([])).unwrap_err();
        assert_eq!((error.code, error.message.as_str()), (ErrorCode::Denied, "not at night (policy `p`)"));
    }

    #[test]
    fn a_decision_about_anything_else_permits_nothing() {
        let request = requesting(vec![table("t", 1), table("u", 1)]).requests().unwrap().remove(0);
        let decision = answer(&request, 9);
        let other_query = Decision { query: QueryId(uuid::Uuid::from_u128(8)), ..decision.clone() };
        let fewer_tables = Decision { tables: decision.tables[..1].to_vec(), ..decision.clone() };
        let fewer_asked = Decision { requested: decision.requested[..1].to_vec(), ..decision };
        for wrong in [other_query, fewer_tables, fewer_asked] {
            let error = grant(vec![(request.clone(), wrong)], &Arc::from([])).unwrap_err();
            assert_eq!(error.code, ErrorCode::NoDecision);
        }
        assert_eq!(grant(vec![], &Arc::from([])).unwrap_err().code, ErrorCode::NoDecision);
    }

    #[test]
    fn the_own_node_is_asked_first() {
        let nodes = [5, 3, 1, 3].map(NodeId).to_vec();
        assert_eq!(in_order(NodeId(3), nodes), [3, 1, 5].map(NodeId));
    }
}
