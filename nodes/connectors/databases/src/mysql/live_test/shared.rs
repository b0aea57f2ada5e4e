//! Several sub-queries on one snapshot, and on the table definitions of their plan.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::{DataType, Field, Int64Type, Schema},
};
use futures::{StreamExt, TryStreamExt};
use greylag_connectors_conformance::Subject;
use greylag_ports::edge::{Basis, Connector, ConnectorQuery, EdgeRows, HeldSnapshot};
use greylag_protocol::{ErrorCode, Result};
use mysql_async::prelude::Queryable;
use tokio_util::sync::CancellationToken;

use super::{Server, fixture};

const ALL: i64 = 10_000;
const TOTALS: usize = 300;

struct Bank {
    server: Server,
    connector: Arc<dyn Connector>,
}

impl Bank {
    /// Two tables with the same money in each.
    async fn open() -> Self {
        let server = fixture().await;
        for table in ["a", "b"] {
            let table = server.table(table);
            let rows: Vec<String> = (1..=50).map(|id| format!("({id}, 100)")).collect();
            let rows = rows.join(", ");
            server.run(&format!("CREATE TABLE {table} (id BIGINT PRIMARY KEY, money BIGINT NOT NULL)")).await;
            server.run(&format!("INSERT INTO {table} VALUES {rows}")).await;
        }
        let connector = server.open().await;
        Self { server, connector }
    }

    async fn take(&self) -> HeldSnapshot {
        self.connector.snapshot().await.unwrap().expect("the server holds snapshots")
    }

    async fn query(&self, sql: String, basis: Basis) -> Result<EdgeRows> {
        let query = ConnectorQuery {
            sql,
            schema: Arc::new(Schema::new(vec![Field::new("n", DataType::Int64, true)])),
            batch_rows: 1024,
            timeout: Duration::from_secs(60),
            cancel: CancellationToken::new(),
            label: String::new(),
        };
        self.connector.query_on(query, basis).await
    }

    async fn number(&self, sql: String, basis: Basis) -> Result<i64> {
        let batches: Vec<RecordBatch> = self.query(sql, basis).await?.rows.try_collect().await?;
        Ok(batches[0].column(0).as_primitive::<Int64Type>().value(0))
    }

    /// The money of both tables, read by two concurrent sub-queries.
    async fn total(&self, snapshot: Option<&HeldSnapshot>) -> i64 {
        let basis = || Basis { snapshot: snapshot.map(|held| held.shared.name.clone()), ..Basis::default() };
        let sql = |table| format!("SELECT CAST(SUM(money) AS SIGNED) AS n FROM {}", self.server.table(table));
        let (a, b) = tokio::join!(self.number(sql("a"), basis()), self.number(sql("b"), basis()));
        a.unwrap() + b.unwrap()
    }

    /// Waits until no other transaction is open on the tables, so that they can be changed.
    async fn nothing_is_open(&self) {
        let table = self.server.table("a");
        self.server.run(&format!("SET lock_wait_timeout = 10; ALTER TABLE {table} ADD COLUMN free INT")).await;
    }

    async fn definitions(&self) -> Vec<String> {
        let tables = self.connector.schema().await.unwrap().tables;
        let found: Vec<String> = tables.into_iter().map(|table| table.definition).collect();
        assert!(found.len() == 2 && found.iter().all(|definition| !definition.is_empty()), "{found:?}");
        found
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_while_money_moves_no_total_differs() {
    let bank = Bank::open().await;
    let stop = Arc::new(AtomicBool::new(false));
    let stopped = stop.clone();
    let mut client = bank.server.admin().await;
    let a = bank.server.table("a");
    let b = bank.server.table("b");
    let moving = tokio::spawn(async move {
        let mut sum = 7;
        while !stopped.load(Ordering::Relaxed) {
            let transfer =
                format!("BEGIN; UPDATE {a} SET money = money - {sum}; UPDATE {b} SET money = money + {sum}; COMMIT");
            client.query_drop(transfer).await.unwrap();
            sum = -sum;
        }
        client.disconnect().await.unwrap();
    });
    let mut moments = 0;
    while bank.total(None).await == ALL {
        moments += 1;
        assert!(moments < 100_000, "this test would not notice reads from different moments");
    }
    for _ in 0..TOTALS {
        let held = bank.take().await;
        assert_eq!(bank.total(Some(&held)).await, ALL);
    }
    stop.store(true, Ordering::Relaxed);
    moving.await.unwrap();
    bank.nothing_is_open().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_snapshots_survive_a_sub_query_that_is_given_up() {
    let bank = Bank::open().await;
    let a = bank.server.table("a");
    let b = bank.server.table("b");
    let held = bank.take().await;
    let basis = || Basis { snapshot: Some(held.shared.name.clone()), ..Basis::default() };
    bank.server.run(&format!("UPDATE {b} SET money = 0")).await;
    for read in [0, 1, 3] {
        let sql = format!("SELECT x.id AS n FROM {a} x, {a} y, {a} z, {a} u");
        let mut rows = bank.query(sql, basis()).await.unwrap().rows;
        for _ in 0..read {
            rows.next().await.unwrap().unwrap();
        }
        drop(rows);
        assert_eq!(bank.total(Some(&held)).await, ALL, "after {read} batches");
    }
    assert_eq!(bank.total(None).await, ALL / 2);
    // A released snapshot is reported as lost.
    let name = basis();
    drop(held);
    let error = bank.number(format!("SELECT COUNT(*) AS n FROM {a}"), name).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::SnapshotLost);
    bank.nothing_is_open().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_is_not_run_on_tables_that_have_changed_since() {
    let bank = Bank::open().await;
    let a = bank.server.table("a");
    let b = bank.server.table("b");
    let sql = || format!("SELECT COUNT(*) AS n FROM {a} WHERE id IN (SELECT id FROM {b})");
    let mut definitions = bank.definitions().await;
    let run = async |definitions: &Vec<String>| {
        bank.number(sql(), Basis { definitions: definitions.clone(), ..Basis::default() }).await
    };
    for change in [
        format!("ALTER TABLE {a} MODIFY money BIGINT NULL"),
        format!(
            "ALTER TABLE {a} ADD COLUMN name VARCHAR(9) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin, ADD UNIQUE (name)"
        ),
        format!("ALTER TABLE {a} MODIFY name VARCHAR(9) CHARACTER SET utf8mb4 COLLATE utf8mb4_general_ci"),
        format!("ALTER TABLE {a} DROP INDEX name"),
        format!("ALTER TABLE {b} DROP PRIMARY KEY"),
    ] {
        assert_eq!(run(&definitions).await.unwrap(), 50);
        // The connection must have released its locks, or this times out.
        bank.server.run(&format!("SET lock_wait_timeout = 10; {change}")).await;
        assert_eq!(run(&definitions).await.unwrap_err().code, ErrorCode::TablesChanged, "{change}");
        definitions = bank.definitions().await;
    }
    bank.server.run(&format!("INSERT INTO {b} VALUES (51, 1); ANALYZE TABLE {b}")).await;
    assert_eq!(run(&definitions).await.unwrap(), 50);
    assert_eq!(bank.definitions().await, definitions);
    bank.server.run(&format!("DROP TABLE {b}")).await;
    assert_eq!(run(&definitions).await.unwrap_err().code, ErrorCode::TablesChanged);
}
