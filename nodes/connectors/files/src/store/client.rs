//! The client of an object store: builds it from a source's options, runs its requests and translates its errors.
//!
//! INVARIANT: without keys, requests are anonymous. The cloud's metadata address is asked only with `credentials:
//! instance`, which the node's configuration has to allow.

use std::{error::Error, sync::Arc, time::Duration};

use greylag_config::Sources;
use greylag_connectors_base::egress::check_transport;
use greylag_protocol::{
    ErrorCode::{SourceRefused, SourceUnreachable},
    MeshError, Result,
};
use object_store::{
    BackoffConfig, ClientOptions, ObjectStore, RetryConfig, StaticCredentialProvider,
    aws::AmazonS3Builder,
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::{GcpCredential, GoogleCloudStorageBuilder},
};

use super::{
    options::{Bucket, Cloud, StoreOptions},
    xml_guard::{GuardedConnector, TooManyAttributes},
};

/// Longest request, with its body.
const REQUEST_MAX: Duration = Duration::from_secs(120);
/// Longer outages are sat out by the sub-query, which can also try another edge.
const RETRIES_MAX: usize = 3;

/// Keeps only the status and the store's own code: the library's message contains the URL, which may be signed.
pub(crate) fn translate_store_error(name: &str, error: &object_store::Error) -> MeshError {
    let text = error.to_string();
    let between = |start: &str, end: char| Some(text.split_once(start)?.1.split(end).next()?.to_owned());
    let status = match error {
        object_store::Error::NotFound { .. } => Some(404),
        object_store::Error::PermissionDenied { .. } => Some(403),
        object_store::Error::Unauthenticated { .. } => Some(401),
        _ => between("status code: ", ' ').and_then(|status| status.parse::<u16>().ok()),
    };
    let code = between("<Code>", '<').map(|code| format!(" {code}")).unwrap_or_default();
    let root = std::iter::successors(Some(error as &(dyn Error + 'static)), |error| (*error).source()).last();
    let (class, cause) = match status {
        None if root.is_some_and(|root| root.is::<TooManyAttributes>()) => {
            (SourceRefused, TooManyAttributes.to_string())
        }
        Some(status @ (408 | 429 | 500..)) => (SourceUnreachable, format!("the store answers {status}{code}")),
        Some(status @ (401 | 403)) => (SourceRefused, format!("access is denied ({status}{code}); check the keys")),
        Some(404) => (SourceRefused, format!("it does not exist (404{code})")),
        Some(status) => (SourceRefused, format!("the store answers {status}{code}; check `region` and `endpoint`")),
        None if text.contains("redirect") => (SourceRefused, "the bucket is in another `region`".to_owned()),
        None => {
            let root = root.map(ToString::to_string).filter(|root| !root.contains("://"));
            (SourceUnreachable, root.unwrap_or_else(|| "the request failed".to_owned()))
        }
    };
    MeshError::new(class, format!("`{name}`: {cause}"))
}

pub(super) fn build_client(
    bucket: &Bucket,
    options: &StoreOptions,
    permissions: Sources,
) -> Result<Arc<dyn ObjectStore>> {
    let is_instance = options.get("credentials") == Some("instance");
    if is_instance && !permissions.allow_instance_credentials {
        return Err(MeshError::invalid_resource(
            "`credentials: instance` needs `sources.allow_instance_credentials` on the edge's node",
        ));
    }
    options.get("endpoint").map_or(Ok(()), |endpoint| check_transport("endpoint", endpoint, permissions))?;
    let backoff = BackoffConfig { init_backoff: Duration::from_millis(50), ..BackoffConfig::default() };
    let connection = Connection {
        bucket,
        options,
        is_instance,
        client: ClientOptions::new().with_allow_http(permissions.allow_http).with_timeout(REQUEST_MAX),
        retry: RetryConfig { backoff, max_retries: RETRIES_MAX, retry_timeout: REQUEST_MAX },
    };
    let built = match bucket.cloud {
        Cloud::S3 => connection.build_s3(),
        Cloud::Google => connection.build_google(),
        Cloud::Azure => connection.build_azure(),
    };
    // The library's message may quote a key.
    built.map_err(|_| MeshError::invalid_resource("the keys of the object store are malformed"))
}

struct Connection<'a> {
    bucket: &'a Bucket,
    options: &'a StoreOptions,
    is_instance: bool,
    client: ClientOptions,
    retry: RetryConfig,
}

type Built = object_store::Result<Arc<dyn ObjectStore>>;

impl Connection<'_> {
    fn build_s3(self) -> Built {
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(&self.bucket.name)
            .with_region(self.options.get("region").unwrap_or("us-east-1"))
            .with_client_options(self.client)
            .with_http_connector(GuardedConnector)
            .with_retry(self.retry);
        if let Some(endpoint) = self.options.get("endpoint") {
            builder = builder.with_endpoint(endpoint.trim_end_matches('/'));
        }
        if let Some(token) = self.options.get("session_token") {
            builder = builder.with_token(token);
        }
        builder = match self.options.get("access_key_id").zip(self.options.get("secret_access_key")) {
            Some((id, secret)) => builder.with_access_key_id(id).with_secret_access_key(secret),
            None => builder.with_skip_signature(!self.is_instance),
        };
        Ok(Arc::new(builder.build()?))
    }

    fn build_google(self) -> Built {
        let mut builder = GoogleCloudStorageBuilder::new()
            .with_bucket_name(&self.bucket.name)
            .with_client_options(self.client)
            .with_http_connector(GuardedConnector)
            .with_retry(self.retry);
        if let Some(endpoint) = self.options.get("endpoint") {
            builder = builder.with_base_url(endpoint.trim_end_matches('/'));
        }
        builder = match self.options.get("service_account_key") {
            Some(key) => builder.with_service_account_key(key),
            None if self.is_instance => builder,
            // Without any provider, the library would look into the home directory.
            None => {
                let nobody = StaticCredentialProvider::new(GcpCredential { bearer: String::new() });
                builder.with_credentials(Arc::new(nobody)).with_skip_signature(true)
            }
        };
        Ok(Arc::new(builder.build()?))
    }

    fn build_azure(self) -> Built {
        let mut builder = MicrosoftAzureBuilder::new()
            .with_container_name(&self.bucket.name)
            .with_account(self.bucket.account.as_deref().or(self.options.get("account")).unwrap_or_default())
            .with_client_options(self.client)
            .with_http_connector(GuardedConnector)
            .with_retry(self.retry);
        if let Some(endpoint) = self.options.get("endpoint") {
            builder = builder.with_endpoint(endpoint.to_owned());
        }
        builder = match (self.options.get("account_key"), self.options.get("sas_token")) {
            (Some(key), _) => builder.with_access_key(key),
            (None, Some(token)) => builder.with_config(AzureConfigKey::SasKey, token),
            (None, None) => builder.with_skip_signature(!self.is_instance),
        };
        Ok(Arc::new(builder.build()?))
    }
}
