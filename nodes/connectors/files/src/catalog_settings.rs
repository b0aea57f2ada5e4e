//! The options of a source with an Iceberg REST catalog.

use std::time::Duration;

use greylag_connectors_base::options::OptionReader;
use greylag_protocol::Result;
use reqwest::header::HeaderValue;

use crate::web::{Requests, parse_url};

/// A source with a catalog also has the options of [`crate::web::OPTIONS`].
pub(crate) const OPTIONS: [&str; 5] = ["catalog", "warehouse", "prefix", "signing_name", "vended_credentials"];

const REQUEST_MAX: Duration = Duration::from_secs(60);
const CONNECTIONS_MAX: usize = 16;
/// A reply contains the whole metadata of a table.
const REPLY_BYTES_MAX: usize = 1 << 30;

#[derive(Debug, Clone)]
pub(crate) struct CatalogSettings {
    pub requests: Requests,
    pub warehouse: Option<String>,
    pub prefix: Option<String>,
    /// The service for which requests are signed with SigV4.
    pub signing_name: Option<String>,
    pub takes_vended_keys: bool,
}

impl CatalogSettings {
    /// Returns `None` if the source has no catalog.
    pub(crate) fn parse(reader: &OptionReader<'_>) -> Result<Option<Self>> {
        let takes_vended_keys = reader.flag("vended_credentials", false)?;
        let signing_name = reader.text("signing_name");
        let Some(endpoint) = parse_url(reader, "catalog")? else {
            let needing_catalog = ["signing_name", "oauth2_server_uri", "audience", "headers", "tls_ca"];
            let has_own = takes_vended_keys || needing_catalog.iter().any(|key| reader.text(key).is_some());
            return if has_own { reader.required("catalog").map(|_| None) } else { Ok(None) };
        };
        if signing_name.is_some_and(|name| !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')) {
            return Err(
                reader.invalid("option `signing_name` must name a service of AWS, such as `glue` or `s3tables`")
            );
        }
        if signing_name.is_some() && reader.text("token").or(reader.text("credential")).is_some() {
            return Err(reader.invalid("option `signing_name` cannot be used with `token` or `credential`"));
        }
        let mut requests = Requests::parse(reader, endpoint)?;
        requests.timeout = REQUEST_MAX;
        requests.connections_max = CONNECTIONS_MAX;
        requests.reply_bytes_max = REPLY_BYTES_MAX;
        if reader.text("credential").is_some() && requests.token_endpoint.is_none() {
            let own = format!("{}/v1/oauth/tokens", requests.endpoint.as_str().trim_end_matches('/'));
            requests.token_endpoint = own.parse().ok();
        }
        if reader.raw("scope").is_none() {
            requests.token_fields.push(("scope", "catalog".to_owned()));
        }
        if takes_vended_keys {
            requests.headers.insert("x-iceberg-access-delegation", HeaderValue::from_static("vended-credentials"));
        }
        Ok(Some(Self {
            requests,
            warehouse: reader.text("warehouse").map(str::to_owned),
            prefix: reader.text("prefix").map(str::to_owned),
            signing_name: signing_name.map(str::to_owned),
            takes_vended_keys,
        }))
    }
}
