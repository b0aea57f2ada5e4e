//! The client of an object store: builds it from a source's options, and translates its errors.
//!
//! INVARIANT: without keys, requests are anonymous. The cloud's metadata address is asked only with `credentials:
//! instance`, which the node's configuration has to allow.

use std::{error::Error, sync::Arc, time::Duration};

use greylag_config::Sources;
use greylag_connectors_base::{egress::check_transport, errors::find_cause};
use greylag_egress::Route;
use greylag_protocol::{
    ErrorCode::{SourceRefused, SourceUnreachable},
    MeshError, Result,
};
use object_store::{
    BackoffConfig, ObjectStore, RetryConfig, StaticCredentialProvider,
    aws::{AmazonS3Builder, AwsCredentialProvider},
    azure::{AzureConfigKey, MicrosoftAzureBuilder},
    gcp::{GcpCredential, GoogleCloudStorageBuilder},
    list::PaginatedListStore,
};

use super::{
    identity::Identity,
    listing_guard::TooManyAttributes,
    options::{Bucket, Cloud, StoreOptions},
    transport::{REQUEST_MAX, Transport},
};

/// Longer outages are sat out by the sub-query, which can also try another edge.
const RETRIES_MAX: usize = 3;

/// Keeps only the status and the store's own code: the library's message contains the URL, which may be signed.
pub(crate) fn translate_store_error(name: &str, error: &object_store::Error) -> MeshError {
    if let Some(own) = find_cause(error) {
        return own;
    }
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

/// A client of one bucket.
#[derive(Clone)]
pub(super) struct Client {
    pub store: Arc<dyn ObjectStore>,
    /// The same client, which can also ask for a page of a certain size.
    pub pages: Arc<dyn PaginatedListStore>,
    /// This is set for S3, unless requests are anonymous.
    pub aws_keys: Option<AwsCredentialProvider>,
}

impl Client {
    fn new(store: impl ObjectStore + PaginatedListStore, aws_keys: Option<AwsCredentialProvider>) -> Self {
        let store = Arc::new(store);
        Self { pages: store.clone(), store, aws_keys }
    }
}

/// Builds the clients of one source.
pub(super) struct ClientBuilder {
    transport: Transport,
    identity: Identity,
}

type Built = object_store::Result<Client>;

fn uses_instance(options: &StoreOptions) -> bool {
    options.get("credentials") == Some("instance")
}

fn configure_retries() -> RetryConfig {
    let backoff = BackoffConfig { init_backoff: Duration::from_millis(50), ..BackoffConfig::default() };
    RetryConfig { backoff, max_retries: RETRIES_MAX, retry_timeout: REQUEST_MAX }
}

impl ClientBuilder {
    /// Fails with GL6002 if the node does not permit what the options ask for.
    pub(super) fn new(cloud: Cloud, options: &StoreOptions, permissions: Sources, route: &Route) -> Result<Self> {
        if uses_instance(options) && !permissions.allow_instance_credentials {
            return Err(MeshError::invalid_resource(
                "`credentials: instance` needs `sources.allow_instance_credentials` on the edge's node",
            ));
        }
        let endpoint = options.get("endpoint");
        endpoint.map_or(Ok(()), |endpoint| check_transport("endpoint", endpoint, permissions))?;
        if !uses_instance(options) {
            return Ok(Self {
                transport: Transport::new(route, permissions, Vec::new())?,
                identity: Identity::default(),
            });
        }
        let identity = Identity::find(cloud, |name| std::env::var(name).ok().filter(|value| !value.is_empty()))?;
        let mut servers = identity.list_servers(options.get_region());
        // A source must not reach one of these servers by declaring it as its store.
        let declared = endpoint.and_then(|endpoint| url::Url::parse(endpoint).ok()).map(|endpoint| endpoint.origin());
        servers.retain(|server| Some(server) != declared.as_ref());
        Ok(Self { transport: Transport::new(route, permissions, servers)?, identity })
    }

    pub(super) fn build(&self, bucket: &Bucket, options: &StoreOptions) -> Result<Client> {
        self.build_with(bucket, options, None)
    }

    /// With `aws_keys`, a client of S3 shares the keys of another, and need not ask for its own.
    pub(super) fn build_with(
        &self,
        bucket: &Bucket,
        options: &StoreOptions,
        aws_keys: Option<AwsCredentialProvider>,
    ) -> Result<Client> {
        let built = match bucket.cloud {
            Cloud::S3 => self.build_s3(bucket, options, aws_keys),
            Cloud::Google => self.build_google(bucket, options),
            Cloud::Azure => self.build_azure(bucket, options),
        };
        // The library's message may quote a key.
        built.map_err(|_| MeshError::invalid_resource("the keys of the object store are malformed"))
    }

    fn build_s3(&self, bucket: &Bucket, options: &StoreOptions, shared_keys: Option<AwsCredentialProvider>) -> Built {
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(&bucket.name)
            .with_region(options.get_region())
            .with_http_connector(self.transport.clone())
            .with_retry(configure_retries());
        if let Some(endpoint) = options.get("endpoint") {
            builder = builder.with_endpoint(endpoint.trim_end_matches('/'));
        }
        if let Some(token) = options.get("session_token") {
            builder = builder.with_token(token);
        }
        for (name, value) in &self.identity.variables {
            builder = builder.with_config(name.to_ascii_lowercase().parse()?, value);
        }
        let keys = options.get("access_key_id").zip(options.get("secret_access_key"));
        let is_anonymous = keys.is_none() && !uses_instance(options);
        if let Some((id, secret)) = keys {
            builder = builder.with_access_key_id(id).with_secret_access_key(secret);
        }
        if let Some(provider) = shared_keys {
            builder = builder.with_credentials(provider);
        }
        let store = builder.with_skip_signature(is_anonymous).build()?;
        let aws_keys = (!is_anonymous).then(|| store.credentials().clone());
        Ok(Client::new(store, aws_keys))
    }

    fn build_google(&self, bucket: &Bucket, options: &StoreOptions) -> Built {
        let mut builder = GoogleCloudStorageBuilder::new()
            .with_bucket_name(&bucket.name)
            .with_http_connector(self.transport.clone())
            .with_retry(configure_retries());
        if let Some(endpoint) = options.get("endpoint") {
            builder = builder.with_base_url(endpoint.trim_end_matches('/'));
        }
        builder = match (options.get("service_account_key"), options.get("bearer_token")) {
            (Some(key), _) => builder.with_service_account_key(key),
            (None, None) if uses_instance(options) => builder,
            // Without any provider, the library would look into the home directory.
            (None, token) => {
                let given =
                    StaticCredentialProvider::new(GcpCredential { bearer: token.unwrap_or_default().to_owned() });
                builder.with_credentials(Arc::new(given)).with_skip_signature(token.is_none())
            }
        };
        Ok(Client::new(builder.build()?, None))
    }

    fn build_azure(&self, bucket: &Bucket, options: &StoreOptions) -> Built {
        let mut builder = MicrosoftAzureBuilder::new()
            .with_container_name(&bucket.name)
            .with_account(bucket.account.as_deref().or(options.get("account")).unwrap_or_default())
            .with_http_connector(self.transport.clone())
            .with_retry(configure_retries());
        if let Some(endpoint) = options.get("endpoint").or(bucket.endpoint.as_deref()) {
            builder = builder.with_endpoint(endpoint.to_owned());
        }
        builder = match (options.get("account_key"), options.get("sas_token")) {
            (Some(key), _) => builder.with_access_key(key),
            (None, Some(token)) => builder.with_config(AzureConfigKey::SasKey, token),
            (None, None) => {
                for (name, value) in &self.identity.variables {
                    builder = builder.with_config(name.to_ascii_lowercase().parse()?, value.trim_end_matches('/'));
                }
                builder.with_skip_signature(!uses_instance(options))
            }
        };
        Ok(Client::new(builder.build()?, None))
    }
}
