//! Limits the size of statements. Everything that is built from a statement (a syntax tree, a plan, its operators) is a
//! tree that recursive functions clone, compare, print and drop, and a stack overflow ends the process. So no tree
//! becomes deep: long chains are flattened or balanced, and what is still too deep is rejected (GL1005) before anything
//! recurses over it. Work that doubles with each level is limited in the same way.
//!
//! `text` checks the tokens, `dialect` limits the parser, `syntax` shortens and measures the syntax tree, `chain`
//! replaces long chains of operators, `meter` counts and interrupts all work on the syntax tree, `expressions`,
//! `lists` and `relations` limit the SQL planner, `plan` and `growth` measure the plan, `cost` models the derivation of
//! types, and `stack` provides enough stack for all of it.
//!
//! INVARIANT: every operation on a tree that leaves this module fits into [`stack::NEEDED_BYTES`] of stack.

mod chain;
mod cost;
mod dialect;
mod expressions;
mod growth;
mod lists;
mod meter;
mod plan;
mod relations;
mod stack;
mod syntax;
mod text;

use greylag_protocol::{ErrorCode, MeshError};

pub(crate) use chain::{chain, is_chain};
pub(crate) use dialect::Watching;
pub(crate) use expressions::check as check_expressions;
pub(crate) use growth::{check_arguments, repeats_work};
pub(crate) use lists::check as check_lists;
pub(crate) use meter::{run_metered, run_within, spend_steps};
pub(crate) use plan::{PLAN_DEPTH_MAX, check as check_plan, check_optimized};
pub(crate) use relations::{COLUMNS_MAX, CheckRelations};
pub(crate) use stack::{Roomy, with_room};
pub(crate) use syntax::{folded, shorten};
pub(crate) use text::Text;

/// A GL1005 error for an exceeded limit.
pub(crate) fn too_much(what: impl std::fmt::Display) -> MeshError {
    MeshError::new(ErrorCode::Unsupported, format!("a statement with more than {what} is not supported"))
}
