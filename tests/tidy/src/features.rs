//! The commands of the README, of the tests and of the packages must share their compiled dependencies. Cargo compiles a
//! crate again, with all that use it, if another selection of packages gives it other features.

use std::{collections::BTreeSet, process::Command};

use crate::tree::{assert_none, root};

/// Each crate with its features.
fn list_features(selection: &[&str]) -> BTreeSet<String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--locked", "--prefix=none", "--format={p} {f}"]).args(selection).current_dir(root());
    let output = tree.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn every_command_compiles_dependencies_with_the_same_features() {
    let all = list_features(&["--workspace"]);
    let mut differing = Vec::new();
    for package in ["greylag", "greylag-python", "greylag-simulations"] {
        let own = list_features(&["--edges=no-dev", "-p", package]);
        differing.extend(own.difference(&all).map(|line| format!("{package}: {line}")));
    }
    assert_none("the workspace has more features for these; add them to config/features/Cargo.toml", differing);
}
