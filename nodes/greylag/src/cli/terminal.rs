//! Makes text safe for a terminal. Values, names and messages come from files, databases and other users; control
//! characters in them could move the cursor, hide a line or reverse its reading order.
//!
//! INVARIANT: tables and standard error are always escaped. Other output is escaped only at a terminal, so that a
//! program reads it exactly.

use std::{borrow::Cow, io::IsTerminal};

use comfy_table::{Table, presets::UTF8_FULL_CONDENSED};
pub use greylag_server::terminal::escape_controls;

const TAB_COLUMNS: usize = 8;

/// `println!`, with control characters escaped at a terminal.
macro_rules! print_line {
    ($($format:tt)*) => { println!("{}", $crate::cli::terminal::escape_for_stdout(&format!($($format)*))) };
}

/// `eprintln!`, with control characters escaped.
macro_rules! print_message {
    ($($format:tt)*) => { eprintln!("{}", $crate::cli::terminal::escape_controls(&format!($($format)*))) };
}

pub(crate) use print_line;
pub(crate) use print_message;

pub fn escape_for_stdout(text: &str) -> Cow<'_, str> {
    if std::io::stdout().is_terminal() { escape_controls(text) } else { Cow::Borrowed(text) }
}

/// A table whose cells are escaped. Displays itself with borders.
pub struct TextTable(Table);

impl TextTable {
    pub fn new(header: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let mut table = Table::new();
        table.load_style(UTF8_FULL_CONDENSED);
        table.set_header(header.into_iter().map(|name| escape_cell(name.as_ref())));
        Self(table)
    }

    pub fn add_row(&mut self, cells: impl IntoIterator<Item = impl AsRef<str>>) {
        self.0.add_row(cells.into_iter().map(|cell| escape_cell(cell.as_ref())));
    }
}

impl std::fmt::Display for TextTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// Also replaces tabs by blanks, because the table could not know their width.
fn escape_cell(text: &str) -> String {
    let (mut cell, mut column) = (String::with_capacity(text.len()), 0);
    for character in escape_controls(text).chars() {
        let (shown, width) = if character == '\t' { (' ', TAB_COLUMNS - column % TAB_COLUMNS) } else { (character, 1) };
        cell.extend(std::iter::repeat_n(shown, width));
        column = if character == '\n' { 0 } else { column + width };
    }
    cell
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_spelled_out() {
        for (text, escaped) in [
            ("\u{1b}[31mred", r"\x1B[31mred"),
            ("one\rtwo", r"one\rtwo"),
            ("\0\u{7}\u{8}\u{1f}\u{7f}", r"\x00\x07\x08\x1F\x7F"),
            ("\u{80}\u{9b}\u{9f}", r"\u0080\u009B\u009F"),
            ("\u{202a}\u{202e}\u{2066}\u{2069}", r"\u202A\u202E\u2066\u2069"),
        ] {
            assert_eq!(escape_controls(text), escaped);
        }
    }

    #[test]
    fn other_text_stays_as_it_is() {
        for text in ["a\nb\tc ~", r"C:\x1B", "grågås\u{a0}\u{202f}", "שלום\u{200f}", "👩\u{200d}💻"] {
            assert_eq!(escape_controls(text), text);
        }
    }

    #[test]
    fn tabs_in_a_cell_become_blanks() {
        assert_eq!(escape_cell("a\tb\n\tc\r"), "a       b\n        c\\r");
    }
}
