//! No commit of a statement or a transaction is lost, doubled or seen in part. Each adds a number of its own: an even one
//! to the first table, or an odd one to both.

use std::collections::BTreeSet;

use super::{Check, violate};

const NAME: &str = "written-once";

/// Checks the two tables as one node's state shows them.
pub fn check_tables([first, second]: [&[i64]; 2]) -> Check {
    for values in [first, second] {
        let mut seen = BTreeSet::new();
        if let Some(doubled) = values.iter().find(|value| !seen.insert(**value)) {
            return violate(NAME, format!("write {doubled} is in its table twice"));
        }
    }
    let of_transactions: BTreeSet<&i64> = first.iter().filter(|value| *value % 2 == 1).collect();
    match of_transactions.symmetric_difference(&second.iter().collect()).next() {
        Some(partial) => violate(NAME, format!("transaction {partial} is in only one of its tables")),
        None => Ok(()),
    }
}

pub fn check_acknowledged(acknowledged: &[i64], first: &[i64]) -> Check {
    match acknowledged.iter().find(|value| !first.contains(value)) {
        Some(lost) => violate(NAME, format!("write {lost} was acknowledged, and is not in its table")),
        None => Ok(()),
    }
}

/// A healed mesh finishes or undoes each commit, so that other programs find in the tables what its own readers do.
pub fn check_settled(pending: usize, visible: [&[i64]; 2], latest: [&[i64]; 2]) -> Check {
    if pending > 0 || visible != latest {
        return violate(
            NAME,
            format!("{pending} commits are pending, or a table has rows that the mesh does not show"),
        );
    }
    Ok(())
}
