//! Brings a data directory to today's formats. Everything is read and converted in memory; then all new files are made
//! durable beside the old ones, and renamed over them.
//!
//! INVARIANT: until the first rename the former release can use the directory. That rename replaces `node.key`, which
//! makes it refuse. Each file states its own format, so the next start converts what a crash has left. The log is
//! replaced last, because converting `membership` needs the old one.

use greylag_protocol::{ErrorCode, MeshError, Result, level::Level, state::STATE_VERSION};

use super::{legacy::Generation, log_image::LogImage, refuse_format, report_damage};
use crate::{
    environment::{Disk, Environment},
    identity::store::{FILE_VERSION, FILES, MEMBERSHIP, broken},
    level_file::check_level,
    raft::database::{FILE, FORMAT, name_mark},
};

/// GL4009 if the directory is of a later release, GL5011 if old files are damaged, GL5006 without room for the new
/// ones; nothing was changed then.
pub(crate) async fn migrate_directory(environment: &Environment, level_max: Level) -> Result<()> {
    environment
        .use_disk(move |disk| {
            check_level(disk, level_max)?;
            let files = convert_files(disk)?;
            if !files.is_empty() {
                disk.replace_files(&files).map_err(|error| {
                    let mib: usize = files.iter().map(|(_, content)| content.len().div_ceil(1 << 20)).sum();
                    let message = format!(
                        "the data directory could not be converted, which needs up to {mib} MiB of free space: \
                         {error}. Nothing is lost; start again"
                    );
                    MeshError::new(broken(FILE, &error).code, message)
                })?;
                tracing::info!("the data directory is converted; release 0.1.0 can no longer open it");
            }
            Ok(())
        })
        .await
}

/// The new contents of all files of an old format, in the order in which they must be replaced.
fn convert_files(disk: &dyn Disk) -> Result<Vec<(&'static str, Vec<u8>)>> {
    let mut old = Vec::new();
    for name in FILES {
        let Some(bytes) = read_file(disk, name)? else { continue };
        let (version, body) = bytes.split_first_chunk().ok_or_else(|| name_file(name, report_damage("too short")))?;
        let version = u16::from_le_bytes(*version);
        match Generation::ALL.into_iter().find(|old| old.file_format() == version) {
            Some(generation) => old.push((name, generation, body.to_vec())),
            None if version == FILE_VERSION => {}
            None => return Err(refuse_format(&format!("`{name}` in the data directory"), version, FILE_VERSION)),
        }
    }
    let old_log = read_old_log(disk, !old.is_empty()).map_err(|error| name_file(FILE, error))?;
    if !old.is_empty() || old_log.is_some() {
        tracing::info!("converting the data directory of release 0.1.0");
    }
    let log = old_log.map(|(generation, image)| generation.convert_log(&image));
    let (log, restricted) = log.transpose().map_err(|error| name_file(FILE, error))?.unzip();
    let (restricted, mut files) = (restricted.unwrap_or_default(), Vec::new());
    for (name, generation, body) in old {
        let converted = generation.convert_identity(name, &body, &restricted);
        files.push((name, converted.map_err(|error| name_file(name, error))?));
    }
    if let Some(log) = log {
        files.push((FILE, log.build_file().map_err(|error| name_file(FILE, error))?));
    }
    Ok(files)
}

/// `None` if there is no log, or one of today's format.
fn read_old_log(disk: &dyn Disk, has_old_identity: bool) -> Result<Option<(Generation, LogImage)>> {
    if read_file(disk, MEMBERSHIP)?.is_none() {
        return Ok(None);
    }
    let image = match LogImage::read(disk) {
        Ok(Some(image)) => image,
        Err(error) if has_old_identity && read_file(disk, &name_mark(FILE))?.is_some() => return Err(error),
        // Opening the log repeats a creation that was interrupted, and reports damage.
        Ok(None) | Err(_) => return Ok(None),
    };
    let format = image.read_number("format")?;
    if let Some(generation) = Generation::ALL.into_iter().find(|old| u64::from(old.file_format()) == format) {
        return Ok(Some((generation, image)));
    }
    if format != FORMAT {
        return Err(refuse_format("the log", format, FORMAT));
    }
    match image.find_state_version() {
        Some(version) if version > STATE_VERSION => Err(refuse_format("its state", version, STATE_VERSION)),
        _ => Ok(None),
    }
}

fn read_file(disk: &dyn Disk, name: &str) -> Result<Option<Vec<u8>>> {
    disk.read(name).map_err(|error| broken(name, &error))
}

fn name_file(name: &str, error: MeshError) -> MeshError {
    let code = if error.code == ErrorCode::MalformedFrame { ErrorCode::DataDamaged } else { error.code };
    MeshError::new(code, format!("`{name}` in the data directory: {}", error.message))
}
