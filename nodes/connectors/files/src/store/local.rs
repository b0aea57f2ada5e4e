//! Files on the edge's own disk. All functions block.
//!
//! A link to a file is followed if its target is inside the source's folder too. A link to a folder is followed only by
//! a pattern, since files could otherwise appear twice.

use std::{
    fs::{self, File, Metadata},
    io::{self, ErrorKind},
    ops::Range,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use greylag_protocol::{ErrorCode, MeshError, Result};
use object_store::{ObjectStore, local::LocalFileSystem};
use rustix::{
    buffer::spare_capacity,
    io::{pread, retry_on_intr},
};
use xxhash_rust::xxh3::xxh3_128;

use super::{
    DEPTH_MAX, Entry, EntryKind, FileFacts, Listing, Location, Place, Selection, is_hidden, is_iceberg_metadata,
    join_path, place::is_pattern, refuse_count,
};
use crate::format::Format;

/// Inode, size, and the times of the last modification and status change. The first three can be restored after a change
/// (`cp -p`, `rsync --inplace`); programs cannot set the last.
pub(super) type Identity = [i64; 6];

fn identify(file: &Metadata) -> Identity {
    [file.ino() as i64, file.len() as i64, file.mtime(), file.mtime_nsec(), file.ctime(), file.ctime_nsec()]
}

fn make_facts(name: String, real: PathBuf, file: &Metadata) -> FileFacts {
    let identity = identify(file);
    let stamp = xxh3_128(&[name.as_bytes(), identity.map(i64::to_le_bytes).as_flattened()].concat());
    FileFacts { name, bytes: file.len(), stamp, location: Location::Local(real, identity), vendor: None }
}

/// Transient, since the file may be readable later or at another edge, unless a permission is missing.
fn translate(path: impl AsRef<Path>, error: &io::Error) -> MeshError {
    let is_denied = error.kind() == ErrorKind::PermissionDenied;
    let code = if is_denied { ErrorCode::SourceRefused } else { ErrorCode::SourceUnreachable };
    MeshError::new(code, format!("`{}`: {}", path.as_ref().display(), error.kind()))
}

pub(super) fn find_place(path: &str) -> Result<Place> {
    let unreachable = |path: &str, error| MeshError { code: ErrorCode::SourceUnreachable, ..translate(path, &error) };
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => Ok(Place::of_folder(path)),
        Ok(_) => Ok(Place::of_file(path)),
        // File names may contain wildcard characters, so a path is a pattern only if no such file exists.
        Err(error) if !is_pattern(path) => Err(unreachable(path, error)),
        Err(_) => {
            let place = Place::of_pattern(path)?;
            fs::metadata(&place.folder).map_err(|error| unreachable(&place.folder, error))?;
            Ok(place)
        }
    }
}

pub(super) fn list(place: &Place, only: Option<&str>, most: usize) -> Result<Listing> {
    let root = fs::canonicalize(&place.folder).map_err(|error| translate(&place.folder, &error))?;
    let mut walk = Walk { place, root: root.clone(), most, listing: Listing::default() };
    match only {
        Some(name) => walk.visit(name.to_owned(), root.join(name), fs::symlink_metadata(root.join(name)))?,
        None => walk.enter(String::new(), &root)?,
    }
    Ok(walk.listing)
}

struct Walk<'a> {
    place: &'a Place,
    /// The source's folder, with links resolved.
    root: PathBuf,
    most: usize,
    listing: Listing,
}

impl Walk<'_> {
    fn add(&mut self, path: String, kind: EntryKind) -> Result<()> {
        self.listing.entries.push(Entry { path, kind });
        if self.listing.entries.len() > self.most { Err(refuse_count(self.most)) } else { Ok(()) }
    }

    fn visit(&mut self, path: String, mut real: PathBuf, found: io::Result<Metadata>) -> Result<()> {
        let name = join_path(&self.place.folder, &path);
        let mut found = match found {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) => return self.add(path, EntryKind::BadFile(translate(&real, &error))),
            Ok(found) => found,
        };
        let mut problem = None;
        if found.is_symlink() {
            let Ok((target, facts)) = fs::canonicalize(&real).and_then(|to| Ok((to.clone(), fs::metadata(to)?))) else {
                return self.add_file(
                    path,
                    EntryKind::BadFile(MeshError::source_refused(format!("`{name}` is a link to nothing"))),
                );
            };
            if !target.starts_with(&self.root) {
                problem = Some(format!("`{name}` is a link to something outside the folder"));
            } else if facts.is_dir() && !matches!(self.place.selection, Selection::Pattern(..)) {
                problem = Some(format!("folder `{name}` is a link, and links to folders are not followed"));
            }
            real = target;
            found = facts;
        }
        let changed_ms = found.ctime() * 1_000 + found.ctime_nsec() / 1_000_000;
        self.listing.changed_ms = self.listing.changed_ms.max(Some(changed_ms));
        match problem {
            _ if found.is_dir() && !self.place.may_enter(&path) => Ok(()),
            Some(problem) if found.is_dir() => self.add(path, EntryKind::BadFolder(MeshError::source_refused(problem))),
            Some(problem) => self.add_file(path, EntryKind::BadFile(MeshError::source_refused(problem))),
            None if found.is_dir() => self.enter(path, &real),
            None if found.is_file() => self.add_file(path, EntryKind::File(Arc::new(make_facts(name, real, &found)))),
            None => self.add_file(
                path,
                EntryKind::BadFile(MeshError::source_refused(format!("`{name}` is not a regular file"))),
            ),
        }
    }

    fn add_file(&mut self, path: String, kind: EntryKind) -> Result<()> {
        if self.place.has_file(&path) { self.add(path, kind) } else { Ok(()) }
    }

    fn enter(&mut self, path: String, real: &Path) -> Result<()> {
        if path.split('/').count() > DEPTH_MAX {
            let message = format!("folder `{}` is more than {DEPTH_MAX} folders deep", real.display());
            return self.add(path, EntryKind::BadFolder(MeshError::source_refused(message)));
        }
        let read = fs::read_dir(real).and_then(|all| all.take(self.most + 1).collect::<io::Result<Vec<_>>>());
        let children = match read {
            Ok(children) if children.len() > self.most => return Err(refuse_count(self.most)),
            Ok(children) => children,
            Err(error) if path.is_empty() => return Err(translate(real, &error)),
            Err(error) => return self.add(path, EntryKind::BadFolder(translate(real, &error))),
        };
        if self.place.heeds_lakes()
            && let Some(format) = children.iter().filter_map(recognise_lake).min()
        {
            return self.add(path, EntryKind::Lake(format));
        }
        for child in children {
            let name = child.file_name();
            let below = join_path(&path, &name.to_string_lossy());
            match name.to_str() {
                _ if is_hidden(&name.to_string_lossy()) => self.add_file(below, EntryKind::Hidden)?,
                Some(_) => self.visit(below, child.path(), child.metadata())?,
                None => {
                    let error = MeshError::source_refused(format!(
                        "the name of `{}` is not valid UTF-8",
                        child.path().display()
                    ));
                    let kind = if child.path().is_dir() { EntryKind::BadFolder } else { EntryKind::BadFile };
                    self.add_file(below, kind(error))?;
                }
            }
        }
        Ok(())
    }
}

/// The format of the table whose log this is.
fn recognise_lake(child: &fs::DirEntry) -> Option<Format> {
    let is_metadata = |file: fs::DirEntry| is_iceberg_metadata(&file.file_name().to_string_lossy());
    match child.file_name().to_str()? {
        "_delta_log" => Some(Format::Delta),
        "metadata" if fs::read_dir(child.path()).ok()?.flatten().any(is_metadata) => Some(Format::Iceberg),
        _ => None,
    }
}

/// Links are refused, because libraries that read such a folder would follow them.
pub(super) fn list_folder(folder: &str) -> Result<Vec<(String, u128)>> {
    let refuse_link =
        |path: &Path| MeshError::source_refused(format!("`{}` is a link, which a log must not have", path.display()));
    let children = match fs::read_dir(folder) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(Vec::new()),
        Ok(_) if Path::new(folder).is_symlink() => return Err(refuse_link(folder.as_ref())),
        other => other.map_err(|error| translate(folder, &error))?,
    };
    let mut files = Vec::new();
    for (child, found) in children.flatten().filter_map(|child| child.metadata().ok().map(|found| (child, found))) {
        if found.is_symlink() {
            return Err(refuse_link(&child.path()));
        }
        let name = child.file_name().to_string_lossy().into_owned();
        files.push((name.clone(), make_facts(name, PathBuf::new(), &found).stamp));
    }
    Ok(files)
}

/// Returns the stamp that [`list_folder`] gives a file, unless it cannot be looked at.
pub(super) fn read_stamp(folder: &str, name: &str) -> Option<u128> {
    let found = fs::symlink_metadata(join_path(folder, name)).ok()?;
    Some(make_facts(name.to_owned(), PathBuf::new(), &found).stamp)
}

pub(super) fn locate(folder: &str, location: &str) -> Result<FileFacts> {
    let outside = || MeshError::source_refused(format!("`{location}` lies outside of `path`"));
    let path = location.strip_prefix("file://").or_else(|| location.strip_prefix("file:")).unwrap_or(location);
    let root = fs::canonicalize(folder).map_err(|error| translate(folder, &error))?;
    match fs::canonicalize(path).and_then(|real| Ok((fs::metadata(&real)?, real))) {
        Ok((file, real)) if real.starts_with(&root) && file.is_file() => Ok(make_facts(path.to_owned(), real, &file)),
        Ok(_) => Err(outside()),
        Err(_) if !Path::new(path).starts_with(folder) || path.contains("/../") => Err(outside()),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Err(MeshError::source_refused(format!("`{path}` is missing")))
        }
        Err(error) => Err(translate(path, &error)),
    }
}

pub(super) fn confine_to(folder: &str) -> Result<Arc<dyn ObjectStore>> {
    let store = LocalFileSystem::new_with_prefix(folder);
    Ok(Arc::new(store.map_err(|_| translate(folder, &ErrorKind::NotFound.into()))?))
}

pub(super) fn open(facts: &FileFacts, path: &Path) -> Result<File> {
    File::open(path).map_err(|error| match error.kind() {
        ErrorKind::NotFound => facts.report_change(),
        _ => translate(&facts.name, &error),
    })
}

pub(super) fn read_ranges(file: &File, facts: &FileFacts, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
    let bytes: io::Result<Vec<Bytes>> = ranges.iter().map(|range| read_range(file, range)).collect();
    // A write changes the times before the content, so they are compared after the read.
    let now = file.metadata().map_err(|error| translate(&facts.name, &error))?;
    match &facts.location {
        Location::Local(_, identity) if *identity != identify(&now) => Err(facts.report_change()),
        _ => bytes.map_err(|error| translate(&facts.name, &error)),
    }
}

/// Reads into memory that has not been cleared, which `FileExt::read_exact_at` cannot do.
fn read_range(file: &File, range: &Range<u64>) -> io::Result<Bytes> {
    let length = (range.end - range.start) as usize;
    let mut bytes = Vec::with_capacity(length);
    while bytes.len() < length {
        let offset = range.start + bytes.len() as u64;
        if retry_on_intr(|| pread(file, spare_capacity(&mut bytes), offset))? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    bytes.truncate(length);
    Ok(bytes.into())
}
