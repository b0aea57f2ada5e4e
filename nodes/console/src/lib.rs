//! The console's files, as the binary holds them. This crate knows no mesh.
//!
//! `build.rs` bundles `web/` with its npm dependencies. Without Node the only file is a page
//! that says what to install.

/// One file in the encodings that the build made; the others are empty. `plain` or `gzip` is always there.
#[derive(Debug, Clone, Copy)]
pub struct File {
    /// The value of `Content-Type`.
    pub media_type: &'static str,
    /// The bytes, if the file is too small to be worth compressing.
    pub plain: &'static [u8],
    /// The bytes in gzip.
    pub gzip: &'static [u8],
    /// The bytes in Brotli.
    pub brotli: &'static [u8],
}

const FILES: &[(&str, File)] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// Finds a file by its name, such as `index.html`. A name with a dash holds a hash of the content.
pub fn find_file(name: &str) -> Option<File> {
    let found = FILES.iter().find(|(known, _)| *known == name);
    found.map(|(_, file)| *file)
}
