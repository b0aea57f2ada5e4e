//! Tells the binary its commit. Every commit on main is a release, so the version number alone does not name one.
//!
//! `GREYLAG_BUILD_COMMIT` states the commit for sources without a repository. Without either, the release has none.

use std::{env, path::Path, process::Command};

const VARIABLE: &str = "GREYLAG_BUILD_COMMIT";
/// A fixed length, unlike git's own, so that one commit has one name on all machines.
const DIGITS: usize = 7;

fn main() {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let commit = env::var(VARIABLE).ok().or_else(read_head).unwrap_or_default();
    let digits = commit.get(..DIGITS).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
    if let Some(digits) = digits {
        println!("cargo::rustc-env=GREYLAG_COMMIT={digits}");
    } else if !commit.is_empty() {
        println!("cargo::error=`{VARIABLE}` must begin with {DIGITS} hexadecimal digits");
    }
}

fn read_head() -> Option<String> {
    // Otherwise git would answer for a repository that the sources were merely unpacked in.
    Path::new("../../.git").exists().then_some(())?;
    let places = ["HEAD", "refs/heads", "reftable"].map(|name| run_rev_parse(&["--git-path", name]));
    // Cargo takes a missing path for a changed one.
    for place in places.iter().flatten().filter(|place| Path::new(place).exists()) {
        println!("cargo::rerun-if-changed={place}");
    }
    run_rev_parse(&["HEAD"])
}

fn run_rev_parse(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("rev-parse").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
