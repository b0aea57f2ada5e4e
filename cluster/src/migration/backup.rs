//! Backups of every release.

use greylag_protocol::{ErrorCode, MeshError, Result, level::Level, state::STATE_VERSION, wire};
use serde::Deserialize;

use super::{legacy::Generation, refuse_format};
use crate::state::{Archive, SNAPSHOT_BYTES_MAX};

/// What can be read of a backup of any level.
#[derive(Deserialize)]
struct Outline {
    state: StateOutline,
}

#[derive(Deserialize)]
struct StateOutline {
    #[serde(default)]
    level: Level,
}

impl Archive {
    /// Reads a backup of this or an earlier release. GL6002 for a damaged file or one of another kind, GL4009 for one
    /// of a later format or level.
    pub fn unpack(bytes: &[u8]) -> Result<Self> {
        let version = Self::read_state_version(bytes)?;
        if let Some(generation) = Generation::ALL.into_iter().find(|old| old.state_format() == version) {
            return generation.read_backup(Self::verify_digest(bytes)?);
        }
        if version != STATE_VERSION {
            return Err(refuse_format("the snapshot's state", version, STATE_VERSION));
        }
        let body = Self::verify_digest(bytes)?;
        let level = wire::decode::<Outline>(body, SNAPSHOT_BYTES_MAX)?.state.level;
        if level > Level::NEWEST {
            let message = format!(
                "the snapshot is at protocol level {level}: this release is too old for it, and supports up to {}",
                Level::NEWEST
            );
            return Err(MeshError::new(ErrorCode::ProtocolVersion, message));
        }
        wire::decode(body, SNAPSHOT_BYTES_MAX)
    }

    /// For command lines of release 0.1.0, which read a backup before they save it: in state format 9, unless that
    /// would lose more than the protocol level.
    pub fn pack_for_old_clients(&self) -> Result<Vec<u8>> {
        match super::legacy::write_backup(self) {
            Some(body) => Ok(Self::frame_body(Generation::Postcard.state_format(), &body)),
            None => self.pack(),
        }
    }
}
