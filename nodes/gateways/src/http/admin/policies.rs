//! Explains decisions, and tests policies on cases. Neither runs a statement or changes anything.

use greylag_protocol::{
    MeshError, Result,
    admin::{Explanation, WhyRequest},
    claims::Claims,
    statement::{AdminCall, AdminReply},
};
use serde::Deserialize;
use utoipa::ToSchema;

use super::{
    cases::{PolicyTest, PolicyTestResult},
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
