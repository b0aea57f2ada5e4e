//! A statement ends in time, with the model's answer or with a clear error. Rows before an error are a part of one
//! right answer. An error is clear if it says to try again, or names a limit; it must not blame the statement for a
//! fault.

use std::collections::BTreeMap;

use greylag_protocol::{ErrorCode, MeshError};

use super::{Check, violate};
use crate::{model::Answer, topology::Compare};

const NAME: &str = "right-answers";

pub fn check_rows(rows: &[String], is_complete: bool, compare: Compare, answers: &[Answer]) -> Check {
    let find_difference = |right: &[String]| {
        if let Some(row) = find_surplus(rows, right) {
            Some(format!("the row ({row}) is not in the model's answer"))
        } else if is_complete && rows.len() < right.len() {
            Some(format!("only {} of {} rows arrived", rows.len(), right.len()))
        } else {
            (compare == Compare::Order && !right.starts_with(rows)).then(|| "the rows are in another order".to_owned())
        }
    };
    let differences = answers.iter().map(|answer| match answer {
        Ok(right) => find_difference(right),
        Err(error) => is_complete.then(|| format!("it was answered, but the model fails with {error}")),
    });
    match differences.collect::<Option<Vec<_>>>().and_then(|mut all| all.pop()) {
        Some(difference) => violate(NAME, difference),
        None => Ok(()),
    }
}

pub fn check_error(error: &MeshError, answers: &[Answer]) -> Check {
    use ErrorCode::{BudgetExceeded, Deadline, Internal, LevelTooLow, NodesLost, QuotaExceeded};
    let names_limit = matches!(error.code, Deadline | NodesLost | QuotaExceeded | BudgetExceeded | LevelTooLow);
    let is_expected = answers.iter().any(|answer| answer.as_ref().is_err_and(|right| right.code == error.code));
    if error.code != Internal && (error.is_retryable() || names_limit || is_expected) {
        return Ok(());
    }
    violate(NAME, format!("the error is misleading: {error}"))
}

pub fn report_hang() -> Check {
    violate(NAME, "it has not ended, long after its time limit".into())
}

/// The first row that `right` does not have, or not that often.
pub(super) fn find_surplus<'a>(rows: &'a [String], right: &[String]) -> Option<&'a String> {
    if right.starts_with(rows) {
        return None;
    }
    let mut left: BTreeMap<&str, isize> = BTreeMap::new();
    right.iter().for_each(|row| *left.entry(row).or_default() += 1);
    rows.iter().find(|row| *left.entry(row).and_modify(|count| *count -= 1).or_insert(-1) < 0)
}
