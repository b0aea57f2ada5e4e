//! Names the build: a digest of all that decides how a stage is encoded and what it computes. Nodes that have compiled
//! the same sources for the same platform get the same name, wherever their checkouts lie.

use std::{
    env, fs,
    hash::{DefaultHasher, Hash, Hasher},
    io,
    path::Path,
    process::Command,
};

const INPUTS: [&str; 5] =
    ["src", "../../actors/ports/src", "../governance/src", "../../protocol/src", "../../Cargo.lock"];
const SETTINGS: [&str; 2] = ["TARGET", "CARGO_CFG_TARGET_FEATURE"];

fn main() -> io::Result<()> {
    let mut digest = DefaultHasher::new();
    for input in INPUTS {
        println!("cargo::rerun-if-changed={input}");
        add_files(Path::new(input), &mut digest)?;
    }
    SETTINGS.map(env::var_os).hash(&mut digest);
    let compiler = env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    Command::new(compiler).arg("--version").output()?.stdout.hash(&mut digest);
    println!("cargo::rustc-env=GREYLAG_ENGINE_BUILD={:016x}", digest.finish());
    Ok(())
}

fn add_files(path: &Path, digest: &mut DefaultHasher) -> io::Result<()> {
    if path.is_file() {
        fs::read(path)?.hash(digest);
        return Ok(());
    }
    let mut entries = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    // Editors and file managers leave hidden files.
    entries.retain(|entry| !entry.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".")));
    entries.sort();
    entries.iter().try_for_each(|entry| add_files(entry, digest))
}
