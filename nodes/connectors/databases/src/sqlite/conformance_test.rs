//! Runs the conformance suite against SQLite.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use arrow::{
    array::{Array, AsArray},
    datatypes::{DataType, Field, Float64Type, Int64Type, TimeUnit},
    util::display::array_value_to_string,
};
use async_trait::async_trait;
use greylag_connectors_conformance::{Fixture, Loss, Subject, conformance};
use greylag_macros::outline_futures;
use greylag_ports::edge::Connector;
use greylag_protocol::{SourceName, state::SourceSpec};
use rusqlite::{Connection, types::Value};
use tempfile::TempDir;

use super::SqliteConnector;

/// A temporary database file for one test.
pub(super) struct File {
    _dir: TempDir,
    pub(super) path: PathBuf,
    opened: std::sync::Mutex<Option<Arc<SqliteConnector>>>,
}

impl File {
    /// An empty file, whose encoding is not decided yet.
    pub(super) fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let path = dir.path().join("shop.sqlite");
        std::fs::write(&path, "").unwrap();
        Self { _dir: dir, path, opened: std::sync::Mutex::default() }
    }

    /// Creates a file and runs these statements in it.
    pub(super) fn with(sql: &str) -> Self {
        let file = Self::new();
        file.write(sql);
        file
    }

    pub(super) fn write(&self, sql: &str) {
        Connection::open(&self.path).unwrap().execute_batch(sql).unwrap();
    }

    pub(super) fn spec(&self, options: &[(&str, &str)]) -> SourceSpec {
        spec(&[&[("path", self.path.to_str().unwrap())], options].concat())
    }

    pub(super) async fn connect(&self, options: &[(&str, &str)]) -> Arc<SqliteConnector> {
        let spec = self.spec(options);
        Arc::new(SqliteConnector::connect(&spec, spec.options.clone()).await.unwrap())
    }
}

pub(super) fn spec(options: &[(&str, &str)]) -> SourceSpec {
    SourceSpec {
        name: SourceName::new("shop").unwrap(),
        kind: "sqlite".into(),
        options: options.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        labels: BTreeMap::new(),
        replicas: 1,
    }
}

/// A table expression with the numbers from 1.
pub(super) fn series(last: u32) -> String {
    format!(
        "(WITH RECURSIVE s(value) AS (SELECT 1 UNION ALL SELECT value + 1 FROM s WHERE value < {last}) SELECT * FROM s)"
    )
}

async fn fixture() -> File {
    File::new()
}

conformance!(fixture);

#[async_trait]
#[outline_futures]
impl Subject for File {
    fn kind(&self) -> &'static str {
        "sqlite"
    }

    async fn load(&self, fixture: Fixture) {
        let mut connection = Connection::open(&self.path).unwrap();
        let columns: Vec<String> = fixture.schema().fields().iter().enumerate().map(|(at, f)| column(at, f)).collect();
        let transaction = connection.transaction().unwrap();
        transaction.execute_batch(&format!("CREATE TABLE {} ({})", fixture.name(), columns.join(", "))).unwrap();
        let marks = vec!["?"; columns.len()].join(", ");
        let mut insert = transaction.prepare(&format!("INSERT INTO {} VALUES ({marks})", fixture.name())).unwrap();
        for batch in fixture.batches() {
            for row in 0..batch.num_rows() {
                insert.execute(rusqlite::params_from_iter(batch.columns().iter().map(|c| stored(c, row)))).unwrap();
            }
        }
        drop(insert);
        transaction.commit().unwrap();
    }

    async fn open(&self) -> Arc<dyn Connector> {
        let connector = self.connect(&[]).await;
        *self.opened.lock().unwrap() = Some(connector.clone());
        connector
    }

    fn misfits(&self) -> Vec<(String, Field)> {
        let field = |name: &str, data_type| Field::new(name, data_type, true);
        let moment = DataType::Timestamp(TimeUnit::Microsecond, None);
        vec![
            ("SELECT 4242.5 AS whole".into(), field("whole", DataType::Int64)),
            ("SELECT 'x4242' AS whole".into(), field("whole", DataType::Int64)),
            ("SELECT 424242424242 AS small".into(), field("small", DataType::Int32)),
            ("SELECT 4242424242424242424 AS real".into(), field("real", DataType::Float64)),
            ("SELECT 4242 AS flag".into(), field("flag", DataType::Boolean)),
            ("SELECT '4242-4-2' AS day".into(), field("day", DataType::Date32)),
            ("SELECT '4242-04-02 25:00:00' AS moment".into(), field("moment", moment)),
            ("SELECT 42424242424242.5 AS amount".into(), field("amount", DataType::Decimal128(15, 2))),
            ("SELECT x'4242ff' AS words".into(), field("words", DataType::Utf8)),
            ("SELECT CAST(x'4242ff' AS TEXT) AS words".into(), field("words", DataType::Utf8)),
            ("SELECT NULL AS id".into(), Field::new("id", DataType::Int64, false)),
        ]
    }

    fn endless(&self) -> String {
        "SELECT count(*) AS n FROM main.many a, main.many b WHERE a.words || b.words = 'x'".into()
    }

    fn huge(&self, bytes: usize) -> String {
        format!("SELECT replace(hex(zeroblob({})), '00', 'xx') AS words", bytes / 2)
    }

    fn writes(&self) -> Vec<String> {
        [
            "INSERT INTO main.everything (id) VALUES (99)",
            "UPDATE main.everything SET id = id + 1 RETURNING id",
            "DELETE FROM main.everything RETURNING id",
            "CREATE TABLE other (id INTEGER)",
            "CREATE TEMP TABLE other AS SELECT 1 AS id",
            "DROP TABLE main.everything",
            "ATTACH ':memory:' AS other",
            "VACUUM INTO '/tmp/greylag-must-not-be'",
            "PRAGMA query_only = OFF",
            "PRAGMA user_version",
            "BEGIN",
            "SELECT 1 AS id; DELETE FROM main.everything",
            "SELECT load_extension('x') AS id",
            "SELECT user_version AS id FROM pragma_user_version",
            "SELECT rootpage AS id FROM main.sqlite_schema",
            "EXPLAIN SELECT 1 AS id",
            "",
        ]
        .map(String::from)
        .to_vec()
    }

    async fn running(&self) -> usize {
        self.opened.lock().unwrap().as_ref().map_or(0, |connector| connector.source.pool.busy())
    }

    async fn lose(&self) -> Loss {
        std::fs::remove_file(&self.path).unwrap();
        Loss::Next
    }
}

fn column(at: usize, field: &Field) -> String {
    let declared = match field.data_type() {
        DataType::Int64 if at == 0 => "INTEGER PRIMARY KEY",
        DataType::Int64 => "BIGINT",
        DataType::Boolean => "BOOLEAN",
        DataType::Float64 => "DOUBLE PRECISION",
        DataType::Decimal128(15, 2) => "DECIMAL(15,2)",
        DataType::Date32 => "DATE",
        DataType::Timestamp(..) => "TIMESTAMP",
        DataType::Utf8 => "TEXT",
        DataType::Binary => "BLOB",
        other => panic!("{other}"),
    };
    format!("\"{}\" {declared}", field.name())
}

fn stored(array: &dyn Array, row: usize) -> Value {
    if array.is_null(row) {
        return Value::Null;
    }
    match array.data_type() {
        DataType::Int64 => Value::Integer(array.as_primitive::<Int64Type>().value(row)),
        DataType::Boolean => Value::Integer(array.as_boolean().value(row).into()),
        DataType::Float64 => Value::Real(array.as_primitive::<Float64Type>().value(row)),
        DataType::Binary => Value::Blob(array.as_binary::<i32>().value(row).to_vec()),
        _ => Value::Text(array_value_to_string(array, row).unwrap()),
    }
}
