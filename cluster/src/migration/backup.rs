//! Backups of every release.

use greylag_protocol::{ErrorCode, MeshError, Result, level::Level, state::STATE_VERSION, wire};
use serde::Deserialize;

use super::{
    legacy::{self, Generation},
    refuse_format,
};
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
        let Some(generation) = Generation::ALL.into_iter().find(|old| old.state_format() == version) else {
            return Self::unpack_current(bytes);
        };
        let archive = generation.read_backup(Self::verify_digest(bytes)?)?;
        match legacy::open_envelope(&archive) {
            Some(enclosed) => Self::unpack_current(enclosed),
            None => Ok(archive),
        }
    }

    fn unpack_current(bytes: &[u8]) -> Result<Self> {
        let version = Self::read_state_version(bytes)?;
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

    /// For command lines of release 0.1.0, which read a backup before they save it, in state format 9. If that format
    /// would lose more than the protocol level, it is only an envelope around [`Self::pack`].
    pub fn pack_for_old_clients(&self) -> Result<Vec<u8>> {
        let body = match legacy::write_backup(self) {
            Some(body) => body,
            None => legacy::write_envelope(self)?,
        };
        Ok(Self::frame_body(Generation::Postcard.state_format(), &body))
    }
}
