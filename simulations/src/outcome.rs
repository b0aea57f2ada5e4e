//! What came of one seed, as the JSON report has it. Times are simulated milliseconds since the machines were started.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::schedule::FaultKind;

/// The situations that a run should reach for its invariants to mean much.
pub mod coverage {
    pub const RULES: [&str; 6] = ["R0", "R1", "R2", "R3", "R4", "R5"];
    pub const NEW_LEADER: &str = "new leader";
    pub const VOTERS_CHANGED: &str = "voters changed";
    pub const EDGE_MOVED: &str = "edge moved";
    pub const TORN_WRITE: &str = "torn write";
    pub const RESULT_RESUMED: &str = "result resumed";
    pub const STAGES: &str = "stages on workers";
    /// Each situation in which a task runs again stands beside its `cause` in the metrics.
    pub const REPEATED_TASKS: [(&str, &str); 4] = [
        ("task lost its worker", "worker_lost"),
        ("task lost its output", "output_lost"),
        ("task lost its input", "input_lost"),
        ("task met a full disk", "no_room"),
    ];
    pub const ACCESS_REVOKED: &str = "access revoked";
    pub const VIEW_REFRESHED: &str = "view refreshed";
    pub const WRITE_COMMITTED: &str = "write committed";
    pub const LINK_RELAYED: &str = "link relayed";
    pub const JUDGED_IN_FAULT: &str = "availability judged during a fault";
    pub const AVAILABILITY: [&str; 2] = [LINK_RELAYED, JUDGED_IN_FAULT];
    pub const OTHERS: [&str; 9] = [
        NEW_LEADER,
        VOTERS_CHANGED,
        EDGE_MOVED,
        TORN_WRITE,
        RESULT_RESUMED,
        STAGES,
        ACCESS_REVOKED,
        VIEW_REFRESHED,
        WRITE_COMMITTED,
    ];
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Outcome {
    pub seed: u64,
    /// Hash of all datagrams, durable writes of the Raft logs, and answers.
    pub trace: String,
    pub simulated_ms: u64,
    /// Real time; the only value that differs between two runs of a seed.
    pub processor_ms: u64,
    pub formed_ms: Option<u64>,
    pub violation: Option<Violation>,
    pub findings: Vec<Finding>,
    pub coverage: BTreeMap<String, u64>,
    pub faults: Vec<Episode>,
    pub statements: Vec<Call>,
    pub events: Vec<Event>,
    pub measurement: Option<Measurement>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub invariant: String,
    pub message: String,
}

/// A weakness of the topology.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub text: String,
    /// Whose loss it is about.
    pub nodes: Vec<String>,
    pub source: Option<String>,
    /// What to change in the topology.
    #[serde(default)]
    pub remedy: String,
}

impl Finding {
    pub fn new(text: String, remedy: String) -> Self {
        Self { text, remedy, ..Self::default() }
    }
}

/// A fault as it happened.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Episode {
    pub number: usize,
    pub kind: FaultKind,
    pub text: String,
    /// The nodes that it has stopped.
    pub stopped: Vec<String>,
    pub began_ms: u64,
    pub ended_ms: Option<u64>,
    /// From its end until the mesh was whole and every source answered, unless another fault came in between.
    pub recovery_ms: Option<u64>,
}

/// A statement as its client saw it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Call {
    pub client: usize,
    pub name: String,
    pub sources: Vec<String>,
    /// The nodes that were asked, in order.
    pub nodes: Vec<String>,
    pub began_ms: u64,
    pub ended_ms: u64,
    pub rows: usize,
    pub ending: Ending,
    pub error: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ending {
    Answered,
    /// Labelled, and right without the sources that it names.
    Partial,
    /// By policy, and rightly.
    Denied,
    /// By its client, on purpose.
    Abandoned,
    Failed,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Event {
    pub at_ms: u64,
    pub text: String,
}

/// Traffic includes the IP and UDP headers.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Measurement {
    pub idle_packets_per_second: u64,
    pub idle_bytes_per_second: u64,
    /// Sent by the node that sends most.
    pub busiest_bytes_per_second: u64,
    /// From the leader's crash until a change is committed, and until every source answers; `None`: not within 30 s.
    pub commit_ms: Option<u64>,
    pub answer_ms: Option<u64>,
    /// From its restart until the mesh is whole.
    pub return_ms: Option<u64>,
}

impl Episode {
    pub fn overlaps(&self, call: &Call) -> bool {
        call.ended_ms >= self.began_ms && self.ended_ms.is_none_or(|ended| call.began_ms <= ended)
    }
}
