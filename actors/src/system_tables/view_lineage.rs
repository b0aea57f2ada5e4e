//! Follows the columns of the mesh's views to those of tables. Each view is bound with the reader's own rights and the
//! present tables, so nothing has to be stored, and a view whose inputs the reader may not read has no lineage.

use std::sync::Arc;

use greylag_cluster::environment::Cores;
use greylag_protocol::{QueryId, Result, lineage::Lineage, name::TableName, state::ViewQuery, statement::Session};
use uuid::Uuid;

use super::known::Known;
use crate::{
    coordinator::{
        Coordinator,
        query::{decision, planning},
    },
    policy::port::{Decided, decide},
    ports::planner::References,
    task::computed,
};

/// Returns the lineage of each view that the reader may know of, by the view's name.
pub(super) async fn trace_views(
    coordinator: &Arc<Coordinator>,
    session: &Session,
    known: &Known,
) -> Result<Vec<(TableName, Lineage)>> {
    let state = coordinator.ctx.mesh.state();
    let views = known.tables.iter().filter(|table| table.name.is_view());
    let queries: Vec<(TableName, ViewQuery)> = views
        .filter_map(|view| Some((view.name.clone(), state.views.get(&view.name.table)?.value.query.clone()?)))
        .collect();
    if queries.is_empty() {
        return Ok(Vec::new());
    }
    let own = coordinator.clone();
    let session = session.for_own_statements();
    let tracing = async move {
        let mut traced = Vec::new();
        for (name, query) in queries {
            // A view whose tables are gone or away does not keep the others from being listed.
            if let Ok(lineage) = trace_view(&own, &session, &query).await {
                traced.push((name, lineage));
            }
        }
        Ok(traced)
    };
    computed(&coordinator.ctx.computing, Cores::One, "planning", (), tracing).await
}

async fn trace_view(coordinator: &Arc<Coordinator>, session: &Session, query: &ViewQuery) -> Result<Lineage> {
    let ctx = &coordinator.ctx;
    let expanded = ctx.engine.expand(&query.text, &ctx.mesh.state().views)?;
    let statement = ctx.engine.parse(expanded.as_deref().unwrap_or(&query.text))?;
    let catalog = coordinator.catalog.view().choose_catalog(&*statement).clone();
    let references = References { tables: statement.tables(&catalog)?, statement, catalog };
    let grant = match decide(ctx, &decision::request(QueryId(Uuid::nil()), session, &references)?).await? {
        Decided::Permitted(grant) => grant,
        Decided::Denied(_, error) => return Err(error),
    };
    let traced = ctx.engine.trace_lineage(&planning::request(coordinator, session, &references, &grant))?;
    let names = traced.names.clone();
    Ok(traced.name_columns(0, names.iter()))
}
