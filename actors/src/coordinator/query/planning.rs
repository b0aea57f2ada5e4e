//! Planning: from a parsed statement and a grant to a plan, by the planner of this node. The engine puts row filters
//! and masks into the plan, as the grant says.

use std::sync::Arc;

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    state::{PoolTerms, Role},
    statement::Session,
    step::Step,
    versions::AMBIGUOUS_TEXT,
};

pub use super::prepared::Prepared;
use super::{crew::lay_out_workers, pins::is_written, prepared, progress::Progress, state::Query};
use crate::{
    NodeCtx,
    coordinator::{
        Coordinator, HANDLE_WAIT_MAX,
        catalog::requested,
        edges::{LiveEdges, PoolEdges},
        handle_within,
    },
    disclosure::{FORBIDDEN_COLUMN, find_hidden_column},
    policy::port::visibility_of,
    ports::planner::{Grant, PlanRequest, Planner, References},
};

/// The tables of a statement that may be planned, and the decision about them.
pub type Authorized = (References, Grant);

/// What planning has come to.
pub enum Planned {
    Ready(Prepared),
    /// Planning would hold up other work on the cores that it was tried on.
    Later(Authorized),
}

/// The planner of this node. GL4013 if none runs.
pub async fn planner(ctx: &NodeCtx) -> Result<Arc<dyn Planner>> {
    handle_within::<dyn Planner>(ctx, &Role::Planner, HANDLE_WAIT_MAX).await.ok_or_else(|| {
        MeshError::new(ErrorCode::PeerUnreachable, "no planner runs beside this coordinator").at_node(ctx.node)
    })
}

/// What the planner needs to know of a statement without parameters.
pub fn request(
    coordinator: &Arc<Coordinator>,
    session: &Session,
    references: &References,
    grant: &Grant,
) -> PlanRequest {
    request_in_pool(coordinator, session, references, grant, None)
}

fn request_in_pool(
    coordinator: &Arc<Coordinator>,
    session: &Session,
    references: &References,
    grant: &Grant,
    pool: Option<&Arc<PoolTerms>>,
) -> PlanRequest {
    let stored = references.catalog.stored.offered.iter().filter_map(|stored| stored.view.name_storage());
    let tables: Vec<_> = grant.tables().iter().cloned().chain(stored).collect();
    PlanRequest {
        grant: grant.clone(),
        statement: references.statement.clone(),
        parameters: None,
        fallback: Default::default(),
        workers: lay_out_workers(&coordinator.ctx, &session.principal, &tables, pool.map(Arc::as_ref)),
        catalog: references.catalog.clone(),
        options: session.options.clone(),
        system: coordinator.features.open_system_tables(coordinator.clone(), session.clone()),
        edges: Arc::new(PoolEdges { live: LiveEdges(coordinator.ctx.clone()), pool: pool.cloned() }),
        steps: Vec::new(),
    }
}

/// Plans the statement. `explained` are the lines that `EXPLAIN` shows about the other steps. GL3015 if the statement
/// does not fit its tables because these have changed: then it is to be resolved again.
pub(super) async fn plan(
    query: &Query,
    authorized: prepared::Authorized,
    explained: Vec<(Step, String)>,
    progress: &Progress,
) -> Result<Planned> {
    let coordinator = &query.coordinator;
    let prepared::Authorized { references, grant } = &authorized;
    let planner = planner(query.ctx()).await?;
    let request = PlanRequest {
        parameters: query.parameters.clone(),
        fallback: progress.restarts.fallback(),
        steps: explained,
        ..request_in_pool(coordinator, &query.session, references, grant, progress.pool.terms.as_ref())
    };
    match planner.plan(query.id, request, progress.cores).await {
        Ok(None) => Ok(Planned::Later((authorized.references, authorized.grant))),
        Ok(Some(plan)) => {
            query.history.note_plan(plan.get_outline(), &plan.times());
            Ok(Planned::Ready(authorized.with_plan(plan)))
        }
        Err(error) if is_about_columns(error.code) => {
            let listed: Vec<_> = grant.tables().iter().filter(|table| !is_written(query, table)).cloned().collect();
            match coordinator.catalog.changed(&references.catalog, &listed).await {
                Some(source) => {
                    let message = "the statement does not fit its tables as they were";
                    Err(MeshError::new(ErrorCode::TablesChanged, message).of_source(source))
                }
                None => Err(name_forbidden_column(query, add_advice(error, references, grant), &authorized).await?),
            }
        }
        Err(error) => Err(error),
    }
}

/// Whether a statement may fit tables that have changed a moment ago.
fn is_about_columns(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UnknownColumn | ErrorCode::InvalidStatement | ErrorCode::Execution)
}

/// Says that an unknown column is forbidden, if the principal may know that it exists.
async fn name_forbidden_column(
    query: &Query,
    error: MeshError,
    authorized: &prepared::Authorized,
) -> Result<MeshError> {
    let Some((table, hidden)) = find_hidden_column(&error, authorized.grant.obligations()) else { return Ok(error) };
    let asked = [requested(table, &authorized.references.catalog)?];
    let visible = Box::pin(visibility_of(query.ctx(), &query.session, &asked)).await?;
    if !visible.iter().any(|visibility| visibility.forbidden.contains(&hidden.column)) {
        return Ok(error);
    }
    Ok(error.reword(|cause| format!("{cause}; {FORBIDDEN_COLUMN} `{}`", table.column(&hidden.column))))
}

/// Says why a column that the statement may have taken for a number or a date is text.
fn add_advice(mut error: MeshError, references: &References, grant: &Grant) -> MeshError {
    let text = references.statement.text().to_lowercase();
    // Hidden columns are not mentioned.
    for name in grant.tables().iter().filter(|table| grant.covers(table) && grant.obligation(table).is_none()) {
        let sources = references.catalog.sources.values().filter(|source| source.source.as_str() == name.source);
        let tables =
            sources.flat_map(|source| &source.tables).filter(|t| t.schema == name.schema && t.name == name.table);
        for (field, native) in tables.flat_map(|table| table.columns.0.fields().iter().zip(&table.native)) {
            if native.type_name == AMBIGUOUS_TEXT
                && let Some(advice) = &native.comment
                && text.contains(&field.name().to_lowercase())
                && !error.message.contains(advice)
            {
                error = error.reword(|cause| format!("{cause}; {advice}"));
            }
        }
    }
    error
}
