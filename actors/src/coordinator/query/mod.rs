//! The life of a statement. Begin with [`pipeline`]: one page, from admission to the last row, with a file for each
//! of its steps. A step reads the [`Query`] and returns what it finds, and the pipeline passes that on.
//!
//! A statement is one future in a supervised actor. Its steps are sequential code, because a state machine of events
//! and effects would spread their order over several files. Dropping the future cancels everything below it, down to
//! the statement in the database. The actor links the statement to its coordinator, and the actors of sub-queries to
//! the statement: whatever fails, the reader gets an error, and nothing keeps running.

mod account;
mod actor;
pub mod admission;
mod agreed;
pub(super) mod asking;
mod attempt;
mod audit;
mod cache;
pub mod cost;
pub mod crew;
pub mod decision;
mod described;
mod dialect;
mod execute;
mod explain;
mod findings;
pub mod hosted;
pub mod moved;
mod opener;
mod partial;
pub mod pins;
pub mod pipeline;
pub mod planning;
mod pool;
mod prepared;
mod processor;
mod progress;
mod quota;
mod request;
mod restart;
#[cfg(test)]
mod restart_test;
mod run;
mod shape;
mod snapshots;
mod sources;
mod span;
mod state;
mod stored;
mod tables;
mod threads;
mod transaction;

pub use actor::start;
pub use described::DescribedQueries;
pub(super) use findings::sources_read;
pub use findings::{Findings, facts};
pub use request::StatementRequest;
pub use run::Run;
pub use state::{Ending, Query};
pub(crate) use transaction::Kept;
pub use transaction::SnapshotPermits;

pub use super::{lost, metering, subquery::RunFacts};
