//! A private temporary folder for the query engine, which spills only to files that have names.
//!
//! INVARIANT: the folder is locked while its process lives, so the next command can delete one that `kill -9` has left.

use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::Path,
};

use tempfile::TempDir;

const PREFIX: &str = "greylag-spill-";
/// Of the folder that the engine creates inside.
const ENGINE_PREFIX: &str = "datafusion-";

/// Deleted when dropped.
pub struct SpillFolder {
    folder: TempDir,
    _lock: File,
}

impl SpillFolder {
    pub fn create(parent: &Path) -> io::Result<Self> {
        for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(PREFIX) {
                // Another command may delete it at the same time.
                let _ = delete_if_abandoned(&entry.path());
            }
        }
        let private = Permissions::from_mode(0o700);
        let folder = tempfile::Builder::new().prefix(PREFIX).permissions(private).tempdir_in(parent)?;
        let lock = File::open(folder.path())?;
        lock.lock()?;
        Ok(Self { folder, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }
}

fn delete_if_abandoned(path: &Path) -> io::Result<()> {
    let facts = fs::symlink_metadata(path)?;
    if !facts.is_dir() || facts.uid() != nix::unistd::geteuid().as_raw() {
        return Ok(());
    }
    let entries = fs::read_dir(path)?.collect::<io::Result<Vec<_>>>()?;
    // An empty folder may be so new that it is not locked yet.
    let is_used = matches!(&entries[..], [only] if only.file_name().to_string_lossy().starts_with(ENGINE_PREFIX));
    if is_used && File::open(path)?.try_lock().is_ok() {
        fs::remove_dir_all(path)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_abandoned_folders_are_deleted() {
        let parent = tempfile::tempdir().unwrap();
        let running = SpillFolder::create(parent.path()).unwrap();
        assert_eq!(fs::metadata(running.path()).unwrap().mode() & 0o777, 0o700);
        let locate = |name: &str| parent.path().join(name);
        let abandoned = locate("greylag-spill-a/datafusion-1");
        let kept = ["greylag-spill-new", "greylag-spill-notes/mine", "other/datafusion-1"].map(locate);
        let in_use = running.path().join("datafusion-1");
        kept.iter().chain([&abandoned, &in_use]).for_each(|folder| fs::create_dir_all(folder).unwrap());
        std::os::unix::fs::symlink(locate("other"), locate("greylag-spill-link")).unwrap();
        drop(SpillFolder::create(parent.path()).unwrap());
        assert!(!locate("greylag-spill-a").exists());
        assert!(kept.iter().chain([&in_use]).all(|folder| folder.exists()));
        drop(running);
        assert!(!in_use.parent().unwrap().exists());
    }
}
