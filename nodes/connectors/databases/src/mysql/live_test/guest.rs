//! The connector beside other users of the server: transactions, locks, settings and the number of connections.

use std::time::Duration;

use futures::StreamExt;
use greylag_connectors_conformance::{
    Subject,
    text::{find_table, read_table, read_with, select_all},
};
use greylag_ports::edge::{Basis, Connector};
use greylag_protocol::{ErrorCode, SourceName, state::SourceSpec};
use mysql_async::{Conn, prelude::Queryable};

use super::{MySqlConnector, fixture, open_with};

/// A view `series` of the numbers 0 to 19,999.
const SERIES: &str = "CREATE TABLE ten (n INT); INSERT INTO ten VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9); \
    CREATE VIEW series AS SELECT a.n + 10 * b.n + 100 * c.n + 1000 * d.n + 10000 * e.n AS n \
    FROM ten a, ten b, ten c, ten d, ten e WHERE e.n < 2";

async fn wait_until(root: &mut Conn, condition: &str) {
    while root.query_first(condition).await.unwrap() != Some(true) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn without_autocommit_rows_are_new_and_nothing_stays_locked() {
    let server = fixture().await;
    let mut root = server.set_up("CREATE TABLE t (x INT); CREATE VIEW n AS SELECT count(*) AS n FROM t").await;
    let url = format!("{}?init-command=SET autocommit = 0, completion_type = 'CHAIN'", server.url);
    let connector = open_with(&url, &[("schemas", &server.database), ("connections_max", "1")]).await.unwrap();
    let view = find_table(&*connector, "n").await;
    for count in 0..3 {
        assert_eq!(read_with(&*connector, &view).await.unwrap(), count.to_string());
        connector.ping().await.unwrap();
        let change =
            format!("SET lock_wait_timeout = 60; INSERT INTO t (x) VALUES (1); ALTER TABLE t ADD y{count} INT");
        root.query_drop(change).await.unwrap();
    }
}

#[tokio::test]
async fn views_see_the_accounts_settings_and_none_stays_changed() {
    const STATE: &str = "SHOW SESSION VARIABLES WHERE Variable_name <> 'timestamp' AND Variable_name NOT LIKE 'rand%' \
        AND Variable_name NOT IN ('statement_id', 'warning_count')";
    let server = fixture().await;
    let tables = "CREATE TABLE t (ts TIMESTAMP NULL, u INT UNSIGNED, w TEXT); SET time_zone = '+00:00', sql_mode = ''; \
        INSERT INTO t VALUES ('2024-03-01 23:30', 1, '雁'), (NULL, 2, 'a'); \
        CREATE VIEW v AS SELECT DATE(ts) AS d, CONCAT(u / 3) AS third, CONCAT(u - 2) AS less, w FROM t GROUP BY u";
    server.set_up(tables).await;
    let own = "SET NAMES latin1, time_zone = '+01:00', sql_mode = 'ANSI_QUOTES,NO_UNSIGNED_SUBTRACTION', \
        div_precision_increment = 6, sql_select_limit = 1, sql_auto_is_null = 1";
    let url = format!("{}?init-command={own}", server.url);
    let options = [("url", &*url), ("schemas", &server.database), ("connections_max", "1")];
    let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let name = SourceName::new("shop").unwrap();
    let spec = SourceSpec { name, kind: "mysql".into(), options, labels: [].into(), replicas: 1 };
    let connector = MySqlConnector::new(&spec, &spec.options).unwrap();
    let read_state = async || {
        let (lease, mut session) = connector.session().await.unwrap();
        assert_eq!(session.conn.query_first("SELECT @@sql_select_limit").await.unwrap(), Some(1));
        session.run("SET sql_select_limit = DEFAULT").await.unwrap();
        let state: Vec<(String, Option<String>)> = session.conn.query(STATE).await.unwrap();
        let counters = "SHOW SESSION STATUS WHERE Variable_name IN ('Com_stmt_prepare', 'Com_stmt_close')";
        let counters: Vec<(String, u64)> = session.conn.query(counters).await.unwrap();
        assert_eq!(counters[0].1, counters[1].1);
        session.run("SET sql_select_limit = 1").await.unwrap();
        session.release(lease).await;
        state
    };
    let before = read_state().await;
    assert_eq!(read_table(&connector, "v").await.unwrap(), "2024-03-02, 0.333333, -1, 雁; NULL, 0.666667, 0, a");
    assert_eq!(read_table(&connector, "t").await.unwrap(), "2024-03-01T23:30:00Z, 1, 雁; NULL, 2, a");
    drop(connector.snapshot().await.unwrap());
    let changed: Vec<_> = read_state().await.into_iter().filter(|variable| !before.contains(variable)).collect();
    assert_eq!(changed, []);
}

#[tokio::test]
async fn a_function_in_a_view_cannot_write() {
    let server = fixture().await;
    let tables = "CREATE TABLE log (x INT) ENGINE = MyISAM; \
        CREATE FUNCTION f() RETURNS INT DETERMINISTIC BEGIN INSERT INTO log VALUES (1); RETURN 1; END; \
        CREATE VIEW v AS SELECT f() AS x";
    server.set_up(tables).await;
    let connector = server.open().await;
    let mut query = select_all(&find_table(&*connector, "log").await);
    query.sql = format!("SELECT x FROM {}", server.table("v"));
    assert_eq!(connector.query(query).await.err().unwrap().code, ErrorCode::ReadOnly);
    assert_eq!(read_table(&*connector, "log").await.unwrap(), "");
}

#[tokio::test]
async fn views_and_tables_without_transactions_are_volatile() {
    let server = fixture().await;
    let tables = "CREATE TABLE log (x INT) ENGINE = MyISAM; CREATE TABLE t (x INT) ENGINE = InnoDB; \
        CREATE VIEW v AS SELECT x FROM t";
    server.set_up(tables).await;
    let connector = server.open().await;
    for (name, is_volatile) in [("log", true), ("t", false), ("v", true)] {
        assert_eq!(find_table(&*connector, name).await.columns.is_volatile(), is_volatile, "{name}");
    }
}

#[tokio::test]
async fn large_tables_have_ranges_unless_they_are_locked() {
    let server = fixture().await;
    let mut root = server.set_up(SERIES).await;
    let unused = if root.query_first("SELECT VERSION() LIKE '%MariaDB%'").await.unwrap().unwrap() {
        "IGNORED"
    } else {
        "INVISIBLE"
    };
    for (name, rows) in [("busy", 20_000), ("large", 20_000), ("small", 1)] {
        let create = format!(
            "CREATE TABLE {name} (id INT UNSIGNED PRIMARY KEY, day DATE, plain INT, old INT, KEY (day), KEY (old) {unused}); \
             INSERT INTO {name} SELECT n + 7, DATE '2024-01-02' + INTERVAL n DAY, n, n FROM series WHERE n < {rows}; \
             ANALYZE TABLE {name}"
        );
        root.query_drop(create).await.unwrap();
    }
    root.query_drop("LOCK TABLES busy WRITE").await.unwrap();
    let url = format!("{}?init-command=SET lock_wait_timeout = 1", server.url);
    let impatient = open_with(&url, &[("schemas", &server.database)]).await.unwrap();
    let tables = server.open().await.schema().await.unwrap().tables;
    let table = |name: &str| tables.iter().find(|table| table.name == name).unwrap();
    let ranges = |name| table(name).native.iter().map(|column| column.range).collect::<Vec<_>>();
    assert_eq!(ranges("large"), [Some((7, 20_006)), Some((19_724, 39_723)), None, None]);
    assert_eq!((ranges("small"), ranges("busy")), (vec![None; 4], vec![None; 4]));
    assert_eq!(read_with(&*impatient, table("small")).await.unwrap(), "7, 2024-01-02, 0, 0");
    let error = read_with(&*impatient, table("busy")).await.unwrap_err();
    assert!(error.code == ErrorCode::SourceRefused && error.message.contains("locked"), "{error}");
    root.query_drop("UNLOCK TABLES").await.unwrap();
    read_with(&*impatient, table("busy")).await.unwrap();
}

#[tokio::test]
async fn one_connection_serves_snapshots_and_pings() {
    let server = fixture().await;
    let mut root = server.set_up(SERIES).await;
    for connections_max in ["1", "2"] {
        wait_until(&mut root, "SELECT count(*) = 0 FROM information_schema.PROCESSLIST WHERE USER = 'single'").await;
        let url = server.create_account("single", "WITH MAX_USER_CONNECTIONS 1").await;
        let connector = open_with(&url, &[("connections_max", connections_max)]).await.unwrap();
        let mut query = select_all(&find_table(&*connector, "ten").await);
        query.batch_rows = 1;
        let held = connector.snapshot().await.unwrap().unwrap();
        connector.ping().await.unwrap();
        // Each result is abandoned, and no connection is left for `KILL`.
        for _ in 0..3 {
            let basis = Basis { snapshot: Some(held.shared.name.clone()), ..Basis::default() };
            connector.query_on(query.clone(), basis).await.unwrap().rows.next().await.unwrap().unwrap();
        }
    }
}

#[tokio::test]
async fn a_statement_on_the_only_connection_is_killed() {
    const RUNNING: &str = "FROM information_schema.PROCESSLIST WHERE USER = 'killer' AND INFO LIKE '%max(%'";
    let server = fixture().await;
    let mut root = server.set_up(SERIES).await;
    let connector = open_with(&server.create_account("killer", "").await, &[("connections_max", "1")]).await.unwrap();
    let ten = find_table(&*connector, "ten").await;
    let mut query = select_all(&ten);
    query.sql = "SELECT max(a.n + b.n + c.n) FROM series a, series b, series c".into();
    query.timeout = Duration::from_secs(200);
    let has_begun = format!("SELECT count(*) = 1 {RUNNING} AND COMMAND <> 'Prepare'");
    tokio::select! {
        _ = async { connector.query(query).await.unwrap().next().await } => panic!("the statement has ended"),
        () = wait_until(&mut root, &has_begun) => {}
    }
    wait_until(&mut root, &format!("SELECT count(*) = 0 {RUNNING}")).await;
    read_with(&*connector, &ten).await.unwrap();
}
