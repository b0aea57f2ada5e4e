//! Runs the conformance suite against DuckDB's own library, which `tests/databases` installs.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::{path::PathBuf, sync::Arc};

use adbc_core::{
    Connection, Database, Driver, Optionable, Statement,
    options::{AdbcVersion, OptionStatement},
};
use adbc_driver_manager::ManagedDriver;
use arrow::array::RecordBatchIterator;
use async_trait::async_trait;
use greylag_config::AdbcDriver;
use greylag_connectors_conformance::{Fixture, Loss, Subject, conformance, declare_source};
use greylag_ports::edge::Connector;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::{AdbcConnector, duckdb::ENTRYPOINT};

struct DuckDb {
    library: PathBuf,
    writer: ManagedDriver,
    path: String,
    opened: Mutex<Option<Arc<AdbcConnector>>>,
    _folder: TempDir,
}

async fn create_file() -> DuckDb {
    let library: PathBuf = std::env::var("GREYLAG_TEST_DUCKDB").expect("see tests/databases").into();
    let writer =
        ManagedDriver::load_dynamic_from_filename(&library, Some(ENTRYPOINT.as_bytes()), AdbcVersion::V110).unwrap();
    let folder = TempDir::new().unwrap();
    DuckDb {
        library,
        writer,
        path: format!("{}/shop.duckdb", folder.path().display()),
        opened: Mutex::default(),
        _folder: folder,
    }
}

conformance!(create_file);

#[async_trait]
impl Subject for DuckDb {
    fn kind(&self) -> &'static str {
        "adbc"
    }

    async fn load(&self, fixture: Fixture) {
        let options = [("path", self.path.as_str()), ("autoinstall_known_extensions", "false")];
        let database =
            self.writer.clone().new_database_with_opts(options.map(|(key, value)| (key.into(), value.into())));
        let mut connection = database.unwrap().new_connection().unwrap();
        let mut ingest = connection.new_statement().unwrap();
        ingest.set_option(OptionStatement::TargetTable, fixture.name().into()).unwrap();
        ingest.bind_stream(Box::new(RecordBatchIterator::new(fixture.batches().map(Ok), fixture.schema()))).unwrap();
        ingest.execute_update().unwrap();
        let mut alter = connection.new_statement().unwrap();
        alter
            .set_sql_query(format!(
                "ALTER TABLE {} ADD PRIMARY KEY ({})",
                self.table(fixture.name()),
                fixture.schema().field(0).name()
            ))
            .unwrap();
        alter.execute_update().unwrap();
    }

    async fn open(&self) -> Arc<dyn Connector> {
        let spec = declare_source("adbc", &[("driver", "duck"), ("path", &self.path)]);
        let drivers =
            [("duck".to_owned(), AdbcDriver { library: self.library.clone(), ..AdbcDriver::default() })].into();
        let connector = Arc::new(AdbcConnector::open(&spec, spec.options.clone(), &drivers).await.unwrap());
        self.opened.lock().insert(connector).clone()
    }

    async fn running(&self) -> usize {
        self.opened.lock().as_ref().map_or(0, |connector| connector.pool.bound().used() as usize)
    }

    async fn lose(&self) -> Loss {
        std::fs::remove_file(&self.path).unwrap();
        Loss::Next
    }
}
