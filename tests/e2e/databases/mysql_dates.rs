//! MySQL's dates in a session with daylight saving time: what the server computes agrees with the values that are read.

use greylag_node::{
    cli::Connection,
    demo::{Databases, DemoMesh, Placed, texts},
};
use greylag_protocol::{SourceName, state::SourceSpec};
use greylag_tests::binary;

use super::{run_mariadb, url};

/// The zone has Berlin's changes of 2021. Rows 2 to 4 lie in the repeated hour, 6 and 7 around the skipped one.
const SETUP: &str = "INSERT IGNORE INTO mysql.time_zone VALUES (9001, 'N');
    INSERT IGNORE INTO mysql.time_zone_name VALUES ('Test/Berlin', 9001);
    INSERT IGNORE INTO mysql.time_zone_transition_type VALUES (9001, 0, 3600, 0, 'CET'), (9001, 1, 7200, 1, 'CEST');
    INSERT IGNORE INTO mysql.time_zone_transition VALUES (9001, 1616893200, 1), (9001, 1635642000, 0);
    DROP DATABASE IF EXISTS greylag_test_dates; CREATE DATABASE greylag_test_dates; USE greylag_test_dates;
    SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00';
    CREATE TABLE keyed (id INT PRIMARY KEY, d DATE NOT NULL, n DATETIME, ts TIMESTAMP NULL, KEY (d), KEY (n), KEY (ts));
    INSERT INTO keyed VALUES (1, 0, 0, 0), (2, '2021-02-31', '2021-10-31 00:30', '2021-10-31 00:30'),
        (3, '2021-00-10', '2022-01-00', '2021-10-31 01:30'), (4, '2021-10-31', '2021-04-31', '2021-10-31 01:10'),
        (5, '2020-02-29', NULL, NULL), (6, '2021-10-31', '2021-03-28 02:30', '2021-03-28 00:59:59'),
        (7, '2022-02-30', 0, '2021-03-28 01:00'), (8, 0, NULL, '2021-09-29 23:30');
    CREATE TABLE plain AS SELECT * FROM keyed; ALTER TABLE plain MODIFY ts TIMESTAMP(3) NULL; ANALYZE TABLE keyed;
    CREATE VIEW days AS SELECT id, DATE(ts) AS day, ts FROM keyed;";
/// The same rows as Greylag must see them.
const EXPECTED: &str = "(SELECT id, d::date AS d, n::timestamp AS n, ts::timestamptz AS ts FROM (VALUES
    (1, NULL, NULL, NULL), (2, NULL, '2021-10-31 00:30:00', '2021-10-31 00:30:00'), (3, NULL, NULL, '2021-10-31 01:30:00'),
    (4, '2021-10-31', NULL, '2021-10-31 01:10:00'), (5, '2020-02-29', NULL, NULL),
    (6, '2021-10-31', '2021-03-28 02:30:00', '2021-03-28 00:59:59'), (7, NULL, NULL, '2021-03-28 01:00:00'),
    (8, NULL, NULL, '2021-09-29 23:30:00')) v (id, d, n, ts))";
/// Statements about a table `$t` and its column `$c`, and what the sub-query must contain.
const STATEMENTS: [(&str, &str); 14] = [
    ("SELECT id, $c FROM $t t", ""),
    ("SELECT id FROM $t t WHERE $c IS NULL", "WHERE"),
    ("SELECT id FROM $t t WHERE $c IS NOT NULL", "WHERE"),
    ("SELECT id FROM $t t WHERE $c <= '2021-09-30' OR id = 5", "WHERE"),
    ("SELECT id FROM $t t WHERE $c NOT BETWEEN '2021-01-01' AND '2021-09-30'", "WHERE"),
    ("SELECT id FROM $t t WHERE $c > '1960-01-01' AND $c < '2100-01-01'", "WHERE"),
    ("SELECT id FROM $t t WHERE $c NOT IN ('2021-10-31', '2001-01-01', '2002-01-01', '2003-01-01')", "WHERE"),
    ("SELECT min($c) a, max($c) b FROM $t t", "`a2`"),
    ("SELECT count($c) a, count(DISTINCT $c) b, min($c) c FROM $t t", "count("),
    (
        "SELECT $c, count(*) FROM $t t GROUP BY $c HAVING count(*) > 1 OR $c > '2021-06-01' ORDER BY $c DESC LIMIT 3",
        "GROUP",
    ),
    ("SELECT id, $c FROM $t t ORDER BY $c, id LIMIT 5", "LIMIT"),
    ("SELECT id FROM $t t ORDER BY $c NULLS FIRST, id LIMIT 1", "LIMIT"),
    ("SELECT id FROM $t t WHERE $c IN (SELECT $c FROM $t u WHERE id IN (1, 3, 6))", ""),
    ("SELECT t.id, u.$c FROM $t t JOIN $t u ON t.id = u.id AND t.$c = u.$c", ""),
];

/// The rows as text, sorted. Instants are in UTC, without their zone.
async fn read_rows(connection: &Connection, sql: &str) -> anyhow::Result<Vec<String>> {
    let mut rows = Vec::new();
    for batch in connection.query(sql).await.map_err(|error| anyhow::anyhow!("{sql}: {error}"))? {
        for row in 0..batch.num_rows() {
            let cells = batch.columns().iter().map(|column| arrow::util::display::array_value_to_string(column, row));
            rows.push(cells.collect::<Result<Vec<_>, _>>()?.join(", ").replace('Z', ""));
        }
    }
    rows.sort();
    Ok(rows)
}

async fn check_statement(connection: &Connection, statement: &str, pushed: &str) -> anyhow::Result<()> {
    let expected = read_rows(connection, &statement.replace("$t", EXPECTED)).await?;
    for table in ["keyed", "plain"] {
        let sql = statement.replace("$t", table);
        let explained = texts(&connection.query(&format!("EXPLAIN VERBOSE {sql}")).await?, 1)?;
        let sent: String = explained.into_iter().filter(|text| text.starts_with("SELECT")).collect();
        assert!(sent.contains(pushed), "{sql}: {sent}");
        assert_eq!(read_rows(connection, &sql).await?, expected, "{sql}: {sent}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn zero_dates_are_null_and_timestamps_are_instants() -> anyhow::Result<()> {
    run_mariadb(&url("GREYLAG_TEST_MYSQL_ADMIN_URL")?, SETUP)?;
    let own = "SET time_zone = 'Test/Berlin', sql_mode = 'TRADITIONAL,ONLY_FULL_GROUP_BY,ANSI_QUOTES'";
    let mysql = Some(format!("{}_dates?init-command={own}", url("GREYLAG_TEST_MYSQL_URL")?));
    let dir = tempfile::tempdir()?;
    let (mut mesh, _) = DemoMesh::start_of(dir.path(), 1, &Databases { postgres: None, mysql }, &binary()).await?;
    let options = [("url".to_owned(), "env:DEMO_MYSQL_URL".to_owned())].into();
    let spec =
        SourceSpec { name: SourceName::new("my")?, kind: "mysql".into(), options, labels: [].into(), replicas: 1 };
    mesh.apply(&[Placed { spec, tables: vec!["keyed"] }]).await?;
    let connection = mesh.connection(0).await?;
    let day = read_rows(&connection, "SELECT day, ts FROM days WHERE id = 8").await?;
    assert_eq!(day, ["2021-09-30, 2021-09-29T23:30:00"]);
    for (statement, pushed) in STATEMENTS {
        for column in ["d", "n", "ts"] {
            check_statement(&connection, &statement.replace("$c", column), pushed).await?;
        }
    }
    let instants =
        ["'2021-10-31 00:30:00Z'", "'2021-10-31 02:10:00+01'", "'2021-10-31 01:30:00.5'", "'2021-03-28 01:00:00'"];
    let comparisons = instants.iter().flat_map(|instant| ["<", "<=", "=", ">"].map(|op| format!("{op} {instant}")));
    let others =
        ["< now() - interval '1 day'", "> date '2021-09-30'", "> timestamp '2021-10-31 01:00:00'"].map(String::from);
    for comparison in comparisons.chain(others).chain([format!("IN ({})", instants.join(", "))]) {
        // The bare column is compared with a constant, which an index can answer.
        check_statement(&connection, &format!("SELECT id FROM $t t WHERE ts {comparison}"), "= FROM_UNIXTIME(").await?;
    }
    Ok(())
}
