//! The replicated control state, which all nodes share, and the commands that change it. This module only defines them;
//! `cluster::state` applies the commands.

mod access;
mod allowed;
mod calendar;
mod command;
mod contract;
mod follower;
mod following;
mod governance;
mod history;
mod levels;
mod materialization;
mod metadata;
mod organisation;
mod pool;
mod quota;
mod register;
mod resource;
mod schedule;
mod sealed;
mod trigger;
mod user;
mod view;
mod written;

use std::collections::{BTreeMap, BTreeSet};

pub use access::{ApiKey, AuditHead, BearerToken, CredentialStatus, Network, Scope};
pub use allowed::{Allowed, AllowedRoles};
pub use calendar::{Period, utc_text};
pub use command::{Command, Outcome, RoleChange};
pub use contract::{Contract, ContractMetric, Finding, Goal, PromiseKind, PromiseStatus};
pub use follower::Follower;
pub use following::{Capture, CapturePosition, FOLLOW_EVERY_MS, FOLLOWED_RETENTION_MAX, Following};
pub use governance::{
    AttributeKind, Budget, FOUNDING_POLICIES, GovernCommand, Governance, GovernanceSettings, Prices, StoredPolicy,
    TagPlace, Versioned,
};
pub use history::{History, ResourceChange};
pub use levels::list_standard_roles;
pub use materialization::{LookBack, Materialization, TimeOfDay};
pub use metadata::{Chart, Dashboard, Description, GlossaryTerm, Metadata, Panel};
pub use organisation::Organisation;
pub use pool::{
    CpuLimit, Pool, PoolMemory, PoolRule, PoolTerms, Pools, StatementCost, USUAL_RULE_ORDER, choose_pool,
    is_pool_chosen_by_cost, is_within_pool, list_enclosing_names, list_enclosing_pools, name_parent_pool,
};
pub use quota::{Lease, LeaseId, PeriodUse, Quota, QuotaCommand, QuotaKey, QuotaLedger, QuotaOutcome};
pub use register::{RecentChange, Register, RegisterExpect, RegisterOp, RegisterRequest, Registers};
pub use resource::{Resource, ResourceId};
pub use schedule::{
    EndedRun, Extent, Input, InputOrigin, OpenRun, Publication, RunCommand, SCHEDULER_CREDENTIAL, Schedule,
    StoredVersion,
};
pub use sealed::{SEALED, SEALED_BYTES_MAX, SealedSecret, SealedSecrets, SecretText};
use serde::{Deserialize, Serialize};
pub use trigger::{Condition, Firing, Outbox, PENDING_MAX, Trigger, name_trigger_subject};
pub use user::User;
pub use view::{Sharing, VIEW_DEPTH_MAX, VIEWS_SCHEMA, View, ViewQuery, Views, qualify_view};
pub use written::{
    Changes, ColumnRules, EndedCommit, Folder, FolderEdit, MAIN_SCHEMA, PendingCommit, Reader, Relation, RelationKind,
    RelationQuery, Storage, TEMPORARY_SCHEMA, WriteCommand, Written, WrittenSchema, WrittenView,
};

use crate::{
    ids::{Epoch, MeshId, NodeId, NodeUuid, SourceName},
    level::{Level, Release},
    vault::VAULT_PREFIX,
    wire::unknown_fields::skip_unknown_fields_of_nodes,
};

/// Version of the snapshot format. New fields and variants leave it alone: see [`crate::level`].
pub const STATE_VERSION: u16 = 10;

/// Everything stored in the log. Only ordered maps are used, so that every node iterates in the same order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlState {
    /// `None` until the founder's first command has been applied.
    pub mesh: Option<MeshFacts>,
    /// Raised by every command that changes anything but a register, a lease on a quota, the last use of a credential
    /// or an audit head.
    pub epoch: Epoch,
    pub members: BTreeMap<NodeId, Member>,
    /// Removed members. Their ids are never reused.
    pub removed: BTreeSet<NodeId>,
    /// Next free id.
    pub next_node: u64,
    pub desired: BTreeMap<Role, DesiredRole>,
    /// The nodes that hold each role, as assigned by the leader.
    pub held: BTreeMap<Role, BTreeSet<NodeId>>,
    pub sources: BTreeMap<SourceName, Source>,
    pub grants: BTreeMap<String, Grant>,
    /// Members whose roles are being moved to others, whether they are up or down.
    pub draining: BTreeSet<NodeId>,
    /// Roles in which draining members have no work left, as reported by themselves.
    pub idle_roles: BTreeMap<NodeId, BTreeSet<Role>>,
    /// Set during a CA rotation.
    pub rotation: Option<Rotation>,
    /// Nodes that could not reach a source that they were assigned to serve.
    pub unreached: BTreeMap<SourceName, BTreeMap<NodeId, Unreached>>,
    /// Planning does not depend on registers, so they do not change the epoch.
    pub registers: Registers,
    pub governance: Governance,
    pub views: Views,
    /// Former contents of declared resources.
    pub history: History,
    /// The agreed protocol level.
    #[serde(default)]
    pub level: Level,
    /// What the members run, as last reported by themselves.
    #[serde(default)]
    pub releases: BTreeMap<NodeId, Release>,
    #[serde(default, skip_serializing_if = "Metadata::is_empty")]
    pub metadata: Metadata,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub contracts: BTreeMap<String, Versioned<Contract>>,
    /// One for each materialized view, contract and trigger, by the full name of its subject.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub schedules: BTreeMap<String, Schedule>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub organisations: BTreeMap<String, Versioned<Organisation>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub triggers: BTreeMap<String, Versioned<Trigger>>,
    /// One for each trigger, by the subject of its schedule.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outboxes: BTreeMap<String, Outbox>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sealed: SealedSecrets,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pools: Pools,
    /// What statements have created in writable sources. Its changes do not raise the epoch.
    #[serde(default, skip_serializing_if = "Written::is_unused")]
    pub written: Written,
}

/// Facts about the mesh, set when it is founded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshFacts {
    pub id: MeshId,
    pub name: String,
    /// DER.
    pub ca_certificate: Vec<u8>,
    /// Raw Ed25519 public key (32 bytes) that bearer tokens are verified with.
    pub bearer_public_key: Vec<u8>,
    pub founded_unix_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    pub uuid: NodeUuid,
    /// For display. Usually unique, but not enforced.
    pub name: String,
    /// `host:port` of the mesh endpoint.
    pub address: String,
    /// `host:port` of the Flight SQL server, if it has one.
    pub gateway: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub outbound_only: bool,
    pub voter: bool,
    pub status: MemberStatus,
    /// Unix milliseconds of the last change of `status`, by the leader's clock.
    pub status_since_unix_ms: u64,
    /// Raw Ed25519 public key of the node's certificate (32 bytes).
    pub public_key: Vec<u8>,
    /// What its join token allowed.
    pub allowed: AllowedRoles,
    /// SHA-256 of the CA that signed its certificate. Set once a CA rotation has started.
    pub certified_by: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MemberStatus {
    Up,
    /// The leader has lost the connection. Its roles move to other nodes that can take them.
    Down,
    /// Up, but leaving: it gets no new roles and gives up those it has.
    Draining,
}

/// A role that a node can hold.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    Coordinator,
    Planner,
    Policy,
    Edge(SourceName),
    Worker,
}

impl std::fmt::Display for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Role::Coordinator => f.write_str("coordinator"),
            Role::Planner => f.write_str("planner"),
            Role::Policy => f.write_str("policy"),
            Role::Edge(source) => write!(f, "edge/{source}"),
            Role::Worker => f.write_str("worker"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredRole {
    pub count: RoleCount,
    /// Nodes must have all these labels with these values. The label `node` is always the node's name.
    pub labels: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoleCount {
    All,
    AtMost(u32),
}

/// A source as declared by an administrator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct SourceSpec {
    pub name: SourceName,
    /// Connector kind: `sqlite`, `files`, `postgres`, `mysql`.
    pub kind: String,
    /// Options of the connector. Credentials appear only as references, which the edge resolves.
    #[serde(default)]
    pub options: BTreeMap<String, String>,
    /// Labels that a node needs to serve the source.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Number of edges, each on a different node.
    #[serde(default = "one")]
    pub replicas: u32,
}
skip_unknown_fields_of_nodes!(SourceSpec);

/// The option of every source that says whether join keys of other sources may be sent to it.
pub const JOIN_KEYS: &str = "join_keys";
/// The option of every source that says for how long cached results of it may be served.
pub const CACHE_TTL: &str = "cache_ttl";
/// The option of a `delta` source that lets the mesh store tables in it.
pub const WRITABLE: &str = "writable";
/// The table of agents' memories, and the option of the writable source that has it.
pub const MEMORIES: &str = "memories";
/// The option of that source which says after what time a memory is deleted.
pub const MEMORY_TTL: &str = "memory_ttl";
/// The option of a writable source that says how long replaced versions stay readable.
pub const RETENTION: &str = "retention";
/// The retention of a source that states none.
pub const USUAL_RETENTION: &str = "1 hour";
/// Options that hold credentials and must therefore be references, for every kind of source.
pub const SECRET_OPTIONS: [&str; 10] = [
    "password",
    "url",
    "token",
    "credential",
    "access_key_id",
    "secret_access_key",
    "session_token",
    "service_account_key",
    "account_key",
    "sas_token",
];

/// Whether an option's value refers to Vault. `user` may do so too, because a lease has an account of its own.
pub fn refers_to_vault(option: &str, value: &str) -> bool {
    (option == "user" || SECRET_OPTIONS.contains(&option)) && value.starts_with(VAULT_PREFIX)
}

impl SourceSpec {
    pub fn uses_vault(&self) -> bool {
        self.options.iter().any(|(option, value)| refers_to_vault(option, value))
    }

    pub fn is_writable(&self) -> bool {
        self.has_flag(WRITABLE)
    }

    pub fn has_memories(&self) -> bool {
        self.has_flag(MEMORIES)
    }

    pub fn list_sealed_options(&self) -> Vec<&'static str> {
        SECRET_OPTIONS
            .into_iter()
            .filter(|option| self.options.get(*option).is_some_and(|value| value == SEALED))
            .collect()
    }

    /// Returns how long the replaced versions of its written tables stay readable.
    pub fn find_retention(&self) -> Option<std::time::Duration> {
        crate::duration::parse_duration(self.options.get(RETENTION).map_or(USUAL_RETENTION, String::as_str))
    }

    /// Lists the options that may have a part in which rows the source has.
    pub fn list_placing_options(&self) -> Vec<(&String, &String)> {
        self.options.iter().filter(|(option, _)| !is_tuning(option)).collect()
    }

    fn has_flag(&self, option: &str) -> bool {
        matches!(self.options.get(option).map(String::as_str), Some("true" | "yes" | "on" | "1"))
    }

    pub fn find_cache_ttl(&self) -> Option<std::time::Duration> {
        crate::duration::parse_duration(self.options.get(CACHE_TTL)?)
    }

    /// Whether its sub-queries may contain join keys of other sources. They may if nothing is said, but not if the value
    /// is one that only an edge can read, such as `env:NAME`.
    pub fn accepts_join_keys(&self) -> bool {
        matches!(self.options.get(JOIN_KEYS).map(String::as_str), None | Some("true" | "yes" | "on" | "1"))
    }
}

/// Whether an option is known to have no part in which rows a source has.
fn is_tuning(option: &str) -> bool {
    // A REST source's options begin with the names of its tables, as in `connections.path`.
    let last_part = option.rsplit('.').next().unwrap_or(option);
    [CACHE_TTL, JOIN_KEYS, "password", "schemas"].contains(&option)
        || ["tls", "timeout", "connections"].iter().any(|word| last_part.contains(word))
}

fn one() -> u32 {
    1
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub spec: SourceSpec,
    /// Incremented at every change of `spec` or of a sealed credential, starting at 1.
    pub version: u64,
}

/// A CA rotation in progress: a new CA is in use ([`MeshFacts::ca_certificate`]) and the former one is still trusted.
/// Each has signed the other's key, so that a node that trusts only one of them accepts certificates of both. All DER.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    pub former_ca: Vec<u8>,
    /// The new CA's key, signed by the former CA.
    pub new_by_former: Vec<u8>,
    /// The former CA's key, signed by the new CA.
    pub former_by_new: Vec<u8>,
    /// The former CA is trusted at least until then, and until every member that is up has a certificate from the new
    /// one.
    pub until_unix_ms: u64,
}

/// Records that a node could not reach a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unreached {
    pub since_unix_ms: u64,
    /// Consecutive failed attempts of the node to serve the source.
    pub tries: u32,
    /// Set until the back-off ends. Meanwhile the edge is assigned to other nodes that can take it.
    pub excluded: bool,
}

/// A join token, without its secret. Admitting a node uses it up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub id: String,
    /// Raw Ed25519 public key (32 bytes) derived from the token's secret. It can verify a joiner but cannot be used to
    /// join. Empty for the token that founded the mesh, which admits no further nodes: people may have chosen its
    /// secret, which could then be guessed from the key.
    pub public_key: Vec<u8>,
    pub uses_left: u32,
    pub expires_unix_ms: u64,
    /// What the admitted nodes may be used for.
    pub allowed: AllowedRoles,
}

impl ControlState {
    /// `None` if the member was removed or never existed.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.get(&node)
    }

    pub fn find_sealed(&self, source: &SourceName, option: &str) -> Option<&SealedSecret> {
        self.sealed.get(source)?.get(option)
    }

    /// Whether the node is passed over for this role if another can take it.
    pub fn is_excluded(&self, node: NodeId, role: &Role) -> bool {
        let Role::Edge(source) = role else { return false };
        self.unreached.get(source).and_then(|nodes| nodes.get(&node)).is_some_and(|unreached| unreached.excluded)
    }

    /// Whether the node holds this role.
    pub fn holds(&self, node: NodeId, role: &Role) -> bool {
        self.held.get(role).is_some_and(|nodes| nodes.contains(&node))
    }

    /// Whether another node holds this role, is up and not draining.
    pub fn others_stay(&self, node: NodeId, role: &Role) -> bool {
        self.live_holders(role).iter().any(|other| *other != node && !self.draining.contains(other))
    }

    /// The node's roles, sorted.
    pub fn roles_of(&self, node: NodeId) -> Vec<Role> {
        self.held.iter().filter(|(_, nodes)| nodes.contains(&node)).map(|(role, _)| role.clone()).collect()
    }

    /// Holders of a role that are up, sorted by id.
    pub fn live_holders(&self, role: &Role) -> Vec<NodeId> {
        let Some(nodes) = self.held.get(role) else { return Vec::new() };
        nodes.iter().copied().filter(|n| self.members.get(n).is_some_and(|m| m.status != MemberStatus::Down)).collect()
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_name_of_a_table_does_not_make_its_options_tuning() {
        for option in ["tls_ca", "timeout_ms", "connections_max", "driver.login_timeout"] {
            assert!(is_tuning(option), "{option}");
        }
        for option in ["path", "connections.path", "tls_certificates.rows", "timeouts.filters"] {
            assert!(!is_tuning(option), "{option}");
        }
    }

    #[test]
    fn only_sources_whose_option_allows_it_accept_join_keys() {
        let with = |value: Option<&str>| SourceSpec {
            name: SourceName::new("pg").unwrap(),
            kind: "postgres".into(),
            options: value.map(|value| (JOIN_KEYS.to_owned(), value.to_owned())).into_iter().collect(),
            labels: BTreeMap::new(),
            replicas: 1,
        };
        for allows in [None, Some("true"), Some("on")] {
            assert!(with(allows).accepts_join_keys(), "{allows:?}");
        }
        // Only an edge can read the last two.
        for forbids in ["false", "off", "", "env:KEYS", "file:/keys"] {
            assert!(!with(Some(forbids)).accepts_join_keys(), "{forbids}");
        }
    }
}
