//! The policy engine: evaluates Cedar policies over the catalog's tables, and returns a verdict with row filters and
//! masks.
//!
//! Pure: no clock, no async, no randomness; time and state are arguments. It calls nobody and applies nothing: the
//! policy role calls [`PolicyEngine::decide`], the planner applies the obligations.
//!
//! INVARIANT: what cannot be decided is denied, and a row is returned exactly when Cedar's own authorizer permits
//! `select` on it, with its columns as attributes (`tests/rows_as_cedar`).
//!
//! # What a policy means
//!
//! - **Denied by default.** A permit must hold; a forbid that holds overrides every permit.
//! - **Rows.** `select` is decided for each row: a `Row` is in its table, schema, source and the table's tags, and its
//!   attributes are its columns. Conditions that depend on the columns become the row filter.
//! - **NULL is absent.** A column that is NULL is a missing attribute: `resource has ward` is false, and reading it is
//!   an error. Strict validation requires a `has` before every nullable column.
//! - **Errors skip the policy**, as everywhere in Cedar: a policy whose condition is an error is ignored, permit or
//!   forbid. Validated policies only fail if arithmetic overflows, or if a source violates its own NOT NULL.
//! - **Columns** are permitted with their rows, never separately. A forbid that reaches a `Column` hides it: a
//!   statement that reads it is denied, and for others it does not exist. With `@mask` it is shown masked instead.
//! - **Masks.** A forbid with `@mask` on `resource is Column` masks those columns in all rows; on `resource is Row`
//!   with `@columns` it masks them in the rows for which it holds. The strongest mask that holds for a row applies:
//!   null > redact > full > hash > partial > date, see
//!   [`Mask::strength`](greylag_protocol::obligation::Mask::strength). A mask that does not fit a column's type becomes
//!   null.
//! - **Describe** is decided for the table and hides columns; **explain** requires `explain` on the table and
//!   everything that `select` requires; **manage** is always allowed for administrators, otherwise decided for the
//!   table or for `Mesh::"mesh"`. [`ManagementRights`] decides it for what belongs to an organisation.
//! - **Partitions** are evaluated under their own name and under that of each ancestor. Every forbid counts, but only
//!   the permits of the root, so a partition never shows more than its root.
//! - **Spellings.** A column of files is evaluated under each name that it has in one of them, and every forbid counts.
//! - **No table**: a statement that references none is permitted.
//! - **Modes.** A policy in mode `warn` or `log` changes nothing; what it would have changed becomes a notice.
//!
//! # When a policy is rejected
//!
//! When it is stored ([`Policy::parse`], then [`PolicyEngine::check`]): invalid Cedar, invalid annotations, a scope
//! that admits nothing (`select` on a `Table`), not valid in Cedar's strict mode for a table that it reaches, or a
//! condition over columns that no row filter can express. A filter can express: comparison of columns with constants
//! and with each other, `has`, `like`, `if`, `&&`, `||`, `!`, and whether a set of constants or columns contains a
//! column. Not: arithmetic on columns, methods of dates, columns that are sets. If a table changes later so that a
//! policy no longer fits it, every request that the policy's scope admits for that table is denied until the policy or
//! the table is fixed; other tables and other principals are not affected.

mod aliases;
mod cache;
mod catalog;
mod condition;
mod decision;
mod deprecated;
mod engine;
mod evaluation;
mod impersonation;
mod management;
pub mod mask;
mod mistakes;
#[cfg(test)]
mod partition_test;
mod pattern;
pub mod reference;
mod request_context;
mod residual;
mod stored;
mod targets;
mod views;
mod vocabulary;
mod why;
mod writing;

pub use cache::{DECISION_BYTES_MAX, DECISIONS_MAX, DecisionCache, DecisionKey};
pub use catalog::{Catalog, ColumnFacts, TableFacts, Tagging, ValueKind};
pub use engine::{POLICIES_MAX, PolicyDecision, PolicyEngine, Question, ReferencedTable};
pub use greylag_protocol::state::AttributeKind;
pub use impersonation::ImpersonationRules;
pub use management::ManagementRights;
pub use pattern::{NamePattern, TablePattern};
pub use request_context::RequestContext;
pub use stored::{Mode, POLICY_BYTES_MAX, POLICY_DEPTH_MAX, Policy, parse_policies};
pub use targets::{AbsentTarget, Targets};
pub use views::{describe_stored_view, describe_view, may_be_named};
pub use vocabulary::{DeclaredAttributes, action_name, is_built_in};
pub use writing::{WriteRules, WriteTarget};
