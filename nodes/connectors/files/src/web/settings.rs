//! What all requests to one web API have in common, apart from the values of credentials.

use std::{path::PathBuf, time::Duration};

use greylag_connectors_base::options::OptionReader;
use greylag_protocol::Result;
use reqwest::header::{ACCEPT, ACCEPT_ENCODING, HeaderMap, HeaderName, HeaderValue};
use url::Url;

use crate::store::parse_address;

/// The options that both REST sources and catalogs have.
pub(crate) const OPTIONS: [&str; 7] =
    ["token", "credential", "scope", "audience", "oauth2_server_uri", "headers", "tls_ca"];

#[derive(Debug, Clone)]
pub(crate) struct Requests {
    pub endpoint: Url,
    pub ca: Option<PathBuf>,
    pub headers: HeaderMap,
    /// The token endpoint is set if the source has a `credential`.
    pub token_endpoint: Option<Url>,
    /// Further fields of a request for a token.
    pub token_fields: Vec<(&'static str, String)>,
    pub token_header: Option<HeaderName>,
    pub token_parameter: Option<String>,
    pub password_header: Option<HeaderName>,
    pub connections_max: usize,
    pub timeout: Duration,
    pub reply_bytes_max: usize,
}

pub(crate) fn parse_url(reader: &OptionReader<'_>, key: &str) -> Result<Option<Url>> {
    // The address has been checked, but a token endpoint may need its last slash.
    Ok(parse_address(reader, key)?.and_then(|_| Url::parse(reader.text(key)?).ok()))
}

impl Requests {
    /// Reads the options that a source has of those in [`OPTIONS`], and of REST's own.
    pub(crate) fn parse(reader: &OptionReader<'_>, endpoint: Url) -> Result<Self> {
        let parse_name = |key: &str| {
            let name = reader.text(key).map(str::parse::<HeaderName>).transpose();
            name.map_err(|_| reader.invalid(format!("option `{key}` must be a header's name")))
        };
        let mut headers = reader.headers()?;
        headers.entry(ACCEPT).or_insert(HeaderValue::from_static("application/json"));
        headers.entry(ACCEPT_ENCODING).or_insert(HeaderValue::from_static("gzip"));
        for key in ["oauth2_server_uri", "audience"] {
            reader.text(key).map(|_| reader.required("credential")).transpose()?;
        }
        let token_fields =
            ["scope", "audience"].into_iter().filter_map(|key| Some((key, reader.text(key)?.to_owned())));
        Ok(Self {
            endpoint,
            ca: reader.text("tls_ca").map(PathBuf::from),
            headers,
            token_endpoint: parse_url(reader, "oauth2_server_uri")?,
            token_fields: token_fields.collect(),
            token_header: parse_name("token_header")?,
            token_parameter: reader.text("token_parameter").map(str::to_owned),
            password_header: parse_name("password_header")?,
            connections_max: reader.number("connections_max", 4, 1..=64)?,
            timeout: Duration::from_millis(reader.number("timeout_ms", 30_000, 1..=600_000)?),
            reply_bytes_max: reader.number("page_bytes_max", 16 << 20, 1..=256 << 20)?,
        })
    }
}
