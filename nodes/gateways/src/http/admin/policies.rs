//! Explains decisions, and tests policies on cases and on recent statements. Nothing here runs a statement or changes anything.

use greylag_protocol::{
    MeshError, Result,
    admin::{Explanation, Trial, TrialRequest, WhyRequest},
    claims::Claims,
    state::ResourceId,
    statement::{AdminCall, AdminReply},
};
use serde::Deserialize;
use utoipa::ToSchema;

use super::{
    cases::{PolicyTest, PolicyTestResult},
    documents::ResourceDocument,
    resources::fetch_resources,
    send_call, unexpected,
};
use crate::{
    http::{
        GATEWAY,
        call::Call,
        handler::{Json, JsonBody, YamlBody},
        principal::WrittenPrincipal,
    },
    identity::Need,
};

/// A statement, and who would run it.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "principal": { "id": "ada" }, "sql": "SELECT * FROM system.queries" })))]
pub(in crate::http) struct WhyQuestion {
    principal: WrittenPrincipal,
    sql: String,
}

pub(in crate::http) async fn explain_decision(
    mut call: Call,
    body: JsonBody<WhyQuestion>,
) -> Result<Json<Explanation>> {
    let session = call.session(Need::MANAGE).await?;
    let WhyQuestion { principal, sql } = body.read(&mut call, &session).await?;
    let (principal, origin) = (principal.into(), GATEWAY.to_owned());
    let request = WhyRequest { principal, sql, origin, at_unix_ms: None, claims: Claims::default() };
    let AdminReply::Why(explanation) = send_call(&call, &session, AdminCall::Why(Box::new(request))).await? else {
        return Err(unexpected("a decision"));
    };
    Json::new(&*explanation)
}

/// Judges test cases by the policies of the mesh, and by changed ones that come with the cases.
pub(in crate::http) async fn test_policies(
    mut call: Call,
    body: YamlBody<PolicyTest>,
) -> Result<Json<PolicyTestResult>> {
    let session = call.session(Need::MANAGE).await?;
    let text = body.read(&mut call, &session).await?;
    let declared = fetch_resources(&call, &session).await?;
    let test = call.server.parts.documents.test;
    let outcome = tokio::task::spawn_blocking(move || test(&text, declared)).await;
    let outcome = outcome.map_err(|error| MeshError::internal(format!("the test of policies failed: {error}")))??;
    Ok(Json::from_value(&outcome))
}

/// Changes to try. Policies, tags, attributes and settings can alter decisions.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "delete": [{ "kind": "policy", "name": "admins-read" }], "hours": 24 })))]
pub(in crate::http) struct TriedChanges {
    #[serde(default)]
    #[schema(value_type = Vec<ResourceDocument>)]
    put: Vec<serde_json::Value>,
    #[serde(default)]
    delete: Vec<ResourceName>,
    /// How far to look back; a week if absent.
    #[serde(default)]
    hours: Option<u32>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ResourceName {
    /// In lower case, as in paths.
    kind: String,
    name: String,
}

pub(in crate::http) async fn try_policies(mut call: Call, body: JsonBody<TriedChanges>) -> Result<Json<Trial>> {
    let session = call.session(Need::MANAGE).await?;
    let TriedChanges { put, delete, hours } = body.read(&mut call, &session).await?;
    let put = put.iter().map(|document| (call.server.parts.documents.read)(&document.to_string()));
    let put = put.collect::<Result<Vec<_>>>()?.concat();
    let delete = delete.iter().map(|of| ResourceId::named(&of.kind, &of.name)).collect::<Result<_>>()?;
    let request = Box::new(TrialRequest { put, delete, hours: hours.unwrap_or(7 * 24) });
    match send_call(&call, &session, AdminCall::TryPolicies(request)).await? {
        AdminReply::Trial(trial) => Json::new(&trial),
        _ => Err(unexpected("a trial")),
    }
}
