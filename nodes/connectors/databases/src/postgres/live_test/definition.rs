//! A sub-query runs only if its tables still have the definitions of its plan.

use arrow::datatypes::DataType;
use futures::TryStreamExt;
use greylag_ports::edge::Basis;
use greylag_protocol::{ErrorCode, Result};

use super::{Fixture, query, schema_of};

const SETUP: &str = "CREATE TABLE t (id int8 PRIMARY KEY, name text COLLATE \"C\" NOT NULL, size numeric(6,2), \
    code int4 NOT NULL, CONSTRAINT t_code UNIQUE (code)); \
    INSERT INTO t SELECT n, 'x', 1, n FROM generate_series(1, 9) n; \
    CREATE TABLE parts (id int8 PRIMARY KEY) PARTITION BY RANGE (id); \
    CREATE TABLE part PARTITION OF parts FOR VALUES FROM (0) TO (100)";

impl Fixture {
    async fn definitions(&self) -> Vec<String> {
        let tables = self.connector.schema().await.unwrap().tables;
        let found: Vec<String> = tables.into_iter().map(|table| table.definition).collect();
        assert!(found.len() == 3 && found.iter().all(|definition| !definition.is_empty()), "{found:?}");
        found
    }

    async fn run_on(&self, sql: &str, definitions: &[String], snapshot: Option<String>) -> Result<usize> {
        let basis = Basis { definitions: definitions.to_vec(), snapshot, ..Basis::default() };
        let rows = self.connector.query_on(query(sql, schema_of(&[DataType::Int64])), basis).await?.rows;
        Ok(rows.try_collect::<Vec<_>>().await?.iter().map(|batch| batch.num_rows()).sum())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_is_not_run_on_tables_that_have_changed_since() {
    let fixture = Fixture::with("definition", SETUP, &[("connections_max", "1")]).await;
    let sql = format!("SELECT id FROM {0}.t WHERE id NOT IN (SELECT id FROM {0}.parts)", fixture.schema);
    let mut known = fixture.definitions().await;
    for change in [
        "ALTER TABLE t ALTER name DROP NOT NULL",
        "ALTER TABLE t DROP CONSTRAINT t_code",
        "ALTER TABLE t DROP CONSTRAINT t_pkey",
        "ALTER TABLE t ALTER name TYPE text COLLATE \"POSIX\"",
        "ALTER TABLE t ALTER size TYPE numeric(9,4)",
        "ALTER TABLE t DROP size; ALTER TABLE t ADD size text",
        "ALTER TABLE parts DROP CONSTRAINT parts_pkey",
        "DROP TABLE t; CREATE TABLE t AS SELECT n::int8 AS id FROM generate_series(1, 9) n",
        // The server refuses the sub-query itself; the error reports the changed table.
        "ALTER TABLE t RENAME id TO number",
    ] {
        assert_eq!(fixture.run_on(&sql, &known, None).await.unwrap(), 9);
        fixture.admin.batch_execute(change).await.unwrap();
        for _ in 0..2 {
            let error = fixture.run_on(&sql, &known, None).await.unwrap_err();
            assert_eq!(error.code, ErrorCode::TablesChanged, "{change}: {error}");
        }
        known = fixture.definitions().await;
    }
    let error = fixture.run_on(&sql, &known, None).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::SourceRefused, "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_only_changes_rows_is_no_change() {
    let fixture = Fixture::with("definition_same", SETUP, &[("connections_max", "2")]).await;
    let sql = format!("SELECT id FROM {}.t", fixture.schema);
    let known = fixture.definitions().await;
    for work in [
        "UPDATE t SET size = 2",
        "ANALYZE t",
        "VACUUM FREEZE t",
        "VACUUM FULL t",
        "TRUNCATE t",
        "INSERT INTO t VALUES (1, 'x', 1, 1)",
    ] {
        fixture.admin.batch_execute(work).await.unwrap();
        fixture.run_on(&sql, &known, None).await.unwrap_or_else(|error| panic!("{work}: {error}"));
    }
    assert_eq!(fixture.definitions().await, known);
}

/// A change in progress blocks the sub-query, which must then see the new definition.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_under_way_is_waited_for_and_noticed() {
    let fixture = Fixture::with("definition_wait", SETUP, &[("connections_max", "2")]).await;
    let sql = format!("SELECT id FROM {}.t", fixture.schema);
    let known = fixture.definitions().await;
    fixture.admin.batch_execute("BEGIN; ALTER TABLE t ALTER name DROP NOT NULL").await.unwrap();
    let waits = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'greylag' AND wait_event_type = 'Lock'";
    let (ran, ()) = tokio::join!(fixture.run_on(&sql, &known, None), async {
        while fixture.admin.query_one(waits, &[]).await.unwrap().get::<_, i64>(0) == 0 {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        fixture.admin.batch_execute("COMMIT").await.unwrap();
    });
    assert_eq!(ran.unwrap_err().code, ErrorCode::TablesChanged);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_that_was_rewritten_under_a_snapshot_is_not_taken_for_empty() {
    let fixture = Fixture::with("definition_snapshot", SETUP, &[("connections_max", "2")]).await;
    fixture.admin.batch_execute("INSERT INTO parts VALUES (1)").await.unwrap();
    let known = fixture.definitions().await;
    for table in ["t", "parts"] {
        let sql = format!("SELECT id FROM {}.{table}", fixture.schema);
        let held = fixture.connector.snapshot().await.unwrap().unwrap();
        let name = || Some(held.shared.name.clone());
        assert!(fixture.run_on(&sql, &known, name()).await.unwrap() > 0);
        fixture.admin.batch_execute(&format!("TRUNCATE {table}")).await.unwrap();
        assert_eq!(fixture.run_on(&sql, &known, name()).await.unwrap_err().code, ErrorCode::SnapshotLost);
        assert_eq!(fixture.run_on(&sql, &known, None).await.unwrap(), 0);
    }
}
