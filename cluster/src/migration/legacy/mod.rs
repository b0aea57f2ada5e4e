//! Readers of the formats of release 0.1.0, which stored fields by position.
//!
//! They decode frozen copies of the old types. These have today's names, so encoding one with `wire` gives what today's
//! type reads, however much that has grown since.
//!
//! INVARIANT: no type that can change is decoded by position.

mod bincode_layout;
mod envelope;
mod frozen;
mod log;
mod postcard_layout;
mod replay;

use std::collections::BTreeSet;

use greylag_protocol::{MeshError, NodeId, Result, state::ControlState, wire};
use serde::{Serialize, de::DeserializeOwned};

pub(super) use self::envelope::{open_envelope, write_envelope};
use self::{bincode_layout::Bincode, postcard_layout::Postcard};
use super::log_image::{LogImage, NewLog};
use crate::{
    identity::store::{AUTHORITIES, AUTHORITY, FOUNDING, Founding, MEMBERSHIP, Membership, NODE, TRUST, encode_file},
    state::Archive,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Generation {
    /// Commit c2e87b9.
    Bincode,
    /// From commit 3b136f7.
    Postcard,
}

impl Generation {
    pub(super) const ALL: [Self; 2] = [Self::Bincode, Self::Postcard];

    pub(super) fn state_format(self) -> u16 {
        match self {
            Self::Bincode => Bincode::STATE_FORMAT,
            Self::Postcard => Postcard::STATE_FORMAT,
        }
    }

    /// Of the log and of the identity files.
    pub(super) fn file_format(self) -> u16 {
        match self {
            Self::Bincode => 1,
            Self::Postcard => 3,
        }
    }

    pub(super) fn read_backup(self, body: &[u8]) -> Result<Archive> {
        match self {
            Self::Bincode => read_backup::<Bincode>(body),
            Self::Postcard => read_backup::<Postcard>(body),
        }
    }

    /// Also returns the members that `membership` must no longer name, because they may not vote.
    pub(super) fn convert_log(self, image: &LogImage) -> Result<(NewLog, BTreeSet<NodeId>)> {
        match self {
            Self::Bincode => log::replay_entries(image),
            Self::Postcard => Ok((log::transcode_entries(image)?, BTreeSet::new())),
        }
    }

    pub(super) fn convert_identity(self, name: &str, body: &[u8], restricted: &BTreeSet<NodeId>) -> Result<Vec<u8>> {
        match self {
            Self::Bincode => convert_identity::<Bincode>(name, body, restricted),
            Self::Postcard => convert_identity::<Postcard>(name, body, restricted),
        }
    }
}

trait Stored: Serialize + DeserializeOwned {}
impl<T: Serialize + DeserializeOwned> Stored for T {}

/// What differs between the two generations.
trait Layout {
    const STATE_FORMAT: u16;
    /// A map that only the later one has.
    type Added<T: Stored>: Stored;
    type MaskSalt: Stored + Default;
    type Grant: Stored;
    type FoundingToken: Stored;
    type Put: Stored;
    type Delete: Stored;
    type Govern: Stored;
    type Quota: Stored;
    /// The content of a log entry.
    type Written: Stored;
    /// What the log's membership says about a node.
    type Node: Stored;

    /// GL5011 unless the value fills `bytes` exactly.
    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T>;
    /// A value of the log or an identity file without its digest, if it has one.
    fn strip_digest(stored: &[u8]) -> Result<&[u8]>;
    /// Makes a state obey today's rules.
    fn correct_state(_state: &mut ControlState) {}
}

/// Turns a value into another type with the same names.
fn transcode<T: DeserializeOwned>(value: &impl Serialize) -> Result<T> {
    wire::decode(&wire::encode(value, usize::MAX)?, usize::MAX)
}

fn read_backup<L: Layout>(body: &[u8]) -> Result<Archive> {
    let mut archive: Archive = transcode(&L::decode::<frozen::Archive<L>>(body)?)?;
    L::correct_state(&mut archive.state);
    Ok(archive)
}

/// The body of a backup in state format 9. `None` if it cannot hold all that a restore uses, besides the level.
pub(super) fn write_backup(archive: &Archive) -> Option<Vec<u8>> {
    let body = encode_backup(archive)?;
    let mut read = read_backup::<Postcard>(&body).ok()?;
    (read.state.level, read.state.releases) = (archive.state.level, archive.state.releases.clone());
    (read == *archive).then_some(body)
}

/// Leaves out the fields that state format 9 lacks. `None` for a variant that it lacks.
fn encode_backup(archive: &Archive) -> Option<Vec<u8>> {
    postcard::to_allocvec(&transcode::<frozen::Archive<Postcard>>(archive).ok()?).ok()
}

fn convert_identity<L: Layout>(name: &str, body: &[u8], restricted: &BTreeSet<NodeId>) -> Result<Vec<u8>> {
    let body = L::strip_digest(body)?;
    match name {
        NODE => encode_file(&L::decode::<frozen::NodeFile>(body)?),
        AUTHORITY => encode_file(&L::decode::<frozen::Authority>(body)?),
        AUTHORITIES => encode_file(&L::decode::<Vec<(frozen::Authority, Vec<u8>)>>(body)?),
        TRUST => encode_file(&L::decode::<frozen::Trust>(body)?),
        MEMBERSHIP => {
            let mut membership: Membership = transcode(&L::decode::<frozen::Membership>(body)?)?;
            // A node takes those named here for voters, unless its state knows better. That of an edge does not.
            membership.members.retain(|(id, _)| !restricted.contains(id));
            encode_file(&membership)
        }
        FOUNDING => {
            let mut founding: Founding = transcode(&L::decode::<frozen::Founding<L>>(body)?)?;
            founding.restored.iter_mut().for_each(|state| L::correct_state(state));
            encode_file(&founding)
        }
        _ => Err(MeshError::internal("release 0.1.0 had no such file")),
    }
}
