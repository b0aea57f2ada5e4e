//! What must hold in every run, one file each. A violation is named after its file.

pub mod acknowledged_changes;
pub mod audit_chain;
pub mod decided_rows;
#[cfg(test)]
mod invariants_test;
pub mod no_doubled_rows;
pub mod no_panic;
pub mod nothing_left;
pub mod one_leader;
pub mod refreshed_once;
pub mod right_answers;
pub mod sources_answer;
pub mod stays_available;
pub mod stays_spread;
pub mod written_once;

use crate::outcome::Violation;

pub type Check = Result<(), Violation>;

fn violate(invariant: &str, message: String) -> Check {
    Err(Violation { invariant: invariant.into(), message })
}
