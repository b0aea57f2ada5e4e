//! Bounds on the work of any stage. Everything that is built from a statement (a syntax tree, a plan, its operators) is
//! a tree that recursive functions clone, compare, print and drop, and a stack overflow ends the process. So no tree
//! becomes deep: long chains are flattened or balanced, and what is still too deep is rejected (GL1005) before anything
//! recurses over it. Work that doubles with each level is limited in the same way. `sql::limits` and `analyzer::limits`
//! measure their trees with what is here.
//!
//! `meter` counts and interrupts work on the syntax tree, `stop` ends the work of a cancelled statement, `cost` models
//! the derivation of types, `stack` provides enough stack, and `memory` has the budgets of node and query.
//! `siblings` limits how long a scan keeps its thread.
//!
//! INVARIANT: every operation on a tree that has passed the limits fits into [`stack::NEEDED_BYTES`] of stack.

pub(crate) mod cost;
pub(crate) mod memory;
mod meter;
mod siblings;
mod stack;
pub mod stop;

use greylag_protocol::MeshError;
pub(crate) use meter::{run_metered, run_within, spend_steps};
pub(crate) use stack::{Roomy, with_room};

/// A GL1005 error for an exceeded limit.
pub(crate) fn too_much(what: impl std::fmt::Display) -> MeshError {
    MeshError::unsupported(format!("a statement with more than {what} is not supported"))
}

/// Longest statement, bytes.
pub const STATEMENT_BYTES_MAX: usize = 4 << 20;

/// Most columns of a sub-query, and most columns that a `*` stands for.
pub(crate) const COLUMNS_MAX: usize = 10_000;
