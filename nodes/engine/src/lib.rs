//! The query engine: DataFusion over sources that are read through edges. It parses a statement, resolves its tables,
//! plans it, pushes down to each source the parts that the source computes identically, and runs the rest on the
//! returned rows.
//!
//! It opens no connections: sub-queries go through the opener that the coordinator passes to each run. It makes no
//! access decisions: without a grant for every table that a statement references, it does not plan it.
//!
//! `engine` leads a statement through the stages. A folder imports only those above it in this table:
//!
//! | folder | works on |
//! |---|---|
//! | `limits` | time, stack and memory of any stage |
//! | `catalog` | tables and their types |
//! | `functions` | batches of values |
//! | `sql` | text and syntax trees |
//! | `analyzer` | logical plans: their types and their meaning |
//! | `binder` | the names of a syntax tree, from which it builds a logical plan |
//! | `pushdown` | the parts of logical plans that sources run, and their SQL |
//! | `optimizer` | logical and physical plans: their speed |
//! | `execution` | operators and their streams |

mod analyzer;
mod binder;
mod catalog;
mod columns;
mod engine;
mod error;
mod execution;
mod floats;
mod functions;
mod limits;
mod nearest;
mod numbers;
mod operator;
mod optimizer;
mod portable;
mod pushdown;
#[cfg(test)]
mod reference_test;
mod sql;
pub mod thresholds;
mod trees;
mod views;

pub use catalog::logical_type::{LogicalType, RangeOf, Rules};
pub use engine::Engine;
pub use execution::session::{self, EngineConfig};
pub use functions::key_set::{LiftedKeys, SearchedKeys, key_condition};
pub use limits::{
    STATEMENT_BYTES_MAX,
    memory::{CacheKey, Cached, NodeMemory, QueryMemory},
    stop,
};
pub use numbers::{find_range, number};
pub use views::{compact_type, compact_views};
