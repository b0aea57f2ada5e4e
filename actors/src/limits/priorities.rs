//! Decides which priority of a queue is served next. A coordinator's queue and those of pools share this rule.
//!
//! INVARIANT: waiting raises a priority up to the highest that waits, and not beyond. So no request waits forever, and
//! an old burst only takes turns with what is more urgent.

use std::{cmp::Reverse, time::Duration};

/// Waiting time after which a priority counts as one level higher.
pub const AGEING: Duration = Duration::from_secs(10);

/// The requests of one priority that wait.
#[derive(Debug, Clone, Copy)]
pub struct Backlog {
    /// The level of the priority; the lowest is 0.
    pub level: usize,
    /// How long the oldest request has waited.
    pub waited: Duration,
    /// The number of the priority's latest admission.
    pub served: u64,
}

/// Returns the levels of these backlogs, the next one first.
pub fn order_backlogs(mut backlogs: Vec<Backlog>) -> Vec<usize> {
    let highest = backlogs.iter().map(|backlog| backlog.level).max().unwrap_or_default();
    backlogs.sort_unstable_by_key(|backlog| {
        let raised = backlog.level + (backlog.waited.as_secs() / AGEING.as_secs()) as usize;
        (Reverse(raised.min(highest)), backlog.served, backlog.level)
    });
    backlogs.into_iter().map(|backlog| backlog.level).collect()
}
