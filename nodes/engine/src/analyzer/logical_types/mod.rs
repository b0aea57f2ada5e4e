//! Logical types: values that are held as text or as Arrow's intervals, but compare by rules of their own.
//!
//! A connector marks such columns with their [`LogicalType`](crate::LogicalType). The first analyzer rule follows the
//! types through the plan, and wherever values are compared, sorted or grouped, puts their *sort keys* in their place:
//!
//! ```text
//! SELECT p, max(q) FROM t WHERE u = 'A0EE..' GROUP BY p ORDER BY p
//! SELECT p, undecorate(max(decorate(q))) FROM t WHERE u = 'a0ee..' GROUP BY p ORDER BY sort_key(p)
//! ```
//!
//! | module | works on |
//! |---|---|
//! | `keys`, `json` | one value: its canonical text and its sort key |
//! | `functions` | batches of values |
//! | `meanings`, `operands`, `expressions`, `calls`, `casts`, `texts`, `padding` | expressions |
//! | `plans`, `grouping` | nodes of a plan |
//!
//! Clients, masks and text functions need not know of logical types. The rule derives the types itself, because
//! DataFusion loses a field's metadata in some expressions and keeps it through casts.
//!
//! INVARIANT: an operation has the source's result, or fails with GL1005, which names the type and the operation.

mod calls;
mod casts;
mod expressions;
mod functions;
mod grouping;
mod json;
mod keys;
#[cfg(test)]
mod keys_test;
mod meanings;
mod operands;
mod padding;
mod plans;
mod texts;

pub(crate) use casts::{exempt_condition, plan_column_type, plan_type};
pub(crate) use expressions::{COMPOSITE, is_constant};
pub(crate) use functions::{TypedFunction, fold_constant, is_ours, is_total, may_reject_text, unwrap_comparison};
pub(crate) use keys::TypeValues;
pub(crate) use plans::{LogicalTypes, list_result_types};
pub(crate) use texts::{BITS, PADDED, VARYING};
