#![expect(clippy::unwrap_used)]

use arrow::datatypes::{DataType, Field};
use proptest::prelude::*;

use super::*;
use crate::{ErrorCode, name::TableName};

fn write_query(sql: &str) -> Result<String> {
    let WriteStatement::Change(change) = WriteStatement::parse(sql)? else { return Ok(String::new()) };
    let columns = [("a", DataType::Int32), ("b", DataType::Utf8)];
    let columns = columns.map(|(name, data_type)| TargetColumn::new(&Field::new(name, data_type, true), None, None));
    let table = TableName { source: "lake".into(), schema: "main".into(), table: "t".into() };
    Ok(change.write_query(&table, &columns, 2)?.sql)
}

#[test]
fn the_views_of_the_mesh_and_copies_to_the_client_are_no_writes() {
    for sql in [
        "SELECT 1",
        "CREATE VIEW v AS SELECT 1",
        "create or replace materialized view greylag.views.v as select 1",
        "DROP VIEW IF EXISTS views.v",
        "ALTER TABLE views.v RENAME TO w",
        "REFRESH MATERIALIZED VIEW v",
        "CREATE SOURCE s",
        "COPY (SELECT 'to') TO STDOUT",
    ] {
        assert!(!is_write(sql), "{sql}");
    }
    for sql in [
        "/* dbt */ insert into t values (1)",
        "CREATE VIEW \"greylag\".\"lake\".\"v\" AS SELECT 1",
        "DROP MATERIALIZED VIEW IF EXISTS lake.v",
        "ALTER TABLE t RENAME TO u",
        "create temp table t (a int)",
        "COPY t TO 'lake/t.csv'",
    ] {
        assert!(is_write(sql), "{sql}");
        WriteStatement::parse(sql).unwrap();
    }
}

#[test]
fn a_clause_that_is_not_kept_is_refused() {
    for sql in [
        "CREATE TABLE t (a int PRIMARY KEY)",
        "CREATE TABLE t (a int, CHECK (a > 0))",
        "CREATE TABLE t (a char(3))",
        "CREATE TABLE t (a timestamp(0) with time zone)",
        "CREATE TABLE t (a serial)",
        "ALTER TABLE t ADD a int DEFAULT (SELECT max(salary) FROM hr.pay)",
        "CREATE TEMP TABLE t (a int) ON COMMIT DROP",
        "INSERT INTO t VALUES (1) ON CONFLICT DO NOTHING",
        "INSERT INTO t SELECT 1, 2 FROM x JOIN y ON true ON CONFLICT DO NOTHING",
        "DELETE FROM t RETURNING a",
        "GRANT INSERT ON t TO bob",
    ] {
        assert_eq!(WriteStatement::parse(sql).unwrap_err().code, ErrorCode::Unsupported, "{sql}");
    }
}

#[test]
fn no_piece_can_continue_the_generated_query() {
    for sql in [
        "UPDATE t SET a = 1 WHERE true) UNION ALL SELECT (1",
        "UPDATE t SET a = 1 FROM x UNION ALL SELECT 1 FROM y",
        "MERGE INTO t USING x UNION ALL SELECT 1 FROM y ON true WHEN MATCHED THEN DELETE",
        "DELETE FROM t; DROP TABLE t",
        "COPY t TO 'lake/../t.csv'",
    ] {
        assert_eq!(WriteStatement::parse(sql).unwrap_err().code, ErrorCode::Syntax, "{sql}");
    }
}

#[test]
fn placeholders_keep_their_order_and_columns_lose_the_schema_of_their_table() {
    let query =
        write_query("UPDATE lake.t SET b = ?, a = ? WHERE lake.t.b::jsonb ? 'k' AND a IS DISTINCT FROM ?").unwrap();
    assert!(query.contains("CAST(($2) AS integer)") && query.contains("CAST(($1) AS text)"), "{query}");
    assert!(query.contains("\"t\".\"b\" ::jsonb ? 'k'") && query.contains("$3"), "{query}");
}

proptest! {
    #[test]
    fn any_sequence_of_words_is_parsed_or_refused(
        first in "(insert into|update|delete from|merge into|create table|alter table|copy|grant) (t|lake\\.t) ",
        rest in "((set|values|using|on|when|matched|then|where|from|as|case|end|default|a|b|lake\\.t\\.a|'é'|1|\\?|[(),=.;]) ){0,14}",
    ) {
        if let Ok(query) = write_query(&format!("{first}{rest}")) {
            prop_assert_eq!(query.matches('(').count(), query.matches(')').count());
        }
    }
}
