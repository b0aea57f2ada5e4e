//! The shape of files: each begins with a description, has a meaningful name, and leaves nothing open.

use crate::tree::{SourceFile, assert_none, files};

const BANNED_NAMES: [&str; 6] = ["utils", "helpers", "common", "manager", "misc", "util"];

fn ours() -> Vec<SourceFile> {
    files("rs")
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
