//! Finds audit folders below the given ones, and reads their records one by one. Lines that cannot be read are reported
//! and skipped; `verify` checks the rest.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use greylag_governance::audit::{
    AnyRecord, Entries, Folder, RecordHash, find_later_format, segment_files, verify::owner,
};
use greylag_protocol::{ErrorCode, MeshError, NodeId};

/// Levels of folders searched below a given one: `copies/n1/audit`.
const DEPTH_MAX: u32 = 4;

/// Most audit folders in one call.
const FOLDERS_MAX: usize = 1_000;

/// All audit folders among the given ones or below them, in order.
pub fn find(dirs: &[PathBuf]) -> anyhow::Result<Vec<Folder>> {
    let mut found = Vec::new();
    for dir in dirs {
        let before = found.len();
        look(dir, DEPTH_MAX, &mut found).with_context(|| format!("`{}`", dir.display()))?;
        ensure!(found.len() > before, "no audit files in `{}` or below", dir.display());
    }
    found.sort();
    found.dedup();
    Ok(found.into_iter().map(Folder::at).collect())
}

fn look(dir: &Path, depth: u32, found: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    let has_chain = !segment_files(&Folder::at(dir.to_owned()))?.is_empty();
    if has_chain {
        if found.len() >= FOLDERS_MAX {
            bail!("more than {FOLDERS_MAX} audit folders");
        }
        found.push(dir.canonicalize()?);
    }
    if depth == 0 {
        return Ok(());
    }
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        // An audit folder also keeps the chains of its node's former ids.
        let is_searched = !has_chain || entry.file_name().to_string_lossy().starts_with("former-");
        if is_searched && entry.file_type()?.is_dir() {
            look(&entry.path(), depth - 1, found)?;
        }
    }
    Ok(())
}

pub fn refuse_folder(folder: &str, reason: &str) -> anyhow::Error {
    let message = format!("`{folder}`: {reason}; if no later release has run on that node, the file was changed");
    MeshError::new(ErrorCode::ProtocolVersion, message).into()
}

/// One record and its position.
#[derive(Debug, Clone)]
pub struct Row {
    pub node: Option<NodeId>,
    pub sequence: u64,
    pub hash: RecordHash,
    pub record: AnyRecord,
}

/// All lines of a folder; `None` for a line that is not a record. GL4009 if a file has a later format.
pub fn rows(folder: &Folder) -> anyhow::Result<impl Iterator<Item = anyhow::Result<Option<Row>>>> {
    let node = owner(folder)?.map(|chain| chain.node);
    let files = segment_files(folder)?;
    if let Some(reason) = find_later_format(folder, &files)? {
        return Err(refuse_folder(&folder.path().to_string_lossy(), &reason));
    }
    let lines = files.into_iter().flat_map(move |(_, name)| {
        let (entries, error) = match Entries::of(folder, &name) {
            Ok(entries) => (Some(entries), None),
            Err(error) => (None, Some(error)),
        };
        error.into_iter().map(Err).chain(entries.into_iter().flatten())
    });
    Ok(lines.map(move |entry| {
        let entry = entry?;
        let Ok(line) = entry.line() else { return Ok(None) };
        let (sequence, hash) = (line.sequence, line.hash);
        Ok(AnyRecord::parse(line.record).map(|record| Row { node, sequence, hash, record }))
    }))
}
