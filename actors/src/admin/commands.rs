//! Runs the statements that do something instead of reading: `CREATE VIEW`, `CREATE SOURCE`, `COMMENT ON` and `DROP
//! ...` are other ways to declare resources, `KILL QUERY 'id'` cancels a statement, and some forms of `SHOW` list what
//! exists.
//!
//! The commands end in the same functions as the command line and HTTP, with the same checks and audit records.

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, RecordBatch, StringArray},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use futures::stream;
use greylag_cluster::environment::Cores;
use greylag_governance::identity::key::require;
use greylag_protocol::{
    MeshError, QueryId, Result,
    apply::ApplyRequest,
    sql::{AdminCommand, Listing},
    state::{Description, Resource, ResourceId, Scope},
    statement::{AdminCall, AdminReply, RunningStatement, Session, StatementInfo},
};
use uuid::Uuid;

use super::{
    materialized::{adopt_zone, refresh_view},
    memory_owners::erase_memories,
    metadata::resolve_commented,
    view_users::{list_dropped_with, plan_renaming},
};
use crate::{coordinator::statements::Statements, task::computed};

/// Returns the query that `SHOW` stands for.
pub fn get_listing_query(listing: Listing) -> &'static str {
    match listing {
        Listing::Sources => "SELECT name, kind, status FROM system.sources ORDER BY name",
        Listing::Views => "SELECT name, description FROM system.views ORDER BY name",
        Listing::Schemas => "SELECT DISTINCT source, schema FROM system.tables ORDER BY source, schema",
        Listing::Policies => "SELECT id, effect, mode, tables FROM system.policies ORDER BY id",
        Listing::Queries => "SELECT query, principal, state, sql FROM system.queries WHERE state = 'running'",
    }
}

fn schema() -> SchemaRef {
    Arc::new(Schema::new(vec![Field::new("result", DataType::Utf8, false)]))
}

pub fn described() -> StatementInfo {
    StatementInfo { query: None, schema: schema(), parameters: Arc::new(Schema::empty()) }
}

/// Does what the statement asks for, and returns one row that says what has happened.
pub async fn run(service: &Statements, session: &Session, command: AdminCommand) -> Result<RunningStatement> {
    let result = match command {
        AdminCommand::Kill(query) => {
            if !service.cancel(session, query).await? {
                let message =
                    format!("no statement `{query}` is running: `SELECT query, sql FROM system.queries` lists them");
                return Err(MeshError::invalid_statement(message));
            }
            format!("{query} cancelled")
        }
        AdminCommand::Create { resource, replace } => {
            require(&session.principal, Scope::Manage)?;
            let id = resource.id();
            if !replace && exists(service, session, &id).await? {
                let message = format!("{id} exists already: use CREATE OR REPLACE to change it");
                return Err(MeshError::invalid_resource(message));
            }
            put_resource(service, session, resource).await?
        }
        AdminCommand::CreateIfMissing(resource) => {
            require(&session.principal, Scope::Manage)?;
            if exists(service, session, &resource.id()).await? {
                format!("{} exists already", resource.id())
            } else {
                put_resource(service, session, resource).await?
            }
        }
        AdminCommand::Comment { on, name, text } => {
            require(&session.principal, Scope::Manage)?;
            let name = resolve_commented(&service.coordinator().await?, session, on, name).await?;
            set_comment(service, session, name, text).await?
        }
        AdminCommand::DropWithUsers { view, if_exists } => {
            require(&session.principal, Scope::Manage)?;
            let id = ResourceId::View(view.clone());
            match (exists(service, session, &id).await?, if_exists) {
                (true, _) => {
                    let dropped = list_dropped_with(&service.ctx.mesh.state(), &view);
                    let names: Vec<String> = dropped.iter().map(ToString::to_string).collect();
                    apply_together(service, session, ApplyRequest::new(Vec::new(), dropped, false)).await?;
                    format!("{} dropped", names.join(", "))
                }
                (false, true) => format!("there is no {id}"),
                (false, false) => return Err(MeshError::invalid_resource(format!("there is no {id}"))),
            }
        }
        AdminCommand::RenameView { from, to } => {
            require(&session.principal, Scope::Manage)?;
            let id = ResourceId::View(from.clone());
            if !exists(service, session, &id).await? {
                return Err(MeshError::invalid_resource(format!("there is no {id}")));
            }
            if exists(service, session, &ResourceId::View(to.clone())).await? {
                return Err(MeshError::invalid_resource(format!("view {to} exists already")));
            }
            apply_together(service, session, plan_renaming(&service.ctx.mesh.state(), &from, &to)?).await?;
            format!("{id} renamed to {to}")
        }
        AdminCommand::EraseMemories(erasure) => {
            require(&session.principal, Scope::Manage)?;
            format!("{} memories dropped", erase_memories(&service.ctx, session, erasure).await?)
        }
        AdminCommand::Refresh { view, extent } => {
            require(&session.principal, Scope::Manage)?;
            format!("view {view} refreshed: {} rows", refresh_view(&service.ctx, session, &view, extent).await?)
        }
        AdminCommand::Drop { id, if_exists } => {
            require(&session.principal, Scope::Manage)?;
            if !exists(service, session, &id).await? {
                if !if_exists {
                    return Err(MeshError::invalid_resource(format!("there is no {id}")));
                }
                format!("there is no {id}")
            } else {
                call_admin(service, session, AdminCall::DeleteResource { id: id.clone() }).await?;
                format!("{id} dropped")
            }
        }
    };
    reply(result)
}

/// Returns a result of one row, which says what a statement has done.
pub fn reply(result: String) -> Result<RunningStatement> {
    let result: ArrayRef = Arc::new(StringArray::from(vec![result]));
    let row = RecordBatch::try_new(schema(), vec![result]).map_err(|e| MeshError::internal(e.to_string()))?;
    let batches = Box::pin(stream::iter([Ok(row)]));
    Ok(RunningStatement::new(QueryId(Uuid::new_v4()), schema(), batches))
}

async fn put_resource(service: &Statements, session: &Session, mut resource: Resource) -> Result<String> {
    if let Resource::View(view) = &mut resource {
        view.sql = translate_view(service, session, view.sql.clone()).await?;
        adopt_zone(&service.ctx.mesh.state(), session, view);
    }
    let id = resource.id();
    Ok(match call_admin(service, session, AdminCall::put(resource)).await? {
        AdminReply::Applied { changed: false, .. } => format!("{id} unchanged"),
        AdminReply::Applied { version: 2.., .. } => format!("{id} changed"),
        _ => format!("{id} created"),
    })
}

/// A view is stored in the engine's SQL, so that it means the same to sessions of every dialect.
async fn translate_view(service: &Statements, session: &Session, sql: String) -> Result<String> {
    let coordinator = service.coordinator().await?;
    let session = session.clone();
    let ctx = coordinator.ctx.clone();
    computed(&ctx.computing, Cores::One, "translating", (), async move { coordinator.translate(&session, &sql) }).await
}

/// Sets or removes the text of a description, and keeps its owner and terms. An empty description is deleted.
async fn set_comment(service: &Statements, session: &Session, name: String, text: Option<String>) -> Result<String> {
    let id = ResourceId::Description(name.clone());
    let is_set = text.is_some();
    let description = match call_admin(service, session, AdminCall::ShowResource { of: id.clone() }).await? {
        AdminReply::Resource(Some(Resource::Description(known))) => Description { text, ..known },
        _ => Description { name: name.clone(), text, ..Description::default() },
    };
    let is_empty = !is_set && description.owner.is_none() && description.terms.is_empty();
    let call =
        if is_empty { AdminCall::DeleteResource { id } } else { AdminCall::put(Resource::Description(description)) };
    call_admin(service, session, call).await?;
    Ok(format!("comment on {name} {}", if is_set { "set" } else { "removed" }))
}

/// Makes all changes of a request, or none.
async fn apply_together(service: &Statements, session: &Session, request: ApplyRequest) -> Result<()> {
    match call_admin(service, session, AdminCall::ApplyResources(Box::new(request))).await? {
        AdminReply::AppliedAll(report) => report.refusal.map_or(Ok(()), |(_, error)| Err(error)),
        _ => Err(MeshError::internal("the changes were not reported")),
    }
}

async fn exists(service: &Statements, session: &Session, id: &ResourceId) -> Result<bool> {
    let found = call_admin(service, session, AdminCall::ShowResource { of: id.clone() }).await?;
    Ok(matches!(found, AdminReply::Resource(Some(_))))
}

async fn call_admin(service: &Statements, session: &Session, call: AdminCall) -> Result<AdminReply> {
    super::run(&service.ctx, service.coordinator().await, session, call).await
}
