//! Chaos experiments on a live mesh (docs/chaos.md). The node that an administrator calls is the `driver`: it surveys
//! all nodes, lets `core` choose a fault, and sends it to its `target`. Neither belongs to a role, since roles get
//! killed.
//!
//! A fault is a lease on its target, not an entry of the log. So it ends without a leader, a driver or a caller.
//!
//! INVARIANT: the guards count only nodes that have given this experiment their lease, and need a majority of voters
//! among them. So two experiments cannot each rely on what the other takes.

mod core;
#[cfg(test)]
mod core_test;
mod driver;
mod survey;
mod target;

pub use driver::{poll_experiment, start_experiment};
pub use survey::{plan_experiment, stop_experiment};
pub use target::accept_spec;
