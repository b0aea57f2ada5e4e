//! No row arrives more often than the model has it, also if the statement fails later.

use super::{Check, right_answers::find_surplus, violate};
use crate::model::Answer;

pub fn check_rows(rows: &[String], answers: &[Answer]) -> Check {
    let count = |rows: &[String], row: &str| rows.iter().filter(|other| *other == row).count();
    let Some(row) = answers.iter().flatten().find_map(|right| find_surplus(rows, right)) else { return Ok(()) };
    let most = answers.iter().flatten().map(|right| count(right, row)).max().unwrap_or(0);
    match count(rows, row) {
        times if most > 0 && times > most => {
            violate("no-doubled-rows", format!("the row ({row}) arrived {times} times; the model has {most}"))
        }
        _ => Ok(()),
    }
}
