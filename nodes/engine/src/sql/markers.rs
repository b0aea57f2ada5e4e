//! Names that stand in the syntax tree for syntax that the parser lacks. `tokens` writes them, and the binder reads them.
//!
//! INVARIANT: a marker keeps its name, because the stored query of a view is printed from its syntax tree.

use datafusion::sql::sqlparser::ast::Expr;

use super::ast::read_plain_call;

/// `GROUPING SETS (..)` within another becomes a call of this name.
pub(crate) const GROUPING_SETS: &str = "grouping sets";
/// `GROUP BY DISTINCT` gets a call of this name as its first key.
pub(crate) const DISTINCT_SETS: &str = "distinct sets";
/// `USING (k) AS j` becomes `USING (k, "using alias".j)`.
pub(crate) const USING_ALIAS: &str = "using alias";
/// `VARIADIC array` becomes a call of this name.
pub(crate) const VARIADIC: &str = "variadic array";
/// `FETCH FIRST (n + 1) ROWS` becomes `LIMIT (n + 1) FETCH FIRST 'count of limit' ROWS`.
pub(crate) const COUNT_OF_LIMIT: &str = "count of limit";

/// The rows that EXCLUDE takes out of a frame. It becomes a call that is the first key of PARTITION BY.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Exclusion {
    CurrentRow,
    Group,
    Ties,
}

impl Exclusion {
    pub(crate) fn get_name(self) -> &'static str {
        match self {
            Self::CurrentRow => "exclude current row",
            Self::Group => "exclude group",
            Self::Ties => "exclude ties",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        [Self::CurrentRow, Self::Group, Self::Ties].into_iter().find(|exclusion| exclusion.get_name() == name)
    }

    pub(crate) fn read_marker(key: &Expr) -> Option<Self> {
        Self::parse(&read_plain_call(key)?.0)
    }
}
