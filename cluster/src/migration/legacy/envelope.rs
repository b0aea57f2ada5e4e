//! A backup in state format 9 that encloses one of today's format. The command line of commit 3b136f7 saves only what it
//! can read, and that format has no place for workers, materialized views or organisations.
//!
//! The envelope's own state has just what that command line prints: the epoch, and the names of sources and members. The
//! enclosed backup stands in place of the CA's key.
//!
//! INVARIANT: an envelope names no mesh. So a release that cannot open it refuses to restore it, and never makes a mesh
//! without its policies.

use greylag_protocol::{
    MeshError, Result,
    messages::join::Authority,
    state::{ControlState, Member},
};

use super::encode_backup;
use crate::state::Archive;

/// Stands in place of the key for bearer tokens.
const MARK: &[u8] = b"greylag envelope";

/// Returns the body of an envelope around this backup.
pub(in crate::migration) fn write_envelope(archive: &Archive) -> Result<Vec<u8>> {
    let mut state = ControlState { epoch: archive.state.epoch, ..ControlState::default() };
    for (id, member) in &archive.state.members {
        state.members.insert(*id, Member { allowed: None, ..member.clone() });
    }
    for (name, source) in &archive.state.sources {
        let mut source = source.clone();
        source.spec.options.clear();
        state.sources.insert(name.clone(), source);
    }
    let authority = Authority { ca_key: archive.pack()?, bearer_key: MARK.to_vec() };
    let body = encode_backup(&Archive { state, authority });
    body.ok_or_else(|| MeshError::internal("the backup cannot be written for this command line; use a later one"))
}

/// Returns the enclosed backup, if this is an envelope.
pub(in crate::migration) fn open_envelope(archive: &Archive) -> Option<&[u8]> {
    let is_envelope = archive.state.mesh.is_none() && archive.authority.bearer_key == MARK;
    is_envelope.then_some(&archive.authority.ca_key)
}
