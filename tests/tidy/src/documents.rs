//! Required documents: `docs/errors.md` lists every error code, the README keeps its main commands and lists every
//! page, and the files and tests that ARCHITECTURE.md, CONTRIBUTING.md and `docs/failures.md` name exist.

use std::fs;

use greylag_protocol::{ErrorCode, deprecated::ALIASES};

use crate::tree::{SourceFile, assert_none, files, root};

/// The line of `docs/errors.md` for an error code.
fn line_of(code: ErrorCode) -> String {
    let class = format!("{:?}", code.class()).to_lowercase();
    format!("| {code} | {} | {class} | {} | {} |", code.sqlstate(), code.summary(), code.hint())
}

const ERRORS_HEAD: &str = "# Error codes

Every error that leaves Greylag has a stable code. `transient` and `overload` errors may succeed when repeated (after a
pause for `overload`); `permanent` ones will fail the same way again. Flight SQL clients find code, SQLSTATE and hint in
the response's metadata (`greylag-code`, `greylag-sqlstate`, `greylag-hint`).

| code | SQLSTATE | class | what happened | what to do |
|---|---|---|---|---|
";

#[test]
fn every_error_code_is_documented() {
    let path = root().join("docs/errors.md");
    if std::env::var_os("GREYLAG_TEST_UPDATE").is_some() {
        let lines: Vec<String> = ErrorCode::ALL.iter().map(|c| line_of(*c)).collect();
        fs::write(&path, format!("{ERRORS_HEAD}{}\n", lines.join("\n"))).unwrap();
    }
    let page = fs::read_to_string(&path).unwrap();
    let breaches = ErrorCode::ALL.iter().map(|c| line_of(*c)).filter(|line| !page.contains(line.as_str())).collect();
    assert_none("docs/errors.md must list every error code with its current text", breaches);
}

#[test]
fn every_deprecated_name_is_documented() {
    let page = fs::read_to_string(root().join("docs/upgrades.md")).unwrap();
    let missing = ALIASES.iter().map(|alias| format!("`{}`", alias.old)).filter(|name| !page.contains(name));
    assert_none("docs/upgrades.md must list every deprecated name", missing.collect());
}

#[test]
fn the_readme_keeps_its_commands() {
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    for command in ["cargo run --profile quick -p greylag -- demo", "./tests/run"] {
        assert!(readme.contains(command), "README no longer contains `{command}`");
    }
    let ci = fs::read_to_string(root().join(".ci/run")).unwrap();
    assert!(ci.contains("tests/run"), ".ci/run must call ./tests/run");
}

#[test]
fn the_readme_lists_every_page() {
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let pages = files("md").into_iter().map(|file| file.path).filter(|path| path.starts_with("docs/"));
    let missing = pages.filter(|path| !readme.contains(&format!("]({path}) |"))).collect();
    assert_none("the table of the README must list every page of docs/", missing);
}

/// Whether the file defines this function or module. The name may leave out its first modules: `store_test::a_test`.
fn defines_item(file: &SourceFile, name: &str) -> bool {
    let Some((parent, item)) = name.rsplit_once("::") else { return false };
    let parent = parent.trim_end_matches("::tests").replace("::", "/");
    let module = file.path.trim_end_matches(".rs").trim_end_matches("/mod");
    let definitions = [format!("fn {item}("), format!("mod {item};"), format!("mod {item} {{")];
    module.ends_with(&format!("/{parent}")) && definitions.iter().any(|text| file.text.contains(text.as_str()))
}

#[test]
fn the_tests_of_failures_exist() {
    let page = fs::read_to_string(root().join("docs/failures.md")).unwrap();
    // Other quoted texts are commands and settings.
    let names: Vec<&str> = page.split('`').skip(1).step_by(2).filter(|text| text.contains("::")).collect();
    assert!(!names.is_empty(), "no tests found in docs/failures.md: the search is broken");
    let sources = files("rs");
    let missing = names.into_iter().filter(|name| !sources.iter().any(|file| defines_item(file, name)));
    assert_none("the tests named in docs/failures.md must exist", missing.map(str::to_owned).collect());
}

/// Most files on the way of a statement through ARCHITECTURE.md: more than a newcomer reads in one go.
const STOPS_MAX: usize = 25;

/// Paths in backticks, also at the beginning of a command. A name without a folder, such as `core.rs`, is none.
fn paths(page: &str) -> impl Iterator<Item = &str> {
    let in_path = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    let quoted = page.split('`').skip(1).step_by(2);
    quoted.filter_map(|text| text.split_whitespace().next()).filter(move |w| w.contains('/') && w.chars().all(in_path))
}

#[test]
fn named_files_exist() {
    let mut breaches = Vec::new();
    for name in ["ARCHITECTURE.md", "CONTRIBUTING.md"] {
        let page = fs::read_to_string(root().join(name)).unwrap();
        assert!(paths(&page).count() > 1, "no paths found in {name}: the search is broken");
        let missing = paths(&page).filter(|path| !root().join(path).exists());
        breaches.extend(missing.map(|path| format!("{name}: `{path}`")));
    }
    assert_none("files and folders named in the documents must exist", breaches);
}

#[test]
fn a_statement_is_followed_from_file_to_file() {
    let page = fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    // The only numbered list: each entry begins with a file.
    let entries = page.lines().filter_map(|line| line.split_once(". ").filter(|(n, _)| n.parse::<usize>().is_ok()));
    let stops: Vec<&str> = entries.map(|(_, entry)| entry).collect();
    assert!((1..=STOPS_MAX).contains(&stops.len()), "{} stops, but 1 to {STOPS_MAX} are allowed", stops.len());
    let names_file = |stop: &&str| {
        let path = stop.strip_prefix('`').and_then(|rest| rest.split('`').next());
        path.is_some_and(|path| root().join(path).is_file())
    };
    let breaches = stops.into_iter().filter(|stop| !names_file(stop)).map(str::to_owned).collect();
    assert_none("each stop in ARCHITECTURE.md must begin with an existing file", breaches);
}

#[test]
fn what_must_stand_at_the_root_does() {
    for name in ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md", "LICENSE", "deny.toml"] {
        assert!(root().join(name).is_file(), "{name} is missing");
    }
}
