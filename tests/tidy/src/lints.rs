//! `tests/lint-crates` depends on how Cargo calls the compiler. If that changes, it must not pass by linting nothing.

use std::{fs, process::Command};

use crate::tree::{assert_none, files, root};

const CLEAN: [(&str, &str); 5] = [
    ("Cargo.toml", "[package]\nname = 'a'\nedition = '2024'\n[workspace]\n[profile.quick]\ninherits = 'dev'"),
    ("build.rs", "fn main() {}"),
    ("src/lib.rs", "pub fn run() {}"),
    ("src/main.rs", "fn main() { a::run() }"),
    ("tests/it.rs", "#[test] fn runs() { a::run() }"),
];

#[test]
fn lints_reach_every_kind_of_target_and_keep_the_binary() {
    let folder = tempfile::tempdir().unwrap();
    let write_file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    let run = |command: &mut Command| command.current_dir(&folder).env("CARGO_TARGET_DIR", "target").output().unwrap();
    let lint = || run(&mut Command::new(root().join("tests/lint-crates")));
    for (name, text) in CLEAN {
        write_file(name, text);
    }
    assert!(run(Command::new(env!("CARGO")).args(["build", "--profile=quick"])).status.success());
    let read_binary = || fs::read(folder.path().join("target/quick/a")).unwrap();
    let (binary, clean) = (read_binary(), lint());
    assert!(clean.status.success(), "{clean:?}");
    assert!(binary == read_binary());

    for (name, text) in &CLEAN[1..] {
        write_file(name, &format!("//! [Missing]\npub fn one() -> u8 {{ return 1; }}\n{text}"));
    }
    let found = lint();
    let said = String::from_utf8_lossy(&found.stdout);
    assert!(!found.status.success());
    assert_eq!(said.matches("unneeded `return`").count(), 4, "{said}");
    assert_eq!(said.matches("unresolved link").count(), 2, "{said}");
}

#[test]
fn a_crate_with_its_unit_tests_has_all_its_code_and_lints() {
    let differs = |text: &str| text.contains("cfg(not(test") || text.contains("cfg_attr(test");
    let ours = files("rs").into_iter().filter(|file| !file.path.starts_with("tests/tidy/"));
    let breaches = ours.filter(|file| differs(&file.text)).map(|file| file.path).collect();
    assert_none("clippy sees a crate only with its unit tests, so `test` must only add code", breaches);
}
