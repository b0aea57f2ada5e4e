//! Behind PgBouncer in transaction mode, beside an application that uses the same account.

use std::time::Duration;

use arrow::datatypes::DataType;
use futures::future::join_all;
use greylag_ports::edge::Basis;
use greylag_protocol::{ErrorCode, messages::edge::Keyset};

use super::{
    admin,
    database::{Database, ask, open, plan_basis, read, read_variable, take_snapshot},
    failure, query, schema_of,
};

const SETUP: &str = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0); \
    CREATE VIEW untidy AS SELECT set_config('work_mem', '77MB', false)";
const COUNTER: &str = "SELECT n::text FROM public.t";
/// All that another client could leave on a server connection.
const STATE: &str = "SELECT name || '=' || setting FROM pg_settings WHERE setting <> reset_val \
    UNION ALL SELECT name FROM pg_prepared_statements \
    UNION ALL SELECT name FROM pg_cursors UNION ALL SELECT nullif(current_setting('app.tenant', true), '')";
/// PgBouncer's `default_pool_size`.
const POOL_SIZE: usize = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_application_writes_while_six_clients_read() {
    let database = Database::create("pooler_busy", "UTF8", SETUP).await;
    let application = admin(&database.pooled).await;
    let before = ask(&application, STATE).await;
    let ca = read_variable("GREYLAG_TEST_PGBOUNCER_CA");
    let source =
        open(&format!("{}options=-capp.tenant%3Da%20-cTimeZone%3DAsia/Tokyo&sslrootcert={ca}", database.pooled)).await;
    let basis = plan_basis(&source).await;
    let reading = join_all((0..6).map(|_| async {
        for _ in 0..20 {
            let sql = "SELECT current_setting('app.tenant') || current_setting('transaction_read_only')";
            assert_eq!(read(&source, sql, &basis).await.unwrap(), "aon");
            let (shared, _held) = take_snapshot(&source, &basis).await;
            let (one, other) = tokio::join!(read(&source, COUNTER, &shared), read(&source, COUNTER, &shared));
            assert_eq!(one.unwrap(), other.unwrap());
        }
    }));
    let writing = async {
        loop {
            assert_eq!(ask(&application, &format!("UPDATE t SET n = n + 1; {STATE}")).await, before);
        }
    };
    tokio::select! { _ = reading => {}, () = writing => {} }
    database.await_backends("state <> 'idle'", 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_server_connection_is_enough_and_is_left_as_it_was() {
    let database = Database::create("pooler_small", "UTF8", SETUP).await;
    let mut others = Vec::new();
    for _ in 1..POOL_SIZE {
        let client = admin(&database.pooled).await;
        ask(&client, "BEGIN").await;
        others.push(client);
    }
    let application = admin(&database.pooled).await;
    let state = format!("SELECT pg_backend_pid(); {STATE}");
    let before = ask(&application, &state).await;
    let source = open(&database.pooled).await;
    let basis = plan_basis(&source).await;
    let keyset = Some(Keyset { schema: "public".into(), table: "t".into(), after: None });
    for (keyset, is_shared) in [(None, false), (None, true), (keyset.clone(), false), (keyset, true)] {
        let basis = Basis { keyset, ..basis.clone() };
        let snapshot = if is_shared { Some(take_snapshot(&source, &basis).await) } else { None };
        let basis = snapshot.as_ref().map_or(&basis, |(shared, _)| shared);
        assert_eq!(read(&source, "SELECT * FROM untidy", basis).await.unwrap(), "77MB");
        for (sql, code) in [
            ("SELECT (1 / n)::text FROM t", ErrorCode::Execution),
            ("SELECT nothing FROM t", ErrorCode::SourceRefused),
            ("WITH x AS (DELETE FROM t) SELECT ''", ErrorCode::ReadOnly),
        ] {
            assert_eq!(read(&source, sql, basis).await.unwrap_err().code, code);
        }
        let pinging = async {
            database.await_backends("wait_event = 'PgSleep'", 1).await;
            source.ping().await.unwrap();
        };
        tokio::select! {
            ended = read(&source, "SELECT pg_sleep(600)::text", basis) => panic!("{ended:?}"),
            () = pinging => {}
        }
        assert_eq!(read(&source, COUNTER, basis).await.unwrap(), "0");
        drop(snapshot);
        assert_eq!(ask(&application, &state).await, before);
    }
    // A statement that gives up in the pooler's queue cancels nobody else's.
    ask(&application, "BEGIN").await;
    let queued = query(COUNTER, schema_of(&[DataType::Utf8]));
    queued.cancel.cancel();
    let (_, error) = tokio::join!(ask(&application, "SELECT pg_sleep(0.2); COMMIT"), failure(&source, queued));
    assert_eq!(error.code, ErrorCode::Cancelled);
    ask(&database.admin, "ALTER TABLE t ADD more int").await;
    assert_eq!(read(&source, COUNTER, &basis).await.unwrap_err().code, ErrorCode::TablesChanged);
    // That one is being cancelled. PgBouncer 1.18 would exit if this process ended first.
    while source.bounds()[0].used() > 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
