//! Finds the row that names the columns below the title of a spreadsheet, and makes names of its cells.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use super::{Value, missing::is_missing, number::parsed};

/// Rows that a title may take.
const TITLE_ROWS_MAX: usize = 20;
/// A cell with so many words is rather a title than the name of a column. Two are enough with a digit.
const TITLE_WORDS_MIN: usize = 3;
/// The numbers that can name a column.
const YEARS: RangeInclusive<i32> = 1800..=2200;

fn count_filled(row: &[Value<'_>]) -> usize {
    row.iter().filter(|cell| !cell.is_blank()).count()
}

fn find_filled(row: &[Value<'_>]) -> Option<usize> {
    row.iter().position(|cell| !cell.is_blank())
}

fn is_number(cell: &Value<'_>) -> bool {
    cell.bytes.iter().any(u8::is_ascii_digit) && cell.bytes.iter().all(|byte| b"0123456789.,-/: ".contains(byte))
}

pub(super) fn has_number(row: &[Value<'_>]) -> bool {
    row.iter().any(is_number)
}

/// Returns whether the numbers of a row are at least two years in succession.
fn has_only_years(row: &[Value<'_>]) -> bool {
    let read_year = |cell: &Value<'_>| parsed::<i32>(cell.bytes.trim_ascii()).filter(|year| YEARS.contains(year));
    let years: Option<Vec<i32>> = row.iter().filter(|cell| is_number(cell)).map(read_year).collect();
    let steps: BTreeSet<i32> = years.unwrap_or_default().windows(2).map(|pair| pair[1] - pair[0]).collect();
    matches!(Vec::from_iter(steps)[..], [1 | -1])
}

/// Returns whether the cells of a row can be the names of the columns below it. A mark for a missing value is data,
/// and so is a text that comes again in its column.
fn has_names(row: &[Value<'_>], below: &[Vec<Value<'_>>]) -> bool {
    let comes_again = |at: usize| below.iter().any(|other| other != row && other.get(at) == row.get(at));
    let is_data = |(at, cell): (usize, &Value<'_>)| {
        is_missing(cell.bytes.trim_ascii()) || (!cell.is_blank() && !is_number(cell) && comes_again(at))
    };
    (!has_number(row) || has_only_years(row)) && !row.iter().enumerate().any(is_data)
}

/// Returns whether the row has names, and one of them stands above a column of mostly numbers.
pub(super) fn heads_numbers(row: &[Value<'_>], below: &[Vec<Value<'_>>]) -> bool {
    let has_mostly_numbers = |at: usize| {
        let cells = below.iter().filter_map(|other| other.get(at));
        let filled: Vec<&Value<'_>> = cells.filter(|cell| !cell.is_blank()).collect();
        2 * filled.iter().filter(|cell| is_number(cell)).count() > filled.len()
    };
    has_names(row, below) && (0..row.len()).any(|at| !row[at].is_blank() && has_mostly_numbers(at))
}

/// Returns whether a row is empty, or begins with more words than the name of a column usually has.
fn reads_like_title(row: &[Value<'_>]) -> bool {
    let Some(at) = find_filled(row) else { return true };
    let text = String::from_utf8_lossy(&row[at].bytes);
    let words: Vec<&str> = text.split_whitespace().collect();
    words.len() >= TITLE_WORDS_MIN || (words.len() > 1 && text.contains(|c: char| c.is_ascii_digit()))
}

/// Returns whether these rows contain a table of their own. Labels such as `Date:` belong to a title.
fn has_table(rows: &[Vec<Value<'_>>]) -> bool {
    let is_label = |row: &[Value<'_>]| find_filled(row).is_some_and(|at| row[at].bytes.trim_ascii().ends_with(b":"));
    rows.windows(2).any(|pair| pair.iter().all(|row| count_filled(row) >= 2 && !is_label(row)))
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct HeaderGuess {
    /// The position of the row that names the columns.
    pub at: usize,
    /// A later row may as well be the header, so the file is not read.
    pub is_in_doubt: bool,
}

/// The header is the first row that is not empty, unless there is good evidence that this is a title. A wrong guess
/// would lose rows.
pub(super) fn find_header(rows: &[Vec<Value<'_>>]) -> HeaderGuess {
    let Some(first) = rows.iter().position(|row| count_filled(row) > 0) else { return HeaderGuess::default() };
    let without_title = HeaderGuess { at: first, is_in_doubt: false };
    let width = rows.iter().rfind(|row| !row.is_empty()).map_or(0, Vec::len);
    let fullest = rows.iter().map(|row| count_filled(row)).max().unwrap_or(0);
    let is_full =
        |row: &Vec<Value<'_>>| row.len() == width && count_filled(row) >= 2 && 2 * count_filled(row) > fullest;
    let header = rows.iter().take(first + TITLE_ROWS_MAX).position(is_full);
    let Some(header) = header.filter(|at| *at > first) else { return without_title };
    let title = &rows[first..header];
    if has_table(title) {
        return without_title;
    }
    let below = &rows[header + 1..];
    let has_names = has_names(&rows[header], below);
    let is_set_off = count_filled(&rows[header - 1]) == 0 && (has_names || !below.is_empty());
    // A header whose first cells are empty, as pandas writes it for an index, is no title.
    let begins_at_left = find_filled(&rows[first]) <= find_filled(&rows[header]);
    let has_single_cells = title.iter().all(|row| count_filled(row) <= 1);
    let is_padded = width >= 3 && rows[first].len() == width;
    let heads_numbers = heads_numbers(&rows[header], below);
    let has_some_number = below.iter().any(|row| has_number(row));
    let may_be_title = begins_at_left && has_single_cells && has_names && (is_padded || has_some_number);
    // Without numbers, a header that names only its first column looks like a title, and its rows like further lines.
    let is_title = may_be_title && (heads_numbers || title.iter().all(|row| reads_like_title(row)));
    // Cells that are merged above groups of columns leave gaps after them.
    let has_gap = rows[first].last().is_some_and(Value::is_blank);
    let is_banner = is_padded && has_gap && heads_numbers && count_filled(&rows[header]) == width;
    if is_set_off || is_title || is_banner {
        return HeaderGuess { at: header, is_in_doubt: false };
    }
    HeaderGuess { at: first, is_in_doubt: may_be_title }
}

/// A name for each of `width` columns: trimmed, `column_3` for an empty cell, and `a_2` for the second `a`. `None` if a
/// cell is not UTF-8.
pub(super) fn name_columns(header: &[Value<'_>], width: usize) -> Option<Vec<String>> {
    let given = (0..width)
        .map(|at| std::str::from_utf8(header.get(at).map_or(&[][..], |cell| &cell.bytes)).ok().map(str::trim));
    let given: Vec<&str> = given.collect::<Option<_>>()?;
    let mut taken: BTreeSet<String> = given.iter().map(|name| (*name).to_owned()).collect();
    let mut seen = BTreeSet::new();
    let names = given.iter().enumerate().map(|(at, name)| {
        if !name.is_empty() && seen.insert(name) {
            return (*name).to_owned();
        }
        let (stem, from) = if name.is_empty() { ("column", at + 1) } else { (*name, 2) };
        (from..).map(|number| format!("{stem}_{number}")).find(|name| taken.insert(name.clone())).unwrap_or_default()
    });
    Some(names.collect())
}

/// The cells that have blanks around their text, by the names of their columns.
pub(super) fn find_padded(header: &[Value<'_>], names: &[String]) -> BTreeMap<String, String> {
    let texts = names.iter().zip(header).map(|(name, cell)| (name, String::from_utf8_lossy(&cell.bytes)));
    let padded = texts.filter(|(_, text)| !text.trim().is_empty() && text.trim() != text);
    padded.map(|(name, text)| (name.clone(), text.into_owned())).collect()
}
