//! The data directory on a real disk.
//!
//! INVARIANT: after a power failure a small file has either its old or its new content, complete: it is written under a
//! temporary name, synced and renamed, and the directory is synced.

use std::{
    fs::{DirBuilder, File, OpenOptions, TryLockError},
    io::{self, Read, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::PathBuf,
};

use greylag_protocol::NodeId;
use parking_lot::Mutex;
use redb::{StorageBackend, backends::FileBackend};

use super::{
    Disk,
    replacement::{self, LOCK_FILE, sync_directory},
};

/// Written periodically to check the disk.
const TRIED_FILE: &str = "tried";
const TRIED_BYTES: usize = 4096;
/// Largest small file, bytes.
const SMALL_FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug)]
pub(super) struct DataDir {
    path: PathBuf,
    /// One writer at a time, so that two writes of one name cannot share a temporary file.
    writing: Mutex<()>,
    /// Dropping the handle releases the lock.
    _lock: File,
}

impl DataDir {
    pub(super) fn open(path: PathBuf) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
        let lock =
            OpenOptions::new().create(true).write(true).truncate(false).mode(0o600).open(path.join(LOCK_FILE))?;
        match lock.try_lock() {
            Ok(()) => {
                replacement::complete(&path)?;
                Ok(Self { path, writing: Mutex::new(()), _lock: lock })
            }
            Err(TryLockError::WouldBlock) => Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                format!("the data directory `{}` is in use by another process", path.display()),
            )),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Names are constants of this program, never input; still, reject any that would leave the directory.
    fn place(&self, name: &str) -> io::Result<PathBuf> {
        let plain = !name.is_empty() && name != "." && name != ".." && !name.contains(['/', '\\', '\0']);
        if plain { Ok(self.path.join(name)) } else { Err(io::ErrorKind::InvalidInput.into()) }
    }

    fn place_staged(&self, name: &str) -> io::Result<PathBuf> {
        self.place(&format!("{name}.new"))
    }

    fn stage_file(&self, name: &str, content: &[u8], secret: bool) -> io::Result<()> {
        // A file left by a crash may have another mode, so create a fresh one.
        self.discard_staged(name)?;
        let mode = if secret { 0o600 } else { 0o644 };
        let mut file = OpenOptions::new().create_new(true).write(true).mode(mode).open(self.place_staged(name)?)?;
        file.write_all(content)?;
        file.sync_all()
    }

    fn discard_staged(&self, name: &str) -> io::Result<()> {
        match std::fs::remove_file(self.place_staged(name)?) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn install_file(&self, name: &str) -> io::Result<()> {
        std::fs::rename(self.place_staged(name)?, self.place(name)?)?;
        sync_directory(&self.path)
    }
}

impl Disk for DataDir {
    fn database(&self, name: &str) -> io::Result<Box<dyn StorageBackend>> {
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .mode(0o600)
            .open(self.place(name)?)?;
        sync_directory(&self.path)?;
        Ok(Box::new(FileBackend::new(file).map_err(io::Error::other)?))
    }

    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let file = match File::open(self.place(name)?) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        let mut content = Vec::new();
        file.take(SMALL_FILE_BYTES_MAX + 1).read_to_end(&mut content)?;
        if content.len() as u64 > SMALL_FILE_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(Some(content))
    }

    fn write(&self, name: &str, content: &[u8], secret: bool) -> io::Result<()> {
        self.place(name)?;
        let _one = self.writing.lock();
        self.stage_file(name, content, secret)?;
        self.install_file(name)
    }

    fn replace_files(&self, files: &[(&str, Vec<u8>)]) -> io::Result<()> {
        let _one = self.writing.lock();
        let staged = files.iter().try_for_each(|(name, content)| self.stage_file(name, content, true));
        // Gives the space back, for the release that can still use the old files.
        staged.inspect_err(|_| files.iter().for_each(|(name, _)| drop(self.discard_staged(name))))?;
        files.iter().try_for_each(|(name, _)| self.install_file(name))
    }

    fn replace_identity(&self, former: Option<NodeId>, files: &[(&str, Vec<u8>)]) -> io::Result<()> {
        let _one = self.writing.lock();
        replacement::commit(&self.path, former, files)?;
        replacement::complete(&self.path)
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        let mut file =
            OpenOptions::new().create(true).write(true).truncate(false).mode(0o600).open(self.path.join(TRIED_FILE))?;
        file.write_all(&[0; TRIED_BYTES])?;
        file.sync_data()?;
        let space = rustix::fs::statvfs(&self.path)?;
        Ok(Some(space.f_bavail.saturating_mul(space.f_frsize)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_directory_is_private_locked_and_keeps_what_is_written() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("data");
        let disk = DataDir::open(path.clone()).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
        assert_eq!(DataDir::open(path.clone()).unwrap_err().kind(), io::ErrorKind::ResourceBusy);

        assert_eq!(disk.read("key").unwrap(), None);
        disk.write("key", b"one", true).unwrap();
        disk.write("key", b"two", true).unwrap();
        assert_eq!(disk.read("key").unwrap().unwrap(), b"two");
        assert_eq!(std::fs::metadata(path.join("key")).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!path.join("key.new").exists());

        drop(disk);
        assert_eq!(DataDir::open(path).unwrap().read("key").unwrap().unwrap(), b"two");
    }

    #[test]
    fn a_name_cannot_leave_the_directory() {
        let root = tempfile::tempdir().unwrap();
        let disk = DataDir::open(root.path().to_owned()).unwrap();
        for name in ["../x", "/etc/passwd", "", ".", "..", "a/b"] {
            assert!(disk.write(name, b"x", false).is_err(), "{name}");
            assert!(disk.read(name).is_err(), "{name}");
        }
    }
}
