//! Declared resources and their history, as the documents of `greylag apply`.

use greylag_protocol::{
    MeshError, Result,
    apply::ApplyRequest,
    state::{Resource, ResourceId},
    statement::{AdminCall, AdminReply, Session},
};
use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{
    IntoParams, PartialSchema, ToSchema,
    openapi::{ObjectBuilder, RefOr, Schema, Type},
};

use super::{ChangeResult, documents::ResourceDocument, send_call, send_change, unexpected};
use crate::{
    http::{
        Documents,
        call::Call,
        handler::{Json, Path, Query, YamlBody},
    },
    identity::Need,
};

#[derive(Deserialize, IntoParams)]
pub(in crate::http) struct ResourcePath {
    /// The kind of the resource.
    #[param(value_type = ResourceKind, inline)]
    kind: String,
    /// Its name. That of a quota is `ORGANISATION/PERIOD` or `ORGANISATION/AGENT/PERIOD`; any name stands for the
    /// governance settings.
    name: String,
}

enum ResourceKind {}

impl PartialSchema for ResourceKind {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new().schema_type(Type::String).enum_values(Some(ResourceId::KINDS)).into()
    }
}

impl ToSchema for ResourceKind {}

impl ResourcePath {
    fn parse_id(&self) -> Result<ResourceId> {
        ResourceId::named(&self.kind, &self.name)
    }
}

pub(super) async fn fetch_resources(call: &Call, session: &Session) -> Result<Vec<Resource>> {
    match send_call(call, session, AdminCall::ListResources).await? {
        AdminReply::Resources(declared) => Ok(declared),
        _ => Err(unexpected("resources")),
    }
}

async fn fetch_resource(call: &Call, session: &Session, of: ResourceId) -> Result<Option<Resource>> {
    match send_call(call, session, AdminCall::ShowResource { of }).await? {
        AdminReply::Resource(resource) => Ok(resource),
        _ => Err(unexpected("a resource")),
    }
}

/// Dependencies first.
#[derive(Serialize, ToSchema)]
#[schema(value_type = Vec<ResourceDocument>)]
pub(in crate::http) struct Resources(Vec<Value>);

pub(in crate::http) async fn list_resources(call: Call) -> Result<Json<Resources>> {
    let declared = fetch_resources(&call, &call.session(Need::MANAGE).await?).await?;
    Json::new(&Resources(declared.iter().map(call.server.parts.documents.write).collect::<Result<_>>()?))
}

pub(in crate::http) async fn show_resource(
    call: Call,
    Path(path): Path<ResourcePath>,
) -> Result<Json<ResourceDocument>> {
    let session = call.session(Need::MANAGE).await?;
    Ok(match fetch_resource(&call, &session, path.parse_id()?).await? {
        Some(resource) => Json::from_value(&(call.server.parts.documents.write)(&resource)?),
        None => Json::from_error(
            StatusCode::NOT_FOUND,
            &MeshError::invalid_resource(format!("there is no {} `{}`", path.kind, path.name)),
        ),
    })
}

pub(in crate::http) async fn delete_resource(call: Call, Path(path): Path<ResourcePath>) -> Result<Json<ChangeResult>> {
    let session = call.session(Need::MANAGE).await?;
    send_change(&call, &session, AdminCall::DeleteResource { id: path.parse_id()? }).await
}

/// The latest change is the last.
#[derive(Serialize, ToSchema)]
pub(in crate::http) struct History(Vec<RecordedChange>);

#[derive(Serialize, ToSchema)]
struct RecordedChange {
    number: u64,
    /// Empty for what existed before the first recorded change.
    by: String,
    at_unix_ms: u64,
    /// The content after the change; null if it was deleted.
    #[schema(value_type = Option<ResourceDocument>, required)]
    resource: Option<Value>,
}

pub(in crate::http) async fn list_history(call: Call, Path(path): Path<ResourcePath>) -> Result<Json<History>> {
    let session = call.session(Need::MANAGE).await?;
    let request = AdminCall::ListHistory { of: path.parse_id()? };
    let AdminReply::History(changes) = send_call(&call, &session, request).await? else {
        return Err(unexpected("changes"));
    };
    let changes = changes.into_iter().map(|(number, change)| {
        let resource = change.resource.as_ref().map(call.server.parts.documents.write).transpose()?;
        Ok(RecordedChange { number, by: change.by, at_unix_ms: change.at_unix_ms, resource })
    });
    Json::new(&History(changes.collect::<Result<_>>()?))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(in crate::http) struct ApplyQuery {
    /// Only checks the documents, and lists what would change.
    #[param(value_type = Option<bool>)]
    dry_run: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub(in crate::http) struct ApplyResult {
    /// False after `dry_run`.
    applied: bool,
    /// One for each document, dependencies first.
    changes: Vec<AppliedDocument>,
    /// What was accepted although it has no effect yet, or could not be checked.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Serialize, ToSchema)]
struct AppliedDocument {
    /// Kind and name: `policy doctors`.
    resource: String,
    change: ChangeKind,
    #[schema(value_type = Option<ResourceDocument>, required)]
    before: Option<Value>,
    #[schema(value_type = ResourceDocument)]
    after: Value,
}

#[derive(PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum ChangeKind {
    Create,
    Replace,
    None,
}

pub(in crate::http) async fn apply_resources(
    mut call: Call,
    Query(query): Query<ApplyQuery>,
    body: YamlBody<ResourceDocument>,
) -> Result<Json<ApplyResult>> {
    let session = call.session(Need::MANAGE).await?;
    let text = body.read(&mut call, &session).await?;
    let is_dry_run = parse_dry_run(query.dry_run.as_deref())?;
    let Documents { read, write, .. } = call.server.parts.documents;
    let mut resources = read(&text)?;
    resources.sort_by_key(Resource::turn);
    let mut changes = Vec::new();
    let mut put = Vec::new();
    for resource in resources {
        let before = fetch_resource(&call, &session, resource.id()).await?.as_ref().map(write).transpose()?;
        let after = write(&resource)?;
        let change = match &before {
            None => ChangeKind::Create,
            Some(before) if *before == after => ChangeKind::None,
            Some(_) => ChangeKind::Replace,
        };
        // An unchanged shared view gets a warning if its owner is gone.
        let is_shared = matches!(&resource, Resource::View(view) if view.sharing.is_some());
        let is_sent = is_dry_run || is_shared || change != ChangeKind::None;
        changes.push(AppliedDocument { resource: resource.id().to_string(), change, before, after });
        put.extend(is_sent.then_some(resource));
    }
    let request = Box::new(ApplyRequest::new(put, Vec::new(), is_dry_run));
    let AdminReply::AppliedAll(report) = send_call(&call, &session, AdminCall::ApplyResources(request)).await? else {
        return Err(MeshError::internal("unexpected reply to a change of resources"));
    };
    if let Some((_, error)) = report.refusal {
        return Err(error);
    }
    Json::new(&ApplyResult { applied: !is_dry_run, changes, warnings: report.warnings })
}

/// An unknown word is refused, because its sender may have meant to change nothing.
fn parse_dry_run(value: Option<&str>) -> Result<bool> {
    match value.map(str::to_ascii_lowercase).as_deref() {
        Some("" | "true" | "1" | "yes" | "on") => Ok(true),
        None | Some("false" | "0" | "no" | "off") => Ok(false),
        Some(other) => Err(MeshError::invalid_resource(format!("`dry_run`: `{other}` is neither true nor false"))),
    }
}
