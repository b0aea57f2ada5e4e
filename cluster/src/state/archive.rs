//! A backup of the control state and the CA keys in one file, for restoring the mesh when all nodes are lost.
//!
//! Layout: `greylag snapshot`, the version of the layout and that of the state (two bytes each, little endian), both
//! parts in the control codec, SHA-256 over everything before. `migration` unpacks it, whichever release wrote it.
//!
//! INVARIANT: node ids of the lost mesh are never assigned again. Their former holders are removed members of the new
//! mesh, because their certificates are still valid.

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    messages::join::Authority,
    state::{ControlState, Governance, Member, STATE_VERSION},
    wire,
};
use serde::{Deserialize, Serialize};

use super::SNAPSHOT_BYTES_MAX;
use crate::digest::{DIGEST_BYTES, sha256};

const MAGIC: &[u8; 16] = b"greylag snapshot";
const ARCHIVE_VERSION: u16 = 1;
const HEAD_BYTES: usize = MAGIC.len() + 4;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archive {
    pub state: ControlState,
    pub authority: Authority,
}

impl Archive {
    /// Sealed credentials are left out, because no node of a restored mesh could open them.
    pub fn new(mut state: ControlState, authority: Authority) -> Self {
        state.sealed.clear();
        Self { state, authority }
    }

    /// Deterministic: the same state and keys give the same bytes.
    pub fn pack(&self) -> Result<Vec<u8>> {
        Ok(Self::frame_body(STATE_VERSION, &wire::encode(self, SNAPSHOT_BYTES_MAX)?))
    }

    pub(crate) fn frame_body(state_version: u16, body: &[u8]) -> Vec<u8> {
        let mut bytes = [MAGIC, [ARCHIVE_VERSION, state_version].map(u16::to_le_bytes).as_flattened(), body].concat();
        bytes.extend(sha256(&bytes));
        bytes
    }

    /// GL6002 for a file of another kind, GL4009 for a later layout.
    pub(crate) fn read_state_version(bytes: &[u8]) -> Result<u16> {
        let rest = bytes.strip_prefix(MAGIC).ok_or_else(|| refuse("was not written by `greylag snapshot save`"))?;
        let [a, b, c, d] = *rest.first_chunk().ok_or_else(|| refuse("is truncated"))?;
        match u16::from_le_bytes([a, b]) {
            ARCHIVE_VERSION => Ok(u16::from_le_bytes([c, d])),
            layout => {
                let message = format!("the snapshot has format {layout}: this release is too old for it");
                Err(MeshError::new(ErrorCode::ProtocolVersion, message))
            }
        }
    }

    /// Checks that a backup of any release is whole, and returns its body. GL6002 if not.
    pub fn verify_digest(bytes: &[u8]) -> Result<&[u8]> {
        let (content, digest) = bytes.split_last_chunk::<DIGEST_BYTES>().ok_or_else(|| refuse("is truncated"))?;
        let body = content.get(HEAD_BYTES..).filter(|_| sha256(content) == *digest);
        body.ok_or_else(|| refuse("is damaged: its digest does not match"))
    }

    /// The state of a new mesh with one member, which gets the next id. It lists no bearer tokens, since some may have
    /// been revoked after the snapshot.
    pub fn reborn(&self, member: impl FnOnce(NodeId) -> Member) -> ControlState {
        let old = &self.state;
        let me = NodeId(old.next_node);
        ControlState {
            members: [(me, member(me))].into(),
            removed: old.removed.iter().chain(old.members.keys()).copied().collect(),
            next_node: old.next_node + 1,
            held: Default::default(),
            draining: Default::default(),
            idle_roles: Default::default(),
            releases: Default::default(),
            unreached: Default::default(),
            governance: Governance { bearers: Default::default(), ..old.governance.clone() },
            // The versions that were published then may have been cleaned away since.
            schedules: old.schedules.keys().map(|subject| (subject.clone(), Default::default())).collect(),
            written: super::written::restore(&old.written),
            ..old.clone()
        }
    }
}

fn refuse(why: &str) -> MeshError {
    MeshError::invalid_resource(format!("the snapshot {why}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::Epoch;

    use super::*;
    use crate::state::{apply, fixture};

    fn archive() -> Archive {
        let mut state = ControlState::default();
        apply(&mut state, &fixture::form([1, 2, 5]));
        Archive::new(state, Authority { ca_key: vec![1; 9], bearer_key: vec![2; 9] })
    }

    #[test]
    fn what_is_packed_is_unpacked_and_nothing_else_is() {
        let bytes = archive().pack().unwrap();
        assert_eq!(bytes, archive().pack().unwrap(), "the same bytes each time");
        assert_eq!(Archive::unpack(&bytes).unwrap(), archive());
        for at in [0, 15, 30, bytes.len() - 40, bytes.len() - 1] {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert_eq!(Archive::unpack(&changed).unwrap_err().code, ErrorCode::InvalidResource, "{at}");
            assert_eq!(Archive::unpack(&bytes[..at]).unwrap_err().code, ErrorCode::InvalidResource, "{at}");
        }
        for at in [16, 18] {
            let mut newer = bytes.clone();
            newer[at] += 1;
            assert_eq!(Archive::unpack(&newer).unwrap_err().code, ErrorCode::ProtocolVersion);
        }
    }

    #[test]
    fn the_lost_members_are_removed_and_their_ids_stay_theirs() {
        let state = archive().reborn(|id| Member { id, ..fixture::member(77) });
        assert_eq!(state.members.keys().copied().collect::<Vec<_>>(), [NodeId(6)]);
        assert_eq!(state.removed, [1, 2, 5].map(NodeId).into());
        assert_eq!(state.next_node, 7);
        let mut fresh = ControlState::default();
        let restore = greylag_protocol::state::Command::Restore { state: Box::new(state.clone()) };
        apply(&mut fresh, &restore);
        assert_eq!(fresh, ControlState { epoch: Epoch(state.epoch.0 + 1), ..state });
        let once = fresh.clone();
        apply(&mut fresh, &restore);
        assert_eq!(fresh, once);
    }
}
