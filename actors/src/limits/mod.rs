//! Resource limits: named limits as shown in `system.bounds`, fair shares of them, and the admission queue for
//! statements and sub-queries.

pub mod admission_queue;
pub(crate) mod fair_queue;
pub(crate) mod priorities;
pub mod shares;

pub use greylag_ports::bounds;
