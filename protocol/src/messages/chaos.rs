//! Chaos experiments: what an administrator requests and is shown, and what the node that drives an experiment sends to
//! the others on `Chaos` streams. Needs `Level::CHAOS`. Nothing of this is ever in the log.

use std::{collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{MeshError, NodeId, Result, SourceName, duration::DAY_MS, state::Role};

const DURATION_MS_MAX: u64 = DAY_MS;
const FAULTS_MAX: u64 = 1_000;
const CONCURRENT_MAX: u64 = 16;
/// Longest life of one fault.
pub const HOLD_MS_MAX: u64 = 300_000;
/// A longer delay would amount to the loss of the edge.
pub const DELAY_MS_MAX: u64 = 5_000;

/// The faults of an experiment, and its budget.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChaosSpec {
    pub seed: u64,
    /// Empty: all.
    pub kinds: BTreeSet<FaultKind>,
    /// Names or ids. Empty: all that allow faults.
    pub nodes: Vec<String>,
    pub duration_ms: u64,
    pub faults_max: u64,
    /// A fault counts until the mesh has recovered from it.
    pub concurrent_max: u64,
    /// Least time between the starts of two faults.
    pub interval_ms: u64,
    /// How long a link stays down, or an edge slow.
    pub hold_ms: u64,
    pub delay_ms: u64,
    /// The experiment ends when the mesh has failed more statements.
    pub errors_max: u64,
}

impl ChaosSpec {
    /// GL6002 for a value outside its range.
    pub fn check_limits(&self) -> Result<()> {
        for (name, value, min, max, unit) in [
            ("duration", self.duration_ms, 1_000, DURATION_MS_MAX, " ms"),
            ("number of faults", self.faults_max, 1, FAULTS_MAX, ""),
            ("number of concurrent faults", self.concurrent_max, 1, CONCURRENT_MAX, ""),
            ("interval", self.interval_ms, 1, DURATION_MS_MAX, " ms"),
            ("hold time", self.hold_ms, 1, HOLD_MS_MAX, " ms"),
            ("delay", self.delay_ms, 1, DELAY_MS_MAX, " ms"),
        ] {
            if !(min..=max).contains(&value) {
                let message = format!("the {name} must be between {min} and {max}{unit}, not `{value}`");
                return Err(MeshError::invalid_resource(message));
            }
        }
        Ok(())
    }
}

impl fmt::Display for ChaosSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, faults_max, concurrent_max, errors_max, .. } = self;
        let secs = self.duration_ms as f64 / 1e3;
        write!(f, "seed {seed}: up to {secs} s, fault limit {faults_max} ({concurrent_max} at a time), ")?;
        write!(f, "error limit {errors_max}")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FaultKind {
    RestartRole,
    DropLink,
    DelayEdge,
}

/// A fault at one node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Fault {
    RestartRole { role: Role },
    DropLink { peer: NodeId },
    DelayEdge { source: SourceName, delay_ms: u64 },
}

/// What an experiment would do if the mesh stayed as it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChaosPlan {
    /// The first faults, in order.
    pub faults: Vec<String>,
    /// Nodes and faults that are left out, each with the reason.
    pub excluded: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChaosProgress {
    pub id: Uuid,
    pub events: Vec<ChaosEvent>,
    pub faults: u64,
    pub recovered: u64,
    /// From the end of a fault until its role serves or its link is up.
    pub recovery_ms_max: u64,
    /// Ended at any node during the experiment.
    pub statements: u64,
    /// Those of them that the mesh has failed.
    pub errors: u64,
    pub ending: Option<ChaosEnding>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChaosEvent {
    /// Since the start of the experiment.
    pub at_ms: u64,
    pub text: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChaosEnding {
    Completed,
    Stopped,
    Failed(MeshError),
}

impl fmt::Display for ChaosEnding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Completed => "completed",
            Self::Stopped => "stopped by an administrator",
            Self::Failed(error) => &error.message,
        })
    }
}

/// A node gives its lease to one experiment at a time, and has faults only while the lease lasts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChaosRequest {
    /// Reports, after taking or renewing the lease for this experiment. GL4021 if another one has it.
    Report { lease: Option<Uuid> },
    /// GL4020 unless the node's configuration allows it.
    Inject { id: Uuid, fault: Fault, hold_ms: u64 },
    /// Ends the faults.
    Heal { id: Uuid },
    /// Ends the faults of this or any experiment, and refuses further ones.
    Stop { id: Option<Uuid> },
    /// Ends the faults and the lease.
    Release { id: Uuid },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChaosReply {
    Report(ChaosReport),
    Done { had_lease: bool },
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChaosReport {
    pub allows_faults: bool,
    pub is_stopped: bool,
    /// Roles whose actors run; edges only if their source answers.
    pub serving: BTreeSet<Role>,
    pub linked: BTreeSet<NodeId>,
    /// Here and below: since the node started.
    pub statements: u64,
    pub errors: u64,
}
