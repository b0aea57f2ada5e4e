//! Finds the row that names the columns below the title of a spreadsheet, and makes names of its cells.

use std::collections::{BTreeMap, BTreeSet};

use super::Value;

/// Rows that a title may take.
const TITLE_ROWS_MAX: usize = 20;

fn count_filled(row: &[Value<'_>]) -> usize {
    row.iter().filter(|cell| !cell.is_blank()).count()
}

fn has_number(row: &[Value<'_>]) -> bool {
    let is_number =
        |text: &[u8]| text.iter().any(u8::is_ascii_digit) && text.iter().all(|b| b"0123456789.,-/: ".contains(b));
    row.iter().any(|cell| is_number(&cell.bytes))
}

/// The position of the header: the first row that is not empty, unless there is good evidence that it is a title. A
/// wrong guess would lose rows, and a missed title gives an error or columns without names.
pub(super) fn find_header(rows: &[Vec<Value<'_>>]) -> usize {
    let Some(first) = rows.iter().position(|row| count_filled(row) > 0) else { return 0 };
    let width = rows.iter().rfind(|row| !row.is_empty()).map_or(0, Vec::len);
    let fullest = rows.iter().map(|row| count_filled(row)).max().unwrap_or(0);
    let is_full =
        |row: &Vec<Value<'_>>| row.len() == width && count_filled(row) >= 2 && 2 * count_filled(row) > fullest;
    let header = rows.iter().take(first + TITLE_ROWS_MAX).position(is_full);
    let Some(header) = header.filter(|at| *at > first) else { return first };
    let has_names = !has_number(&rows[header]);
    let is_set_off = count_filled(&rows[header - 1]) == 0 && (has_names || header + 1 < rows.len());
    let has_single_cells = rows[first..header].iter().all(|row| count_filled(row) <= 1);
    let is_padded = width >= 3 && rows[first].len() == width;
    let heads_numbers = has_names && rows[header + 1..].iter().any(|row| has_number(row));
    let is_title = has_single_cells && (heads_numbers || (is_padded && has_names));
    // Cells that are merged above groups of columns.
    let is_banner = is_padded && heads_numbers && count_filled(&rows[header]) == width;
    if is_set_off || is_title || is_banner { header } else { first }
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
