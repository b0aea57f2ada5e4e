//! The stored types that both generations share. Ids, names and networks are their plain numbers and texts.
//!
//! INVARIANT: the order of fields and variants is the format, and never changes.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::{
    Layout,
    postcard_layout::{BearerToken, ResourceChange, View},
};

/// Derives serde's traits for each type.
macro_rules! stored {
    ($($item:item)*) => { $(#[derive(serde::Serialize, serde::Deserialize)] $item)* };
}
pub(super) use stored;

pub(super) type Texts = BTreeMap<String, String>;
type AllowedRoles = Option<Vec<Allowed>>;

// The state.
stored! {
    #[serde(bound = "")]
    pub(super) struct State<L: Layout> {
        mesh: Option<MeshFacts<L>>, epoch: u64, members: BTreeMap<u64, Member>, removed: BTreeSet<u64>, next_node: u64,
        desired: BTreeMap<Role, DesiredRole>, held: BTreeMap<Role, BTreeSet<u64>>, sources: BTreeMap<String, Source>,
        grants: BTreeMap<String, L::Grant>, draining: BTreeSet<u64>, idle_roles: BTreeMap<u64, Vec<Role>>,
        rotation: Option<Rotation>, unreached: BTreeMap<String, BTreeMap<u64, Unreached>>, registers: Registers,
        governance: Governance<L>, views: L::Added<BTreeMap<String, Versioned<View>>>,
        history: L::Added<BTreeMap<u64, ResourceChange>>,
    }
    #[serde(bound = "")]
    pub(super) struct MeshFacts<L: Layout> {
        id: Uuid, name: String, ca_certificate: Vec<u8>, bearer_public_key: Vec<u8>, founded_unix_ms: u64,
        /// Dropped: the same salt is derived from the mesh's keys.
        #[serde(default, skip_serializing)]
        _mask_salt: L::MaskSalt,
    }
    pub(super) struct Member {
        id: u64, uuid: Uuid, name: String, address: String, gateway: Option<String>, labels: Texts, outbound_only: bool,
        voter: bool, status: MemberStatus, status_since_unix_ms: u64, public_key: Vec<u8>, allowed: AllowedRoles,
        certified_by: Vec<u8>,
    }
    pub(super) enum MemberStatus { Up, Down, Draining }
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    pub(super) enum Role { Coordinator, Planner, Policy, Edge(String) }
    pub(super) enum Allowed { Coordinator, Policy, AnyEdge, Edge(String), Voter }
    pub(super) struct DesiredRole { count: RoleCount, labels: Texts }
    enum RoleCount { All, AtMost(u32) }
    pub(super) struct SourceSpec { name: String, kind: String, options: Texts, labels: Texts, replicas: u32 }
    struct Source { spec: SourceSpec, version: u64 }
    pub(super) struct Grant {
        pub id: String, pub public_key: Vec<u8>, pub uses_left: u32, pub expires_unix_ms: u64, pub allowed: AllowedRoles,
    }
    pub(super) struct Rotation { former_ca: Vec<u8>, new_by_former: Vec<u8>, former_by_new: Vec<u8>, until_unix_ms: u64 }
    struct Unreached { since_unix_ms: u64, tries: u32, excluded: bool }
    struct Registers { changes: u64, values: BTreeMap<String, Register>, recent: BTreeMap<u64, RecentChange> }
    struct Register { value: String, version: u64 }
    struct RecentChange { request: Uuid, sum: Option<i64> }
}

// Access control and quotas.
stored! {
    #[serde(bound = "")]
    struct Governance<L: Layout> {
        decided_since: u64, policies: BTreeMap<String, Policy>, tags: BTreeMap<String, Versioned<Vec<TagPlace>>>,
        attributes: BTreeMap<String, AttributeKind>, settings: Versioned<Settings>, keys: BTreeMap<String, ApiKey>,
        quotas: QuotaLedger, audit_heads: BTreeMap<u64, AuditHead>, bearers: L::Added<BTreeMap<String, BearerToken>>,
    }
    struct Versioned<T> { version: u64, value: T }
    struct Policy { text: String, version: u64, changed_by: String, changed_unix_ms: u64 }
    pub(super) struct TagPlace { tables: String, columns: Option<String> }
    #[serde(rename_all = "lowercase")]
    pub(super) enum AttributeKind { Text, Integer, Bool, Texts }
    pub(super) struct Settings {
        environment: String, utc_offset_minutes: i32, prices: Prices, budgets: Vec<Budget>, weights: BTreeMap<String, u32>,
    }
    struct Prices {
        statement: u64, row_returned: u64, kib_returned: u64, row_scanned: u64, kib_scanned: u64, source_ms: u64,
        cpu_ms: u64,
    }
    struct Budget {
        organisation: Option<String>, role: Option<String>, agent: Option<String>, rows_max: Option<u64>,
        bytes_max: Option<u64>,
    }
    pub(super) struct ApiKey {
        id: String, secret_hash: [u8; 32], principal: Principal, scopes: Vec<Scope>, networks: Vec<String>,
        created_unix_ms: u64, expires_unix_ms: Option<u64>, revoked_unix_ms: Option<u64>, last_used_unix_ms: Option<u64>,
    }
    pub(super) struct Principal { id: String, kind: PrincipalKind, roles: Vec<String>, attributes: Texts }
    enum PrincipalKind { Person, Agent, Service }
    #[serde(rename_all = "lowercase")]
    enum Scope { Query, Describe, Manage, Metrics }
    pub(super) struct AuditHead { node: u64, sequence: u64, hash: [u8; 32] }
    struct QuotaLedger { quotas: BTreeMap<QuotaKey, Quota> }
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    pub(super) struct QuotaKey { organisation: String, agent: Option<String>, period: Period }
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    #[serde(rename_all = "lowercase")]
    enum Period { Hour, Day, Month }
    struct Quota { limit: Option<u64>, current: PeriodUse, past: Vec<PeriodUse>, requested: BTreeMap<u64, LeaseId> }
    struct PeriodUse { start_unix_ms: u64, end_unix_ms: u64, settled: u64, open: BTreeMap<LeaseId, Lease>, starved: bool }
    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    pub(super) struct LeaseId { node: u64, incarnation: u64, sequence: u64 }
    struct Lease { amount: u64, spent: u64, granted_unix_ms: u64 }
}

// Commands.
stored! {
    #[serde(bound = "")]
    pub(super) enum Command<L: Layout> {
        Form { facts: MeshFacts<L>, members: Vec<Member>, desired: BTreeMap<Role, DesiredRole>, grants: Vec<L::Grant> },
        Admit { grant: String, member: Box<Member>, now_unix_ms: u64 },
        Restore { state: Box<State<L>> },
        Describe {
            node: u64, uuid: Uuid, name: String, address: String, gateway: Option<String>, labels: Texts,
            outbound_only: bool,
        },
        SetStatus { node: u64, from: MemberStatus, to: MemberStatus, now_unix_ms: u64 },
        SetVoter { node: u64, voter: bool },
        Remove { node: u64 },
        PutResource(L::Put),
        DeleteResource(L::Delete),
        Want { role: Role, desired: Option<DesiredRole> },
        Assign { at: u64, changes: Vec<RoleChange> },
        PutGrant { grant: L::Grant },
        RevokeGrant { id: String },
        SetDraining { node: u64, draining: bool, now_unix_ms: u64 },
        ReportSourceHealth { node: u64, source: String, version: u64, reached: bool, now_unix_ms: u64 },
        ResetBackoff { node: u64, source: String, tries: u32 },
        RotateAuthority { ca_certificate: Vec<u8>, rotation: Rotation },
        Certified { node: u64, authority: Vec<u8> },
        EndRotation { former_ca: Vec<u8> },
        Register { name: String, op: RegisterOp, request: RegisterRequest },
        Govern(L::Govern),
        Quota(L::Quota),
        ReportIdleRoles { node: u64, roles: Vec<Role> },
    }
    pub(super) struct RoleChange { role: Role, node: u64, held: bool }
    pub(super) enum RegisterOp {
        Write { value: String }, CompareAndSet { expect: RegisterExpect, value: String }, Add { delta: i64 }, Remove,
    }
    pub(super) enum RegisterExpect { Version(u64), Value(String) }
    pub(super) struct RegisterRequest { id: Uuid, after: u64 }
}

// openraft's types. `D` is the content of an entry, `N` what a membership says about a node.
stored! {
    #[derive(Clone, Copy, PartialEq, PartialOrd)]
    pub(super) struct LogId { leader_id: LeaderId, pub index: u64 }
    #[derive(Clone, Copy, PartialEq, PartialOrd)]
    struct LeaderId { term: u64, node_id: u64 }
    pub(super) struct Vote { leader_id: LeaderId, committed: bool }
    pub(super) struct Entry<D, N> { pub log_id: LogId, pub payload: Payload<D, N> }
    pub(super) enum Payload<D, N> { Blank, Normal(D), Membership(LogMembers<N>) }
    #[derive(Default)]
    pub(super) struct LogMembers<N> { pub configs: Vec<BTreeSet<u64>>, pub nodes: BTreeMap<u64, N> }
    #[derive(Default)]
    pub(super) struct StoredMembers<N> { pub log_id: Option<LogId>, pub membership: LogMembers<N> }
    #[derive(Default)]
    pub(super) struct SnapshotMeta<N> {
        pub last_log_id: Option<LogId>, pub last_membership: StoredMembers<N>, pub snapshot_id: String,
    }
}

// Identity files and backups.
stored! {
    pub(super) struct NodeFile { uuid: Uuid, pkcs8: Vec<u8> }
    pub(super) struct Authority { ca_key: Vec<u8>, bearer_key: Vec<u8> }
    pub(super) struct Trust { epoch: u64, ca_certificate: Vec<u8>, rotation: Option<Rotation> }
    pub(super) struct Membership {
        mesh: Uuid, node: u64, certificate: Vec<u8>, ca_certificate: Vec<u8>, members: Vec<(u64, String)>,
    }
    #[serde(bound = "")]
    pub(super) struct Founding<L: Layout> {
        mesh: Uuid, name: String, founded_unix_ms: u64, authority: Authority, ca_certificate: Vec<u8>,
        token: Option<L::FoundingToken>, members: Vec<Founder>, restored: Option<State<L>>,
    }
    struct Founder { id: u64, candidate: Candidate, voter: bool, public_key: Option<Vec<u8>> }
    struct Candidate {
        mesh_name: String, expect: u32, uuid: Uuid, name: String, address: String, labels: Texts, gateway: Option<String>,
        outbound_only: bool, knows: Vec<Uuid>,
    }
    #[serde(bound = "")]
    pub(super) struct Archive<L: Layout> { state: State<L>, authority: Authority }
}
