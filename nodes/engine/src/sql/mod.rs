//! From a statement's text to a syntax tree for the binder. Nothing here knows a source's columns, or any type.
//!
//! | module | what it does |
//! |---|---|
//! | `statement` | parses one statement, refuses what is not a query, and runs the passes below |
//! | `views` | replaces the names of views with their queries, in the text |
//! | `tokens`, `as_of`, `prefixes` | read syntax that the parser lacks or misreads; `markers` stand for some of it |
//! | `missing_syntax`, `refusals` | name the syntax that is not supported |
//! | `placeholders` | numbers each `?` |
//! | `tables` | lists the tables that a statement names |
//! | `pg_catalog` | rewrites queries of PostgreSQL's catalog |
//! | `rewrite` | applies `semantics` in one pass; `ast` builds and reads nodes |
//! | `limits` | keeps the tree shallow, and predicts what planning it costs |
//! | `shape`, `clock` | tell whether a plan can be used for another statement |

mod as_of;
pub(crate) mod ast;
pub(crate) mod clock;
mod cte_scopes;
pub(crate) mod limits;
pub(crate) mod markers;
mod missing_syntax;
pub(crate) mod pg_catalog;
mod placeholders;
mod prefixes;
mod refusals;
mod rewrite;
pub(crate) mod row_types;
pub(crate) mod semantics;
mod shape;
pub(crate) mod statement;
pub(crate) mod tables;
mod tokens;
pub(crate) mod views;
