//! A table that is locked, restricted or badly encoded does not keep the others from being read.

use greylag_ports::edge::Basis;

use super::database::{Database, ask, open, plan_basis, read, take_snapshot};

const SETUP: &str = "CREATE TABLE t AS SELECT 'x' AS v; CREATE TABLE other AS TABLE t; \
    CREATE MATERIALIZED VIEW m AS TABLE t; CREATE TABLE p (v text) PARTITION BY LIST (v); \
    CREATE TABLE p1 PARTITION OF p FOR VALUES IN ('x'); CREATE TABLE p2 PARTITION OF p FOR VALUES IN ('y'); \
    INSERT INTO p VALUES ('x'), ('y'); ANALYZE other";

#[tokio::test]
async fn locked_tables_are_listed_and_the_others_are_read() {
    let database = Database::create("odd_locked", "UTF8", SETUP).await;
    for hardening in ["", "REVOKE SELECT ON pg_locks, pg_stats, pg_roles, pg_proc FROM PUBLIC"] {
        ask(&database.admin, hardening).await;
        ask(&database.admin, "BEGIN; LOCK TABLE other, p2; REFRESH MATERIALIZED VIEW m").await;
        let source = open(&database.direct).await;
        let tables = source.schema().await.unwrap().tables;
        assert_eq!(tables.iter().map(|table| &table.name).collect::<Vec<_>>(), ["m", "other", "p", "p1", "p2", "t"]);
        assert_eq!((tables[1].rows, tables[1].bytes), (Some(1), Some(8192)));
        let (shared, _held) = take_snapshot(&source, &plan_basis(&source).await).await;
        for sql in ["TABLE t", "TABLE p1", "SELECT v FROM p WHERE v = 'x'"] {
            assert_eq!(read(&source, sql, &shared).await.unwrap(), "x");
        }
        ask(&database.admin, "ROLLBACK").await;
    }
}

#[tokio::test]
async fn only_tables_whose_pages_can_be_read_have_parts() {
    let setup = format!(
        "{SETUP}; REVOKE ALL ON t FROM odd_parts; GRANT SELECT (v) ON t TO odd_parts; CREATE FOREIGN DATA WRAPPER w; \
         CREATE SERVER s FOREIGN DATA WRAPPER w; CREATE FOREIGN TABLE p3 PARTITION OF p DEFAULT SERVER s"
    );
    let database = Database::create("odd_parts", "UTF8", &setup).await;
    for (url, expected) in [(&database.direct, "m other p1 p2"), (&database.pooled, "")] {
        let tables = open(url).await.schema().await.unwrap().tables;
        let divisible = tables.into_iter().filter(|table| table.row_groups.is_none()).map(|table| table.name);
        assert_eq!(divisible.collect::<Vec<_>>().join(" "), expected);
    }
}

#[tokio::test]
async fn views_and_tables_with_foreign_rows_are_volatile() {
    let setup = format!(
        "{SETUP}; CREATE VIEW v AS TABLE t; CREATE FOREIGN DATA WRAPPER w; CREATE SERVER s FOREIGN DATA WRAPPER w; \
         CREATE FOREIGN TABLE p3 PARTITION OF p DEFAULT SERVER s"
    );
    let database = Database::create("odd_volatile", "UTF8", &setup).await;
    let tables = open(&database.direct).await.schema().await.unwrap().tables;
    let volatile = tables.into_iter().filter(|table| table.columns.is_volatile()).map(|table| table.name);
    assert_eq!(volatile.collect::<Vec<_>>(), ["p", "p3", "v"]);
}

#[tokio::test]
async fn bytes_that_are_not_utf8_affect_only_what_contains_them() {
    let comments = r"CREATE TABLE t AS SELECT 'x' AS v, E'\x81' AS bad;
        COMMENT ON TABLE t IS E'caf\x81'; COMMENT ON COLUMN t.v IS E'\x81'";
    let names = r"DO $$ BEGIN EXECUTE E'CREATE TABLE caf\xe9 (); ALTER TABLE t ADD caf\xe9 int'; END $$";
    for (name, encoding, more, comment) in
        [("odd_ascii", "SQL_ASCII", names, Some("caf\u{fffd}")), ("odd_windows", "WIN1252", "", None)]
    {
        let database = Database::create(name, encoding, &format!("{comments}; {more}")).await;
        for url in [&database.direct, &database.pooled] {
            let source = open(url).await;
            let tables = source.schema().await.unwrap().tables;
            assert_eq!((tables.len(), tables[0].native.len(), tables[0].comment.as_deref()), (1, 2, comment));
            assert_eq!(read(&source, "SELECT v FROM t", &Basis::default()).await.unwrap(), "x");
            let error = read(&source, "SELECT bad FROM t", &Basis::default()).await.unwrap_err();
            assert!(error.message.contains("UTF-8"), "{error}");
        }
    }
}
