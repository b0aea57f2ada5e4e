//! The formats of commit c2e87b9: state 5, log 1 and identity 1, in bincode with numbers of fixed width.

use greylag_protocol::{
    MeshError, Result,
    state::{ControlState, FOUNDING_POLICIES},
};
use serde::de::DeserializeOwned;

use super::{
    Layout, Stored,
    frozen::{
        Allowed, ApiKey, AttributeKind, AuditHead, Command, Grant, LeaseId, QuotaKey, Settings, SourceSpec, TagPlace,
        stored,
    },
};
use crate::{identity::proof::joining_public_key, migration::report_damage};

/// The founding policies whose texts have changed since.
pub(super) const FORMER_POLICIES: [(&str, &str); 2] = [
    (
        "everyone-lists-tables",
        "@tables(\"greylag.system.tables\")\npermit (\n  principal,\n  action in [Action::\"select\", Action::\"describe\", Action::\"explain\"],\n  resource\n);",
    ),
    (
        "everyone-sees-own-statements",
        "@tables(\"greylag.system.queries\")\npermit (\n  principal,\n  action in [Action::\"select\", Action::\"describe\", Action::\"explain\"],\n  resource\n) when { !(resource is Row) || resource.principal == principal.id };",
    ),
];

/// That release read no larger value. bincode allocates a stated length up to this.
const VALUE_BYTES_MAX: usize = 64 << 20;

pub(super) struct Bincode;

impl Layout for Bincode {
    const STATE_FORMAT: u16 = 5;
    type Added<T: Stored> = Absent;
    type MaskSalt = Vec<u8>;
    type Grant = PublicGrant;
    type FoundingToken = SecretGrant;
    type Put = ApplySource;
    type Delete = String;
    type Govern = Govern;
    type Quota = QuotaCommand;
    type Written = Command<Self>;
    type Node = String;

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
        let config = bincode::config::standard().with_fixed_int_encoding().with_limit::<VALUE_BYTES_MAX>();
        let (value, used) = bincode::serde::decode_from_slice(bytes, config).map_err(report_damage)?;
        if used == bytes.len() { Ok(value) } else { Err(report_damage("a value has trailing bytes")) }
    }

    fn strip_digest(stored: &[u8]) -> Result<&[u8]> {
        Ok(stored)
    }

    fn correct_state(state: &mut ControlState) {
        // Clients would send their credentials there.
        state.members.values_mut().filter(|member| !member.serves_clients()).for_each(|member| member.gateway = None);
        // One of the former texts lets namesakes in other organisations see each other's statements.
        for (id, text) in FOUNDING_POLICIES {
            if let Some(policy) = state.governance.policies.get_mut(id)
                && FORMER_POLICIES.contains(&(id, policy.text.as_str()))
            {
                text.clone_into(&mut policy.text);
            }
        }
        // A hint that had another meaning; the next lease sets it again.
        for quota in state.governance.quotas.quotas.values_mut() {
            quota.past.iter_mut().chain([&mut quota.current]).for_each(|period| period.starved = false);
        }
    }
}

stored! {
    /// No bytes by position, and an empty map by name.
    pub(super) struct Absent {}
    pub(super) struct SecretGrant {
        id: String, secret: Vec<u8>, uses_left: u32, expires_unix_ms: u64, allowed: Option<Vec<Allowed>>,
    }
    #[serde(try_from = "SecretGrant")]
    pub(super) struct PublicGrant(Grant);
    pub(super) struct ApplySource { pub spec: SourceSpec, pub expect_version: Option<u64> }
    pub(super) enum Govern {
        PutPolicy { id: String, text: String, by: String, now_unix_ms: u64, expect_version: Option<u64> },
        DropPolicy { id: String },
        PutTag { tag: String, places: Vec<TagPlace>, expect_version: Option<u64> },
        DeclareAttribute { name: String, kind: Option<AttributeKind> },
        PutSettings { settings: Settings, expect_version: Option<u64> },
        PutKey { key: Box<ApiKey> },
        RevokeKey { id: String, now_unix_ms: u64 },
        KeysUsed { uses: Vec<(String, u64)> },
        AuditHead { head: AuditHead },
    }
    pub(super) enum QuotaCommand {
        SetLimit { key: QuotaKey, limit: Option<u64>, now_unix_ms: u64 },
        Lease { key: QuotaKey, lease: LeaseId, need: u64, want: u64, now_unix_ms: u64 },
        Report { key: QuotaKey, lease: LeaseId, spent: u64, closed: bool },
    }
}

impl TryFrom<SecretGrant> for PublicGrant {
    type Error = MeshError;

    fn try_from(SecretGrant { id, secret, uses_left, expires_unix_ms, allowed }: SecretGrant) -> Result<Self> {
        // People may have chosen the founders' secret, which could be guessed from its key.
        let is_of_founders = uses_left == 0 && expires_unix_ms == u64::MAX;
        let public_key = if is_of_founders { Vec::new() } else { joining_public_key(&secret)? };
        Ok(Self(Grant { id, public_key, uses_left, expires_unix_ms, allowed }))
    }
}
