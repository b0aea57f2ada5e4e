//! Several sub-queries on one snapshot, which leave no transaction open.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::{DataType, Int64Type},
};
use futures::TryStreamExt;
use greylag_ports::edge::{Basis, EdgeRows, HeldSnapshot};
use greylag_protocol::{
    ErrorCode, Result,
    messages::edge::{AfterKey, Keyset},
};

use super::{Fixture, admin, connector, query, schema_of, url};

const SETUP: &str = "CREATE TABLE a (id int8 PRIMARY KEY, money int8); INSERT INTO a SELECT id, 100 FROM \
    generate_series(1, 50) id; CREATE TABLE b AS SELECT * FROM a; ALTER TABLE b ADD PRIMARY KEY (id)";
const ALL: i64 = 10_000;
const TOTALS: usize = 150;

impl Fixture {
    async fn take(&self) -> HeldSnapshot {
        self.connector.snapshot().await.unwrap().expect("PostgreSQL shares snapshots")
    }

    async fn number(&self, sql: &str, snapshot: Option<&HeldSnapshot>) -> Result<i64> {
        let basis = Basis { snapshot: snapshot.map(|held| held.shared.name.clone()), ..Basis::default() };
        let rows = self.connector.query_on(query(sql, schema_of(&[DataType::Int64])), basis).await?.rows;
        let batches: Vec<RecordBatch> = rows.try_collect().await?;
        Ok(batches[0].column(0).as_primitive::<Int64Type>().value(0))
    }

    /// The money of both tables, read by two sub-queries.
    async fn total(&self, snapshot: Option<&HeldSnapshot>) -> i64 {
        let sql = |table| format!("SELECT sum(money)::int8 FROM {}.{table}", self.schema);
        self.number(&sql("a"), snapshot).await.unwrap() + self.number(&sql("b"), snapshot).await.unwrap()
    }

    /// Waits until none of the connector's connections is in a transaction.
    async fn nothing_is_open(&self) {
        let sql =
            "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'greylag' AND state LIKE '%transaction%'";
        for _ in 0..500 {
            if self.admin.query_one(sql, &[]).await.unwrap().get::<_, i64>(0) == 0 {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("a transaction was left");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn while_money_moves_between_two_tables_no_total_differs() {
    let mut fixture = Fixture::with("shared_money", SETUP, &[("connections_max", "1")]).await;
    let stop = Arc::new(AtomicBool::new(false));
    let schema = fixture.schema.clone();
    let stopped = stop.clone();
    let moving = tokio::spawn(async move {
        let client = admin(&url()).await;
        while !stopped.load(Ordering::Relaxed) {
            let there = format!("UPDATE {schema}.a SET money = money - 7; UPDATE {schema}.b SET money = money + 7");
            let back = there.replace('-', "#").replace('+', "-").replace('#', "+");
            for transfer in [there, back] {
                client.batch_execute(&format!("BEGIN; {transfer}; COMMIT")).await.unwrap();
            }
        }
    });
    let mut moments = 0;
    while fixture.total(None).await == ALL {
        moments += 1;
        assert!(moments < 100_000, "this test would not notice reads from different moments");
    }
    let options = [("url", &*url()), ("connections_max", "4")];
    // Pinned snapshots, then exported ones.
    for source in [fixture.connector.clone(), connector(&options).await.unwrap()] {
        fixture.connector = source;
        for _ in 0..TOTALS {
            let held = fixture.take().await;
            assert_eq!(fixture.total(Some(&held)).await, ALL);
        }
    }
    stop.store(true, Ordering::Relaxed);
    moving.await.unwrap();
    fixture.nothing_is_open().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_number_of_snapshots_is_held_at_once_and_each_is_of_its_own_moment() {
    let fixture = Fixture::with("shared_many", SETUP, &[("connections_max", "4")]).await;
    let sql = format!("SELECT max(id) FROM {}.a", fixture.schema);
    let mut held = Vec::new();
    for id in 51..71 {
        fixture.admin.batch_execute(&format!("INSERT INTO a VALUES ({id}, 0)")).await.unwrap();
        held.push((id, fixture.take().await));
    }
    let names: BTreeSet<&str> = held.iter().map(|(_, held)| held.shared.name.as_str()).collect();
    assert_eq!(names.len(), held.len());
    // Released in the order of creation, so that the first snapshot of a shared transaction goes before the others.
    while !held.is_empty() {
        for (id, snapshot) in &held {
            assert_eq!(fixture.number(&sql, Some(snapshot)).await.unwrap(), *id);
        }
        held.drain(..held.len().min(5));
    }
    fixture.nothing_is_open().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_is_gone_is_told_and_the_connection_goes_on() {
    for connections_max in ["2", "4"] {
        let fixture = Fixture::with("shared_gone", SETUP, &[("connections_max", connections_max)]).await;
        let sql = format!("SELECT count(*) FROM {}.a", fixture.schema);
        let code = |result: Result<i64>| result.map_err(|error| error.code);
        let first = fixture.take().await;
        let end = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE application_name = 'greylag' \
        AND state = 'idle in transaction'";
        assert_eq!(fixture.admin.query_one(end, &[]).await.unwrap().get::<_, i64>(0), 1);
        fixture.nothing_is_open().await;
        assert_eq!(code(fixture.number(&sql, Some(&first)).await), Err(ErrorCode::SnapshotLost));
        assert_eq!(fixture.number(&sql, None).await.unwrap(), 50);
        let second = fixture.take().await;
        assert_eq!(fixture.number(&sql, Some(&second)).await.unwrap(), 50);
        drop((first, second));
        fixture.nothing_is_open().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_a_snapshot_a_key_is_gone_on_after_whatever_has_been_written_since() {
    let fixture = Fixture::new("shared_keyed", SETUP).await;
    let held = fixture.take().await;
    let open = async |after: Option<&String>| {
        let sql = |more: &str| format!("SELECT id FROM {}.a {more} ORDER BY id", fixture.schema);
        let after = after.map(|name| AfterKey { sql: sql("WHERE id > 40"), snapshot: name.clone() });
        let keyset = Some(Keyset { schema: fixture.schema.clone(), table: "a".into(), after });
        let basis = Basis { keyset, snapshot: Some(held.shared.name.clone()), ..Basis::default() };
        let EdgeRows { rows, snapshot, after_key } =
            fixture.connector.query_on(query(&sql(""), schema_of(&[DataType::Int64])), basis).await.unwrap();
        let batches: Vec<RecordBatch> = rows.try_collect().await.unwrap();
        (batches.iter().map(RecordBatch::num_rows).sum::<usize>(), snapshot.unwrap(), after_key)
    };
    let (rows, name, _) = open(None).await;
    assert_eq!(rows, 50);
    fixture.admin.batch_execute("DELETE FROM a WHERE id > 10; INSERT INTO b VALUES (99, 0)").await.unwrap();
    assert_eq!(open(Some(&name)).await, (10, name.clone(), true));
    // A truncated table looks empty in older snapshots, so it must be reported as changed.
    fixture.admin.batch_execute("TRUNCATE a").await.unwrap();
    let (_, other, after_key) = open(Some(&name)).await;
    assert!(other != name && !after_key);
    drop(held);
    fixture.nothing_is_open().await;
}
