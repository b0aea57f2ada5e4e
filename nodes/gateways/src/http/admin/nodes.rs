//! The members of the mesh, their protocol level and their certificate authority.

use greylag_protocol::{
    MeshError, NodeId, Result,
    admin::{LevelOverview, parse_node_id},
    level::Level,
    statement::{AdminCall, AdminReply, Session},
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{ChangeResult, send_call, send_change, unexpected};
use crate::{
    http::{
        call::Call,
        handler::{Json, Path, Query},
    },
    identity::Need,
};

#[derive(Deserialize, IntoParams)]
pub(in crate::http) struct NodePath {
    /// A member's id, such as `n3` or `3`, or its name.
    node: String,
}

/// By its id or its name.
pub(in crate::http) async fn find_node(call: &Call, session: &Session, node: &str) -> Result<NodeId> {
    if let Some(node) = parse_node_id(node) {
        return Ok(node);
    }
    match send_call(call, session, AdminCall::DescribeMesh).await? {
        AdminReply::Mesh(mesh) => mesh.find_member(node),
        _ => Err(unexpected("members")),
    }
}

impl NodePath {
    async fn change_node(&self, call: &Call, request: fn(NodeId) -> AdminCall) -> Result<Json<ChangeResult>> {
        let session = call.session(Need::MANAGE).await?;
        send_change(call, &session, request(find_node(call, &session, &self.node).await?)).await
    }
}

#[derive(Serialize, ToSchema)]
pub(in crate::http) struct HeldRoles {
    /// Sorted by name.
    roles: Vec<String>,
}

pub(in crate::http) async fn list_roles(call: Call, Path(path): Path<NodePath>) -> Result<Json<HeldRoles>> {
    let session = call.session(Need::MANAGE).await?;
    let node = find_node(&call, &session, &path.node).await?;
    let AdminReply::Roles(roles) = send_call(&call, &session, AdminCall::HeldRoles { node }).await? else {
        return Err(unexpected("roles"));
    };
    Json::new(&HeldRoles { roles })
}

pub(in crate::http) async fn drain_node(call: Call, Path(path): Path<NodePath>) -> Result<Json<ChangeResult>> {
    path.change_node(&call, |node| AdminCall::DrainNode { node }).await
}

pub(in crate::http) async fn undrain_node(call: Call, Path(path): Path<NodePath>) -> Result<Json<ChangeResult>> {
    path.change_node(&call, |node| AdminCall::UndrainNode { node }).await
}

pub(in crate::http) async fn remove_node(call: Call, Path(path): Path<NodePath>) -> Result<Json<ChangeResult>> {
    path.change_node(&call, |node| AdminCall::RemoveNode { node }).await
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(in crate::http) struct RotateQuery {
    /// How long the former authority stays trusted, at least.
    #[param(value_type = u64, minimum = 1)]
    overlap_secs: Option<String>,
}

pub(in crate::http) async fn rotate_ca(call: Call, Query(query): Query<RotateQuery>) -> Result<Json<ChangeResult>> {
    let session = call.session(Need::MANAGE).await?;
    let overlap_secs = query.overlap_secs.and_then(|secs| secs.parse().ok()).filter(|secs| *secs > 0);
    let overlap_secs =
        overlap_secs.ok_or_else(|| MeshError::invalid_resource("`overlap_secs` must be a number, at least 1"))?;
    send_change(&call, &session, AdminCall::RotateAuthority { overlap_secs }).await
}

fn write_levels(reply: AdminReply) -> Result<Json<LevelOverview>> {
    let AdminReply::Levels(levels) = reply else { return Err(unexpected("levels")) };
    Json::new(&levels)
}

pub(in crate::http) async fn describe_levels(call: Call) -> Result<Json<LevelOverview>> {
    write_levels(send_call(&call, &call.session(Need::MANAGE).await?, AdminCall::DescribeLevels).await?)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(in crate::http) struct LevelQuery {
    /// The new level; the newest if absent.
    #[param(value_type = Option<u32>)]
    to: Option<String>,
}

pub(in crate::http) async fn raise_level(call: Call, Query(query): Query<LevelQuery>) -> Result<Json<LevelOverview>> {
    let session = call.session(Need::MANAGE).await?;
    let to = query
        .to
        .map(|to| to.parse().map(Level))
        .transpose()
        .map_err(|_| MeshError::invalid_resource("`to` must be a number"))?;
    write_levels(send_call(&call, &session, AdminCall::RaiseLevel { to }).await?)
}
