//! The values that one source has read from Vault, with their leases and the token that these depend on.
//!
//! Vault revokes a lease together with its token. So each set of credentials signs in for itself, and is replaced as a
//! whole when the token or a lease nears its end. A token for the whole node would end the leases of all sources at
//! once.
//!
//! INVARIANT: each path is read once for all its fields, so a user and a password belong to the same lease.

use std::{collections::BTreeMap, time::Duration};

use greylag_config::{Vault, VaultMethod};
use greylag_connectors_base::{secrets::NodeSecrets, threads::get_io_runtime};
use greylag_ports::edge::{Options, Secrets};
use greylag_protocol::{MeshError, Result, vault::VaultReference};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::client::{Client, VaultAccess};

/// No server cuts the name of a user shorter than this.
const KEPT_NAME_BYTES_MIN: usize = 16;

/// Dropping the credentials revokes them.
pub(super) struct Credentials {
    client: Client,
    config: Vault,
    /// The value of each option.
    pub values: Options,
    /// The references of the options that have no lease, and are therefore read again at each check.
    unleased: Options,
    leases: Vec<Lease>,
}

struct Lease {
    /// The lease of the token has no id.
    id: Option<String>,
    is_renewable: bool,
    /// The duration that Vault has granted first.
    duration: Duration,
    ends: Mutex<Instant>,
}

/// The result of a check that Vault has answered.
pub(super) enum Standing {
    Current,
    /// The values or the token have changed, or less than half of a lease is left.
    Outdated,
}

/// Reads one value that is not kept.
pub(crate) async fn read_once(access: &VaultAccess, reference: &str) -> Result<String> {
    let credentials = Credentials::obtain(access, &[(String::new(), reference.to_owned())].into()).await?;
    Ok(credentials.values.values().cloned().collect())
}

impl Credentials {
    /// Signs in, and reads the reference of each option.
    pub(super) async fn obtain(access: &VaultAccess, references: &Options) -> Result<Self> {
        let client = Client::open(access).await?;
        let mut credentials = Self {
            client,
            config: access.config.clone(),
            values: Options::new(),
            unleased: Options::new(),
            leases: Vec::new(),
        };
        credentials.sign_in().await?;
        for (path, options) in group_by_path(references)? {
            let reply = credentials.client.read(path).await?;
            // KV version 1 states a duration too, but has no lease.
            match reply["lease_id"].as_str().filter(|id| !id.is_empty()) {
                Some(id) => credentials.leases.extend(Lease::parse(Some(id), &reply, "lease_duration")?),
                None => credentials.unleased.extend(options.clone()),
            }
            for (option, reference) in options {
                credentials.values.insert(option, pick_field(&reply, &reference)?);
            }
        }
        Ok(credentials)
    }

    async fn sign_in(&mut self) -> Result<()> {
        let credential = read_credential(&self.config)?;
        let Some([usual_mount, role_field, credential_field]) = self.config.method.describe_login() else {
            self.client.token = Some(credential);
            let reply = self.client.read("auth/token/lookup-self").await?;
            self.leases.extend(Lease::parse(None, &reply["data"], "ttl")?);
            return Ok(());
        };
        let body = json!({ role_field: self.config.role, credential_field: credential });
        let mount = self.config.mount.as_deref().unwrap_or(usual_mount);
        let reply = self.client.write(&format!("auth/{mount}/login"), body).await?;
        let token = reply["auth"]["client_token"].as_str().filter(|token| !token.is_empty());
        self.client.token = Some(token.ok_or_else(|| reject_reply("client_token"))?.to_owned());
        self.leases.extend(Lease::parse(None, &reply["auth"], "lease_duration")?);
        Ok(())
    }

    /// Renews the leases, and reads the other values again.
    pub(super) async fn check(&self) -> Result<Standing> {
        for lease in self.leases.iter().filter(|lease| lease.is_renewable) {
            lease.renew(&self.client).await?;
        }
        for (path, options) in group_by_path(&self.unleased)? {
            let reply = self.client.read(path).await?;
            for (option, reference) in options {
                if self.values.get(&option) != Some(&pick_field(&reply, &reference)?) {
                    return Ok(Standing::Outdated);
                }
            }
        }
        let is_ending = self.leases.iter().any(|lease| lease.measure_rest() < lease.duration / 2);
        Ok(if is_ending || self.has_other_token() { Standing::Outdated } else { Standing::Current })
    }

    /// Whether the node has been given another token. A file that is being rewritten may be missing for a moment.
    fn has_other_token(&self) -> bool {
        self.config.method == VaultMethod::Token
            && read_credential(&self.config).is_ok_and(|token| self.client.token != Some(token))
    }

    /// Returns the time until the next check. A third of each lease is then left for replacing it.
    pub(super) fn choose_pause(&self) -> Duration {
        let pauses = self.leases.iter().map(|lease| lease.duration / 6);
        pauses.fold(Duration::from_secs(self.config.refresh_secs), Duration::min)
    }

    /// A server repeats the name of a user that it refuses. That name may be any secret in Vault, such as a password.
    pub(super) fn conceal_user(&self, error: MeshError) -> MeshError {
        match self.values.get("user") {
            Some(user) => error.reword(|cause| conceal_word(cause, user)),
            None => error,
        }
    }

    /// Whether a leased value has lapsed. A value without a lease outlives the token that has read it.
    pub(super) fn has_expired(&self) -> bool {
        self.leases.iter().any(|lease| lease.id.is_some())
            && self.leases.iter().any(|lease| lease.measure_rest().is_zero())
    }
}

impl Drop for Credentials {
    fn drop(&mut self) {
        let mut calls = Vec::new();
        if self.config.method == VaultMethod::Token {
            // The token is not ours to revoke.
            let ids = self.leases.iter().filter_map(|lease| lease.id.as_ref());
            calls.extend(ids.map(|id| ("sys/leases/revoke", json!({ "lease_id": id }))));
        } else if self.client.token.is_some() {
            calls.push(("auth/token/revoke-self", json!({})));
        }
        let client = self.client.clone();
        let Ok(runtime) = get_io_runtime() else { return };
        runtime.spawn(async move {
            for (path, body) in calls {
                if let Err(error) = client.write(path, body).await {
                    tracing::debug!(%error, "a lease was not revoked, and is left to expire");
                }
            }
        });
    }
}

impl Lease {
    /// Returns `None` for a lease that never ends, as that of a root token.
    fn parse(id: Option<&str>, terms: &Value, duration_field: &str) -> Result<Option<Self>> {
        let duration = parse_seconds(terms, duration_field)?;
        Ok((!duration.is_zero()).then(|| Self {
            id: id.map(str::to_owned),
            is_renewable: terms["renewable"] == true,
            duration,
            ends: Mutex::new(Instant::now() + duration),
        }))
    }

    /// Vault grants less than before once the lease nears its greatest age.
    async fn renew(&self, client: &Client) -> Result<()> {
        let asked = Instant::now();
        let terms = match &self.id {
            Some(id) => client.write("sys/leases/renew", json!({ "lease_id": id })).await?,
            None => client.write("auth/token/renew-self", json!({})).await?["auth"].clone(),
        };
        *self.ends.lock() = asked + parse_seconds(&terms, "lease_duration")?;
        Ok(())
    }

    fn measure_rest(&self) -> Duration {
        self.ends.lock().saturating_duration_since(Instant::now())
    }
}

/// Replaces a word of a message. If the server has cut the word short, the message ends there.
fn conceal_word(message: &str, word: &str) -> String {
    let beginning = &word[..word.floor_char_boundary(KEPT_NAME_BYTES_MIN)];
    let mut concealed = String::new();
    let mut copied = 0;
    for (start, _) in message.match_indices(beginning) {
        if start < copied || message[..start].ends_with(char::is_alphanumeric) {
            continue;
        }
        let end = match message[start..].strip_prefix(word) {
            Some(rest) if rest.starts_with(char::is_alphanumeric) => continue,
            Some(_) => start + word.len(),
            None => message.len(),
        };
        concealed += &message[copied..start];
        concealed += "***";
        copied = end;
    }
    concealed + &message[copied..]
}

fn group_by_path(references: &Options) -> Result<BTreeMap<&str, Options>> {
    let mut groups = BTreeMap::<&str, Options>::new();
    for (option, reference) in references {
        groups.entry(VaultReference::parse(reference)?.path).or_default().insert(option.clone(), reference.clone());
    }
    Ok(groups)
}

fn pick_field(reply: &Value, reference: &str) -> Result<String> {
    let VaultReference { path, field, .. } = VaultReference::parse(reference)?;
    let data = &reply["data"];
    let is_kv_2 = data["data"].is_object() && data["metadata"]["version"].is_u64();
    let fields = if is_kv_2 { &data["data"] } else { data };
    let why = match fields.get(field) {
        Some(Value::String(text)) if !text.is_empty() => return Ok(text.clone()),
        Some(_) => "is empty, or is not text",
        None => "does not exist",
    };
    Err(MeshError::invalid_resource(format!("Vault, `{path}`: the field `{field}` {why}")))
}

fn parse_seconds(terms: &Value, field: &str) -> Result<Duration> {
    let seconds = terms[field].as_u64().ok_or_else(|| reject_reply(field))?;
    Ok(Duration::from_secs(seconds.min(u32::MAX.into())))
}

fn read_credential(config: &Vault) -> Result<String> {
    match NodeSecrets.resolve(config.credential.as_deref().unwrap_or_default()) {
        Ok(value) => Ok(value.trim().to_owned()),
        Err(error) => Err(error.reword(|cause| format!("`vault.credential`: {cause}"))),
    }
}

fn reject_reply(field: &str) -> MeshError {
    MeshError::source_unreachable(format!("Vault's reply has no valid `{field}`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_concealed_whole_or_cut_short() {
        for (message, word, expected) in [
            ("failed for user \"a\" at a.b", "a", "failed for user \"***\" at ***.b"),
            ("user 'p w'@'host'", "p w", "user '***'@'host'"),
            ("user \"0123456789abcdeäghi\" is unknown", "0123456789abcdeäghijkl", "user \"***"),
            ("the readers are away", "reader", "the readers are away"),
        ] {
            assert_eq!(conceal_word(message, word), expected);
        }
    }
}
