//! The file `level` of a data directory: the protocol level that its log may use, as a decimal number. With it an older
//! release can refuse the directory without opening anything else.

use greylag_protocol::{ErrorCode, MeshError, Result, level::Level};

use crate::{environment::Disk, identity::store::broken};

const FILE: &str = "level";

/// Returns the directory's level. GL4009 if it is above `level_max`.
pub(crate) fn check_level(disk: &dyn Disk, level_max: Level) -> Result<Level> {
    let Some(bytes) = disk.read(FILE).map_err(|error| broken(FILE, &error))? else { return Ok(Level::OLDEST) };
    let level = String::from_utf8_lossy(&bytes).trim().parse().map(Level).map_err(|_| {
        let message =
            format!("`{FILE}` in the data directory is not a number; if it is deleted, the node writes it anew");
        MeshError::new(ErrorCode::DataDamaged, message)
    })?;
    if level <= level_max {
        return Ok(level);
    }
    let message = format!(
        "this node is too old for its data directory, which is at protocol level {level}: it supports levels up to \
         {level_max}. Nothing was changed; start a later release, without a lower `level_max`"
    );
    Err(MeshError::new(ErrorCode::ProtocolVersion, message))
}

pub(crate) fn write_level(disk: &dyn Disk, level: Level) -> Result<()> {
    disk.write(FILE, format!("{level}\n").as_bytes(), false).map_err(|error| broken(FILE, &error))
}
