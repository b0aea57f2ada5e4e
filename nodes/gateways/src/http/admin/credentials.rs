//! API keys, bearer tokens and join tokens. The reply that creates one is the only one with its secret.

use std::collections::BTreeSet;

use greylag_protocol::{
    Result,
    state::{Allowed, Network, Scope},
    statement::{AdminCall, AdminReply, JoinTokenInfo},
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{ChangeResult, send_call, send_change, unexpected};
use crate::{
    http::{
        call::Call,
        handler::{Json, JsonBody, Path},
        principal::WrittenPrincipal,
    },
    identity::Need,
};

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "principal": { "id": "reports", "kind": "service" }, "scopes": ["query"] })))]
pub(in crate::http) struct NewKey {
    principal: WrittenPrincipal,
    #[schema(min_items = 1)]
    scopes: Vec<Scope>,
    /// From where the key may be used; from anywhere if empty.
    #[serde(default)]
    networks: Vec<Network>,
    /// The key does not expire if absent.
    #[serde(default)]
    #[schema(minimum = 1)]
    ttl_secs: Option<u64>,
}

#[derive(Serialize, ToSchema)]
pub(in crate::http) struct CreatedKey {
    /// Names the key in `system.keys`, and when it is revoked.
    id: String,
    /// The credential, `glk_<id>_<secret>`.
    key: String,
}

pub(in crate::http) async fn create_key(mut call: Call, body: JsonBody<NewKey>) -> Result<Json<CreatedKey>> {
    let session = call.session(Need::MANAGE).await?;
    let NewKey { principal, scopes, networks, ttl_secs } = body.read(&mut call, &session).await?;
    let request = AdminCall::CreateKey { principal: principal.into(), scopes, networks, ttl_secs };
    let AdminReply::Key { id, key } = send_call(&call, &session, request).await? else {
        return Err(unexpected("a key"));
    };
    Json::new(&CreatedKey { id, key })
}

#[derive(Deserialize, IntoParams)]
pub(in crate::http) struct KeyPath {
    /// The key's id.
    key: String,
}

pub(in crate::http) async fn revoke_key(call: Call, Path(path): Path<KeyPath>) -> Result<Json<ChangeResult>> {
    send_change(&call, &call.session(Need::MANAGE).await?, AdminCall::RevokeKey { id: path.key }).await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "principal": { "id": "ada", "roles": ["analyst"] }, "ttl_secs": 3600 })))]
pub(in crate::http) struct NewToken {
    principal: WrittenPrincipal,
    #[schema(minimum = 1)]
    ttl_secs: u64,
}

#[derive(Serialize, ToSchema)]
pub(in crate::http) struct CreatedToken {
    token: String,
}

fn write_token(reply: AdminReply) -> Result<Json<CreatedToken>> {
    let AdminReply::Token { token } = reply else { return Err(unexpected("a token")) };
    Json::new(&CreatedToken { token })
}

pub(in crate::http) async fn create_token(mut call: Call, body: JsonBody<NewToken>) -> Result<Json<CreatedToken>> {
    let session = call.session(Need::MANAGE).await?;
    let NewToken { principal, ttl_secs } = body.read(&mut call, &session).await?;
    write_token(send_call(&call, &session, AdminCall::IssueBearer { principal: principal.into(), ttl_secs }).await?)
}

#[derive(Deserialize, IntoParams)]
pub(in crate::http) struct TokenPath {
    /// The token's id, not the token itself.
    token: String,
}

pub(in crate::http) async fn revoke_token(call: Call, Path(path): Path<TokenPath>) -> Result<Json<ChangeResult>> {
    send_change(&call, &call.session(Need::MANAGE).await?, AdminCall::RevokeBearer { id: path.token }).await
}

#[derive(Serialize, ToSchema)]
pub(in crate::http) struct JoinTokens(Vec<JoinTokenInfo>);

pub(in crate::http) async fn list_join_tokens(call: Call) -> Result<Json<JoinTokens>> {
    let session = call.session(Need::MANAGE).await?;
    let AdminReply::Tokens(tokens) = send_call(&call, &session, AdminCall::ListJoinTokens).await? else {
        return Err(unexpected("join tokens"));
    };
    Json::new(&JoinTokens(tokens))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "uses": 1, "ttl_secs": 3600, "allowed": [{ "Edge": "orders" }] })))]
pub(in crate::http) struct NewJoinToken {
    /// How many nodes can join with it.
    #[schema(minimum = 1)]
    uses: u32,
    #[schema(minimum = 1)]
    ttl_secs: u64,
    /// What the joining nodes may be used for; everything if absent.
    #[serde(default)]
    allowed: Option<BTreeSet<Allowed>>,
}

pub(in crate::http) async fn create_join_token(
    mut call: Call,
    body: JsonBody<NewJoinToken>,
) -> Result<Json<CreatedToken>> {
    let session = call.session(Need::MANAGE).await?;
    let NewJoinToken { uses, ttl_secs, allowed } = body.read(&mut call, &session).await?;
    write_token(send_call(&call, &session, AdminCall::CreateJoinToken { uses, ttl_secs, allowed }).await?)
}

pub(in crate::http) async fn revoke_join_token(call: Call, Path(path): Path<TokenPath>) -> Result<Json<ChangeResult>> {
    send_change(&call, &call.session(Need::MANAGE).await?, AdminCall::RevokeJoinToken { id: path.token }).await
}
