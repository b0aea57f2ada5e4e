//! Replaces the identity in a data directory, and keeps the former one in a folder. The new files are staged, one
//! rename commits them, and whoever opens the directory completes the rest. Audit files are not moved here.
//!
//! INVARIANT: after a crash or a full disk, an opened directory has all files of one identity and none of the other.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use greylag_protocol::NodeId;

/// Locked while a process uses the directory.
pub(super) const LOCK_FILE: &str = "lock";

const STAGED: &str = "identity.staged";
const COMMITTED: &str = "identity.committed";
/// The files of one member. They are listed because operators keep files of their own in the directory.
const MEMBER_FILES: [&str; 10] = [
    "node.key",
    "membership",
    "founding",
    "trust",
    "authority",
    "authorities",
    "raft.redb",
    "raft.redb.made",
    "level",
    "admin.token",
];

/// Name of the folder for the files of a member that this node has been.
pub fn name_former_folder(node: NodeId) -> String {
    format!("former-{node}")
}

/// Whether a directory is missing, or has only what a new file system or an interrupted replacement leaves.
pub(crate) fn is_unused(dir: &Path) -> io::Result<bool> {
    let is_left_over = |entry: &PathBuf| [LOCK_FILE, STAGED, "lost+found"].iter().any(|name| entry.ends_with(name));
    Ok(!dir.try_exists()? || list_entries(dir)?.iter().all(is_left_over))
}

/// Stages the new files, with an empty folder for the former ones, and commits them.
pub(super) fn commit(dir: &Path, former: Option<NodeId>, files: &[(&str, Vec<u8>)]) -> io::Result<()> {
    let staged = dir.join(STAGED);
    if staged.try_exists()? {
        fs::remove_dir_all(&staged)?;
    }
    DirBuilder::new().mode(0o700).create(&staged)?;
    if let Some(mut name) = former.map(name_former_folder) {
        // A restored mesh assigns ids again that were assigned after its backup.
        while dir.join(&name).try_exists()? {
            name.push('+');
        }
        DirBuilder::new().mode(0o700).create(staged.join(name))?;
    }
    for (name, content) in files {
        let mut file = OpenOptions::new().create_new(true).write(true).mode(0o600).open(staged.join(name))?;
        file.write_all(content)?;
        file.sync_all()?;
    }
    sync_directory(&staged)?;
    fs::rename(staged, dir.join(COMMITTED))?;
    sync_directory(dir)
}

/// Completes a committed replacement, if there is one.
pub(super) fn complete(dir: &Path) -> io::Result<()> {
    while take_step(dir)? {}
    Ok(())
}

/// Makes the next change, which follows from the directory's content alone. False if none is left.
fn take_step(dir: &Path) -> io::Result<bool> {
    let committed = dir.join(COMMITTED);
    if !committed.try_exists()? {
        return Ok(false);
    }
    let entries = list_entries(&committed)?;
    // No new file leaves before the folder does: until then, the files in `dir` are the former ones.
    if let Some(former) = entries.iter().find(|entry| entry.is_dir()) {
        match list_entries(dir)?.iter().find(|file| MEMBER_FILES.iter().any(|name| file.ends_with(name))) {
            Some(file) => move_into(file, former)?,
            None => move_into(former, dir)?,
        }
    } else if let Some(file) = entries.first() {
        move_into(file, dir)?;
    } else {
        fs::remove_dir(committed)?;
    }
    Ok(true)
}

fn list_entries(dir: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect()
}

fn move_into(entry: &Path, folder: &Path) -> io::Result<()> {
    let (parent, name) = entry.parent().zip(entry.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    fs::rename(entry, folder.join(name))?;
    sync_directory(folder)?;
    sync_directory(parent)
}

pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::environment::{DataDir, Disk};

    fn create_member() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        MEMBER_FILES.iter().chain(&["notes"]).for_each(|name| fs::write(dir.path().join(name), "old").unwrap());
        dir
    }

    #[test]
    fn a_crash_after_any_step_is_completed_when_the_directory_is_opened() {
        let new = [("node.key", b"new".to_vec()), ("founding", b"new".to_vec())];
        for steps in 0.. {
            let dir = create_member();
            commit(dir.path(), Some(NodeId(2)), &new).unwrap();
            let interrupted = (0..steps).all(|_| take_step(dir.path()).unwrap());
            let disk = DataDir::open(dir.path().to_owned()).unwrap();
            for name in MEMBER_FILES {
                let expected = new.iter().find(|(new, _)| *new == name).map(|(_, content)| content.clone());
                assert_eq!(disk.read(name).unwrap(), expected, "{name} after {steps} steps");
                assert_eq!(fs::read(dir.path().join("former-n2").join(name)).unwrap(), b"old");
            }
            assert_eq!(disk.read("notes").unwrap().unwrap(), b"old");
            if !interrupted {
                break;
            }
        }
    }

    #[test]
    fn a_failed_write_changes_nothing_and_can_be_repeated() {
        let dir = create_member();
        let files = [("node.key", b"new".to_vec()), ("cannot/be-created", Vec::new())];
        commit(dir.path(), Some(NodeId(2)), &files).unwrap_err();
        let disk = DataDir::open(dir.path().to_owned()).unwrap();
        assert!(MEMBER_FILES.iter().all(|name| disk.read(name).unwrap().unwrap() == b"old"));
        for _ in 0..2 {
            disk.replace_identity(Some(NodeId(2)), &files[..1]).unwrap();
            assert_eq!(disk.read("node.key").unwrap().unwrap(), b"new");
            assert_eq!(fs::read(dir.path().join("former-n2/node.key")).unwrap(), b"old");
        }
    }
}
