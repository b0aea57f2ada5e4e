//! A database and a role of a test's own, reached directly or through PgBouncer.

use std::{sync::Arc, time::Duration};

use arrow::{array::AsArray, datatypes::DataType};
use futures::TryStreamExt;
use greylag_ports::edge::{Basis, Connector, HeldSnapshot};
use greylag_protocol::Result;
use tokio_postgres::{Client, Config, SimpleQueryMessage};

use super::{TIMEOUT, admin, connector, query, schema_of};

pub(super) struct Database {
    /// A superuser.
    pub admin: Client,
    /// URLs of the role, ready for parameters.
    pub direct: String,
    pub pooled: String,
}

impl Database {
    /// Role and database are both called `name`. The role may read and write the tables that `setup` creates.
    pub(super) async fn create(name: &str, encoding: &str, setup: &str) -> Self {
        let url = read_variable("GREYLAG_TEST_POSTGRES_ADMIN_URL");
        let server = admin(&url).await;
        for sql in [
            format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{name}'"),
            format!("DROP DATABASE IF EXISTS {name}"),
            format!("DROP ROLE IF EXISTS {name}; CREATE ROLE {name} LOGIN PASSWORD 'secret'"),
            format!("CREATE DATABASE {name} TEMPLATE template0 ENCODING '{encoding}'"),
        ] {
            server.batch_execute(&sql).await.unwrap();
        }
        let admin = admin(&format!("{url}?dbname={name}")).await;
        admin.batch_execute(&format!("ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO {name}; {setup}")).await.unwrap();
        let [direct, pooled] = [url, read_variable("GREYLAG_TEST_PGBOUNCER_URL")].map(|url| {
            format!("postgres://{name}:secret@127.0.0.1:{}/{name}?", url.parse::<Config>().unwrap().get_ports()[0])
        });
        Self { admin, direct, pooled }
    }

    /// Waits until so many of the role's server processes meet a condition.
    pub(super) async fn await_backends(&self, condition: &str, count: usize) {
        let sql = format!("SELECT count(*) FROM pg_stat_activity WHERE usename = current_database() AND {condition}");
        let waiting = async {
            while ask(&self.admin, &sql).await != count.to_string() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, waiting).await.unwrap_or_else(|_| panic!("not {count} with {condition}"));
    }
}

pub(super) fn read_variable(name: &str) -> String {
    std::env::var(name).expect("start the servers with `tests/databases start DIR`")
}

pub(super) async fn open(url: &str) -> Arc<dyn Connector> {
    connector(&[("url", url)]).await.unwrap()
}

/// The first column of an independent client's result, joined by commas.
pub(super) async fn ask(client: &Client, sql: &str) -> String {
    let messages = client.simple_query(sql).await.unwrap();
    let values = messages.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    values.collect::<Vec<_>>().join(",")
}

/// A connector's result of one text column, joined by commas.
pub(super) async fn read(source: &Arc<dyn Connector>, sql: &str, basis: &Basis) -> Result<String> {
    let rows = source.query_on(query(sql, schema_of(&[DataType::Utf8])), basis.clone()).await?.rows;
    let batches: Vec<_> = rows.try_collect().await?;
    let values = batches.iter().flat_map(|batch| batch.column(0).as_string::<i32>().iter().flatten());
    Ok(values.collect::<Vec<_>>().join(","))
}

/// A basis with the definitions of all tables, as a plan has it.
pub(super) async fn plan_basis(source: &Arc<dyn Connector>) -> Basis {
    let definitions = source.schema().await.unwrap().tables.into_iter().map(|table| table.definition).collect();
    Basis { definitions, ..Basis::default() }
}

pub(super) async fn take_snapshot(source: &Arc<dyn Connector>, basis: &Basis) -> (Basis, HeldSnapshot) {
    let held = source.snapshot().await.unwrap().unwrap();
    (Basis { snapshot: Some(held.shared.name.clone()), ..basis.clone() }, held)
}
