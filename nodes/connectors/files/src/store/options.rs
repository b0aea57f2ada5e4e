//! The options that say where files lie, and with which keys an object store is asked.

use std::{collections::BTreeMap, fmt};

use greylag_connectors_base::options::OptionReader;
use greylag_protocol::{MeshError, Result};
use url::Url;

/// With a catalog, this name stands for the bucket that each table is in.
const ANY_BUCKET: &str = "*";
const USUAL_REGION: &str = "us-east-1";
const USUAL_AZURE: &str = "core.windows.net";

pub(crate) const OPTIONS: [&str; 10] = [
    "endpoint",
    "region",
    "account",
    "credentials",
    "access_key_id",
    "secret_access_key",
    "session_token",
    "service_account_key",
    "account_key",
    "sas_token",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cloud {
    S3,
    Google,
    Azure,
}

impl Cloud {
    fn list_options(self) -> &'static [&'static str] {
        match self {
            Self::S3 => &["endpoint", "credentials", "region", "access_key_id", "secret_access_key", "session_token"],
            Self::Google => &["endpoint", "credentials", "service_account_key"],
            Self::Azure => &["endpoint", "credentials", "account", "account_key", "sas_token"],
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Bucket {
    pub cloud: Cloud,
    pub name: String,
    /// Azure's, if the URL names it: `abfss://container@account.dfs.core.windows.net`.
    pub account: Option<String>,
    /// The server of that account, if it is not in Azure's public cloud.
    pub endpoint: Option<String>,
}

impl Bucket {
    /// The bucket of a URL, and the key in it. The key is taken as it is written, as the stores' own tools do.
    pub(super) fn split_url(url: &str) -> Option<(Self, &str)> {
        let (scheme, rest) = url.split_once("://")?;
        let cloud = match scheme {
            "s3" | "s3a" | "s3n" => Cloud::S3,
            "gs" | "gcs" => Cloud::Google,
            "az" | "azure" | "abfs" | "abfss" | "wasb" | "wasbs" => Cloud::Azure,
            _ => return None,
        };
        let (authority, key) = rest.split_once('/').unwrap_or((rest, ""));
        let (name, host) = match authority.split_once('@') {
            Some((name, host)) if cloud == Cloud::Azure => (name, Some(host)),
            _ => (authority, None),
        };
        let account = host.and_then(|host| host.split('.').next()).map(str::to_owned);
        let endpoint = host.and_then(|host| match host.splitn(3, '.').collect::<Vec<_>>()[..] {
            [account, "dfs" | "blob", cloud] if cloud != USUAL_AZURE => Some(format!("https://{account}.blob.{cloud}")),
            _ => None,
        });
        let is_valid = (is_host_part(name) || name == ANY_BUCKET) && host.is_none_or(is_host_part);
        is_valid.then(|| (Self { cloud, name: name.to_owned(), account, endpoint }, key.trim_matches('/')))
    }

    pub(super) fn is_any(&self) -> bool {
        self.name == ANY_BUCKET
    }
}

/// Such a text becomes a part of a host name, and must not make it another host.
fn is_host_part(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct StoreOptions {
    pub(super) path: String,
    /// `None` for the edge's disk.
    pub(super) bucket: Option<Bucket>,
    values: BTreeMap<&'static str, String>,
}

/// Without the keys.
impl fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path)
    }
}

impl StoreOptions {
    pub(crate) fn parse(reader: &OptionReader<'_>) -> Result<Self> {
        let path = reader.required("path")?;
        let bucket = Bucket::split_url(path).map(|(bucket, _)| bucket);
        if bucket.is_none() && !path.starts_with('/') {
            return Err(reader.invalid(
                "option `path` must be absolute, since it is looked up on the edge's node, or a URL such as \
                 `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container/prefix`",
            ));
        }
        let values: BTreeMap<_, _> =
            OPTIONS.iter().filter_map(|key| Some((*key, reader.text(key)?.to_owned()))).collect();
        let known = bucket.as_ref().map_or(&[][..], |bucket| bucket.cloud.list_options());
        if let Some(key) = values.keys().find(|key| !known.contains(key)) {
            return Err(reader.invalid(format!("option `{key}` does not apply to this `path`")));
        }
        if let Some(key) = ["region", "account"].iter().find(|key| values.get(*key).is_some_and(|v| !is_host_part(v))) {
            return Err(reader.invalid(format!("option `{key}` may contain only letters, digits and `-._`")));
        }
        if values.contains_key("access_key_id") != values.contains_key("secret_access_key") {
            return Err(reader.invalid("options `access_key_id` and `secret_access_key` belong together"));
        }
        let is_any = bucket.as_ref().is_some_and(Bucket::is_any);
        if is_any && (reader.text("catalog").is_none() || !path.ends_with("://*")) {
            return Err(reader.invalid("a `path` such as `s3://*` needs option `catalog`, and can have no folder"));
        }
        if bucket.as_ref().is_some_and(|bucket| bucket.cloud == Cloud::Azure && bucket.account.is_none() && !is_any) {
            reader.required("account")?;
        }
        reader.choice("credentials", &["keys", "instance"])?;
        parse_address(reader, "endpoint")?;
        Ok(Self { path: path.to_owned(), bucket, values })
    }

    /// Returns the options with those that a catalog has vended. If these have any key, they replace all others.
    pub(super) fn with_vended(&self, vended: BTreeMap<&'static str, String>) -> Result<Self> {
        let mut options = self.clone();
        if vended.keys().any(|key| *key != "region") {
            options.values.retain(|key, _| ["endpoint", "region", "account"].contains(key));
        }
        if vended.get("region").is_some_and(|region| !is_host_part(region)) {
            return Err(MeshError::source_refused("the catalog names an invalid region"));
        }
        options.values.extend(vended);
        Ok(options)
    }

    pub(super) fn get_region(&self) -> &str {
        self.get("region").unwrap_or(USUAL_REGION)
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }
}

/// An option that is the URL of a server. It is replicated and shown, so it must not contain credentials.
pub(crate) fn parse_address(reader: &OptionReader<'_>, key: &str) -> Result<Option<String>> {
    let Some(text) = reader.text(key) else { return Ok(None) };
    let is_plain = |url: &Url| url.username().is_empty() && url.password().is_none() && url.query().is_none();
    match Url::parse(text) {
        Ok(url) if ["http", "https"].contains(&url.scheme()) && is_plain(&url) => {
            Ok(Some(url.as_str().trim_end_matches('/').to_owned()))
        }
        _ => Err(reader.invalid(format!("option `{key}` must be a URL like `https://host:port`, without credentials"))),
    }
}
