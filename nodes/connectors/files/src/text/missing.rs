//! The marks that exports write for a missing value. They are NULL in a column whose other values are numbers, times or
//! booleans, and stay text in any other.

/// These are the marks of R, pandas, Excel, Python and the dumps of databases. Case does not count.
const MARKS: [&str; 13] =
    ["NA", "N/A", "#N/A", "#N/A N/A", "#NA", "<NA>", "n.a.", "NaT", "NULL", "(null)", "<null>", "None", "\\N"];
/// MySQL has such dates, and Microsoft's C library prints such numbers.
const IMPOSSIBLE_VALUES: [&str; 7] =
    ["0000-00-00", "0000-00-00 00:00:00", "00/00/0000", "1.#IND", "-1.#IND", "1.#QNAN", "-1.#QNAN"];
/// These may also stand for zero, or for a value that is withheld.
const DOUBTFUL_MARKS: [&str; 14] =
    ["-", "--", "\u{2013}", "\u{2014}", ".", "..", "...", "?", ":", "*", "n.d.", "nil", "missing", "unknown"];
/// A spreadsheet exports these for formulas that have failed.
const FORMULA_ERRORS: [&str; 6] = ["#DIV/0!", "#NAME?", "#NULL!", "#NUM!", "#REF!", "#VALUE!"];

pub(super) fn is_missing(text: &[u8]) -> bool {
    MARKS.iter().any(|mark| text.eq_ignore_ascii_case(mark.as_bytes()))
}

pub(super) fn may_be_missing(text: &[u8]) -> bool {
    let mut marks = DOUBTFUL_MARKS.iter().chain(&FORMULA_ERRORS).chain(&IMPOSSIBLE_VALUES);
    marks.any(|mark| text.eq_ignore_ascii_case(mark.as_bytes()))
}
