//! Reads the keys that a catalog vends for the files of one table. An endpoint that comes with them is ignored: only the
//! source's own options say where requests go.

use std::{collections::BTreeMap, time::Duration};

use greylag_protocol::{MeshError, Result};

use super::client::{LoadedTable, Properties};
use crate::web::write_text;

/// The properties of Iceberg, and the options of a store that they stand for. Azure's continue with their account.
const KEYS: [(&str, &str); 7] = [
    ("s3.access-key-id", "access_key_id"),
    ("s3.secret-access-key", "secret_access_key"),
    ("s3.session-token", "session_token"),
    ("s3.region", "region"),
    ("client.region", "region"),
    ("gcs.oauth2.token", "bearer_token"),
    ("adls.sas-token", "sas_token"),
];
/// These properties have the time at which the keys expire, in Unix milliseconds.
const EXPIRIES: [&str; 3] =
    ["s3.session-token-expires-at-ms", "gcs.oauth2.token-expires-at", "adls.sas-token-expires-at-ms"];
/// Keys are renewed after half of their lifetime, and at least this often.
const KEPT_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
pub(super) struct VendedKeys {
    /// The keys, by the name of the store's option.
    pub options: BTreeMap<&'static str, String>,
    pub kept_for: Duration,
}

/// Of the credentials that cover the table's location, those with the longest prefix count. They win over its `config`.
pub(super) fn read_keys(table: &LoadedTable, location: &str) -> Result<VendedKeys> {
    let folder = format!("{}/", location.trim_end_matches('/'));
    let covering = table.storage_credentials.iter().flatten().filter(|keys| folder.starts_with(&keys.prefix));
    let closest = covering.max_by_key(|keys| keys.prefix.len()).map(|keys| &keys.config);
    let mut keys = VendedKeys { options: BTreeMap::new(), kept_for: KEPT_MAX };
    for properties in [table.config.as_ref(), closest].into_iter().flatten() {
        let found =
            KEYS.iter().filter_map(|(name, option)| Some((*option, find_property(properties, name, location)?)));
        keys.options.extend(found);
        let expiry = EXPIRIES.iter().find_map(|name| find_property(properties, name, location)?.parse::<u64>().ok());
        if let Some(expiry) = expiry {
            let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
            keys.kept_for = KEPT_MAX.min(Duration::from_millis(expiry).saturating_sub(now) / 2);
        }
    }
    let has_parts = table.storage_credentials.iter().flatten().any(|keys| keys.prefix.starts_with(&folder));
    if has_parts && keys.options.keys().all(|option| *option == "region") {
        let message = format!("the catalog vends keys only for parts of `{location}`, which is not supported");
        return Err(MeshError::source_refused(message));
    }
    Ok(keys)
}

/// Finds a property by its name alone, or followed by the account of Azure that `location` is in.
fn find_property(properties: &Properties, name: &str, location: &str) -> Option<String> {
    let is_meant = |key: &str| match key.strip_prefix(name) {
        Some("") => true,
        Some(rest) => rest
            .strip_prefix('.')
            .and_then(|host| host.split('.').next())
            .is_some_and(|account| location.contains(&format!("@{account}."))),
        None => false,
    };
    properties.iter().find(|(key, value)| is_meant(key) && !value.is_null()).map(|(_, value)| write_text(value))
}
