//! Signs the requests to a catalog of AWS, such as Glue or S3 Tables, with the source's keys for S3 (SigV4).

use std::sync::Arc;

use async_trait::async_trait;
use greylag_protocol::{MeshError, Result};
use object_store::{aws::AwsAuthorizer, client::HttpRequestBody};
use reqwest::{Request, header::HeaderValue};

use crate::{Context, web::Signer};

pub(super) struct AwsSigner {
    pub context: Arc<Context>,
    pub service: String,
}

#[async_trait]
impl Signer for AwsSigner {
    /// The requests to a catalog have no body. Their other headers stay unsigned, so that a proxy may change them.
    async fn sign(&self, request: &mut Request) -> Result<()> {
        let (keys, region) = self.context.store.fetch_aws_keys().await?;
        let is_valid = |text: &String| HeaderValue::from_str(text).is_ok();
        if !is_valid(&keys.key_id) || !keys.token.iter().all(is_valid) {
            return Err(MeshError::invalid_resource("the keys of the object store are malformed"));
        }
        let unsigned = http::Request::get(request.url().as_str()).body(HttpRequestBody::empty());
        let mut signed = unsigned.map_err(|_| MeshError::source_refused("a name makes too long a URL"))?;
        AwsAuthorizer::new(&keys, &self.service, &region).authorize(&mut signed, None);
        request.headers_mut().extend(signed.into_parts().0.headers);
        Ok(())
    }
}
