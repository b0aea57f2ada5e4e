//! Connector for the ADBC drivers that the node's configuration names. docs/warehouses.md has its options.
//!
//! `driver` opens connections, `statement` runs one, and `catalog` lists tables. The other modules have what is known
//! of DuckDB, PostgreSQL and ODBC. A driver's calls block, so each runs on a thread.
//!
//! INVARIANT: a declared source chooses neither a library nor an option of its driver that the node has not listed.

mod catalog;
mod driver;
mod duckdb;
mod duckdb_catalog;
#[cfg(test)]
mod live_test;
mod odbc;
mod postgres_catalog;
#[cfg(test)]
mod postgres_live_test;
mod statement;

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_config::AdbcDriver;
use greylag_connectors_base::{
    pool::{LEASE_WAIT_MAX, Pool},
    threads::blocking,
};
use greylag_macros::outline_futures;
use greylag_ports::{
    bounds::Bound,
    edge::{Basis, Connector, ConnectorQuery, EdgeRows, Options},
};
use greylag_protocol::{MeshError, Result, schema::SourceSchema, state::SourceSpec, statement::BatchStream};

use self::driver::{Driver, Session, read_options};
use crate::standard::{Settings, dialect::rewrite_sql, rows::deliver_rows, sql::Naming};

/// Checks the options without the driver, which only edges have.
pub fn validate(spec: &SourceSpec) -> Result<()> {
    Settings::parse(&read_options(spec, &spec.options)?).map(drop)
}

pub struct AdbcConnector {
    driver: Arc<Driver>,
    pool: Arc<Pool<Session>>,
    naming: Naming,
}

impl AdbcConnector {
    pub async fn open(spec: &SourceSpec, options: Options, drivers: &BTreeMap<String, AdbcDriver>) -> Result<Self> {
        let name = spec.name.clone();
        let spec = spec.clone();
        let drivers = drivers.clone();
        let opened = blocking(move || {
            let driver = Arc::new(Driver::load(spec, options, &drivers)?);
            let naming = match driver.file {
                // A file has one catalog, whose name changes with its own.
                Some(_) => driver.connect().map(|_| Naming { catalog: None, has_schemas: true, quote: '"' })?,
                None => driver.settings.choose_naming(&catalog::list_tables(&driver.connect()?)?)?,
            };
            Ok(Self { pool: Pool::new(&driver.spec.name, driver.settings.connections_max), driver, naming })
        });
        opened.await.map_err(|error| error.of_source(name))
    }

    async fn use_session<T: Send + 'static>(&self, work: fn(&mut Session) -> Result<T>) -> Result<T> {
        let driver = self.driver.clone();
        let lease = self.pool.lease(LEASE_WAIT_MAX).await?;
        blocking(move || driver.use_session(lease, work)).await.map_err(|error| self.add_source(error))
    }

    fn add_source(&self, error: MeshError) -> MeshError {
        error.of_source(self.driver.spec.name.clone())
    }
}

#[async_trait]
#[outline_futures]
impl Connector for AdbcConnector {
    fn bounds(&self) -> Vec<Arc<Bound>> {
        vec![self.pool.bound()]
    }

    async fn schema(&self) -> Result<SourceSchema> {
        self.use_session(catalog::describe_source).await
    }

    async fn ping(&self) -> Result<()> {
        match &self.driver.file {
            // Opening it would lock out its writer.
            Some(path) => duckdb::identify_file(path).map(drop).map_err(|error| self.add_source(error)),
            None => self.use_session(Session::ping).await,
        }
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        Ok(self.query_on(query, Basis::default()).await?.rows)
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        basis.check_no_snapshot()?;
        let sql = self.naming.adapt_sql(&query.sql).map_err(|error| self.add_source(error))?;
        let sql = rewrite_sql(self.driver.get_system(), &sql, &query.schema);
        let driver = self.driver.clone();
        let pool = self.pool.clone();
        let started =
            async move { statement::start(driver, pool.lease(LEASE_WAIT_MAX).await?, sql, basis.definitions) };
        Ok(EdgeRows::plain(deliver_rows(&self.driver.spec.name, stream::once(started).try_flatten().boxed(), &query)))
    }
}
