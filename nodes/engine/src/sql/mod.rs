//! From a statement's text to a syntax tree that DataFusion can plan. Nothing here knows the type of an expression.
//!
//! | module | what it does |
//! |---|---|
//! | `statement` | parses one statement, refuses what is not a query, and runs the passes below |
//! | `views` | replaces the names of views with their queries, in the text |
//! | `tokens`, `as_of` | rewrite tokens that the parser lacks or misreads |
//! | `missing_syntax` | names what PostgreSQL has and the parser lacks |
//! | `binder`, `spelling`, `whole_rows` | resolve the names of columns |
//! | `pg_catalog` | rewrites queries of PostgreSQL's catalog |
//! | `rewrite` | applies `semantics` and `workarounds` in one pass; `ast` builds their nodes |
//! | `limits` | keeps the tree shallow, and predicts what planning it costs |
//! | `shape`, `clock` | tell whether a plan can be used for another statement |

mod as_of;
mod ast;
mod binder;
pub(crate) mod clock;
pub(crate) mod limits;
mod missing_syntax;
pub(crate) mod pg_catalog;
mod rewrite;
pub(crate) mod semantics;
mod shape;
pub(crate) mod spelling;
pub(crate) mod statement;
mod tokens;
pub(crate) mod views;
mod whole_rows;
pub(crate) mod workarounds;
