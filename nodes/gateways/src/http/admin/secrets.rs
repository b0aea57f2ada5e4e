//! Sealed credentials of sources. No call returns one.

use greylag_protocol::{Result, ids::SourceName, state::SecretText, statement::AdminCall};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::{ChangeResult, send_change};
use crate::{
    http::{
        call::Call,
        handler::{Json, JsonBody, Path},
    },
    identity::Need,
};

#[derive(Deserialize, IntoParams)]
pub(in crate::http) struct SecretPath {
    /// The name of the source.
    source: String,
    /// An option that the source declares as `sealed`, such as `password`.
    option: String,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "value": "change me" })))]
pub(in crate::http) struct NewSecret {
    /// The credential, of up to 8,192 bytes.
    #[schema(value_type = String, min_length = 1)]
    value: SecretText,
}

pub(in crate::http) async fn seal_secret(
    mut call: Call,
    Path(path): Path<SecretPath>,
    body: JsonBody<NewSecret>,
) -> Result<Json<ChangeResult>> {
    let session = call.session(Need::MANAGE).await?;
    let NewSecret { value } = body.read(&mut call, &session).await?;
    let request = AdminCall::SealSecret { source: SourceName::new(path.source)?, option: path.option, value };
    send_change(&call, &session, request).await
}
