//! The options of a session.

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{
    connection::WeakConnection, dialect::StatementDialect, ids::QueryId, name::TableName, resume::ResumePoint,
    text::zone::Zone, trace::TraceParent, transaction::WeakTransaction, workspace::Workspace,
};

/// Settings that a client may choose for its statements (`SET greylag.*`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionOptions {
    pub delivery: Delivery,
    /// Time limit for the whole statement, from admission to the last row; `None`: the node's own limit.
    pub timeout: Option<Duration>,
    /// Rows per batch; digests are also computed per batch. At least 1.
    pub batch_rows: u32,
    /// Makes the order of the rows depend only on the statement and the data, so that another run can continue where
    /// this one was lost. This prevents some parallel execution.
    pub resumable: bool,
    /// Schemas in which a table without a schema is looked for first, in order. Other tables are found too if no other
    /// has their name.
    pub search_path: Vec<String>,
    /// By its name in Arrow; `None` is UTC. Nodes below `Level::TIME_ZONES` would ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    #[serde(default, skip_serializing_if = "Distribution::is_auto")]
    pub distribution: Distribution,
    /// Older nodes ignore it, and stream the output of all stages.
    #[serde(default, skip_serializing_if = "StageOutput::is_auto")]
    pub stage_output: StageOutput,
    /// Nodes below `Level::AGENTS` would ignore it.
    #[serde(default, skip_serializing_if = "StatementDialect::is_native")]
    pub dialect: StatementDialect,
    #[serde(default, skip_serializing_if = "RepairMode::is_default")]
    pub repair: RepairMode,
    /// Lets a `UNION ALL` answer without sources that cannot be reached. The caller must pass on the result's
    /// [label](crate::partial). Older nodes ignore it, and fail as usual.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial_results: bool,
    /// Neither reads nor fills the result cache. Older nodes ignore it, and have none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_cache: bool,
    /// Statements read materialized views only if they name them. Older nodes ignore it, and do so anyway.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_rewriting: bool,
    /// How Arrow clients get decimals of more than 38 digits; `None` leaves it to the gateway. Older nodes ignore it,
    /// and keep them wide.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wide_decimals: Option<WideDecimals>,
    /// The caller's span.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceParent>,
    /// What the client has already received: the rows continue from there, or the statement fails with GL3012.
    pub resume: ResumePoint,
    /// The query that has described this statement. Its decision and plan are used if they still hold.
    pub described: Option<QueryId>,
    /// Set at `REPEATABLE READ`. It never leaves the process.
    #[serde(skip)]
    pub transaction: WeakTransaction,
    /// It never leaves the process either.
    #[serde(skip)]
    pub connection: WeakConnection,
    /// Set if a model has written the statement. Only this process can know that.
    #[serde(skip)]
    pub written_by: Option<ModelTask>,
    /// The versions that these tables have for this session alone, such as rows that are staged and not yet committed.
    /// Only this process can set them.
    #[serde(skip)]
    pub own_versions: BTreeMap<TableName, String>,
    /// A gateway that keeps transactions opens one. It never leaves the process.
    #[serde(skip)]
    pub workspace: Workspace,
    /// A write is committed once for all calls with this id. The gateway sets it if its client may repeat a call.
    #[serde(skip)]
    pub write_id: Option<uuid::Uuid>,
}

impl SessionOptions {
    pub fn find_zone(&self) -> Zone {
        self.time_zone.as_deref().and_then(Zone::parse_label).unwrap_or(Zone::UTC)
    }

    /// Those that a plan depends on; the others as they are by default.
    pub fn for_planning(&self) -> Self {
        let Self { delivery, batch_rows, resumable, distribution, stage_output, .. } = *self;
        Self {
            distribution,
            stage_output,
            delivery: delivery.for_other_nodes(),
            batch_rows,
            resumable,
            search_path: self.search_path.clone(),
            time_zone: self.time_zone.clone(),
            ..Self::default()
        }
    }
}

impl Default for SessionOptions {
    fn default() -> Self {
        Self {
            delivery: Delivery::Streamed,
            timeout: None,
            batch_rows: 8192,
            resumable: false,
            search_path: Vec::new(),
            time_zone: None,
            distribution: Distribution::Auto,
            stage_output: StageOutput::Auto,
            dialect: StatementDialect::PostgreSql,
            repair: RepairMode::Suggest,
            partial_results: false,
            skips_cache: false,
            skips_rewriting: false,
            wide_decimals: None,
            trace: None,
            written_by: None,
            own_versions: BTreeMap::new(),
            workspace: Workspace::default(),
            write_id: None,
            resume: ResumePoint::default(),
            described: None,
            transaction: WeakTransaction::default(),
            connection: WeakConnection::default(),
        }
    }
}

/// What the node's model, if it has one, does about a statement that cannot be planned.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairMode {
    Off,
    /// The error names a correction.
    #[default]
    Suggest,
    /// The correction runs in place of the statement.
    Run,
}

impl RepairMode {
    pub const ALL: [Self; 3] = [Self::Off, Self::Suggest, Self::Run];

    /// As `SET greylag.repair` takes it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Suggest => "suggest",
            Self::Run => "run",
        }
    }

    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mode| mode.name() == name)
    }

    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// The Arrow type in which a client gets decimals of more than 38 digits. No choice rounds a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum WideDecimals {
    /// Always `Decimal256`.
    Keep,
    /// `Decimal128` if the result is small, and all values of the column fit.
    Fit,
    /// Always `Decimal128`. A value that does not fit fails the statement.
    Narrow,
}

impl WideDecimals {
    /// As `SET greylag.wide_decimals` takes it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Keep => "keep",
            Self::Fit => "fit",
            Self::Narrow => "narrow",
        }
    }

    pub fn find(name: &str) -> Option<Self> {
        [Self::Keep, Self::Fit, Self::Narrow].into_iter().find(|choice| choice.name() == name)
    }
}

/// Why a model has written a statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ModelTask {
    /// To correct another one, which took the model this long.
    Repair(Duration),
    /// To answer a question.
    Ask,
}

impl ModelTask {
    /// Its name in the audit log.
    pub fn name(self) -> &'static str {
        match self {
            Self::Repair(_) => "model:repair",
            Self::Ask => "model:ask",
        }
    }
}

/// When a statement runs on the workers of a mesh.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Distribution {
    /// If it is estimated to read much.
    #[default]
    Auto,
    /// However small it is.
    Always,
    Never,
}

impl Distribution {
    pub const ALL: [Self; 3] = [Self::Auto, Self::Always, Self::Never];

    /// As `SET greylag.distribution` takes it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Always => "always",
            Self::Never => "never",
        }
    }

    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|distribution| distribution.name() == name)
    }

    pub fn is_auto(&self) -> bool {
        *self == Self::Auto
    }
}

/// How rows pass from one stage of a distributed statement to the next.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StageOutput {
    /// Output is kept if the statement is estimated to run for long.
    #[default]
    Auto,
    /// Each task stores its output, so a lost worker costs only its own tasks.
    Kept,
    /// All stages run at the same time, so a lost worker repeats the statement.
    Streamed,
}

impl StageOutput {
    pub const ALL: [Self; 3] = [Self::Auto, Self::Kept, Self::Streamed];

    /// Returns the name that `SET greylag.stage_output` takes.
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Kept => "kept",
            Self::Streamed => "streamed",
        }
    }

    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|output| output.name() == name)
    }

    pub fn is_auto(&self) -> bool {
        *self == Self::Auto
    }
}

/// How a sub-query's rows are released to the plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delivery {
    /// Buffered up to the limit, then released as they arrive.
    Streamed,
    /// Buffered until the trailer has arrived, whatever their size.
    Spooled,
    /// Released as they arrive, unless the plan has no use for them before the last.
    Eager,
}

impl Delivery {
    pub const ALL: [Self; 3] = [Self::Streamed, Self::Spooled, Self::Eager];

    /// As `SET greylag.delivery` takes it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Streamed => "streamed",
            Self::Spooled => "spooled",
            Self::Eager => "eager",
        }
    }

    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|delivery| delivery.name() == name)
    }

    /// What other nodes are told. Their results are held back anyway, and older ones cannot decode `Eager`.
    pub fn for_other_nodes(self) -> Self {
        if self == Self::Eager { Self::Streamed } else { self }
    }
}
