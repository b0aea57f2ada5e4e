//! From text to one statement that only reads: parsing, refusing everything that is not a query, numbering `?`, and
//! listing the tables that are named. It resolves no name and plans nothing.
//!
//! INVARIANT: what comes out of [`Parsed::parse`] changes nothing anywhere.

use std::{any::Any, collections::BTreeSet, ops::ControlFlow};

use datafusion::{
    common::{TableReference, format::ExplainFormat},
    error::DataFusionError,
    sql::{
        parser::{DFParserBuilder, Statement as DfStatement},
        planner::object_name_to_table_reference,
        sqlparser::{
            ast::{ObjectName, Query, SetExpr, ShowStatementIn, Statement as SqlStatement, VisitorMut},
            parser::ParserError,
        },
    },
};
use greylag_ports::planner::{Catalog, ParsedStatement, PlanRequest};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    diagnosis::Condition,
    messages::control::{Action, TableName},
};

use super::{
    limits::{dialect::Watching, syntax::shorten, text::Text},
    missing_syntax::find_missing_syntax,
    pg_catalog,
    placeholders::number_placeholders,
    refusals::refuse_clauses,
    rewrite::correct as correct_syntax,
    semantics::names::name_columns,
    shape::Shape,
    tables::{Names, find_table, list_tables},
    tokens::rewrite_tokens,
};
use crate::{
    catalog::{candidates, find_view_name, resolve, split_version},
    error::{mesh_error, unsupported},
    limits::{STATEMENT_BYTES_MAX, run_metered, run_within, too_much, with_room},
    trees::visit_mut,
};

/// Deepest nesting that is parsed.
const NESTING_MAX: usize = 100;
/// Longest text that is parsed on shared threads, bytes, and the steps that this may take: a few milliseconds.
const BRIEF_BYTES_MAX: usize = 4 << 10;
const BRIEF_STEPS_MAX: usize = 50_000;

/// First words of statements that would change something.
const CHANGING_WORDS: [&str; 34] = [
    "alter",
    "analyze",
    "attach",
    "call",
    "cluster",
    "comment",
    "commit",
    "copy",
    "create",
    "deallocate",
    "delete",
    "detach",
    "drop",
    "execute",
    "export",
    "grant",
    "import",
    "insert",
    "install",
    "kill",
    "load",
    "lock",
    "merge",
    "msck",
    "optimize",
    "refresh",
    "rename",
    "replace",
    "reset",
    "revoke",
    "set",
    "truncate",
    "update",
    "vacuum",
];

/// A statement that only reads.
#[derive(Debug, Clone)]
pub(crate) enum Command {
    Query(Box<SqlStatement>),
    Explain {
        query: Box<SqlStatement>,
        analyze: bool,
        layout: Layout,
    },
    /// `SHOW TABLES`
    ShowTables,
    /// `DESCRIBE t`, `SHOW COLUMNS FROM t`
    Describe(TableReference),
}

/// How `EXPLAIN` shows its answer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Layout {
    /// All that DataFusion tells, in lines of any length.
    pub(crate) is_verbose: bool,
    /// Lines of text in the column `QUERY PLAN`.
    pub(crate) is_one_column: bool,
}

/// A command with the tables it names, as written.
#[derive(Debug, Clone)]
pub(crate) struct Parsed {
    text: String,
    pub(crate) command: Command,
    pub(crate) tables: Vec<TableReference>,
    /// The statement with a `?` in place of each literal.
    pub(crate) redacted: String,
    pub(crate) shape: Shape,
    has_union: bool,
    has_row_type: bool,
    /// See `QueryEngine::digest_query`.
    pub(crate) digest: std::sync::OnceLock<Option<[u8; 32]>>,
}

impl Parsed {
    /// GL1001, GL1005, GL1006.
    pub(crate) fn parse(sql: &str) -> Result<Self> {
        if sql.len() > STATEMENT_BYTES_MAX {
            return Err(unsupported(format!("a statement of more than {STATEMENT_BYTES_MAX} bytes")));
        }
        run_metered(sql.len(), || Self::read_text(sql))
    }

    /// `None` if parsing takes too long for shared threads.
    pub(crate) fn parse_briefly(sql: &str) -> Result<Option<Self>> {
        if sql.len() > BRIEF_BYTES_MAX {
            return Ok(None);
        }
        run_within(BRIEF_STEPS_MAX, || Self::read_text(sql))
    }

    /// Adds the place at which the statement first names a table that is not known.
    fn locate_table(&self, table: &TableReference, error: MeshError) -> MeshError {
        match &self.command {
            Command::Query(query) | Command::Explain { query, .. } if error.code == ErrorCode::UnknownTable => {
                error.diagnose(Condition::UndefinedTable, with_room(|| find_table(query, table)))
            }
            _ => error,
        }
    }

    fn read_text(sql: &str) -> Result<Self> {
        let text = Text::of(sql)?;
        let (redacted, has_union) = (text.redacted(), text.has_union());
        let (command, Names { tables, has_row_type }) = Self::of(one_statement(text)?)?;
        let shape = match &command {
            Command::Query(query) => Shape::of(sql, query),
            _ => Shape::plain(sql),
        };
        Ok(Self {
            text: sql.to_owned(),
            command,
            tables,
            redacted,
            shape,
            has_union,
            has_row_type,
            digest: Default::default(),
        })
    }

    fn of(mut statement: DfStatement) -> Result<(Command, Names)> {
        shortened(&mut statement)?;
        let command = match statement {
            DfStatement::Statement(inner) => match *inner {
                query @ SqlStatement::Query(_) => Command::Query(Box::new(readable(query)?)),
                SqlStatement::ShowTables { .. } => Command::ShowTables,
                SqlStatement::ExplainTable { table_name, describe_alias: _, hive_format: _, has_table_keyword: _ } => {
                    Command::Describe(table_reference(table_name)?)
                }
                SqlStatement::ShowColumns { show_options, .. } => match show_options.show_in {
                    Some(ShowStatementIn { parent_name: Some(name), .. }) => Command::Describe(table_reference(name)?),
                    _ => return Err(unsupported("SHOW COLUMNS without a table")),
                },
                other => return Err(refusal(&other.to_string())),
            },
            DfStatement::Explain(explain) => match *explain.statement {
                DfStatement::Statement(inner) if matches!(*inner, SqlStatement::Query(_)) => Command::Explain {
                    query: Box::new(readable(*inner)?),
                    analyze: explain.options.analyze,
                    layout: Layout {
                        is_verbose: explain.options.verbose,
                        is_one_column: explain.options.format == Some(ExplainFormat::Tree),
                    },
                },
                other => return Err(refusal(&other.to_string())),
            },
            DfStatement::CreateExternalTable(_) => return Err(refusal("CREATE EXTERNAL TABLE")),
            DfStatement::CopyTo(_) => return Err(refusal("COPY")),
            DfStatement::Reset(_) => return Err(refusal("RESET")),
        };
        let tables = match &command {
            Command::Query(query) | Command::Explain { query, .. } => list_tables(query)?,
            Command::Describe(table) => Names::of_table(table.clone()),
            Command::ShowTables => Names::of_table(TableReference::partial("system", "tables")),
        };
        Ok((command, tables))
    }
}

/// The statement of a request, which this engine has parsed.
pub(crate) fn parsed(request: &PlanRequest) -> Result<&Parsed> {
    let parsed = (&*request.statement as &dyn Any).downcast_ref::<Parsed>();
    parsed.ok_or_else(|| MeshError::internal("another engine has parsed the statement"))
}

/// The query of a nested view, which this engine has parsed.
pub(crate) fn find_query(statement: &dyn ParsedStatement) -> Option<&Query> {
    let Command::Query(statement) = &(statement as &dyn Any).downcast_ref::<Parsed>()?.command else { return None };
    if let SqlStatement::Query(query) = &**statement { Some(query) } else { None }
}

impl ParsedStatement for Parsed {
    fn text(&self) -> &str {
        &self.text
    }

    fn action(&self) -> Action {
        match self.command {
            Command::Query(_) => Action::Select,
            Command::Explain { analyze: true, .. } => Action::Select,
            Command::Explain { .. } => Action::Explain,
            Command::ShowTables | Command::Describe(_) => Action::Describe,
        }
    }

    fn redacted(&self) -> &str {
        &self.redacted
    }

    fn shape(&self) -> &str {
        &self.shape.text
    }

    fn has_union(&self) -> bool {
        self.has_union
    }

    fn names_row_type(&self) -> bool {
        self.has_row_type
    }

    fn is_explain(&self) -> bool {
        matches!(self.command, Command::Explain { .. })
    }

    fn tables(&self, catalog: &Catalog) -> Result<Vec<TableName>> {
        let found = self.tables.iter().map(|name| match resolve(catalog, &split_version(name).0) {
            Ok(found) => Ok(found.name()),
            Err(error) => Err(self.locate_table(name, error)),
        });
        let tables: BTreeSet<TableName> = found.collect::<Result<_>>()?;
        Ok(tables.into_iter().collect())
    }

    fn list_view_names(&self) -> BTreeSet<String> {
        self.tables.iter().filter_map(find_view_name).map(str::to_owned).collect()
    }

    fn past_tables(&self, catalog: &Catalog) -> Vec<TableName> {
        let past = self.tables.iter().map(split_version).filter_map(|(name, as_of)| {
            let (as_of, table) = (as_of?, resolve(catalog, &name).ok()?.name());
            Some(TableName { table: as_of.name_table(&table.table), ..table })
        });
        past.collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn candidates(&self, catalog: &Catalog) -> Vec<TableName> {
        let found = self.tables.iter().flat_map(|name| candidates(catalog, &split_version(name).0));
        let tables: BTreeSet<TableName> = found.map(|found| found.name()).collect();
        tables.into_iter().collect()
    }
}

/// Parses what must be one statement, within the limits.
pub(crate) fn one_statement(text: Text) -> Result<DfStatement> {
    let dialect = Watching::over(text.tokens.len());
    let failed = |error: DataFusionError| match &error {
        DataFusionError::SQL(parser, _) if matches!(**parser, ParserError::RecursionLimitExceeded) => {
            too_much(format_args!("{NESTING_MAX} nested levels"))
        }
        _ => mesh_error(error),
    };
    let mut parser = DFParserBuilder::new(rewrite_tokens(text.tokens)?)
        .with_dialect(&dialect)
        .with_recursion_limit(NESTING_MAX)
        .build()
        .map_err(failed)?;
    let mut statements = parser.parse_statements().map_err(failed).map_err(|error| match error.code {
        ErrorCode::Syntax => find_missing_syntax(&parser.parser.into_tokens()).map_or(error, unsupported),
        _ => error,
    })?;
    match (statements.pop_front(), statements.len()) {
        (None, _) => Err(MeshError::syntax("the statement is empty")),
        (Some(statement), 0) => Ok(statement),
        (Some(_), _) => Err(unsupported("several statements in one text")),
    }
}

/// Shortens a statement before anything recurses into it, and refuses its unsupported clauses.
fn shortened(statement: &mut DfStatement) -> Result<()> {
    match statement {
        DfStatement::Statement(inner) => shorten(inner).and_then(|()| refuse_clauses(inner)),
        DfStatement::Explain(explain) => match explain.statement.as_mut() {
            DfStatement::Statement(inner) => shorten(inner).and_then(|()| refuse_clauses(inner)),
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}

/// Refuses what changes or locks something inside a query, numbers its `?`, and says it as the planner understands it.
fn readable(mut statement: SqlStatement) -> Result<SqlStatement> {
    name_columns(&mut statement);
    number_placeholders(&mut statement)?;
    pg_catalog::rewrite(&mut statement)?;
    correct_syntax(&mut statement)?;
    match visit_mut(&mut statement, &mut OnlyReading) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(statement),
    }
}

struct OnlyReading;

impl VisitorMut for OnlyReading {
    type Break = MeshError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<MeshError> {
        match set_expression(&query.body) {
            Some(error) => ControlFlow::Break(error),
            None => ControlFlow::Continue(()),
        }
    }
}

/// What is wrong with the body of a query, if anything.
fn set_expression(body: &SetExpr) -> Option<MeshError> {
    match body {
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
            Some(refusal(body.to_string().as_str()))
        }

        SetExpr::SetOperation { left, right, .. } => set_expression(left).or_else(|| set_expression(right)),
        _ => None,
    }
}

fn table_reference(name: ObjectName) -> Result<TableReference> {
    object_name_to_table_reference(name, true).map_err(mesh_error)
}

/// GL1006 for what would change something, GL1005 for the rest.
fn refusal(statement: &str) -> MeshError {
    let word = statement.split_whitespace().next().unwrap_or_default().to_lowercase();
    if CHANGING_WORDS.contains(&word.as_str()) {
        let what: Vec<&str> = statement.split_whitespace().take(2).collect();
        return MeshError::new(ErrorCode::ReadOnly, format!("`{}` is not a query", what.join(" ").to_uppercase()));
    }
    unsupported(format!("`{}`", word.to_uppercase()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn tables(sql: &str) -> Vec<String> {
        Parsed::parse(sql).unwrap().tables.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn tables_are_listed_without_ctes_aliases_and_functions() {
        let cases: [(&str, &[&str]); 10] = [
            ("SELECT 1", &[]),
            ("SELECT * FROM Orders o JOIN pg.public.\"Line Item\" l ON o.k = l.k", &["orders", "pg.public.Line Item"]),
            ("WITH t AS (SELECT * FROM a) SELECT * FROM t JOIN b ON t.k = b.k", &["a", "b"]),
            ("WITH t AS (SELECT * FROM t) SELECT * FROM t", &["t"]),
            ("WITH t AS (SELECT 1), u AS (SELECT * FROM t) SELECT * FROM u", &[]),
            (
                "SELECT (SELECT max(x) FROM a) FROM b WHERE EXISTS (SELECT 1 FROM c WHERE c.k IN (SELECT k FROM d))",
                &["a", "b", "c", "d"],
            ),
            ("SELECT * FROM generate_series(1, 3) JOIN a ON true", &["a"]),
            ("SELECT * FROM a UNION ALL (SELECT * FROM b EXCEPT SELECT * FROM s.c)", &["a", "b", "s.c"]),
            ("EXPLAIN ANALYZE SELECT * FROM a", &["a"]),
            ("DESCRIBE s.t", &["s.t"]),
        ];
        for (sql, expected) in cases {
            assert_eq!(tables(sql), expected, "{sql}");
        }
        assert_eq!(tables("SHOW TABLES"), ["system.tables"]);
        assert_eq!(tables("SHOW COLUMNS FROM s.t"), ["s.t"]);
    }

    #[test]
    fn what_is_not_a_query_is_refused_with_its_code() {
        let cases = [
            ("", ErrorCode::Syntax),
            (" ; ", ErrorCode::Syntax),
            ("SELEC 1", ErrorCode::Syntax),
            ("SELECT 1; SELECT 2", ErrorCode::Unsupported),
            ("INSERT INTO t VALUES (1)", ErrorCode::ReadOnly),
            ("UPDATE t SET a = 1", ErrorCode::ReadOnly),
            ("DELETE FROM t", ErrorCode::ReadOnly),
            ("DROP TABLE t", ErrorCode::ReadOnly),
            ("CREATE TABLE t AS SELECT 1", ErrorCode::ReadOnly),
            ("CREATE EXTERNAL TABLE t STORED AS CSV LOCATION '/etc/passwd'", ErrorCode::ReadOnly),
            ("COPY (SELECT 1) TO '/tmp/x' STORED AS CSV", ErrorCode::ReadOnly),
            ("COPY t TO '/tmp/x'", ErrorCode::ReadOnly),
            ("SET x = 1", ErrorCode::ReadOnly),
            ("TRUNCATE TABLE t", ErrorCode::ReadOnly),
            ("SELECT * INTO u FROM t", ErrorCode::ReadOnly),
            ("SELECT * FROM t FOR UPDATE", ErrorCode::ReadOnly),
            ("WITH x AS (SELECT 1) INSERT INTO t SELECT * FROM x", ErrorCode::ReadOnly),
            ("EXPLAIN INSERT INTO t VALUES (1)", ErrorCode::ReadOnly),
            ("SHOW ALL", ErrorCode::Unsupported),
            ("SELECT ? + $1", ErrorCode::Unsupported),
        ];
        for (sql, code) in cases {
            assert_eq!(Parsed::parse(sql).map(|p| p.tables).unwrap_err().code, code, "{sql}");
        }
        let long = format!("SELECT '{}'", "x".repeat(STATEMENT_BYTES_MAX));
        assert_eq!(Parsed::parse(&long).unwrap_err().code, ErrorCode::Unsupported);
        let deep = format!("SELECT {}1{}", "(".repeat(5000), ")".repeat(5000));
        assert_eq!(Parsed::parse(&deep).unwrap_err().code, ErrorCode::Unsupported);
    }

    #[test]
    fn what_is_logged_of_a_statement_holds_no_value() {
        let secret = ["4711", "Ada", "1815-12-10", "0xC0FFEE", "b1b2", "seven days", "%da%", "3.25"];
        let statements = [
            "SELECT * FROM t WHERE a = 4711 AND name = 'Ada' AND born > DATE '1815-12-10' LIMIT 4711 OFFSET 4711",
            "SELECT X'b1b2', INTERVAL 'seven days', 3.25, -4711, name LIKE '%da%' ESCAPE '!' FROM t",
            "EXPLAIN SELECT 'Ada' || x FROM (VALUES (4711, 'Ada')) v(x, y) WHERE x IN (4711, 3.25)",
            "SELECT CASE WHEN a = 'Ada' THEN 4711 END FROM t WHERE a BETWEEN 4711 AND 3.25 ORDER BY 'Ada'",
            "SELECT TIMESTAMP '1815-12-10', substring(name FROM 4711 FOR 4711), $$Ada$$, E'Ada' FROM generate_series(1, 4711)",
            "SELECT t.name FROM t WHERE name SIMILAR TO '%da%' AND a ILIKE '%da%' FETCH FIRST 4711 ROWS ONLY",
            "SELECT array[4711, 3.25], extract(year FROM DATE '1815-12-10'), cast('Ada' AS varchar)",
        ];
        for sql in statements {
            let redacted = Parsed::parse(sql).unwrap().redacted;
            for value in secret {
                assert!(!redacted.contains(value), "{value} in {redacted}");
            }
            assert!(redacted.contains('?'), "{redacted}");
        }
        assert_eq!(Parsed::parse("SELECT a FROM t WHERE b = 'x'").unwrap().redacted, "SELECT a FROM t WHERE b = ?");
    }

    #[test]
    fn question_marks_are_numbered_in_order() {
        let Command::Query(query) = Parsed::parse("SELECT ? FROM t WHERE a = ? AND b IN (?, 1)").unwrap().command
        else {
            unreachable!("it is a query")
        };
        assert_eq!(query.to_string(), "SELECT $1 AS \"?column?\" FROM t WHERE a = $2 AND b IN ($3, 1)");
        let cases = [
            ("SELECT a FROM t OFFSET ? LIMIT ?", "LIMIT $2 OFFSET $1"),
            ("SELECT a FROM t WHERE a BETWEEN SYMMETRIC ? AND ? LIMIT ?", "LIMIT $3"),
            ("SELECT has_table_privilege(?, ?) LIMIT ?", "LIMIT $3"),
        ];
        for (sql, ending) in cases {
            let Command::Query(query) = Parsed::parse(sql).unwrap().command else { unreachable!("it is a query") };
            assert!(query.to_string().ends_with(ending), "{query}");
        }
    }
}
