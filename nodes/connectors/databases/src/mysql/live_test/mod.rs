//! Runs the conformance suite against a real server at `GREYLAG_TEST_MYSQL_URL` (see `tests/databases`). Each test has
//! its own database. nextest's default profile skips these tests; without the variable they fail.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod accounts;
mod guest;
mod shared;
mod types;

use std::{collections::BTreeMap, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    compute::cast,
    datatypes::{DataType, Field, Float64Type, Int64Type, Schema, TimeUnit},
    util::display::array_value_to_string,
};
use async_trait::async_trait;
use greylag_connectors_conformance::{Fixture, LABEL, Loss, Subject, conformance};
use greylag_macros::outline_futures;
use greylag_ports::edge::Connector;
use greylag_protocol::{SourceName, state::SourceSpec};
use mysql_async::{Conn, Opts, Value, prelude::Queryable};

use super::MySqlConnector;

/// Database with the one large table. All tests share it, each through its own view.
const SHARED: &str = "greylag_test_conformance";
/// Seconds that a test waits while another creates it.
const SHARE_SECS: u32 = 120;

struct Server {
    url: String,
    database: String,
}

async fn fixture() -> Server {
    let url = std::env::var("GREYLAG_TEST_MYSQL_URL").expect("start a server with `tests/databases start DIR`");
    let name = std::thread::current().name().unwrap().rsplit("::").next().unwrap().to_owned();
    // A database's name has at most 64 characters.
    let database = format!("greylag_test_{name}").chars().take(64).collect::<String>();
    let server = Server { url, database };
    let fresh = format!("DROP DATABASE IF EXISTS `{0}`; CREATE DATABASE `{0}`", server.database);
    server.run(&fresh).await;
    server
}

conformance!(fixture);

async fn open_with(url: &str, options: &[(&str, &str)]) -> greylag_protocol::Result<Arc<dyn Connector>> {
    let options: BTreeMap<_, _> =
        [("url", url)].iter().chain(options).map(|(k, v)| (k.to_string(), v.to_string())).collect();
    let name = SourceName::new("shop").unwrap();
    let spec =
        SourceSpec { name, kind: "mysql".into(), options: options.clone(), labels: BTreeMap::new(), replicas: 1 };
    MySqlConnector::open(&spec, options).await
}

impl Server {
    /// Runs statements in the test's database as the superuser, and returns that connection.
    async fn set_up(&self, statements: &str) -> Conn {
        let mut root = Conn::from_url(std::env::var("GREYLAG_TEST_MYSQL_ADMIN_URL").unwrap()).await.unwrap();
        root.query_drop(format!("USE `{}`; {statements}", self.database)).await.unwrap();
        root
    }

    /// Creates an account that may read the test's database, and returns its URL.
    async fn create_account(&self, name: &str, clauses: &str) -> String {
        let create = format!("CREATE USER {name} IDENTIFIED BY 'secret' {clauses}");
        self.set_up(&format!("DROP USER IF EXISTS {name}; {create}; GRANT SELECT ON * TO {name}")).await;
        let opts = Opts::from_url(&self.url).unwrap();
        format!("mysql://{name}:secret@{}:{}/{}", opts.ip_or_hostname(), opts.tcp_port(), self.database)
    }

    async fn admin(&self) -> Conn {
        Conn::new(Opts::from_url(&self.url).unwrap()).await.unwrap()
    }

    async fn run(&self, statements: &str) {
        let mut admin = self.admin().await;
        for statement in statements.split("; ") {
            admin.query_drop(statement).await.unwrap_or_else(|e| panic!("{e}: {statement}"));
        }
        admin.disconnect().await.unwrap();
    }

    async fn create(&self, database: &str, fixture: Fixture) {
        let schema = fixture.schema();
        let columns: Vec<String> = schema.fields().iter().enumerate().map(|(at, f)| column(at, f)).collect();
        let table = format!("`{database}`.`{}`", fixture.name());
        self.run(&format!("CREATE TABLE {table} ({})", columns.join(", "))).await;
        let mut admin = self.admin().await;
        for batch in fixture.batches() {
            if fixture == Fixture::Many {
                // The texts need no escaping, and one statement per row would take minutes.
                let ids = batch.column(0).as_primitive::<Int64Type>();
                let words = batch.column(1).as_string::<i32>();
                let rows: Vec<String> =
                    (0..batch.num_rows()).map(|row| format!("({},'{}')", ids.value(row), words.value(row))).collect();
                admin.query_drop(format!("INSERT INTO {table} VALUES {}", rows.join(","))).await.unwrap();
                continue;
            }
            let marks = vec!["?"; batch.num_columns()].join(", ");
            let rows = (0..batch.num_rows())
                .map(|row| batch.columns().iter().map(|column| value(column, row)).collect::<Vec<Value>>());
            admin.exec_batch(format!("INSERT INTO {table} VALUES ({marks})"), rows).await.unwrap();
        }
        admin.disconnect().await.unwrap();
    }

    async fn share(&self) {
        let mut lock = self.admin().await;
        lock.query_drop(format!("SELECT GET_LOCK('{SHARED}', {SHARE_SECS})")).await.unwrap();
        let there = format!("SELECT COUNT(*) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = '{SHARED}'");
        if lock.query_first::<i64, _>(there).await.unwrap() == Some(0) {
            self.run(&format!("CREATE DATABASE `{SHARED}`")).await;
            self.create(SHARED, Fixture::Many).await;
        }
        lock.disconnect().await.unwrap();
    }

    /// Connections that run a sub-query over this test's database. They are told by the label, because a busy server
    /// still lists the test's own statements after it has answered them.
    async fn readers(&self) -> Vec<u64> {
        let sql = format!(
            "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND IN ('Query', 'Execute') \
             AND INFO LIKE '/* {LABEL} */%`{}`%'",
            self.database
        );
        let mut admin = self.admin().await;
        let readers = admin.query(sql).await.unwrap();
        admin.disconnect().await.unwrap();
        readers
    }
}

/// Converts a value to a parameter: numbers in binary, so that they are exact; the rest as text or bytes.
fn value(column: &ArrayRef, row: usize) -> Value {
    match column.data_type() {
        _ if column.is_null(row) => Value::NULL,
        DataType::Int64 => Value::Int(column.as_primitive::<Int64Type>().value(row)),
        DataType::Float64 => Value::Double(column.as_primitive::<Float64Type>().value(row)),
        DataType::Boolean => Value::Int(column.as_boolean().value(row).into()),
        DataType::Binary => Value::Bytes(column.as_binary::<i32>().value(row).to_vec()),
        _ => Value::Bytes(array_value_to_string(column, row).unwrap().into_bytes()),
    }
}

fn column(at: usize, field: &Field) -> String {
    let declared = match field.data_type() {
        DataType::Int64 if at == 0 => "BIGINT PRIMARY KEY",
        DataType::Int64 => "BIGINT",
        DataType::Boolean => "BOOLEAN",
        DataType::Float64 => "DOUBLE",
        DataType::Decimal128(15, 2) => "DECIMAL(15,2)",
        DataType::Date32 => "DATE",
        DataType::Timestamp(..) => "DATETIME(6)",
        DataType::Utf8 => "LONGTEXT CHARACTER SET utf8mb4",
        DataType::Binary => "LONGBLOB",
        other => panic!("{other}"),
    };
    format!("`{}` {declared}", field.name())
}

#[async_trait]
#[outline_futures]
impl Subject for Server {
    fn kind(&self) -> &'static str {
        "mysql"
    }

    async fn load(&self, fixture: Fixture) {
        if fixture == Fixture::Many {
            self.share().await;
            self.run(&format!("CREATE VIEW `{}`.many AS SELECT * FROM `{SHARED}`.many", self.database)).await;
        } else {
            self.create(&self.database, fixture).await;
        }
    }

    async fn open(&self) -> Arc<dyn Connector> {
        open_with(&self.url, &[("schemas", &self.database)]).await.unwrap()
    }

    fn table(&self, name: &str) -> String {
        format!("`{}`.`{name}`", self.database)
    }

    fn quote(&self, name: &str) -> String {
        format!("`{name}`")
    }

    /// `BOOLEAN` is a `TINYINT(1)`, which holds more than two values.
    fn delivered(&self, batch: RecordBatch) -> RecordBatch {
        let schema = batch.schema();
        let delivered = schema.fields().iter().zip(batch.columns()).map(|(field, column)| match field.data_type() {
            DataType::Boolean => {
                (Field::new(field.name(), DataType::Int8, true), cast(column, &DataType::Int8).unwrap())
            }
            _ => (field.as_ref().clone(), Arc::clone(column)),
        });
        let (fields, columns): (Vec<Field>, Vec<ArrayRef>) = delivered.unzip();
        RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).unwrap()
    }

    fn misfits(&self) -> Vec<(String, Field)> {
        let field = |name: &str, data_type| Field::new(name, data_type, true);
        vec![
            ("SELECT 4242.5 AS whole".into(), field("whole", DataType::Int64)),
            ("SELECT 42424242424242424242 AS whole".into(), field("whole", DataType::Int64)),
            ("SELECT 42.4242 AS amount".into(), field("amount", DataType::Decimal128(15, 2))),
            ("SELECT 4242 AS amount".into(), field("amount", DataType::Decimal128(4, 2))),
            ("SELECT CAST('424:24:24' AS TIME) AS hour".into(), field("hour", DataType::Time64(TimeUnit::Microsecond))),
            ("SELECT CAST(NULL AS SIGNED) AS id".into(), Field::new("id", DataType::Int64, false)),
        ]
    }

    fn endless(&self) -> String {
        let many = self.table("many");
        format!("SELECT COUNT(*) AS n FROM {many} a, {many} b WHERE CONCAT(a.words, b.words) = 'x'")
    }

    fn huge(&self, bytes: usize) -> String {
        format!("SELECT REPEAT('x', {bytes}) AS words")
    }

    fn writes(&self) -> Vec<String> {
        let table = self.table("everything");
        vec![
            format!("INSERT INTO {table} (id) VALUES (99) RETURNING id"),
            format!("DELETE FROM {table} RETURNING id"),
            format!("REPLACE INTO {table} (id) VALUES (99)"),
            format!("SELECT id INTO OUTFILE '/tmp/greylag-test' FROM {table}"),
            format!("CREATE TABLE `{}`.other (id BIGINT)", self.database),
            format!("DROP TABLE {table}"),
            format!("SELECT 1 AS id; DELETE FROM {table}"),
            "SET SESSION TRANSACTION READ WRITE".into(),
            "START TRANSACTION READ WRITE".into(),
            "CALL nothing()".into(),
            String::new(),
        ]
    }

    async fn running(&self) -> usize {
        self.readers().await.len()
    }

    async fn lose(&self) -> Loss {
        let readers = self.readers().await;
        assert_eq!(readers.len(), 1);
        self.run(&format!("KILL CONNECTION {}", readers[0])).await;
        Loss::Running
    }
}
