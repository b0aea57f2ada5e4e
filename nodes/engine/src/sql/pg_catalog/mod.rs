//! SQL about PostgreSQL's catalog, as its clients send it, in terms that the planner knows: functions about objects
//! become queries of the catalog's tables (`functions`, `meanings`), types and operators lose their schema (`names`),
//! `regclass` and its like become names or numbers (`forms`, `uses`, `objects`), lists in FROM are read as columns
//! (`lists`), versions of rows are 0 (`versions`), and queries of tables that are always empty become queries without
//! rows (`empty`), whatever else they contain.
//!
//! Applied to every statement, because `SELECT current_user` names no table.
//!
//! INVARIANT: a table or column is rewritten only if `origins` has traced its name to the catalog.

mod empty;
mod forms;
mod functions;
mod lists;
pub(crate) mod meanings;
mod names;
mod objects;
mod origins;
mod tracing;
mod uses;
mod versions;

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, ObjectName, Query, Select, Statement, TableFactor, VisitorMut};
use greylag_protocol::{MeshError, Result};

use self::origins::Origins;
use super::ast::function_name;
use crate::trees::{into_flow, into_result, visit_mut};

/// Rewrites a query. Statements without such parts stay as they are.
pub(crate) fn rewrite(statement: &mut Statement) -> Result<()> {
    let origins = Origins::find(statement)?;
    if let Statement::Query(query) = statement {
        lists::selected(query, &origins);
        uses::name_results(&mut query.body, &origins);
    }
    into_result(visit_mut(statement, &mut Rewriting(origins)))
}

struct Rewriting(Origins);

impl VisitorMut for Rewriting {
    type Break = MeshError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<MeshError> {
        empty::query(query, &self.0);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<MeshError> {
        if !empty::select(select, &self.0) {
            lists::beside(select, &self.0);
            versions::keep_names(select, &self.0);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<MeshError> {
        names::replace_functions_table(factor, &self.0);
        functions::table(factor);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        empty::case(expr, &self.0);
        functions::field(expr, &self.0);
        uses::convert_operands(expr, &self.0);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        match expr {
            Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } => {
                lists::bound(left, right, &self.0);
            }
            Expr::Function(function) => {
                into_flow(functions::check_arguments(function))?;
                functions::call(expr, &self.0);
            }
            Expr::Identifier(_) => functions::call_bare(expr, &self.0),
            Expr::Cast { .. } => objects::cast(expr),
            Expr::BinaryOp { .. } | Expr::Collate { .. } => names::correct(expr, &self.0),
            Expr::CompoundFieldAccess { .. } => lists::element(expr, &self.0),
            Expr::CompoundIdentifier(_) => versions::replace_column(expr, &self.0),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Schemas whose functions, types and operators need no schema.
const SCHEMAS: [&str; 2] = ["pg_catalog", "information_schema"];

/// The last part of a name that has no other schema than these.
fn own_name(name: &ObjectName) -> Option<String> {
    let parts: Vec<&str> = name.0.iter().filter_map(|part| part.as_ident()).map(|part| part.value.as_str()).collect();
    match parts[..] {
        [_] => Some(function_name(name)),
        [schema, own] if SCHEMAS.iter().any(|known| schema.eq_ignore_ascii_case(known)) => Some(own.to_lowercase()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use datafusion::sql::sqlparser::{dialect::GenericDialect, parser::Parser};

    use super::*;

    fn rewritten(sql: &str) -> String {
        let mut statement = Parser::parse_sql(&GenericDialect {}, sql).unwrap().remove(0);
        rewrite(&mut statement).unwrap();
        statement.to_string()
    }

    #[test]
    fn other_statements_stay_as_they_are() {
        for sql in [
            "SELECT a.x, count(*) FROM s.t AS a WHERE a.x ~ 'b' GROUP BY a.x",
            "SELECT s.version(1)",
            "SELECT CAST(a AS TEXT) FROM t",
            "SELECT indkey, indkey[1], (p).x, typinput = 0, relkind = ANY($1) FROM t WHERE contype = 'f'",
            "SELECT CASE WHEN t.typtype = 'd' THEN 1 END FROM t, pg_type",
            "SELECT (SELECT 1 FROM t WHERE contype = 'f') FROM pg_constraint",
            "SELECT typsend = 0 FROM t FULL JOIN pg_type USING(typsend)",
            "SELECT 1 FROM (SELECT contype FROM pg_constraint UNION SELECT 'f') q WHERE contype = 'f'",
            "SELECT 1 FROM (SELECT * REPLACE ('f' AS contype) FROM pg_constraint) q WHERE contype = 'f'",
            "WITH pg_trigger AS (SELECT 1 AS xmin) SELECT pg_trigger.xmin FROM pg_trigger",
            "SELECT b.xmin, c.xmin FROM pg_boxes b, shop.pg_catalog.pg_class c",
            "SELECT t.a FROM t, pg_trigger",
            "SELECT a FROM (SELECT 1 AS a WHERE false) q",
        ] {
            assert_eq!(rewritten(sql), sql);
        }
    }

    #[test]
    fn functions_and_types_are_written_out() {
        let cases = [
            ("SELECT current_database()", "SELECT 'greylag'"),
            ("SELECT pg_catalog.pg_table_is_visible(c.oid)", "SELECT true"),
            ("SELECT a OPERATOR(pg_catalog.~) '^(x)$' COLLATE pg_catalog.default", "SELECT a ~ '^(x)$'"),
            ("SELECT CAST(a AS pg_catalog.text), b::oid", "SELECT CAST(a AS TEXT), b::BIGINT"),
            ("SELECT a = '16387'::regclass, 'pg_catalog.array_in'::regproc", "SELECT a = 16387, 'array_in'"),
            ("SELECT t.typsend <> 0 FROM pg_type t", "SELECT t.typsend <> '-' FROM pg_type t"),
            ("SELECT typsend <> 0 FROM pg_type, t", "SELECT typsend <> '-' FROM pg_type, t"),
            (
                "SELECT q.o[0] FROM (SELECT indoption AS o FROM pg_index) q",
                "SELECT q.o[(0) + 1] FROM (SELECT indoption AS o FROM pg_index) q",
            ),
            ("SELECT n.xmin FROM pg_catalog.pg_namespace n", "SELECT 0 AS xmin FROM pg_catalog.pg_namespace n"),
            ("SELECT g.xmin FROM boxes g", "SELECT g.xmin FROM boxes g"),
            ("SELECT x FROM lower('A') AS x", "SELECT x FROM LATERAL (SELECT lower('A') AS __column0) AS x (x)"),
        ];
        for (sql, expected) in cases {
            assert_eq!(rewritten(sql), expected, "{sql}");
        }
        let found = rewritten("SELECT $1::regclass::oid");
        assert!(found.contains("FROM pg_catalog.pg_relation_names") && found.contains("$1"), "{found}");
    }

    #[test]
    fn a_query_of_an_empty_table_has_no_rows_and_an_aggregate_still_has_one() {
        let empty = "SELECT t.tgname, strange(t.oid) FROM pg_catalog.pg_trigger t WHERE t.tgrelid = '1' ORDER BY 1";
        assert_eq!(rewritten(empty), "SELECT NULL AS \"tgname\", NULL AS \"strange\" WHERE false");
        let count = "SELECT count(*) FROM pg_catalog.pg_trigger";
        assert_eq!(rewritten(count), count);
        let outer = "SELECT 1 FROM pg_catalog.pg_class AS c LEFT JOIN pg_catalog.pg_trigger AS t ON c.oid = t.tgrelid";
        assert_eq!(rewritten(outer), outer);
    }
}
