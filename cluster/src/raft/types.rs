//! Short names for the types that openraft is instantiated with.
//!
//! The runtime is plain tokio: election time-outs come from `rand::rng()`, which a simulation makes deterministic by
//! controlling the process's entropy. openraft's own seeded runtime would panic outside its scope in production.

use std::{fmt, io};

use greylag_protocol::{
    MeshError,
    state::{Command, ControlState, Outcome},
};
use openraft::alias;
use serde::{Deserialize, Serialize};

openraft::declare_raft_types!(
    /// Commands are written, outcomes returned; node ids are numbers.
    pub TypeConfig: D = Written, R = Outcome, NodeId = u64, Node = Reader
);

/// The content of a log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Written {
    Command(Command),
    /// Replaces the state. An edge-only member gets its part in this way, as of this entry or a later one: see `part`.
    /// The last entries of a log that was converted from format 1 have the whole state.
    Part(Box<ControlState>),
}

impl fmt::Display for Written {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Command(command) => command.fmt(f),
            Self::Part(part) => write!(f, "a part of the state at epoch {}", part.epoch),
        }
    }
}

/// What a member of the log receives.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reader {
    /// Every command.
    Whole,
    /// Only its part of the state.
    #[default]
    Part,
}

pub(super) type Entry = alias::EntryOf<TypeConfig>;
pub(super) type LogId = alias::LogIdOf<TypeConfig>;
pub(super) type Vote = alias::VoteOf<TypeConfig>;
pub(super) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(super) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
/// The bytes of `state::encode_snapshot`.
pub(super) type SnapshotData = Vec<u8>;
pub(super) type Snapshot = alias::SnapshotOf<TypeConfig, SnapshotData>;

/// Largest encoded log entry: a part of the state is never larger than the whole. The size of commands is checked when
/// they are proposed.
pub(super) const ENTRY_BYTES_MAX: usize = crate::state::SNAPSHOT_BYTES_MAX;

pub(super) fn to_io(error: MeshError) -> io::Error {
    io::Error::other(error)
}
