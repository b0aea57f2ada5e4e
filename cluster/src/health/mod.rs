//! Explains why a member is not healthy: stalled, cut off in one direction, a slow or a full disk. It explains what the
//! only failure detector has found (the connections' idle time-out, on which the leader commits `Down`) and adds the
//! nodes' own measurements. Nothing of it is in the log, and only `handover` acts on it.
//!
//! | file | what |
//! |---|---|
//! | `core` | from reports and probes to one status for each member; pure |
//! | `stalls` | noticing stalls of this process, by gaps between ticks |
//! | `watch` | ticking, and checking the disk |
//! | `gather` | collecting the members' reports on request |
//! | `handover` | a leader that most members cannot reach directly gives way |

mod core;
#[cfg(test)]
mod core_test;
mod gather;
mod handover;
mod stalls;
mod watch;

pub use core::{Health, HealthProblem};
pub(crate) use gather::Gatherer;
pub(crate) use handover::hand_over_when_cut_off;
pub(crate) use stalls::Stalls;
pub(crate) use watch::watch;
