//! Small calls between role actors, carried by `Peers`. At most [`CONTROL_BYTES_MAX`] each way, always with a timeout,
//! and safe to repeat. Questions to a policy actor may take [`DECISION_BYTES_MAX`].

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use super::observed::{
    ActorRow, AuditRow, BoundRow, CircuitRow, DecisionRow, EventRow, LoadRow, PoolRow, QueryRow, SubqueryRow, UsageRow,
    WorkerProgress,
};
pub use crate::name::TableName;
use crate::{
    claims::Claims,
    error::MeshError,
    ids::{Epoch, JobId, NodeId, QueryId},
    job::Progress,
    obligation::{Notice, TableObligation},
    principal::Principal,
    problem::NodeSigns,
    schema::WireSchema,
    state::{QuotaKey, Role},
};

/// Maximum size of an encoded control message, bytes.
pub const CONTROL_BYTES_MAX: usize = 512 << 10;

/// Maximum size of a question to a policy actor and of its answer, bytes. The question holds all columns of a table, and
/// the answer may have a mask for each. Earlier releases refuse what exceeds [`CONTROL_BYTES_MAX`].
pub const DECISION_BYTES_MAX: usize = 4 << 20;

/// Maximum number of observed rows in one reply. Further rows are left out and `truncated` is set.
pub const OBSERVED_ROWS_MAX: usize = 200;

/// A call on its own `Control` stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControlCall {
    /// Time left, milliseconds.
    pub deadline_ms: u64,
    /// The role of the actor that receives the call.
    pub role: Role,
    pub request: ControlRequest,
}

/// A call over a session that does not identify the calling node (ractor_cluster), so the caller signs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedCall {
    pub caller: NodeId,
    /// An encoded [`AddressedCall`].
    pub payload: Vec<u8>,
    /// Signature of `caller` over [`SignedCall::signed_bytes`].
    pub signature: Vec<u8>,
}

/// The receiving node is part of the signed data, so that it cannot forward the call to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressedCall {
    pub to: NodeId,
    pub request: ControlRequest,
}

impl SignedCall {
    /// Starts with the purpose, so that no other signature of the node's key can be used here.
    pub fn signed_bytes(payload: &[u8]) -> Vec<u8> {
        [b"greylag call\0".as_slice(), payload].concat()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlRequest {
    /// To a coordinator that is a CA holder: sign a bearer token.
    IssueBearer(BearerRequest),
    /// To a policy actor: decide whether the principal may do this.
    Decide(DecideRequest),
    /// To a policy actor: what the principal may know about each of these tables.
    Visibility(VisibilityRequest),
    /// To any role actor: check that it is alive.
    Probe,
    /// To a coordinator: cancel a query.
    Cancel { query: QueryId, principal: Principal },
    /// To a coordinator: the state of a background statement.
    JobProgress {
        job: JobId,
        principal: Principal,
        /// The gateway of the request, used to decide whether the principal may still see the result.
        origin: String,
    },
    /// To a coordinator: cancel a background statement and delete its rows.
    CancelJob { job: JobId, principal: Principal },
    /// To a coordinator: running and recent queries, as far as the reader may see them.
    ObserveQueries { reader: Principal },
    /// To a coordinator: its sub-queries, as far as the reader may see them.
    ObserveSubqueries { reader: Principal },
    /// To any role actor: the supervision tree of its node.
    ObserveActors,
    /// To any role actor: the limits of its node.
    ObserveBounds,
    /// To a coordinator: sources that failed recently.
    ObserveCircuits,
    /// To any role actor: the latest records of its node's audit chain.
    ObserveAudit,
    /// To a coordinator: resource usage of its statements.
    ObserveUsage,
    /// To a coordinator: the latest events that it has seen.
    ObserveEvents,
    /// To a coordinator: record this about a background statement, and return what was known before.
    NoteJob { job: JobId, note: JobNote },
    /// To the coordinator that counts a quota's rate: reserve turns for this many statements. If it is repeated, the
    /// first ones pass unused. Needs `Level::AGENTS`, like the quota.
    ReserveTurns { key: QuotaKey, count: u32 },
    /// To any role actor: what only its node knows about its own problems. Needs `Level::RELAYS`.
    ObserveSigns,
    /// To any role actor: what the statements of each pool use on its node. Needs `Level::COMPUTING`.
    ObservePools,
}

impl ControlRequest {
    /// Whether it is a question to a policy actor, whose limit is [`DECISION_BYTES_MAX`].
    pub fn is_about_policy(&self) -> bool {
        matches!(self, Self::Decide(_) | Self::Visibility(_))
    }
}

/// What coordinators tell each other about background statements, so that each of them knows the statement if another
/// coordinator is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobNote {
    /// The sender starts the statement.
    Begins,
    /// The statement has ended, successfully or not, and its coordinator is alive.
    Ended,
    /// The statement must not be started again.
    Cancelled,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlReply {
    Bearer(String),
    Decision(Decision),
    /// One for each table, in order.
    Visibility(Vec<Visibility>),
    Alive,
    Cancelled(bool),
    Progress(Option<Progress>),
    Queries {
        rows: Vec<QueryRow>,
        truncated: bool,
    },
    Subqueries {
        rows: Vec<SubqueryRow>,
        truncated: bool,
    },
    Actors {
        rows: Vec<ActorRow>,
        truncated: bool,
    },
    Bounds {
        rows: Vec<BoundRow>,
        truncated: bool,
    },
    Circuits {
        rows: Vec<CircuitRow>,
        truncated: bool,
    },
    Usage {
        rows: Vec<UsageRow>,
        truncated: bool,
    },
    Audit {
        rows: Vec<AuditRow>,
        truncated: bool,
    },
    Events {
        rows: Vec<EventRow>,
        truncated: bool,
    },
    Error(MeshError),
    /// How often the statement was started without ending, and whether it was cancelled.
    JobNoted {
        begun: u32,
        cancelled: bool,
    },
    Turns(Turns),
    Signs(NodeSigns),
    Pools(Vec<PoolRow>),
}

/// Consecutive turns in a rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turns {
    pub count: u32,
    /// Microseconds from now to the first; negative if it has passed unused.
    pub first_us: i64,
    pub interval_ns: u64,
}

/// Sent by a coordinator without the mesh's keys to a CA holder. Only coordinators are accepted, because they have
/// checked that the principal behind the request is an administrator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BearerRequest {
    pub claim: BearerClaim,
    /// Signature of `requested_by` over [`BearerClaim::signed_bytes`].
    pub signature: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BearerClaim {
    pub requested_by: NodeId,
    /// The receiver, so that the request cannot be used at another node.
    pub ca_holder: NodeId,
    pub requested_unix_ms: u64,
    pub principal: Principal,
    pub ttl_secs: u64,
    /// The token's id, already listed in the log.
    pub id: String,
}

impl BearerClaim {
    /// Starts with the purpose, so that no other signature of the node's key can be used here.
    pub fn signed_bytes(&self) -> crate::Result<Vec<u8>> {
        Ok([b"greylag bearer\0".as_slice(), &crate::wire::encode(self, CONTROL_BYTES_MAX)?].concat())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecideRequest {
    pub query: QueryId,
    pub principal: Principal,
    pub action: Action,
    /// The gateway that received the statement.
    pub origin: String,
    /// Full names of the referenced tables, sorted and unique.
    pub tables: Vec<TableName>,
    /// The tables to decide about in this request: all of them, unless they do not fit into one message.
    pub requested: Vec<RequestedTable>,
    /// The caller's claims.
    pub claims: Claims,
}

/// A table as the planner sees it. The decision applies to exactly these columns, even if the table has changed since.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestedTable {
    pub table: TableName,
    pub columns: WireSchema,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VisibilityRequest {
    pub principal: Principal,
    pub origin: String,
    pub requested: Vec<RequestedTable>,
    pub claims: Claims,
}

/// What a principal may know of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visibility {
    /// That the table exists.
    pub described: bool,
    /// Columns that it must not know about, sorted.
    pub hidden: Vec<String>,
    /// It may see all rows, so their number can be shown.
    pub whole: bool,
    /// It may read part of the table or explain statements on it, so it knows that the table exists even if the table
    /// is not listed.
    pub readable: bool,
    /// It may see every value of every row, so the size in bytes can be shown.
    pub plain: bool,
    /// Columns whose values it sees masked, in some rows at least; sorted.
    pub masked: Vec<String>,
    /// How they are masked, and why. Older releases leave out this and the rest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub masks: Vec<MaskReason>,
    /// Ids of the policies that determine its rows, if it does not see all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub filtered_by: Vec<String>,
    /// Columns that it may know about but not read, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forbidden: Vec<String>,
}

/// One mask of a column, without the condition under which it applies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaskReason {
    pub column: String,
    /// As written in a policy: `partial:1*2`.
    pub mask: String,
    pub policies: Vec<String>,
}

impl Visibility {
    /// Whether it may know that the table exists.
    pub fn known(&self) -> bool {
        self.described || self.readable
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum Action {
    Select,
    Describe,
    Explain,
    Manage,
}

impl Action {
    pub const fn as_str(self) -> &'static str {
        match self {
            Action::Select => "select",
            Action::Describe => "describe",
            Action::Explain => "explain",
            Action::Manage => "manage",
        }
    }
}

/// A policy actor's decision about one query at one epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    pub query: QueryId,
    pub verdict: Verdict,
    pub epoch: Epoch,
    /// The node whose policy actor decided.
    pub decided_by: NodeId,
    /// The referenced tables. A plan may use no others.
    pub tables: Vec<TableName>,
    /// The tables covered by this decision.
    pub requested: Vec<TableName>,
    /// Row filters, masks and hidden columns of the tables that have any. Sorted by table.
    pub obligations: Vec<TableObligation>,
    /// Ids of the policies that determined the verdict, sorted.
    pub policies: Vec<String>,
    /// What policies that are not enforced would have changed.
    pub notices: Vec<Notice>,
}

impl Decision {
    /// Permits or denies the request as it stands, without obligations.
    pub fn plain(request: DecideRequest, verdict: Verdict, epoch: Epoch, decided_by: NodeId) -> Self {
        let (obligations, policies, notices) = (vec![], vec![], vec![]);
        Self {
            query: request.query,
            verdict,
            epoch,
            decided_by,
            tables: request.tables,
            requested: request.requested.into_iter().map(|requested| requested.table).collect(),
            obligations,
            policies,
            notices,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum Verdict {
    Permit,
    Deny { reason: String },
}
