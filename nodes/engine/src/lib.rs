//! The query engine: DataFusion over sources that are read through edges. It parses a statement, resolves its tables,
//! plans it, pushes down to each source the parts that the source computes identically, and runs the rest on the
//! returned rows.
//!
//! It opens no connections: sub-queries go through the opener that the coordinator passes to each run. It makes no
//! access decisions: without a grant for every table that a statement references, it does not plan it.

mod binder;
mod blocking;
mod catalog;
mod clock;
mod corrections;
mod describe;
mod engine;
mod error;
mod exec;
mod explain;
mod functions;
mod generic;
mod governed;
mod infinity;
mod join_keys;
mod join_order;
mod largest_source;
mod limits;
mod logical_types;
mod memory;
mod merge;
mod nearest;
mod numbers;
mod optimized;
mod parameters;
mod plan;
mod plan_size;
mod postgres;
mod pushdown;
mod reads;
mod resumable;
mod rules;
mod same_rows;
mod scan;
pub mod session;
mod snapshots;
mod statement;
pub mod stop;
mod subqueries;
pub mod thresholds;
mod trees;
mod truth;
mod views;

pub use engine::Engine;
pub use join_keys::{SearchedKeys, key_condition};
pub use logical_types::{LogicalType, RangeOf, Rules};
pub use memory::{CacheKey, Cached, NodeMemory, QueryMemory};
pub use numbers::number;
pub use session::EngineConfig;
pub use statement::STATEMENT_BYTES_MAX;
