//! Audit records as JSON, with the kind first. They contain names and numbers only: no row values, no secrets, and no
//! literals of a statement unless the caller left them in.
//!
//! Fields may be added, but never renamed or redefined: a chain outlives the release that started it.

use std::collections::BTreeMap;

use greylag_protocol::{
    ErrorCode, MeshId, NodeId, QueryId,
    claims::Claims,
    messages::control::{self, Decision},
    name::part,
    obligation::NoticeMode,
    principal::{Principal, attribute},
    state::AuditHead,
    step::StepTimes,
};
use serde::{Deserialize, Serialize};

use super::line::RecordHash;

/// Most heads in one record; more are split into several records.
pub const HEADS_MAX: usize = 128;

/// One record of a chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum AuditRecord {
    /// First record of each file: names the owner.
    Segment(SegmentRecord),
    /// The node starts to write.
    Opened(OpenedRecord),
    /// A statement ended.
    Statement(Box<StatementRecord>),
    /// In strict mode: a statement's first row is about to be sent. In both modes: a watched statement has begun, or a
    /// statement was running when the node's last process died, and will have no end.
    Began(Box<Began>),
    /// An administrator's call ended.
    Change(Box<ChangeRecord>),
    /// The last records of all nodes' chains, as committed in the replicated log.
    Heads(HeadsRecord),
    /// The oldest file is about to be removed.
    Retired(RetiredRecord),
    /// The node stopped writing on purpose.
    Closed(ClosedRecord),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentRecord {
    pub at_unix_ms: u64,
    /// See [`super::FORMAT`].
    pub format: u32,
    pub mesh: MeshId,
    pub node: NodeId,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenedRecord {
    pub at_unix_ms: u64,
    pub mesh: MeshId,
    pub node: NodeId,
    /// Version of the program.
    pub release: String,
    /// Bytes of an incomplete write that were removed from the end.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub repaired_bytes: u64,
    /// The folder was empty although records up to this one had been committed: they are lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_upto: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedRecord {
    pub at_unix_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredRecord {
    pub at_unix_ms: u64,
    pub file: String,
    pub bytes: u64,
    /// Last record of that file, and its hash: the next file continues from there.
    pub upto: u64,
    pub hash: RecordHash,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeadsRecord {
    pub at_unix_ms: u64,
    /// At most [`HEADS_MAX`].
    pub heads: Vec<HeadSeen>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeadSeen {
    pub node: NodeId,
    pub sequence: u64,
    pub hash: RecordHash,
}

impl From<AuditHead> for HeadSeen {
    fn from(head: AuditHead) -> Self {
        Self { node: head.node, sequence: head.sequence, hash: RecordHash(head.hash) }
    }
}

/// The principal and the person it acts for, according to the credential; and what the caller claims.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Who {
    pub principal: String,
    /// `person`, `agent`, `service`.
    pub principal_kind: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub organisation: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credential: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acts_for: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent_id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub framework: Option<String>,
    /// The issuer or directory that has assigned the principal's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// The tool that has acted as the principal. The credential is the tool's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impersonated_by: Option<String>,
    /// `low`, `normal`, `high`, `critical`.
    pub priority: String,
    /// `agent_id`, `framework`, `request_id` and `priority` as the caller claims them, unverified.
    #[serde(flatten, with = "super::deprecated::claimed")]
    pub claimed: BTreeMap<String, String>,
}

impl Who {
    pub fn of(principal: &Principal, claims: &Claims) -> Self {
        let attribute = |name| principal.attribute(name).map(str::to_owned);
        Self {
            principal: principal.id.clone(),
            principal_kind: principal.kind.as_str().into(),
            organisation: attribute(attribute::ORGANISATION),
            roles: principal.roles.clone(),
            credential: attribute(attribute::CREDENTIAL),
            acts_for: attribute(attribute::ACTS_FOR),
            agent_id: principal.agent_id().map(str::to_owned),
            framework: attribute(attribute::FRAMEWORK),
            issuer: attribute(attribute::ISSUER),
            impersonated_by: attribute(attribute::IMPERSONATED_BY),
            priority: principal.priority().as_str().into(),
            claimed: claims.named().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        }
    }
}

/// What is known about a statement before it runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatementFacts {
    pub query: QueryId,
    pub coordinator: NodeId,
    #[serde(flatten, with = "super::deprecated::gateway")]
    pub gateway: String,
    /// The client's address, as the gateway sees it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    pub who: Who,
    /// `select`, `explain`, `describe`, `manage`; `unread` until the statement has been parsed.
    pub action: String,
    /// The caller removes literals; truncated to [`super::STATEMENT_BYTES_MAX`].
    pub statement: String,
    pub tables: Vec<TableRead>,
    /// `None`: the statement ended before a decision was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decision: Option<DecisionRecord>,
    /// `model:repair` or `model:ask`, if the node's model has written the statement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written_by: Option<String>,
    /// Sources that a partial result leaves out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_sources: Vec<String>,
}

/// A table as `source.schema.table`, and the columns read from it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableRead {
    pub table: String,
    /// `None`: not known, so possibly all.
    pub columns: Option<Vec<String>>,
}

impl TableRead {
    /// `source.schema.table.column` of each, or `source.schema.table.*`.
    pub fn columns_read(&self) -> Vec<String> {
        match &self.columns {
            Some(columns) => columns.iter().map(|column| format!("{}.{}", self.table, part(column))).collect(),
            None => vec![format!("{}.*", self.table)],
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Permit,
    Deny,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecisionRecord {
    pub verdict: Verdict,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    pub policies: Vec<String>,
    pub epoch: u64,
    pub decided_by: NodeId,
    pub row_filters: Vec<RowsRead>,
    pub masks: Vec<MaskRead>,
    pub hidden: Vec<HiddenRead>,
    /// What policies that are not enforced would have changed.
    pub notices: Vec<NoticeRead>,
}

/// A table with a row filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowsRead {
    pub table: String,
    pub policies: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaskRead {
    pub table: String,
    pub column: String,
    /// As written in a policy: `full`, `partial:1*2`.
    pub mask: String,
    pub policies: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HiddenRead {
    pub table: String,
    pub column: String,
    pub policies: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoticeRead {
    /// `warn`, `log`.
    pub mode: String,
    pub policies: Vec<String>,
    pub change: String,
}

impl DecisionRecord {
    pub fn of(decision: &Decision) -> Self {
        let (verdict, reason) = match &decision.verdict {
            control::Verdict::Permit => (Verdict::Permit, None),
            control::Verdict::Deny { reason } => (Verdict::Deny, Some(reason.clone())),
        };
        let (mut row_filters, mut masks, mut hidden) = (Vec::new(), Vec::new(), Vec::new());
        for obligation in &decision.obligations {
            let table = obligation.table.to_string();
            if obligation.filter.is_some() {
                row_filters.push(RowsRead { table: table.clone(), policies: obligation.policies.clone() });
            }
            for (column, rule) in obligation.masks.iter().flat_map(|m| m.rules.iter().map(|rule| (&m.column, rule))) {
                let (mask, policies) = (rule.mask.to_string(), rule.policies.clone());
                masks.push(MaskRead { table: table.clone(), column: column.clone(), mask, policies });
            }
            hidden.extend(obligation.hidden.iter().map(|h| HiddenRead {
                table: table.clone(),
                column: h.column.clone(),
                policies: h.policies.clone(),
            }));
        }
        let notices = decision.notices.iter().map(|notice| NoticeRead {
            mode: match notice.mode {
                NoticeMode::Warn => "warn".into(),
                NoticeMode::Log => "log".into(),
            },
            policies: notice.policies.clone(),
            change: notice.change.clone(),
        });
        Self {
            verdict,
            reason,
            policies: decision.policies.clone(),
            epoch: decision.epoch.0,
            decided_by: decision.decided_by,
            row_filters,
            masks,
            hidden,
            notices: notices.collect(),
        }
    }
}

/// How a statement or a call ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Done,
    Failed,
    Denied,
    Cancelled,
}

impl Outcome {
    /// The outcome that an error code stands for.
    pub fn of(code: ErrorCode) -> Self {
        match code {
            ErrorCode::Denied | ErrorCode::ScopeMissing => Self::Denied,
            ErrorCode::Cancelled => Self::Cancelled,
            _ => Self::Failed,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Denied => "denied",
            Self::Cancelled => "cancelled",
        }
    }
}

/// What one source returned, through one edge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceRead {
    pub source: String,
    pub edge: NodeId,
    pub attempts: u32,
    pub rows: u64,
    pub bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepTime {
    pub step: String,
    pub us: u64,
}

impl StepTime {
    /// The steps that took any time.
    pub fn all(times: &StepTimes) -> Vec<Self> {
        let spent = times.iter().filter(|(_, us)| *us > 0);
        spent.map(|(step, us)| Self { step: step.name().into(), us }).collect()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatementRecord {
    pub at_unix_ms: u64,
    #[serde(flatten)]
    pub facts: StatementFacts,
    pub sources: Vec<SourceRead>,
    /// Rows and bytes sent to the client.
    pub rows: u64,
    pub bytes: u64,
    /// Attempts of all sub-queries, and restarts of the whole.
    pub attempts: u32,
    pub restarts: u32,
    pub cost_micro_credits: u64,
    pub steps: Vec<StepTime>,
    pub duration_us: u64,
    pub outcome: Outcome,
    /// `GL####`; absent on success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Something was too long and was truncated.
    #[serde(default, skip_serializing_if = "is_false")]
    pub cut: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Began {
    pub at_unix_ms: u64,
    #[serde(flatten)]
    pub facts: StatementFacts,
    #[serde(default, skip_serializing_if = "is_false")]
    pub cut: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRecord {
    pub at_unix_ms: u64,
    pub who: Who,
    #[serde(flatten, with = "super::deprecated::gateway")]
    pub gateway: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// Name of the call.
    pub call: String,
    /// Name of the object it was about. Never a secret.
    pub what: String,
    pub epoch_before: u64,
    /// `None`: the call failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch_after: Option<u64>,
    pub outcome: Outcome,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    #[serde(default, skip_serializing_if = "is_false")]
    pub cut: bool,
}

impl AuditRecord {
    pub fn at_unix_ms(&self) -> u64 {
        match self {
            Self::Segment(r) => r.at_unix_ms,
            Self::Opened(r) => r.at_unix_ms,
            Self::Statement(r) => r.at_unix_ms,
            Self::Began(r) => r.at_unix_ms,
            Self::Change(r) => r.at_unix_ms,
            Self::Heads(r) => r.at_unix_ms,
            Self::Retired(r) => r.at_unix_ms,
            Self::Closed(r) => r.at_unix_ms,
        }
    }

    pub fn kind(&self) -> &'static str {
        match self {
            Self::Segment(_) => "segment",
            Self::Opened(_) => "opened",
            Self::Statement(_) => "statement",
            Self::Began(_) => "began",
            Self::Change(_) => "change",
            Self::Heads(_) => "heads",
            Self::Retired(_) => "retired",
            Self::Closed(_) => "closed",
        }
    }

    /// Facts about the statement that the record is about.
    pub fn facts(&self) -> Option<&StatementFacts> {
        match self {
            Self::Statement(r) => Some(&r.facts),
            Self::Began(r) => Some(&r.facts),
            _ => None,
        }
    }
}

fn is_false(value: &bool) -> bool {
    !value
}

fn is_zero(value: &u64) -> bool {
    *value == 0
}
