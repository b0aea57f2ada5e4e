//! Makes the rows of `system.access`: what each principal that the mesh knows of may select from each table of the
//! sources and each shared view, now and over HTTP.
//!
//! INVARIANT: only administrators get rows, because the rows name all tables and the conditions of policies.

use std::{collections::BTreeMap, sync::Arc};

use arrow::array::RecordBatch;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_cluster::environment::Cores;
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result,
    admin::AccessSummary,
    claims::{Choice, Claims},
    messages::{
        control::{Action, TableName},
        history::{Selection, Span},
    },
    principal::{Principal, attribute},
    state::{CredentialStatus, Scope},
    statement::{BatchStream, Session, SessionOptions},
};
use serde_json::json;
use uuid::Uuid;

use crate::{
    NodeCtx,
    coordinator::{
        Coordinator,
        catalog::requested,
        query::{decision, planning},
    },
    history::RequestRecord,
    management::policy_validator::{Asked, Decider, PolicyValidator, summarize_permit},
    policy::port::{AuthorizationRequest, Decided, ask, decide, is_stored},
    ports::planner::{Catalog, Grant, ScanConditions},
    recorder::scan_records,
    system_catalog::governance::{ACCESS, AccessRow},
    task::computed,
};

const PRINCIPALS_MAX: usize = 10_000;
/// The number of decisions in one batch. The statement can be stopped between two batches.
const BATCH_ROWS: usize = 64;

pub async fn scan_access(
    coordinator: &Arc<Coordinator>,
    reader: &Principal,
    conditions: &ScanConditions,
) -> Result<BatchStream> {
    if !reader.is_admin() {
        return Ok(stream::empty().boxed());
    }
    let ctx = &coordinator.ctx;
    let principals = list_principals(ctx, conditions.texts.get("principal")).await?;
    let tables = list_tables(coordinator, conditions);
    let validator = PolicyValidator::of(coordinator, ctx.mesh.state().governance.clone());
    let decider = validator.into_decider().await?;
    let now_unix_ms = ctx.environment.clock.unix_ms();
    let batches = principals.len() * tables.len().div_ceil(BATCH_ROWS);
    let catalog = coordinator.catalog.view().catalog.clone();
    let scan =
        Arc::new(AccessScan { coordinator: coordinator.clone(), catalog, decider, principals, tables, now_unix_ms });
    Ok(stream::iter(0..batches).then(move |batch| scan.clone().make_batch(batch)).boxed())
}

struct AccessScan {
    coordinator: Arc<Coordinator>,
    catalog: Arc<Catalog>,
    decider: Decider,
    principals: Vec<KnownPrincipal>,
    tables: Vec<TableName>,
    now_unix_ms: u64,
}

impl AccessScan {
    async fn make_batch(self: Arc<Self>, batch: usize) -> Result<RecordBatch> {
        let batches_per_principal = self.tables.len().div_ceil(BATCH_ROWS);
        let known = &self.principals[batch / batches_per_principal];
        let mut rows = Vec::new();
        for table in self.tables.chunks(BATCH_ROWS).nth(batch % batches_per_principal).unwrap_or_default() {
            let mut summary = self.summarize(known.principal.clone(), table).await?;
            if table.is_view() && summary.denial.is_none() {
                match self.decide_for_owner(known.principal.clone(), table).await {
                    Ok(grant) => add_owners_restrictions(&mut summary, &grant),
                    Err(error) => summary = AccessSummary { denial: Some(error.message), ..AccessSummary::default() },
                }
            }
            rows.push(describe_access(known, table, summary));
        }
        ACCESS.build_batch(rows)
    }

    /// Decides on a statement that reads a shared view, which needs the rights of its owner too.
    async fn decide_for_owner(&self, principal: Principal, view: &TableName) -> Result<Grant> {
        let coordinator = self.coordinator.clone();
        let sql = format!("SELECT * FROM {view}");
        let options = SessionOptions::default();
        let session = Session { principal, client: None, gateway: "http".into(), options, claims: Claims::default() };
        let deciding = async move {
            let statement = coordinator.catalog.parse_with_views(&session, &sql).await?;
            let references = coordinator.catalog.references(&statement, &session).await?;
            let grant = ask(&coordinator.ctx, &decision::request(QueryId(Uuid::nil()), &session, &references)?).await?;
            if grant.list_owners_obligations().is_empty() {
                return Ok(grant);
            }
            // Only planning shows whether the view can do without what policies keep from its owner.
            match coordinator.ctx.engine.plan(&planning::request(&coordinator, &session, &references, &grant)).await {
                Err(error) if matches!(error.code, ErrorCode::Denied | ErrorCode::SharingEnded) => Err(error),
                _ => Ok(grant),
            }
        };
        computed(&self.coordinator.ctx.computing, Cores::One, "parsing", (), deciding).await
    }

    /// Stored tables, memories and sources with `user_role` have rules besides their policies, so they are decided on
    /// as for a statement.
    async fn summarize(&self, principal: Principal, table: &TableName) -> Result<AccessSummary> {
        let action = Action::Select;
        let origin = "http".to_owned();
        let claims = Claims::default();
        let state = self.coordinator.ctx.mesh.state();
        if !is_stored(&state, table) && state.find_role_source(&table.source).is_none() {
            let tables = vec![table.clone()];
            return Ok(self.decider.summarize(&Asked {
                principal,
                action,
                tables,
                origin,
                at_unix_ms: self.now_unix_ms,
                claims,
            }));
        }
        let tables = vec![requested(table, &self.catalog)?];
        let request = AuthorizationRequest {
            query: QueryId(Uuid::nil()),
            principal,
            action,
            origin,
            tables,
            claims,
            shared: Vec::new(),
            changes: Default::default(),
            within: None,
        };
        let decided = match decide(&self.coordinator.ctx, &request).await {
            // A source that cannot be asked about a role must not hide the rows of all others.
            Err(error) if error.source.is_some() => {
                return Ok(AccessSummary { denial: Some(error.to_string()), ..AccessSummary::default() });
            }
            decided => decided?,
        };
        Ok(match decided {
            Decided::Permitted(grant) => {
                let mut summary = summarize_permit(grant.obligations(), grant.reasons().policies.clone());
                for (table, role) in grant.table_roles().iter().filter(|(_, role)| role.has_row_security) {
                    summary.row_filters.push(format!("{table}: row security of the role {}", role.name));
                }
                summary
            }
            Decided::Denied(decision, error) => {
                AccessSummary { denial: Some(error.message), policies: decision.policies, ..AccessSummary::default() }
            }
        })
    }
}

fn add_owners_restrictions(summary: &mut AccessSummary, grant: &Grant) {
    for (_, obligation) in grant.list_owners_obligations() {
        let owners = summarize_permit(std::slice::from_ref(obligation), Vec::new());
        summary.row_filters.extend(owners.row_filters);
        summary.masks.extend(owners.masks);
        summary.hidden.extend(owners.hidden);
    }
}

/// Lists the tables of all sources and the shared views, as far as the scan's conditions select them.
fn list_tables(coordinator: &Coordinator, conditions: &ScanConditions) -> Vec<TableName> {
    let is_selected = |column: &str, value: &str| conditions.texts.get(column).is_none_or(|wanted| wanted == value);
    let mut tables = Vec::new();
    for (source, schema) in &coordinator.catalog.view().catalog.sources {
        if !is_selected("source", source.as_str()) {
            continue;
        }
        for table in &schema.tables {
            if is_selected("schema", &table.schema) && is_selected("table", &table.name) {
                tables.push(TableName {
                    source: source.to_string(),
                    schema: table.schema.clone(),
                    table: table.name.clone(),
                });
            }
        }
    }
    let state = coordinator.ctx.mesh.state();
    let shared = state.views.values().filter(|view| view.value.sharing.is_some()).map(|view| view.value.name_table());
    tables.extend(shared.filter(|view| {
        is_selected("source", &view.source) && is_selected("schema", &view.schema) && is_selected("table", &view.table)
    }));
    tables
}

fn describe_access(known: &KnownPrincipal, table: &TableName, access: AccessSummary) -> AccessRow {
    let principal = &known.principal;
    let table_name = table.to_string();
    let has_row_filter = !access.row_filters.is_empty();
    AccessRow {
        principal: principal.id.clone(),
        kind: principal.kind.as_str(),
        organisation: principal.organisation().map(str::to_owned),
        roles: principal.roles.join(","),
        attributes: json!(principal.attributes).to_string(),
        known_from: known.known_from,
        source: table.source.clone(),
        schema: table.schema.clone(),
        table: table.table.clone(),
        permitted: access.denial.is_none(),
        reason: access.denial,
        row_filter: has_row_filter.then(|| join_without_table(&access.row_filters, &table_name)),
        masks: join_without_table(&access.masks, &table_name),
        hidden: join_without_table(&access.hidden, &table_name),
        policies: access.policies.join(", "),
    }
}

/// Joins items that begin with a table's name. The name is removed, because the row has it in other columns.
fn join_without_table(items: &[String], table: &str) -> String {
    let shortened = items.iter().map(|item| item.strip_prefix(table).unwrap_or(item));
    let shortened: Vec<&str> = shortened.map(|item| item.trim_start_matches(['.', ':', ' '])).collect();
    shortened.join(", ")
}

/// Lists the principals of valid keys, of the statements in the history, and of valid tokens. A credential is left out
/// if it cannot run queries, if each call has to choose its agent, or if the state lacks some of its attributes.
async fn list_principals(ctx: &Arc<NodeCtx>, selected_id: Option<&String>) -> Result<Vec<KnownPrincipal>> {
    let state = ctx.mesh.state();
    let now_unix_ms = ctx.environment.clock.unix_ms();
    let mut principals = Principals { selected_id, found: BTreeMap::new() };
    for key in state.governance.keys.values() {
        if state.governance.status(&format!("key:{}", key.id), now_unix_ms) == CredentialStatus::Good
            && key.scopes.contains(&Scope::Query)
        {
            principals.add(key.principal.clone(), "key")?;
        }
    }
    let mut scan = scan_records::<RequestRecord>(ctx.clone(), Selection { span: Span::ALL, query: None });
    while let Some(requests) = scan.try_next().await? {
        for request in requests {
            principals.add(request.principal, "statement")?;
        }
    }
    for token in state.governance.bearers.values() {
        let is_good = |credential: &str| state.governance.status(credential, now_unix_ms) == CredentialStatus::Good;
        if token.is_complete && token.is_valid(now_unix_ms) && token.principal.credentials().all(is_good) {
            principals.add(token.principal.clone(), "token")?;
        }
    }
    Ok(principals.found.into_values().collect())
}

struct KnownPrincipal {
    principal: Principal,
    /// The place where the principal was found first: `key`, `statement` or `token`.
    known_from: &'static str,
}

/// All that policies can see of a principal. The order of the fields is the order of the rows.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    id: String,
    kind: u8,
    roles: Vec<String>,
    attributes: BTreeMap<String, String>,
}

/// Collects distinct principals.
struct Principals<'a> {
    /// The only id that the scan selects, if it has such a condition.
    selected_id: Option<&'a String>,
    found: BTreeMap<Identity, KnownPrincipal>,
}

impl Principals<'_> {
    fn add(&mut self, principal: Principal, known_from: &'static str) -> Result<()> {
        if self.selected_id.is_some_and(|id| *id != principal.id) || !principal.has_scope(Scope::Query.as_str()) {
            return Ok(());
        }
        let Ok(mut principal) = principal.without_credential().narrowed(&Choice::default()) else { return Ok(()) };
        principal.attributes.remove(attribute::IMPERSONATED_BY);
        let identity = Identity {
            id: principal.id.clone(),
            kind: principal.kind as u8,
            roles: principal.roles.clone(),
            attributes: principal.attributes.clone(),
        };
        self.found.entry(identity).or_insert(KnownPrincipal { principal, known_from });
        if self.found.len() > PRINCIPALS_MAX {
            let message = format!("there are more than {PRINCIPALS_MAX} principals: add `principal = '...'`");
            return Err(MeshError::new(ErrorCode::Memory, message));
        }
        Ok(())
    }
}
