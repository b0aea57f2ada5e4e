//! Limits on the text and the syntax tree of a statement: `text` checks the tokens, `dialect` limits the parser,
//! `syntax` shortens and measures the tree, `chain` replaces long chains of operators, and `expressions` and `lists`
//! predict the work of the SQL planner.

pub(crate) mod chain;
pub(crate) mod dialect;
pub(crate) mod expressions;
pub(crate) mod lists;
pub(crate) mod syntax;
pub(crate) mod text;
