//! The error model of every gateway, stream and log line: a stable code `GL####`, an SQLSTATE, a class that tells
//! whether a retry can help, a message with user input in backticks, and a hint.
//!
//! INVARIANT: a code's number, SQLSTATE and class never change once released; `docs/errors.md` lists all codes (checked
//! by `tests/tidy`).

use std::{fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::ids::{NodeId, SourceName};

pub type Result<T, E = MeshError> = std::result::Result<T, E>;

/// How a caller can react to an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ErrorClass {
    /// A retry may succeed, here or at another node.
    Transient,
    /// Too much load: retry after backing off.
    Overload,
    /// A retry will fail in the same way.
    Permanent,
}

macro_rules! codes {
    ($($name:ident $num:literal $state:literal $class:ident $what:literal $hint:literal;)*) => {
        /// Every error that a process can return.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(remote = "Self")]
        pub enum ErrorCode {
            $(#[doc = $what] $name,)*
            /// A code of a later release. Its class still tells whether to retry.
            Unknown { number: u16, class: ErrorClass },
        }

        impl ErrorCode {
            pub const ALL: &'static [ErrorCode] = &[$(ErrorCode::$name,)*];
            /// The digits of `GL####`.
            pub const fn number(self) -> u16 {
                match self { $(Self::$name => $num,)* Self::Unknown { number, .. } => number }
            }
            /// Five characters, as known to PostgreSQL and ODBC clients.
            pub const fn sqlstate(self) -> &'static str {
                match self { $(Self::$name => $state,)* Self::Unknown { .. } => "58000" }
            }
            pub const fn class(self) -> ErrorClass {
                match self { $(Self::$name => ErrorClass::$class,)* Self::Unknown { class, .. } => class }
            }
            /// What happened, in one line without details.
            pub const fn summary(self) -> &'static str {
                match self { $(Self::$name => $what,)* Self::Unknown { .. } => "an error of a later release" }
            }
            /// What the reader can do.
            pub const fn hint(self) -> &'static str {
                match self { $(Self::$name => $hint,)* Self::Unknown { .. } => "see docs/errors.md of a later release" }
            }
        }
    };
}

codes! {
    // 1xxx: the statement.
    Syntax 1001 "42601" Permanent "the statement could not be parsed" "check the statement near the position named";
    UnknownTable 1002 "42P01" Permanent "unknown table" "`SELECT * FROM system.tables` lists all tables; use the full name source.schema.table";
    UnknownColumn 1003 "42703" Permanent "unknown column" "check the spelling; names fold to lower case unless quoted";
    InvalidStatement 1004 "42804" Permanent "the statement cannot be planned" "check types and functions";
    Unsupported 1005 "0A000" Permanent "the statement uses an unsupported feature" "rewrite it without the named construct";
    ReadOnly 1006 "25006" Permanent "the source, the table or the session is read-only" "only the tables that statements have created in a writable source can be changed; see docs/writing.md";
    Parameters 1007 "07001" Permanent "parameters do not match the statement" "bind one value for each placeholder";
    Execution 1008 "22000" Permanent "a value could not be computed" "check casts, divisions and ranges in the statement";
    AmbiguousTable 1009 "42P09" Permanent "a table name exists in several sources" "use the full name source.schema.table";
    TransactionFailed 1010 "25P02" Permanent "an earlier statement of the transaction has failed" "end the transaction with ROLLBACK, then continue";
    UnknownCursor 1011 "34000" Permanent "unknown cursor" "cursors end with their transaction, unless they are declared WITH HOLD";
    UnknownPrepared 1012 "26000" Permanent "unknown prepared statement" "prepare it again: prepared statements belong to one connection";
    UnknownCall 1013 "0A000" Permanent "the HTTP server has no such call" "`/v1/openapi.json` lists all calls";
    InvalidOperation 1014 "42601" Permanent "a GraphQL request is not valid" "compare it with the schema, which introspection returns";
    OperationTooLarge 1015 "54000" Permanent "a GraphQL request exceeds a limit on depth or cost" "select fewer relations, or smaller pages";
    // 2xxx: authentication and authorization.
    Unauthenticated 2001 "28000" Permanent "no valid credential" "send a token signed by this mesh or a trusted issuer, an API key, or a client certificate";
    TokenExpired 2002 "28000" Permanent "the credential has expired" "request a new one; administrators find a current one in `admin.token` in the data directory of a voter";
    Denied 2003 "42501" Permanent "policy does not permit the statement" "request access to the named tables";
    NoPolicy 2004 "57P03" Transient "no policy node is available" "wait until a policy node is available; see `greylag status`";
    NoDecision 2005 "42501" Permanent "a plan has no policy decision" "this is a bug: please report it";
    AddressRefused 2006 "28000" Permanent "the credential may not be used from this address" "connect from a network on the key's allow-list";
    ScopeMissing 2007 "42501" Permanent "the credential's scopes do not cover this call" "use a credential with the named scope";
    IssuerKeysMissing 2008 "57P03" Transient "the issuer's keys cannot be fetched, so its tokens cannot be verified" "check that the node can reach the issuer's key set";
    StaleDecision 2009 "40001" Transient "policies have changed since the statement was authorized" "run the statement again";
    BudgetExceeded 2010 "53400" Permanent "the statement would read more than its principal's budget" "narrow it as the message says, or request a larger budget";
    ForeignSite 2011 "28000" Permanent "the request was made for another site or by one" "use a name of the server, and only its own pages";
    SignInFailed 2012 "28000" Permanent "signing in through an issuer has failed" "begin again at `/v1/session/login`; if it repeats, check `sign_in` of the issuer in the node's configuration";
    DirectoryUnavailable 2013 "57P03" Transient "the LDAP directory cannot be asked" "check `identity.ldap` in the node's configuration, and the node's log";
    SharingEnded 2014 "42501" Permanent "a shared view has lost the rights of its owner" "ask somebody who may read its inputs to change its SQL and apply it";
    // 3xxx: sources and edges.
    NoEdge 3001 "57P03" Transient "no edge is available for the source" "see system.roles and system.sources";
    SourceUnreachable 3002 "08006" Transient "the source cannot be reached from its edge" "check the database and the source's options";
    SourceRefused 3003 "58000" Permanent "the source rejected the sub-query" "see the source's own message";
    SubqueryLost 3004 "40001" Transient "a source failed during the query and the result could not be resumed" "run the statement again";
    BadSignature 3005 "28000" Permanent "a sub-query's signature is invalid" "the signer must be a member with the coordinator role";
    UnsupportedType 3006 "0A000" Permanent "a column type of the source is not supported" "leave the named column out, or cast it in a view at the source";
    TruncatedStream 3007 "08006" Transient "a stream ended without its trailer" "run the statement again";
    DigestMismatch 3008 "XX001" Transient "a stream's digest does not match its trailer (deprecated: only earlier releases return it)" "run the statement again; if it repeats, check the network hardware";
    UnknownSource 3009 "3D000" Permanent "unknown source" "`SELECT * FROM system.sources` lists all sources";
    SourceBusy 3010 "53300" Overload "the source accepts no more connections" "run the statement again later";
    ValueOutOfRange 3011 "22003" Permanent "a value of the source does not fit its type" "cast or filter the named column at the source";
    ReplayDiffers 3012 "40001" Transient "the query returned different rows when it was retried" "run the statement again from its beginning";
    CircuitOpen 3013 "08006" Overload "the source is failing repeatedly; requests are paused" "see system.circuits; run the statement again once the source responds";
    SnapshotLost 3014 "40001" Transient "the snapshot that the statement reads no longer exists" "run the statement again";
    TablesChanged 3015 "40001" Transient "tables of the source have changed since the statement was planned" "run the statement again";
    ContractBreached 3016 "23514" Permanent "the rows of a refresh breach the view's contract, and were not published" "see system.contracts; correct the data or the contract";
    WriteConflict 3017 "40001" Transient "a table or its materialized view has changed while it was being written" "try again";
    TableTooLarge 3018 "54011" Permanent "the definition of a table exceeds a limit" "read it through a view or a file with fewer columns; see docs/sources.md";
    DuplicateKey 3019 "23505" Permanent "the rows of a materialized view repeat its unique key" "add columns to UNIQUE KEY, or make the query return each key once";
    NullValue 3020 "23502" Permanent "a column that is declared NOT NULL would get NULL" "give the column a value or a default";
    TextTooLong 3021 "22001" Permanent "a text is longer than its column allows" "shorten it, or declare the column as `text`";
    CommitUnknown 3022 "08007" Permanent "a commit has begun and could not be finished in time" "do not repeat the change; the mesh finishes or undoes it as soon as it can, and the table shows which";
    RepeatedChange 3023 "21000" Permanent "a statement would change one row more than once" "make the source of the MERGE return each key once";
    // 4xxx: the mesh.
    NotAMember 4001 "28000" Permanent "the node is not a current member" "it was removed, or belongs to another mesh; to join again, start it with a new token from `greylag token create`";
    ForeignCertificate 4002 "28000" Permanent "the certificate was not issued by this mesh's CA" "check that the node's data directory belongs to this mesh";
    NoCertificate 4003 "28000" Permanent "the mesh protocol needs a client certificate" "join with a token first";
    JoinTokenWrong 4004 "28P01" Permanent "the join token is unknown or its secret is wrong" "create a new one with `greylag token create`";
    JoinTokenExpired 4005 "28P01" Permanent "the join token has expired" "create a new one with `greylag token create`";
    JoinTokenSpent 4006 "28P01" Permanent "the join token has been used up" "create a new one with `greylag token create`";
    NoLeader 4007 "57P03" Transient "this node cannot reach a leader" "a majority of voters must be up; see `greylag status`";
    VersionConflict 4008 "40001" Transient "the resource has changed since it was read" "read it again and repeat the change";
    ProtocolVersion 4009 "08P01" Permanent "a release is too old for a peer, its mesh or its data" "install a later release on the older side; see docs/upgrades.md";
    FormationMismatch 4010 "08P01" Permanent "the nodes' settings for forming the mesh differ" "mesh name, `expect` and `seeds` must be the same on every node";
    MalformedFrame 4011 "08P01" Permanent "a malformed frame was received" "the peer is faulty or hostile: see its log";
    FrameTooLarge 4012 "08P01" Permanent "a frame exceeds its size limit" "lower the batch size, or split the value";
    PeerUnreachable 4013 "08006" Transient "a node cannot be reached" "see system.nodes";
    ProposalRefused 4014 "55000" Permanent "the mesh rejected the change" "see the message";
    ClockSkew 4015 "08P01" Transient "the clocks of two nodes are too far apart" "connect to another node, and correct the clock of the named node or of the one you were connected to";
    NotAllowed 4016 "42501" Permanent "the node's join token does not allow this" "use another node, or let this one join again with a token whose `--role` allows it";
    NodesLost 4017 "40003" Permanent "nodes were lost while running the statement, so it is not retried" "the statement may be the cause: check their logs and `greylag audit verify` before you run it again";
    LevelTooLow 4018 "55000" Permanent "the change needs a higher protocol level than the mesh is at" "upgrade all nodes, then run `greylag upgrade finalize`";
    WorkerLost 4019 "40001" Transient "a worker was lost while it ran a part of the statement" "run the statement again; see system.nodes";
    ChaosNotAllowed 4020 "42501" Permanent "the node does not allow chaos experiments" "set `chaos.allow = true` in the configuration of each node that may get faults, and restart it";
    ChaosRunning 4021 "55006" Transient "another chaos experiment is running" "wait for its end, or end it with `greylag chaos --stop`";
    ChaosUnsafe 4022 "55000" Permanent "no fault passes the guards of chaos experiments" "`greylag chaos --dry-run` lists the reasons; start nodes that are down, raise `replicas` of the source, or choose other faults";
    ChaosAborted 4023 "57014" Permanent "a chaos experiment was aborted" "its faults end by themselves; see `greylag status`, system.queries and system.events";
    // 5xxx: resources.
    QueueFull 5001 "53300" Overload "the admission queue is full" "run the statement again later, or raise `limits.queue_statements_max`";
    Deadline 5002 "57014" Permanent "the deadline has passed" "raise the time limit or narrow the statement";
    Cancelled 5003 "57014" Permanent "the statement was cancelled" "run it again if that was not intended";
    Memory 5004 "53200" Overload "the query needs more memory than it may use" "narrow the statement or raise `limits.query_memory_bytes_max`";
    ShuttingDown 5005 "57P01" Transient "the node is shutting down" "connect to another node";
    DiskFull 5006 "53100" Overload "the disk is full" "free space in the folder that the message names, or else in the node's data directory";
    QuotaExceeded 5007 "53400" Permanent "the quota is used up (QUOTA_EXCEEDED)" "wait for the next period, or request a higher quota; see system.quotas";
    AuditUnavailable 5008 "58030" Transient "the audit log cannot be written, so statements are rejected" "see the node's log; `greylag audit verify` checks the files";
    GatewayFull 5009 "53300" Overload "too many client connections or requests" "close unused connections, use another node, or raise the limit that the message names";
    ResultIdle 5010 "57014" Permanent "the client did not read the result for too long, so the statement was ended" "read rows as they arrive, run the statement in the background (`greylag job submit`), or raise `timing.result_idle_ms`";
    DataDamaged 5011 "XX001" Permanent "a file in the node's data directory is damaged" "check the disk; if the mesh is up, join it again with an empty data directory and remove the old node, otherwise see `greylag snapshot restore`";
    RateExceeded 5012 "53300" Overload "more statements per second than the quota allows" "send fewer at once, or request a higher quota; see system.quotas";
    PoolFull 5013 "53300" Overload "the queue of the statement's pool is full" "run the statement again later, or raise the pool's limits; see system.pools";
    // 6xxx: configuration and resources.
    InvalidConfig 6001 "F0000" Permanent "the configuration is not valid" "see the named key";
    InvalidResource 6002 "22023" Permanent "a resource is not valid" "see the named field";
    InvalidPolicy 6003 "22023" Permanent "a policy is not valid" "see the named policy and position";
    // 7xxx: language models.
    NoModel 7001 "0A000" Permanent "the node has no language model" "set `model.url` in the node's configuration; see docs/models.md";
    ModelFailed 7002 "58000" Transient "the model's endpoint gave no usable reply" "try again later; if it repeats, check `[model]` or `[embeddings]` in the node's configuration";
    Unanswered 7003 "P0002" Permanent "the model found no statement that answers the question" "name the tables in the question, or write the SQL yourself";
    NoMemorySource 7004 "0A000" Permanent "no source stores agents' memories" "give a writable source the option `memories: true`; see docs/agent-memory.md";
    MemoriesFull 7005 "54000" Permanent "the principal has as many memories as it may have" "forget some, or replace them by their ids";
    WebhookFailed 7006 "58000" Transient "a trigger's webhook was not accepted" "check its receiver; the delivery is repeated until it succeeds";
    // 9xxx: internal errors.
    Internal 9001 "XX000" Transient "internal error" "please report it with the log lines of the trace id";
}

impl ErrorCode {
    /// The code with this number, if there is one.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.iter().copied().find(|c| c.number() == number)
    }
}

/// A code between nodes. In JSON it is its name.
#[derive(Serialize, Deserialize)]
struct SentCode {
    number: u16,
    class: ErrorClass,
}

impl Serialize for ErrorCode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return Self::serialize(self, serializer);
        }
        SentCode { number: self.number(), class: self.class() }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ErrorCode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return Self::deserialize(deserializer);
        }
        let SentCode { number, class } = SentCode::deserialize(deserializer)?;
        Ok(Self::from_number(number).unwrap_or(Self::Unknown { number, class }))
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GL{:04}", self.number())
    }
}

/// An error as used in all parts of the mesh. It can be sent between nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshError {
    pub code: ErrorCode,
    /// Lower case, user input in backticks, no full stop, never a row's value or a secret.
    pub message: String,
    /// The node where it happened, if relevant.
    pub node: Option<NodeId>,
    /// The source it concerns.
    pub source: Option<SourceName>,
}

impl MeshError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), node: None, source: None }
    }

    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::Internal, message)
    }

    /// Sets the node, unless one is already set: the first is closest to the cause.
    pub fn at_node(mut self, node: NodeId) -> Self {
        self.node.get_or_insert(node);
        self
    }

    /// Sets the source, unless one is already set.
    pub fn of_source(mut self, source: SourceName) -> Self {
        self.source.get_or_insert(source);
        self
    }

    pub fn class(&self) -> ErrorClass {
        self.code.class()
    }

    /// Whether the same call may succeed later or elsewhere.
    pub fn is_retryable(&self) -> bool {
        self.class() != ErrorClass::Permanent
    }
}

impl fmt::Display for MeshError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)?;
        match (&self.source, &self.node) {
            (Some(s), Some(n)) => write!(f, " (source `{s}`, node {n})"),
            (Some(s), None) => write!(f, " (source `{s}`)"),
            (None, Some(n)) => write!(f, " (node {n})"),
            (None, None) => Ok(()),
        }
    }
}

impl std::error::Error for MeshError {}

// An error can name a source, so the constructors that return one are here and not beside the type.
impl SourceName {
    /// GL6002 if the name is invalid or reserved.
    pub fn new(name: impl Into<String>) -> Result<Self> {
        Self::check_name(name.into()).map_err(|message| MeshError::new(ErrorCode::InvalidResource, message))
    }
}

impl TryFrom<String> for SourceName {
    type Error = MeshError;
    fn try_from(name: String) -> Result<Self, MeshError> {
        Self::new(name)
    }
}

impl FromStr for SourceName {
    type Err = MeshError;
    fn from_str(name: &str) -> Result<Self, MeshError> {
        Self::new(name)
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn numbers_are_unique_and_states_are_five_characters() {
        let numbers: BTreeSet<u16> = ErrorCode::ALL.iter().map(|c| c.number()).collect();
        assert_eq!(numbers.len(), ErrorCode::ALL.len());
        for code in ErrorCode::ALL {
            assert_eq!(code.sqlstate().len(), 5, "{code}");
            assert!(!code.summary().is_empty() && !code.hint().is_empty(), "{code}");
            assert_eq!(ErrorCode::from_number(code.number()), Some(*code));
        }
    }

    #[test]
    fn display_names_source_and_node() {
        let e = MeshError::new(ErrorCode::NoEdge, "nobody serves it")
            .of_source(SourceName::new("orders").unwrap())
            .at_node(NodeId(3));
        assert_eq!(e.to_string(), "GL3001: nobody serves it (source `orders`, node n3)");
    }
}
