//! The life of a statement. Begin with [`pipeline`]: one page, from admission to the last row, with a file for each
//! of its steps. [`Query`] is what the steps share; its actor supervises the sub-queries and ends the statement for
//! whoever may end it. Whether a lost run is repeated is decided in [`restart`].

mod actor;
pub mod admission;
mod asking;
mod audit;
mod cache;
mod cache_key;
pub mod cost;
pub mod crew;
pub mod decision;
mod described;
mod dialect;
mod execute;
mod explain;
pub mod hosted;
pub mod metering;
pub mod moved;
mod partial;
pub mod pins;
pub mod pipeline;
pub mod planning;
mod quota;
mod restart;
#[cfg(test)]
mod restart_test;
mod run;
mod shape;
mod snapshots;
mod span;
mod state;
mod tables;
mod threads;
mod transaction;

pub use actor::start;
pub use audit::{Findings, facts};
pub use described::DescribedQueries;
pub use run::{Run, RunFacts};
pub use state::{Ending, Query, StatementRequest, lost};
pub use transaction::SnapshotPermits;
