//! The interface through which every gateway runs statements. Gateways translate client requests into these calls and
//! encode the results; they make no decisions, plan nothing and store no rows.

use std::{borrow::Cow, net::IpAddr, pin::Pin, time::Duration};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use async_trait::async_trait;
use bytes::Bytes;
use futures::Stream;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use crate::{
    ErrorCode, MeshError, Result,
    admin::{Explanation, KeyInfo, LevelOverview, MeshOverview, Trial, TrialRequest, WhyRequest},
    apply::{ApplyReport, ApplyRequest},
    claims::Claims,
    dialect::StatementDialect,
    ids::{JobId, NodeId, QueryId, SourceName},
    level::Level,
    memories::{MemoryCall, MemoryReply},
    messages::chaos::{ChaosPlan, ChaosProgress, ChaosSpec},
    options::RepairMode,
    preview::Preview,
    principal::Principal,
    problem::Problem,
    resume::Digests,
    state::{
        Allowed, AllowedRoles, AttributeKind, BearerToken, GovernanceSettings, History, Network, QuotaKey, RegisterOp,
        RegisterRequest, Resource, ResourceId, Scope, SecretText, SourceSpec, TagPlace,
    },
};
pub use crate::{
    job::{JobState, Progress},
    options::{Delivery, Distribution, SessionOptions, StageOutput, WideDecimals},
};

/// Batches of one result, in order, ending after the last row or at the first error. Dropping it cancels the query.
pub type BatchStream = Pin<Box<dyn Stream<Item = Result<RecordBatch>> + Send>>;

/// The caller, the gateway and the options of a call. Created by a gateway after it has authenticated the caller.
#[derive(Debug, Clone)]
pub struct Session {
    pub principal: Principal,
    /// The caller's address, as seen by the gateway. `None`: a caller in this process.
    pub client: Option<IpAddr>,
    /// The gateway's name in `system.queries`: `flight`.
    pub gateway: Cow<'static, str>,
    pub options: SessionOptions,
    /// What the caller claims about itself.
    pub claims: Claims,
}

impl Session {
    /// For a statement that Greylag itself writes for this caller: it is not translated, repaired or partial.
    pub fn for_own_statements(&self) -> Self {
        let mut session = self.clone();
        (session.options.dialect, session.options.repair) = (StatementDialect::PostgreSql, RepairMode::Off);
        session.options.partial_results = false;
        session
    }
}

/// The key in the metadata of a parameter that the statement computes with, and does not only compare. The type of its
/// value can change the types of the result.
pub const OPERAND_MARK: &str = "greylag.operand";

/// The key in the metadata of a parameter that is passed on as text, although its client has declared another type. The
/// value is PostgreSQL's oid of that type, or of `unknown` if the client has left the type open.
pub const DECLARED_MARK: &str = "greylag.declared";

/// The key in the metadata of a row of parameters whose NULLs only stand for their types, to describe a statement.
pub const TYPES_ONLY_MARK: &str = "greylag.types_only";

/// The schema of a statement, known without running it.
#[derive(Debug, Clone)]
pub struct StatementInfo {
    /// For [`SessionOptions::described`]; `None` if there is no plan to use again.
    pub query: Option<QueryId>,
    pub schema: SchemaRef,
    /// One field per placeholder `$1`, `$2`, ...
    pub parameters: SchemaRef,
}

/// A running statement.
pub struct RunningStatement {
    pub query: QueryId,
    /// With a [label](crate::partial) if the result is partial.
    pub schema: SchemaRef,
    pub batches: BatchStream,
    /// Knows the digests of batches that were hashed on their way.
    pub digests: Digests,
    /// Set if a model's correction runs in place of the caller's statement.
    pub correction: Option<String>,
}

impl RunningStatement {
    /// A result that nobody has hashed yet.
    pub fn new(query: QueryId, schema: SchemaRef, batches: BatchStream) -> Self {
        Self { query, schema, batches, digests: Digests::default(), correction: None }
    }
}

/// How to watch a statement.
#[derive(Debug, Clone)]
pub struct WatchOptions {
    /// Time between two runs.
    pub every: Duration,
    /// The version that the caller has already.
    pub seen: Option<String>,
}

/// A whole result that differs from the one before.
#[derive(Debug, Clone)]
pub struct WatchedResult {
    pub rows: RecordBatch,
    /// Equal for equal rows.
    pub version: String,
}

/// Changed results of a watched statement. Ends only with an error; dropping it ends the watch.
pub type Changes = Pin<Box<dyn Stream<Item = Result<WatchedResult>> + Send>>;

/// A copy of a node's audit chain: the content of its files, one after the other.
pub struct AuditCopy {
    /// File name with which `greylag audit` accepts the copy.
    pub name: String,
    /// Length of all pieces together.
    pub length: u64,
    /// Fails if the oldest records are removed meanwhile.
    pub pieces: Pin<Box<dyn Stream<Item = Result<Bytes>> + Send>>,
}

/// Administrative calls that are not SQL: resources, tokens, membership.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum AdminCall {
    /// Creates or replaces a declared resource if it is valid, and if no policy becomes invalid (GL6003) for a table
    /// that this coordinator knows. `expect_version` 0 means that it must not exist yet; attributes and quotas have no
    /// versions.
    PutResource {
        resource: Resource,
        expect_version: Option<u64>,
    },
    /// Checks whether a resource could be put, assuming that `beside` existed too.
    CheckResource {
        resource: Resource,
        #[serde(default)]
        beside: Vec<Resource>,
    },
    DeleteResource {
        id: ResourceId,
    },
    /// Returns a declared resource.
    ShowResource {
        of: ResourceId,
    },
    /// Returns all declared resources, dependencies first.
    ListResources,
    /// Returns the kept changes of a declared resource.
    ListHistory {
        of: ResourceId,
    },
    /// Creates a join token for `uses` nodes, valid for `ttl_secs`. These nodes may be used only for what `allowed`
    /// lists.
    CreateJoinToken {
        uses: u32,
        ttl_secs: u64,
        #[serde(default)]
        allowed: AllowedRoles,
    },
    ListJoinTokens,
    RevokeJoinToken {
        id: String,
    },
    /// Removes a node from the mesh; its certificate is revoked immediately.
    RemoveNode {
        node: NodeId,
    },
    /// Issues a bearer token for this principal, signed by the mesh and valid for `ttl_secs`.
    IssueBearer {
        principal: Principal,
        ttl_secs: u64,
    },
    /// Moves a node's roles to others. It stays a member, and drains until [`AdminCall::UndrainNode`].
    DrainNode {
        node: NodeId,
    },
    /// Lets a draining node take roles again.
    UndrainNode {
        node: NodeId,
    },
    /// Starts a CA rotation: a new CA signs certificates from now on, and the former one stays trusted for at least
    /// `overlap_secs`.
    RotateAuthority {
        overlap_secs: u64,
    },
    /// Returns a part, starting at this byte, of a snapshot of the control state and the mesh's keys. The receiving
    /// node must be a CA holder.
    SaveBackup {
        from: u64,
    },
    /// The same in the format that command lines of release 0.1.0 read, as long as that can hold the state.
    SaveSnapshot {
        from: u64,
    },
    /// Reads a register. The value includes everything committed before the call, at any node.
    ReadRegister {
        name: String,
    },
    /// Changes a register. To repeat a call whose reply was lost (GL4007, or no reply at all), send the same `request`
    /// again; without one, it counts as a new change.
    ChangeRegister {
        name: String,
        op: RegisterOp,
        request: Option<RegisterRequest>,
    },
    /// Creates an API key for this principal. The reply contains the secret, which is stored nowhere. `ttl_secs`
    /// `None`: the key does not expire.
    CreateKey {
        principal: Principal,
        scopes: Vec<Scope>,
        networks: Vec<Network>,
        ttl_secs: Option<u64>,
    },
    /// Lists API keys, sorted by id, starting after the given one.
    ListKeys {
        after: Option<String>,
    },
    RevokeKey {
        id: String,
    },
    /// Explains whether a principal may run a statement, and why. Nothing is run.
    Why(Box<WhyRequest>),
    /// Lists bearer tokens, sorted by id, starting after the given one.
    ListBearers {
        after: Option<String>,
    },
    /// Revokes a bearer token and all credentials created with it.
    RevokeBearer {
        id: String,
    },
    /// Lists the roles of a node, as known to the receiving node.
    HeldRoles {
        node: NodeId,
    },
    /// Describes the members as the receiving node sees them. It needs neither a leader nor a role for that.
    DescribeMesh,
    /// Describes the mesh's protocol level and the releases of its members.
    DescribeLevels,
    /// Raises the protocol level, for good. `None`: to [`LevelOverview::newest`].
    RaiseLevel {
        to: Option<Level>,
    },
    /// Decides recent statements again, as if resources had been changed.
    TryPolicies(Box<TrialRequest>),
    /// Lists the faults that a chaos experiment would inject.
    PlanChaos(ChaosSpec),
    /// Starts a chaos experiment. It ends unless it is polled at the same node every few seconds.
    StartChaos(ChaosSpec),
    /// Returns its progress, without the first `seen` events.
    PollChaos {
        id: Uuid,
        seen: u64,
    },
    /// Stops this or any experiment, from any node.
    StopChaos {
        id: Option<Uuid>,
    },
    /// Checks several changes of declared resources together, and makes all of them or none.
    ApplyResources(Box<ApplyRequest>),
    /// Gives memories that were stored without an issuer to this issuer's subjects of the same ids. Without `ids`, all
    /// memories move but those of ids for which the mesh lists a key or token.
    ReassignMemories {
        issuer: String,
        #[serde(default)]
        ids: Vec<String>,
    },
    /// Encrypts a credential for the nodes that can serve its source. The option's declared value must be `sealed`.
    SealSecret {
        source: SourceName,
        option: String,
        value: SecretText,
    },
    /// Lists the problems that the receiving node sees. It needs neither a leader nor a role for that.
    ListProblems,
    #[deprecated(note = "use `PutResource`")]
    ApplySource {
        spec: SourceSpec,
        expect_version: Option<u64>,
    },
    #[deprecated(note = "use `DeleteResource`")]
    DropSource {
        name: SourceName,
    },
    #[deprecated(note = "use `PutResource`")]
    PutPolicy {
        id: String,
        text: String,
        expect_version: Option<u64>,
    },
    #[deprecated(note = "use `CheckResource`")]
    CheckPolicy {
        id: String,
        text: String,
        #[serde(default)]
        beside: crate::deprecated::CheckBeside,
    },
    #[deprecated(note = "use `DeleteResource`")]
    DropPolicy {
        id: String,
    },
    #[deprecated(note = "use `PutResource` or `DeleteResource`")]
    PutTag {
        tag: String,
        places: Vec<TagPlace>,
        expect_version: Option<u64>,
    },
    #[deprecated(note = "use `PutResource` or `DeleteResource`")]
    DeclareAttribute {
        name: String,
        kind: Option<AttributeKind>,
    },
    #[deprecated(note = "use `PutResource`")]
    PutSettings {
        settings: Box<GovernanceSettings>,
        expect_version: Option<u64>,
    },
    #[deprecated(note = "use `PutResource` or `DeleteResource`")]
    SetQuota {
        key: QuotaKey,
        limit: Option<u64>,
    },
}

impl AdminCall {
    /// Puts a resource whatever its version.
    pub fn put(resource: Resource) -> Self {
        Self::PutResource { resource, expect_version: None }
    }

    /// The current call with the same effect. It cannot express the expected version of a tag that is deleted.
    #[expect(deprecated, reason = "it replaces these calls")]
    pub fn replace_deprecated(self) -> Self {
        let put = |resource, expect_version| Self::PutResource { resource, expect_version };
        let delete = |id| Self::DeleteResource { id };
        match self {
            Self::ApplySource { spec, expect_version } => put(Resource::Source(spec), expect_version),
            Self::DropSource { name } => delete(ResourceId::Source(name)),
            Self::PutPolicy { id, text, expect_version } => put(Resource::Policy { id, text }, expect_version),
            Self::CheckPolicy { id, text, beside } => {
                Self::CheckResource { resource: Resource::Policy { id, text }, beside: beside.into_resources() }
            }
            Self::DropPolicy { id } => delete(ResourceId::Policy(id)),
            Self::PutTag { tag, places, .. } if places.is_empty() => delete(ResourceId::Tag(tag)),
            Self::PutTag { tag, places, expect_version } => put(Resource::Tag { tag, places }, expect_version),
            Self::DeclareAttribute { name, kind: Some(kind) } => put(Resource::Attribute { name, kind }, None),
            Self::DeclareAttribute { name, kind: None } => delete(ResourceId::Attribute(name)),
            Self::PutSettings { settings, expect_version } => put(Resource::Governance(settings), expect_version),
            Self::SetQuota { key, limit: Some(limit) } => put(Resource::Quota { key, limit }, None),
            Self::SetQuota { key, limit: None } => delete(ResourceId::Quota(key)),
            current => current,
        }
    }
}

/// A join token without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JoinTokenInfo {
    pub id: String,
    pub uses_left: u32,
    /// `u64::MAX`: never.
    #[schema(format = "uint64")]
    pub expires_unix_ms: u64,
    #[schema(value_type = Option<Vec<Allowed>>)]
    pub allowed: AllowedRoles,
}

/// Reply to an [`AdminCall`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum AdminReply {
    Applied {
        version: u64,
        changed: bool,
    },
    Token {
        token: String,
    },
    /// Without their secrets, which are shown only once.
    Tokens(Vec<JoinTokenInfo>),
    /// A part of a snapshot with a total size of `bytes` and the SHA-256 `digest`. If the digest changes between parts,
    /// they belong to different snapshots.
    Snapshot {
        hex: String,
        bytes: u64,
        digest: String,
    },
    /// The register as read, or after the change. Version 0 without a value: it does not exist.
    Register {
        version: u64,
        value: Option<String>,
    },
    /// A new API key, in the form sent to gateways. It is shown only once.
    Key {
        id: String,
        key: String,
    },
    Keys {
        keys: Vec<KeyInfo>,
        /// Whether there are more.
        more: bool,
    },
    /// The resource can be put. A policy applies to this many tables; 0 for all others.
    Fits {
        tables: u64,
    },
    /// `None`: it does not exist.
    Resource(Option<Resource>),
    Resources(Vec<Resource>),
    /// By number, the latest last.
    History(History),
    Why(Box<Explanation>),
    Done,
    Bearers {
        tokens: Vec<BearerToken>,
        /// Whether there are more.
        more: bool,
    },
    /// Sorted by name.
    Roles(Vec<String>),
    Mesh(MeshOverview),
    Levels(LevelOverview),
    Trial(Trial),
    ChaosPlan(ChaosPlan),
    Chaos(ChaosProgress),
    /// False if no such experiment was running.
    ChaosStopped(bool),
    AppliedAll(Box<ApplyReport>),
    Reassigned {
        memories: u64,
    },
    /// The most urgent problems come first, up to [`PROBLEMS_LISTED_MAX`](crate::problem::PROBLEMS_LISTED_MAX).
    Problems(Vec<Problem>),
}

/// The coordinator's service for gateways.
#[async_trait]
pub trait StatementService: Send + Sync + 'static {
    /// Parses, authorizes and plans a statement without running it. `parameters` has one row, with one column per
    /// placeholder.
    async fn describe(&self, session: &Session, sql: &str, parameters: Option<RecordBatch>) -> Result<StatementInfo>;
    /// Runs a statement, with `parameters` as above.
    async fn execute(&self, session: &Session, sql: &str, parameters: Option<RecordBatch>) -> Result<RunningStatement>;
    /// Returns whether the mesh has a source to which statements can write.
    fn accepts_writes(&self) -> bool {
        false
    }
    /// Commits what the session's workspace holds. After any error but GL3022, nothing of it is committed.
    async fn commit_writes(&self, _session: &Session) -> Result<()> {
        Ok(())
    }
    /// Has the files deleted that a workspace no longer needs after the end of a transaction.
    fn release_writes(&self, _workspace: &crate::workspace::Workspace) {}
    /// Tells the session's principal what would happen to a statement, and which policies decide that.
    async fn preview(&self, _session: &Session, _sql: &str, _parameters: Option<RecordBatch>) -> Result<Preview> {
        Err(MeshError::unsupported("this service has no previews"))
    }
    /// Changes or searches the memories of the session's principal.
    async fn call_memory(&self, _session: &Session, _call: MemoryCall) -> Result<MemoryReply> {
        Err(MeshError::new(ErrorCode::NoMemorySource, "this service has no memories"))
    }
    /// Runs a resumable statement in the background under this id, and keeps its rows for a while. If this or another
    /// coordinator already knows the id, it is not started again.
    async fn submit(
        &self,
        session: &Session,
        job: JobId,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<Progress>;
    /// Returns the job's state, wherever it runs, after waiting up to `wait` for its end. `None` if no coordinator
    /// knows it.
    async fn progress(&self, session: &Session, job: JobId, wait: Duration) -> Result<Option<Progress>>;
    /// Streams the job's rows after `options.resume`, also while it still runs. `None` if it does not run at this
    /// coordinator.
    async fn results(&self, session: &Session, job: JobId) -> Result<Option<RunningStatement>>;
    /// Cancels the job and deletes its rows, wherever it runs. False if no coordinator knows it.
    async fn cancel_job(&self, session: &Session, job: JobId) -> Result<bool>;
    /// Cancels a query started by this principal (administrators can cancel any). False if no such query runs here.
    async fn cancel(&self, session: &Session, query: QueryId) -> Result<bool>;
    /// Runs a statement over system tables again and again, and returns its result whenever it has changed.
    async fn watch(&self, session: &Session, sql: &str, options: WatchOptions) -> Result<Changes>;
    /// Returns the principal with which the session's tool runs statements as the person of this name. GL2003 unless a
    /// policy permits that.
    async fn impersonate(&self, _session: &Session, _user: &str) -> Result<Principal> {
        Err(MeshError::unsupported("this service cannot run statements as another user"))
    }

    /// Creates a bearer token for the session's principal, which a gateway has just seen signing in at its issuer.
    async fn sign_in(&self, session: &Session, ttl: Duration) -> Result<String>;
    /// Revokes the session's credential if [`Self::sign_in`] has created it.
    async fn sign_out(&self, session: &Session) -> Result<()>;
    /// Copies the audit chain of this node. For administrators only.
    async fn copy_audit(&self, session: &Session) -> Result<AuditCopy>;
    /// The same for any member.
    async fn copy_audit_of(&self, _session: &Session, _node: NodeId) -> Result<AuditCopy> {
        Err(MeshError::unsupported("this service copies only its own audit log"))
    }
    /// For administrators of the mesh, and in part for those of organisations.
    async fn admin(&self, session: &Session, call: AdminCall) -> Result<AdminReply>;
    /// GL5005 if the node stops or drains, so that its clients should go to another.
    fn check_stays(&self) -> Result<()> {
        Ok(())
    }
}
