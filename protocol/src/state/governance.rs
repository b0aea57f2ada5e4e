//! The governance state in the log: policies, tags, declared attributes, settings, keys, quotas, and the heads of the
//! nodes' audit chains. Policies are stored as text; `governance::policy` interprets them and has checked them against
//! the catalog before they are proposed.
//!
//! INVARIANT: `decided_since` is raised by exactly those changes after which an earlier decision might have a different
//! result.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{ApiKey, AuditHead, BearerToken, CredentialStatus, QuotaLedger, user::User};
use crate::{
    error::{MeshError, Result},
    ids::{Epoch, NodeId},
    principal::{Principal, attribute},
    wire::unknown_fields::skip_unknown_fields_of_nodes,
};

/// All governance state in the log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Governance {
    /// Epoch of the last change of policies, tags, attributes or settings, or of a revocation. Edges start no sub-query
    /// for statements that were authorized before it.
    pub decided_since: Epoch,
    pub policies: BTreeMap<String, StoredPolicy>,
    /// Tables and columns of each tag, by the tag's name.
    pub tags: BTreeMap<String, Versioned<Vec<TagPlace>>>,
    /// Declared attributes of principals, which policies can use by name.
    pub attributes: BTreeMap<String, AttributeKind>,
    pub settings: Versioned<GovernanceSettings>,
    /// By id, the middle part of `glk_<id>_<secret>`.
    pub keys: BTreeMap<String, ApiKey>,
    pub quotas: QuotaLedger,
    /// The latest known record of each node's audit chain.
    pub audit_heads: BTreeMap<NodeId, AuditHead>,
    /// Bearer tokens by their ids.
    pub bearers: BTreeMap<String, BearerToken>,
    /// People whose roles, groups and attributes the mesh has to know while they are away.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub users: BTreeMap<String, Versioned<User>>,
}

impl Governance {
    /// GL2001 if an issuer or the directory has sent an attribute in another shape than its declaration says. The
    /// attribute would count as missing, or be compared as one string, and so escape a `forbid`.
    pub fn check_attribute_shapes(&self, principal: &Principal) -> Result<()> {
        match self.explain_unfit_attribute(principal) {
            Some(why) => Err(MeshError::unauthenticated(format!("the credential is refused: {why}"))),
            None => Ok(()),
        }
    }

    /// Describes the first attribute that does not fit its declaration.
    pub fn explain_unfit_attribute(&self, principal: &Principal) -> Option<String> {
        self.attributes.iter().find_map(|(name, kind)| {
            let value = principal.attribute(name)?;
            let has_mark = |prefix: &str| principal.attributes.contains_key(&format!("{prefix}{name}"));
            let expected = match kind {
                AttributeKind::Text if has_mark(attribute::LIST_PREFIX) => "one text",
                AttributeKind::Texts if has_mark(attribute::VERBATIM_PREFIX) => "texts without commas or outer blanks",
                AttributeKind::Integer if value.trim().parse::<i64>().is_err() => "an integer",
                AttributeKind::Bool if value.trim().parse::<bool>().is_err() => "true or false",
                _ => return None,
            };
            Some(format!("its `{name}` is not {expected}, as the attribute is declared"))
        })
    }

    /// The status of a credential by its name, `key:<id>` or `bearer:<id>`. Other credentials cannot be revoked by the
    /// mesh and always count as valid here.
    pub fn status(&self, credential: &str, now_unix_ms: u64) -> CredentialStatus {
        if let Some(id) = credential.strip_prefix("key:") {
            let is_good =
                |key: &ApiKey| key.revoked_unix_ms.is_none() && key.expires_unix_ms.is_none_or(|at| now_unix_ms < at);
            return if self.keys.get(id).is_some_and(is_good) {
                CredentialStatus::Good
            } else {
                CredentialStatus::Over
            };
        }
        match credential.strip_prefix("bearer:").map(|id| self.bearers.get(id)) {
            Some(None) => CredentialStatus::Unknown,
            Some(Some(token)) if token.revoked_unix_ms.is_some() => CredentialStatus::Over,
            _ => CredentialStatus::Good,
        }
    }
}

/// A value with its version: the number of changes, 0 if it was never set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versioned<T> {
    pub version: u64,
    pub value: T,
}

/// A policy's text. It includes effect, mode, mask and tables, partly as annotations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredPolicy {
    pub text: String,
    pub version: u64,
    /// Who last changed the policy, and when, by the clock of the node that received the change.
    pub changed_by: String,
    pub changed_unix_ms: u64,
}

/// Tables, or columns of tables, by patterns with `*`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct TagPlace {
    /// `source.schema.table`.
    pub tables: String,
    /// `None`: the tables themselves, which includes their content.
    #[serde(default)]
    pub columns: Option<String>,
}
skip_unknown_fields_of_nodes!(TagPlace);

/// The type of a principal's attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum AttributeKind {
    Text,
    Integer,
    Bool,
    /// Texts separated by commas.
    Texts,
}

/// Settings of the whole mesh.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(remote = "Self", deny_unknown_fields, default)]
pub struct GovernanceSettings {
    /// `context.environment` in policies.
    pub environment: String,
    /// Time zone of `context.hour`, `minute` and `weekday`.
    pub utc_offset_minutes: i32,
    /// Used to compute credits.
    pub prices: Prices,
    /// Limits on the estimated input of a statement. The first that matches its principal applies.
    pub budgets: Vec<Budget>,
    /// Each organisation's share of the statement slots when the node is busy. 1 by default.
    pub weights: BTreeMap<String, u32>,
}
skip_unknown_fields_of_nodes!(GovernanceSettings);

impl Default for GovernanceSettings {
    fn default() -> Self {
        Self {
            environment: "production".into(),
            utc_offset_minutes: 0,
            prices: Prices::default(),
            budgets: Vec::new(),
            weights: BTreeMap::new(),
        }
    }
}

/// Prices in nano-credits per unit (for bytes: per KiB). `governance::quota` defines the units.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(remote = "Self", default, deny_unknown_fields)]
pub struct Prices {
    pub statement: u64,
    pub row_returned: u64,
    pub kib_returned: u64,
    pub row_scanned: u64,
    pub kib_scanned: u64,
    pub source_ms: u64,
    pub cpu_ms: u64,
}
skip_unknown_fields_of_nodes!(Prices);

impl Default for Prices {
    fn default() -> Self {
        Self {
            statement: 1_000_000,
            row_returned: 1_000,
            kib_returned: 20_000,
            row_scanned: 100,
            kib_scanned: 4_000,
            source_ms: 50_000,
            cpu_ms: 100_000,
        }
    }
}

/// Limits on the estimated input of a statement.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(remote = "Self", deny_unknown_fields, default)]
pub struct Budget {
    /// The principals to which it applies: all fields that are set must match.
    pub organisation: Option<String>,
    pub role: Option<String>,
    pub agent: Option<String>,
    pub rows_max: Option<u64>,
    pub bytes_max: Option<u64>,
}
skip_unknown_fields_of_nodes!(Budget);

/// Initial policies of a new mesh, id and text: only administrators can read data. They can be changed and dropped like
/// all others. Applying `Form` inserts them, so other texts need a new protocol level.
pub const FOUNDING_POLICIES: [(&str, &str); 3] = [
    (
        "admins-read",
        "permit (\n  principal in Role::\"admin\",\n  action in [Action::\"select\", Action::\"describe\", Action::\"explain\"],\n  resource\n);",
    ),
    (
        "everyone-lists-tables",
        "@tables(\"greylag.system.tables, greylag.system.columns, greylag.system.views, greylag.pg_catalog.*, greylag.information_schema.*\")\npermit (\n  principal,\n  action in [Action::\"select\", Action::\"describe\", Action::\"explain\"],\n  resource\n);",
    ),
    (
        "everyone-sees-own-statements",
        "@tables(\"greylag.system.queries\")\npermit (\n  principal,\n  action in [Action::\"select\", Action::\"describe\", Action::\"explain\"],\n  resource\n) when { !(resource is Row) || resource.own };",
    ),
];

/// Changes of the governance state that are not declared: credentials, and heads of audit chains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum GovernCommand {
    PutKey {
        key: Box<ApiKey>,
    },
    RevokeKey {
        id: String,
        now_unix_ms: u64,
    },
    /// When API keys (by id) and bearer tokens (as `bearer:<id>`) were last used. Late or repeated reports are
    /// harmless: the latest time is kept.
    KeysUsed {
        uses: Vec<(String, u64)>,
    },
    /// The last record of a node's audit chain. Ignored if it is older than the known one.
    AuditHead {
        head: AuditHead,
    },
    /// Lists a bearer token. This happens before anybody receives the token.
    PutBearer {
        token: Box<BearerToken>,
    },
    RevokeBearer {
        id: String,
        now_unix_ms: u64,
    },
}

impl fmt::Display for GovernCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PutKey { key } => write!(f, "put key {}", key.id),
            Self::RevokeKey { id, .. } => write!(f, "revoke key {id}"),
            Self::KeysUsed { uses } => write!(f, "record the last use of {} keys", uses.len()),
            Self::AuditHead { head } => write!(f, "audit head {} of {}", head.sequence, head.node),
            Self::PutBearer { token } => write!(f, "put bearer token {}", token.id),
            Self::RevokeBearer { id, .. } => write!(f, "revoke bearer token {id}"),
        }
    }
}
