//! Runs the conformance suite against PostgreSQL through Apache's ADBC driver and through psqlODBC, which
//! `tests/databases` installs.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use greylag_config::AdbcDriver;
use greylag_connectors_conformance::{Fixture, Loss, Subject, conformance, declare_source};
use greylag_ports::edge::Connector;

use super::AdbcConnector;
use crate::postgres::live_test::suite::{Server, fixture};

struct Driven {
    server: Server,
    driver: AdbcDriver,
    url: String,
}

fn find_driver(file: &str) -> AdbcDriver {
    let folder: PathBuf = std::env::var("GREYLAG_TEST_ADBC_DRIVERS").expect("see tests/databases").into();
    AdbcDriver { library: folder.join(file), ..AdbcDriver::default() }
}

mod apache {
    use super::*;

    async fn connect() -> Driven {
        let server = fixture().await;
        let driver = find_driver("adbc_driver_postgresql/libadbc_driver_postgresql.so");
        Driven { url: format!("{}?sslmode=disable", server.url), driver, server }
    }

    conformance!(connect);
}

mod odbc {
    use super::*;

    async fn connect() -> Driven {
        let mut driver = find_driver("adbcbridge/libadbc_driver_odbc.so");
        driver.options.insert("uri".into(), "Driver=PostgreSQL Unicode;UseDeclareFetch=1;Fetch=10000".into());
        let url = std::env::var("GREYLAG_TEST_POSTGRES_ODBC").expect("see tests/databases");
        Driven { url, driver, server: fixture().await }
    }

    conformance!(connect);
}

#[async_trait]
impl Subject for Driven {
    fn kind(&self) -> &'static str {
        "adbc"
    }

    async fn load(&self, fixture: Fixture) {
        self.server.load(fixture).await;
    }

    async fn open(&self) -> Arc<dyn Connector> {
        let spec = declare_source("adbc", &[("driver", "pg"), ("url", &self.url), ("schemas", &self.server.schema)]);
        let drivers = [("pg".to_owned(), self.driver.clone())].into();
        Arc::new(AdbcConnector::open(&spec, spec.options.clone(), &drivers).await.unwrap())
    }

    fn table(&self, name: &str) -> String {
        self.server.table(name)
    }

    async fn running(&self) -> usize {
        self.server.running().await
    }

    async fn lose(&self) -> Loss {
        self.server.lose().await
    }
}
