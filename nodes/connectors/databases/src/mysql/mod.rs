//! Connector for MySQL and MariaDB. It reads the tables of one server's databases through prepared statements with the
//! binary protocol, whose numbers are exact (the text protocol rounds `FLOAT`). Rows are streamed, never collected by
//! the driver.
//!
//! The connector cannot write: transactions are read-only, and statements other than queries are refused.
//!
//! Files: `url` and `target` (address, account, TLS), `session` (transactions), `settings` (session variables),
//! `statement` (runs a sub-query), `abandon` (stops it), `definition` (detects changed tables), `shared` (snapshots that
//! several sub-queries read), `decode` (rows to Arrow), `types`, `catalog` (the source's schema), `ranges` (the least and
//! greatest values of its columns), `errors`.

mod abandon;
mod catalog;
mod decode;
mod definition;
mod errors;
mod foreign_keys;
mod ranges;
mod row;
mod session;
mod settings;
mod shared;
mod statement;
mod target;
mod types;
mod url;

#[cfg(test)]
mod live_test;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::TryStreamExt;
use greylag_connectors_base::pool::{Lease, Pool};
use greylag_macros::outline_futures;
use greylag_ports::{
    bounds::Bound,
    edge::{Basis, Connector, ConnectorQuery, EdgeRows, HeldSnapshot, Options},
};
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName, schema::SourceSchema, state::SourceSpec, statement::BatchStream,
};
use tokio_util::sync::CancellationToken;

use self::{session::Session, settings::Purpose, shared::Snapshots, statement::Home, target::Target};
use crate::server::{Expiry, Producer, Reloading, ServerOptions, check_is_query, narrow_decimals, pump};

/// Time for reading the schema, or for a ping.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(30);

/// An opened MySQL or MariaDB source. Connections are made when they are needed.
pub struct MySqlConnector {
    source: SourceName,
    target: Arc<Reloading<Target>>,
    pool: Arc<Pool<Session>>,
    snapshots: Arc<Snapshots>,
    schemas: Vec<String>,
    /// Whether the schemas are configured.
    schemas_explicit: bool,
    wide_decimals: bool,
}

/// Checks a resource without opening anything; credentials may still be references.
pub fn validate(spec: &SourceSpec) -> Result<()> {
    ServerOptions::read(spec, &spec.options).map(drop)
}

impl MySqlConnector {
    /// Takes resolved options. Does not connect yet.
    pub async fn open(spec: &SourceSpec, options: Options) -> Result<Arc<dyn Connector>> {
        Ok(Arc::new(Self::new(spec, &options).map_err(|error| error.of_source(spec.name.clone()))?))
    }

    fn new(spec: &SourceSpec, options: &Options) -> Result<Self> {
        let server = ServerOptions::read(spec, options)?;
        let target = Reloading::new(spec, options, Target::new)?;
        let schemas_explicit = !server.schemas.is_empty();
        let schemas = match (schemas_explicit, &target.get_last().database) {
            (true, _) => server.schemas,
            (false, Some(database)) => vec![database.clone()],
            (false, None) => {
                let message = "option `url` names no database, and option `schemas` is missing";
                return Err(MeshError::invalid_resource(message));
            }
        };
        Ok(Self {
            source: spec.name.clone(),
            target: Arc::new(target),
            pool: Pool::new(&spec.name, server.connections_max),
            snapshots: Arc::default(),
            schemas,
            schemas_explicit,
            wide_decimals: server.wide_decimals,
        })
    }

    /// A working session, idle or new.
    async fn session(&self) -> Result<(Lease<Session>, Session)> {
        let lease = self.pool.lease(CATALOG_TIMEOUT).await?;
        let session = Session::check_out(&lease, &self.target).await?;
        Ok((lease, session))
    }

    /// A connection for a sub-query: the one that holds its snapshot, or any.
    async fn home(&self, snapshot: Option<&str>, expiry: &mut Expiry) -> Result<(Home, Session)> {
        if let Some(snapshot) = snapshot {
            let mut turn = expiry.bound(self.snapshots.turn(snapshot)).await?;
            let session = turn.session.take().ok_or_else(|| MeshError::internal("a snapshot has no session"))?;
            return Ok((Home::Snapshot(turn, self.pool.clone()), session));
        }
        let wait = expiry.left();
        let lease: Lease<Session> = expiry.bound(self.pool.lease(wait)).await?;
        let session = match lease.take_idle() {
            Some(session) => session,
            None => expiry.bound(Session::connect(&self.target)).await?,
        };
        Ok((Home::Pool(lease), session))
    }

    async fn begin(&self, query: &ConnectorQuery, basis: &Basis) -> Result<BatchStream> {
        check_is_query(&query.sql)?;
        let mut expiry = Expiry::new(query.timeout, query.cancel.clone());
        let (home, session) = self.home(basis.snapshot.as_deref(), &mut expiry).await?;
        let mut run = statement::Run::new(self.target.clone(), home, session);
        let left = expiry.left();
        let mut begun = expiry.bound(run.begin(query, &basis.definitions, left)).await;
        if run.is_reused() && begun.as_ref().is_err_and(|error| error.code == ErrorCode::SourceUnreachable) {
            self.pool.forget_idle();
            expiry.bound(run.reconnect()).await?;
            begun = expiry.bound(run.begin(query, &basis.definitions, left)).await;
        }
        match begun {
            Ok(()) => Ok(pump(run, expiry)),
            Err(error) => Err(run.explain(error, &expiry)),
        }
    }

    async fn run(&self, query: ConnectorQuery, basis: Basis) -> Result<BatchStream> {
        let source = self.source.clone();
        let batches = self.begin(&query, &basis).await.map_err(|error| error.of_source(source.clone()))?;
        Ok(Box::pin(batches.map_err(move |error| error.of_source(source.clone()))))
    }
}

#[async_trait]
#[outline_futures]
impl Connector for MySqlConnector {
    fn bounds(&self) -> Vec<Arc<Bound>> {
        vec![self.pool.bound()]
    }

    async fn schema(&self) -> Result<SourceSchema> {
        let mut expiry = Expiry::new(CATALOG_TIMEOUT, CancellationToken::new());
        let read = expiry.bound(async {
            let (lease, mut session) = self.session().await?;
            session.enter_transaction(Purpose::Catalog, CATALOG_TIMEOUT).await?;
            let schema = catalog::read(&mut session, &self.source, &self.schemas, self.schemas_explicit).await;
            session.release(lease).await;
            schema
        });
        let schema = read.await.map_err(|error| error.of_source(self.source.clone()))?;
        Ok(if self.wide_decimals { schema } else { narrow_decimals(schema) })
    }

    async fn ping(&self) -> Result<()> {
        self.target.retire_outdated(&self.pool);
        let mut expiry = Expiry::new(CATALOG_TIMEOUT, CancellationToken::new());
        let pinged = expiry.bound(async {
            // Sub-queries that use all connections, of the source or of the account, report failures themselves.
            let Some(lease) = self.pool.try_lease() else { return Ok(()) };
            match Session::check_out(&lease, &self.target).await {
                Ok(session) => session.release(lease).await,
                Err(error) if error.code == ErrorCode::SourceBusy && self.pool.bound().used() > 1 => {}
                Err(error) => return Err(error),
            }
            Ok(())
        });
        pinged.await.map_err(|error| error.of_source(self.source.clone()))
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        self.run(query, Basis::default()).await
    }

    async fn snapshot(&self) -> Result<Option<HeldSnapshot>> {
        let taken = async {
            let (lease, session) = self.session().await?;
            self.snapshots.take(lease, session).await
        };
        taken.await.map_err(|error| error.of_source(self.source.clone()))
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        self.run(query, basis).await.map(EdgeRows::plain)
    }
}
