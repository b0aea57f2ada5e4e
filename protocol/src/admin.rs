//! Requests and replies of administrators, besides [`AdminCall`](crate::statement::AdminCall) itself: API keys without
//! their secrets, the members of the mesh, and why a statement is permitted or denied.
//!
//! INVARIANT: nothing here contains a secret or the hash of one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[expect(deprecated, reason = "their former paths")]
pub use crate::deprecated::{CheckBeside, ResourceContent, ResourceId};
use crate::{
    MeshError, Result,
    claims::Claims,
    filter::RowFilter,
    ids::{Epoch, NodeId, QueryId},
    level::{Level, Release},
    messages::control::{Action, TableName, Verdict},
    obligation::{ColumnMask, HiddenColumn, Notice},
    principal::Principal,
    source_role::TableRole,
    state::{ApiKey, MemberStatus, Network, Resource, Scope},
};

/// Maximum number of keys in one reply.
pub const KEYS_LISTED_MAX: usize = 500;

/// The mesh as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshOverview {
    /// The node that replied.
    pub node: NodeId,
    /// Set only if a majority of voters has just confirmed it.
    pub leader: Option<NodeId>,
    pub members: Vec<MemberOverview>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberOverview {
    pub id: NodeId,
    pub name: String,
    pub address: String,
    /// As the last leader has recorded it.
    pub status: MemberStatus,
    pub voter: bool,
    pub roles: Vec<String>,
    /// Why the replying node has no link to this member; `None` if it has one.
    pub link_error: Option<String>,
}

impl MeshOverview {
    /// The member with this name. GL6002 if there is none, or more than one.
    pub fn find_member(&self, name: &str) -> Result<NodeId> {
        let named: Vec<&MemberOverview> = self.members.iter().filter(|member| member.name == name).collect();
        let message = match named.as_slice() {
            [member] => return Ok(member.id),
            [] => format!("no member has the name or id `{name}`; `greylag status` lists them"),
            several => {
                let ids: Vec<String> = several.iter().map(|member| member.id.to_string()).collect();
                format!("several members have the name `{name}`: use one of the ids {}", ids.join(", "))
            }
        };
        Err(MeshError::invalid_resource(message))
    }
}

/// How far an upgrade has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LevelOverview {
    /// The mesh's protocol level.
    pub level: Level,
    /// The highest that all members allow.
    pub possible: Level,
    /// The highest that any member supports, edge-only ones excepted.
    pub newest: Level,
    pub members: Vec<MemberRelease>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberRelease {
    pub id: NodeId,
    pub name: String,
    /// `None` until it has reported one.
    pub release: Option<Release>,
    /// The highest level of the mesh that it allows.
    pub ceiling: Level,
}

/// The id that `n3` or `3` stands for. Any other text is a member's name.
pub fn parse_node_id(text: &str) -> Option<NodeId> {
    text.strip_prefix('n').unwrap_or(text).parse().ok().map(NodeId)
}

/// An API key without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyInfo {
    pub id: String,
    pub principal: Principal,
    pub scopes: BTreeSet<Scope>,
    /// Empty: any address.
    pub networks: Vec<Network>,
    pub created_unix_ms: u64,
    pub expires_unix_ms: Option<u64>,
    pub revoked_unix_ms: Option<u64>,
    /// Accurate to about an hour.
    pub last_used_unix_ms: Option<u64>,
}

impl From<&ApiKey> for KeyInfo {
    fn from(key: &ApiKey) -> Self {
        Self {
            id: key.id.clone(),
            principal: key.principal.clone(),
            scopes: key.scopes.clone(),
            networks: key.networks.clone(),
            created_unix_ms: key.created_unix_ms,
            expires_unix_ms: key.expires_unix_ms,
            revoked_unix_ms: key.revoked_unix_ms,
            last_used_unix_ms: key.last_used_unix_ms,
        }
    }
}

/// A hypothetical statement to explain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WhyRequest {
    /// Who would run it.
    pub principal: Principal,
    pub sql: String,
    /// The gateway, used as `context.origin`.
    pub origin: String,
    /// `None`: now.
    pub at_unix_ms: Option<u64>,
    /// The claims that the caller would make.
    #[serde(default)]
    pub claims: Claims,
}

/// The decision about the statement, and the reasons.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Explanation {
    pub action: Action,
    pub verdict: Verdict,
    /// The epoch of the decision.
    pub epoch: Epoch,
    pub at_unix_ms: u64,
    /// Ids of the policies that determined the verdict, sorted.
    pub policies: Vec<String>,
    /// Sorted by name.
    pub tables: Vec<TableExplanation>,
    pub notices: Vec<Notice>,
}

/// The explanation for one table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TableExplanation {
    pub table: TableName,
    /// The rows that would be visible; `None`: all, if the statement is permitted.
    pub filter: Option<RowFilter>,
    pub masks: Vec<ColumnMask>,
    pub hidden: Vec<HiddenColumn>,
    /// The result of each policy that concerns the table, sorted by id.
    pub words: Vec<PolicyWord>,
    /// Set if the source reads the table in the principal's own database role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_role: Option<TableRole>,
    /// Set if this shared view reads the table, with the filter and masks of its owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind_view: Option<String>,
}

/// The result of one policy for one resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PolicyWord {
    pub policy: String,
    /// `enforce`, `warn`, `log`.
    pub mode: String,
    /// Its effect if it applies: `permits`, `forbids`, `masks`.
    pub deed: String,
    /// What it concerns: `rows`, `the table`, `explaining the table`, `the mesh`, or column names.
    pub about: String,
    pub outcome: WordOutcome,
}

/// Whether a policy applies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum WordOutcome {
    /// It applies to other principals only.
    OfOthers,
    Holds,
    Fails,
    /// Its condition fails with an error, so the policy is ignored.
    Errs,
    /// It applies to the rows that match `filter` (`None`: too large to show). `residual` is the remaining condition in
    /// Cedar's syntax.
    Depends {
        filter: Option<RowFilter>,
        residual: String,
    },
    /// It does not fit the table, for the reason given. Everything in its scope is denied.
    Unusable(String),
}

/// Changes of declared resources whose effect on recent statements is asked for. Nothing is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialRequest {
    pub put: Vec<Resource>,
    pub delete: Vec<crate::state::ResourceId>,
    /// How far to look back.
    pub hours: u32,
}

/// Statements of one principal on the same tables get the same decision, and count as one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Trial {
    pub tried: u64,
    pub changed: u64,
    /// False if there were too many to try all.
    pub complete: bool,
    /// The latest first; at most 200.
    pub changes: Vec<TrialChange>,
}

/// A statement that would be decided otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrialChange {
    #[schema(value_type = uuid::Uuid)]
    pub query: QueryId,
    pub at_unix_ms: u64,
    pub principal: String,
    /// Without its values.
    pub statement: String,
    pub before: AccessSummary,
    pub after: AccessSummary,
}

/// A decision in words.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessSummary {
    /// Why it is denied; `None` if it is permitted.
    pub denial: Option<String>,
    /// `table: condition`.
    pub row_filters: Vec<String>,
    /// `table.column: mask`.
    pub masks: Vec<String>,
    /// `table.column`.
    pub hidden: Vec<String>,
    pub policies: Vec<String>,
}
