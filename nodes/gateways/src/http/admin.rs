//! Administration: paths and bodies as administrative calls, and their replies as JSON.

use std::collections::BTreeMap;

use axum::response::Response;
use bytes::Bytes;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    admin::{WhyRequest, parse_node_id},
    claims::Claims,
    level::Level,
    principal::{Principal, PrincipalKind, attribute},
    state::{Allowed, Network, Resource, ResourceId, Scope},
    statement::{AdminCall, AdminReply, Session},
};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    Documents, GATEWAY,
    call::Call,
    fault, health,
    sql::{format_of, respond},
};
use crate::identity::Need;

/// A principal as it is written by hand.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    id: String,
    #[serde(default)]
    kind: Option<String>,
    #[serde(default)]
    roles: Vec<String>,
    #[serde(default)]
    groups: Vec<String>,
    #[serde(default)]
    organisation: Option<String>,
    /// The person for whom an agent or service acts.
    #[serde(default)]
    acts_for: Option<String>,
    #[serde(default)]
    attributes: BTreeMap<String, String>,
}

impl Named {
    fn principal(self) -> Result<Principal> {
        let kind = match self.kind.as_deref() {
            None => PrincipalKind::Person,
            Some(name) => {
                let kinds = [PrincipalKind::Person, PrincipalKind::Agent, PrincipalKind::Service];
                let unknown = || invalid(format!("`kind`: `{name}` is not person, agent or service"));
                kinds.into_iter().find(|kind| kind.as_str() == name).ok_or_else(unknown)?
            }
        };
        let mut attributes = self.attributes;
        let also = [(attribute::ORGANISATION, self.organisation), (attribute::ACTS_FOR, self.acts_for)];
        attributes.extend(also.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
        let mut principal = Principal { id: self.id, kind, roles: self.roles, attributes };
        self.groups.iter().for_each(|group| principal.join_group(group));
        Ok(principal)
    }
}

fn invalid(message: String) -> MeshError {
    MeshError::new(ErrorCode::InvalidResource, message)
}

/// The reply as JSON, without the name of its kind.
fn reply(call: &Call, reply: AdminReply) -> Result<Response> {
    let document = call.server.parts.documents.write;
    let value = match reply {
        AdminReply::Resource(Some(resource)) => document(&resource)?,
        AdminReply::Resource(None) => {
            let error = invalid(format!("there is no {} `{}`", part(call, 0), part(call, 1)));
            return Ok(fault::with_status(StatusCode::NOT_FOUND, &error));
        }
        AdminReply::History(changes) => {
            let shown = changes.iter().map(|(number, change)| {
                let content = change.resource.as_ref().map(document).transpose()?;
                Ok(json!({ "number": number, "by": change.by, "at_unix_ms": change.at_unix_ms, "resource": content }))
            });
            Value::Array(shown.collect::<Result<_>>()?)
        }
        AdminReply::Resources(all) => Value::Array(all.iter().map(document).collect::<Result<_>>()?),
        AdminReply::Applied { version, changed } => json!({ "version": version, "changed": changed }),
        AdminReply::Done => json!({ "done": true }),
        AdminReply::Token { token } => json!({ "token": token }),
        AdminReply::Key { id, key } => json!({ "id": id, "key": key }),
        AdminReply::Roles(roles) => json!({ "roles": roles }),
        other => match serde_json::to_value(&other) {
            Ok(Value::Object(kinds)) => kinds.into_iter().next().map_or(Value::Null, |(_, value)| value),
            Ok(other) => other,
            Err(error) => return Err(MeshError::internal(format!("a reply cannot be written as JSON: {error}"))),
        },
    };
    Ok(health::document(&value))
}

async fn run(call: &Call, session: &Session, request: AdminCall) -> Result<Response> {
    reply(call, call.server.parts.front.service.admin(session, request).await?)
}

/// A call without a body.
async fn plain(call: Call, request: impl FnOnce(&Call) -> Result<AdminCall>) -> Result<Response> {
    let session = call.session(Need::MANAGE).await?;
    let request = request(&call)?;
    run(&call, &session, request).await
}

fn part(call: &Call, at: usize) -> &str {
    call.path.get(at).map(String::as_str).unwrap_or_default()
}

/// A call about the member whose id or name is in the path.
async fn run_for_node(call: Call, request: fn(NodeId) -> AdminCall) -> Result<Response> {
    let session = call.session(Need::MANAGE).await?;
    let node = match parse_node_id(part(&call, 0)) {
        Some(node) => node,
        None => match call.server.parts.front.service.admin(&session, AdminCall::DescribeMesh).await? {
            AdminReply::Mesh(mesh) => mesh.find_member(part(&call, 0))?,
            _ => return Err(MeshError::internal("unexpected reply about members")),
        },
    };
    run(&call, &session, request(node)).await
}

pub(super) async fn system(call: Call) -> Result<Response> {
    let session = call.session(Need::QUERY).await?;
    let format = format_of(&call)?;
    let table = part(&call, 0).replace('"', "\"\"");
    let sql = format!("SELECT * FROM greylag.system.\"{table}\"");
    let running = call.server.parts.front.service.execute(&session, &sql, None).await?;
    respond(running, format, &call).await
}

pub(super) async fn list(call: Call) -> Result<Response> {
    plain(call, |_| Ok(AdminCall::ListResources)).await
}

pub(super) async fn show(call: Call) -> Result<Response> {
    plain(call, |call| Ok(AdminCall::ShowResource { of: ResourceId::named(part(call, 0), part(call, 1))? })).await
}

pub(super) async fn history(call: Call) -> Result<Response> {
    plain(call, |call| Ok(AdminCall::ListHistory { of: ResourceId::named(part(call, 0), part(call, 1))? })).await
}

pub(super) async fn delete(call: Call) -> Result<Response> {
    plain(call, |call| Ok(AdminCall::DeleteResource { id: ResourceId::named(part(call, 0), part(call, 1))? })).await
}

fn text(body: Bytes) -> Result<String> {
    String::from_utf8(body.into()).map_err(|_| invalid("the documents are not valid UTF-8".into()))
}

/// Applies documents in order of their dependencies. The reply lists what was or would be changed.
pub(super) async fn apply(mut call: Call) -> Result<Response> {
    let session = call.session(Need::MANAGE).await?;
    let body = call.body(&session).await?;
    let text = text(body)?;
    let Documents { read, write, .. } = call.server.parts.documents;
    let mut resources = read(&text)?;
    resources.sort_by_key(Resource::turn);
    let service = &call.server.parts.front.service;
    let mut changes = Vec::new();
    for (at, resource) in resources.iter().enumerate() {
        let name = resource.id().to_string();
        let before = match service.admin(&session, AdminCall::ShowResource { of: resource.id() }).await? {
            AdminReply::Resource(before) => before,
            _ => return Err(MeshError::internal("unexpected reply about a resource")),
        };
        let change = match &before {
            None => "create",
            Some(before) if write(before)? == write(resource)? => "none",
            Some(_) => "replace",
        };
        if call.flag("dry_run") {
            let beside = resources[..at].to_vec();
            service.admin(&session, AdminCall::CheckResource { resource: resource.clone(), beside }).await?;
        } else if change != "none" {
            service.admin(&session, AdminCall::put(resource.clone())).await?;
        }
        let before = before.as_ref().map(write).transpose()?;
        changes.push(json!({ "resource": name, "change": change, "before": before, "after": write(resource)? }));
    }
    Ok(health::document(&json!({ "applied": !call.flag("dry_run"), "changes": changes })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Why {
    principal: Named,
    sql: String,
}

pub(super) async fn why(mut call: Call) -> Result<Response> {
    let session = call.session(Need::MANAGE).await?;
    let Why { principal, sql } = call.json(&session).await?;
    let request = WhyRequest {
        principal: principal.principal()?,
        sql,
        origin: GATEWAY.to_owned(),
        at_unix_ms: None,
        claims: Claims::default(),
    };
    run(&call, &session, AdminCall::Why(Box::new(request))).await
}

/// Judges test cases by the policies of the mesh, and by changed ones that come with the cases.
pub(super) async fn test(mut call: Call) -> Result<Response> {
    let session = call.session(Need::MANAGE).await?;
    let text = text(call.body(&session).await?)?;
    let declared = match call.server.parts.front.service.admin(&session, AdminCall::ListResources).await? {
        AdminReply::Resources(declared) => declared,
        _ => return Err(MeshError::internal("unexpected reply about resources")),
    };
    let test = call.server.parts.documents.test;
    let outcome = tokio::task::spawn_blocking(move || test(&text, declared)).await;
    outcome
        .map_err(|error| MeshError::internal(format!("the test of policies failed: {error}")))?
        .map(|outcome| health::document(&outcome))
}

pub(super) async fn roles(call: Call) -> Result<Response> {
    run_for_node(call, |node| AdminCall::HeldRoles { node }).await
}

pub(super) async fn drain(call: Call) -> Result<Response> {
    run_for_node(call, |node| AdminCall::DrainNode { node }).await
}

pub(super) async fn undrain(call: Call) -> Result<Response> {
    run_for_node(call, |node| AdminCall::UndrainNode { node }).await
}

pub(super) async fn remove(call: Call) -> Result<Response> {
    run_for_node(call, |node| AdminCall::RemoveNode { node }).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewKey {
    principal: Named,
    scopes: Vec<Scope>,
    #[serde(default)]
    networks: Vec<Network>,
    #[serde(default)]
    ttl_secs: Option<u64>,
}

pub(super) async fn create_key(mut call: Call) -> Result<Response> {
    let session = call.session(Need::MANAGE).await?;
    let NewKey { principal, scopes, networks, ttl_secs } = call.json(&session).await?;
    let principal = principal.principal()?;
    run(&call, &session, AdminCall::CreateKey { principal, scopes, networks, ttl_secs }).await
}

pub(super) async fn revoke_key(call: Call) -> Result<Response> {
    plain(call, |call| Ok(AdminCall::RevokeKey { id: part(call, 0).to_owned() })).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewToken {
    principal: Named,
    ttl_secs: u64,
}

pub(super) async fn create_token(mut call: Call) -> Result<Response> {
    let session = call.session(Need::MANAGE).await?;
    let NewToken { principal, ttl_secs } = call.json(&session).await?;
    run(&call, &session, AdminCall::IssueBearer { principal: principal.principal()?, ttl_secs }).await
}

pub(super) async fn revoke_token(call: Call) -> Result<Response> {
    plain(call, |call| Ok(AdminCall::RevokeBearer { id: part(call, 0).to_owned() })).await
}

pub(super) async fn join_tokens(call: Call) -> Result<Response> {
    plain(call, |_| Ok(AdminCall::ListJoinTokens)).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewJoinToken {
    uses: u32,
    ttl_secs: u64,
    /// What the joining nodes may be used for; everything if absent.
    #[serde(default)]
    allowed: Option<std::collections::BTreeSet<Allowed>>,
}

pub(super) async fn create_join_token(mut call: Call) -> Result<Response> {
    let session = call.session(Need::MANAGE).await?;
    let NewJoinToken { uses, ttl_secs, allowed } = call.json(&session).await?;
    run(&call, &session, AdminCall::CreateJoinToken { uses, ttl_secs, allowed }).await
}

pub(super) async fn revoke_join_token(call: Call) -> Result<Response> {
    plain(call, |call| Ok(AdminCall::RevokeJoinToken { id: part(call, 0).to_owned() })).await
}

pub(super) async fn rotate_ca(call: Call) -> Result<Response> {
    let overlap = |call: &Call| call.query.get("overlap_secs").map(|secs| secs.parse::<u64>()).transpose();
    plain(call, |call| {
        let overlap_secs = overlap(call).map_err(|_| invalid("`overlap_secs` must be a number".into()))?.unwrap_or(0);
        Ok(AdminCall::RotateAuthority { overlap_secs })
    })
    .await
}

pub(super) async fn describe_levels(call: Call) -> Result<Response> {
    plain(call, |_| Ok(AdminCall::DescribeLevels)).await
}

pub(super) async fn raise_level(call: Call) -> Result<Response> {
    plain(call, |call| {
        let to = call.query.get("to").map(|to| to.parse().map(Level)).transpose();
        Ok(AdminCall::RaiseLevel { to: to.map_err(|_| invalid("`to` must be a number".into()))? })
    })
    .await
}
