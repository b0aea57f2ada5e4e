//! The shape of files: each begins with a description and has a meaningful name, and files and functions have a maximum
//! length.

use crate::tree::{SourceFile, assert_none, files};

const FILE_LINES_MAX: usize = 500;
/// Tables of test cases may be longer.
const TEST_FILE_LINES_MAX: usize = 750;
const FUNCTION_LINES_MAX: usize = 70;
const BANNED_NAMES: [&str; 6] = ["utils", "helpers", "common", "manager", "misc", "util"];

fn ours() -> Vec<SourceFile> {
    files("rs")
}

#[test]
fn files_are_short() {
    let breaches = ours()
        .into_iter()
        .map(|f| (f.text.lines().count(), if f.is_test() { TEST_FILE_LINES_MAX } else { FILE_LINES_MAX }, f.path))
        .filter(|(lines, max, _)| lines > max)
        .map(|(lines, _, path)| format!("{path}: {lines} lines"))
        .collect();
    assert_none("files may have at most 500 lines, test files 750", breaches);
}

#[test]
fn files_say_what_they_are() {
    let breaches = ours()
        .into_iter()
        .filter(|f| !f.text.starts_with("//!") && !f.text.starts_with("#!"))
        .map(|f| f.path)
        .collect();
    assert_none("a file must begin with a description of its contents", breaches);
}

#[test]
fn names_mean_something() {
    let breaches = ours()
        .into_iter()
        .filter(|f| f.path.trim_end_matches(".rs").split('/').any(|part| BANNED_NAMES.contains(&part)))
        .map(|f| f.path)
        .collect();
    assert_none("files must not be named utils, helpers, common, manager or misc", breaches);
}

#[test]
fn functions_are_short() {
    let mut breaches = Vec::new();
    for file in ours().into_iter().filter(|f| !f.is_test()) {
        for (name, line, length) in functions(file.code()) {
            if length > FUNCTION_LINES_MAX {
                breaches.push(format!("{}:{line} `{name}` has {length} lines", file.path));
            }
        }
    }
    assert_none("functions may have at most 70 lines", breaches);
}

/// Name, first line and length of each function. Relies on rustfmt's indentation: a function ends at the first `}` with
/// the same indentation as its `fn`.
fn functions(code: &str) -> Vec<(String, usize, usize)> {
    let lines: Vec<&str> = code.lines().collect();
    let mut found = Vec::new();
    for (start, line) in lines.iter().enumerate() {
        let trimmed = line.trim_start();
        let indent = line.len() - trimmed.len();
        let Some(at) = trimmed.find("fn ") else { continue };
        let prefix_is_modifiers = trimmed[..at].split_whitespace().all(|w| {
            matches!(w, "pub" | "async" | "const" | "unsafe" | "extern" | "\"C\"" | "pub(crate)" | "pub(super)")
        });
        if !prefix_is_modifiers || trimmed.ends_with(';') {
            continue;
        }
        let close = format!("{}}}", " ".repeat(indent));
        let Some(end) = lines[start..].iter().position(|l| **l == close) else { continue };
        let name = trimmed[at + 3..].split(['(', '<']).next().unwrap_or("").to_owned();
        found.push((name, start + 1, end + 1));
    }
    found
}

#[test]
fn nothing_is_left_open() {
    let words = ["todo!(", "unimplemented!(", "FIXME", "XXX"];
    let mut breaches = Vec::new();
    for file in ours().into_iter().filter(|f| !f.path.starts_with("tests/tidy/")) {
        for (number, line) in file.text.lines().enumerate() {
            if words.iter().any(|w| line.contains(w)) {
                breaches.push(format!("{}:{}", file.path, number + 1));
            }
        }
    }
    assert_none("the code must not contain todo!, unimplemented!, FIXME or XXX", breaches);
}

#[test]
fn commands_escape_what_they_print() {
    let is_command = |f: &SourceFile| f.path.starts_with("nodes/greylag/src/cli/") && !f.path.ends_with("/terminal.rs");
    let prints_raw = |f: &SourceFile| ["println!(", "comfy_table"].iter().any(|word| f.code().contains(word));
    let breaches = ours().into_iter().filter(|f| is_command(f) && prints_raw(f)).map(|f| f.path).collect();
    assert_none("commands must print with `print_line!`, `print_message!` and `TextTable`", breaches);
}
