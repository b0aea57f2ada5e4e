//! Connector for PostgreSQL: reads tables of one database in the server's own binary format, directly into Arrow.
//!
//! It has its own client, which uses `postgres-protocol` only to encode messages and to authenticate: general clients
//! allocate every row separately, which costs more than decoding it. It cannot write: sessions are read-only, and
//! statements other than queries are refused.
//!
//! Files: `target` (address and account), `session` (start-up), `wire` (frames), `statement` (runs a sub-query),
//! `definition` (detects changed tables), `snapshot` (names what a transaction sees), `shared` (snapshots that several
//! sub-queries read), `abandon` (cancelling), `decode` (rows to Arrow), `types`, `catalog` (the source's schema),
//! `errors`.

mod abandon;
mod catalog;
mod decode;
mod definition;
mod errors;
mod session;
mod shared;
mod snapshot;
mod statement;
mod target;
mod types;
mod wire;

#[cfg(test)]
mod live_test;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{TryStreamExt, stream};
use greylag_actors::{
    limits::bounds::Bound,
    ports::edge::{Basis, Connector, ConnectorQuery, EdgeRows, HeldSnapshot, Options},
};
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName, messages::edge::Keyset, schema::SourceSchema, state::SourceSpec,
    statement::BatchStream,
};
use tokio_util::sync::CancellationToken;

use self::{definition::Definitions, session::Session, shared::Holders, statement::Run, target::Target};
use crate::server::{Expiry, Lease, Pool, Producer, ServerOptions, check_is_query, pump};

/// Time for reading the schema, or for a ping.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(30);
const SCHEMA_DEFAULT: &str = "public";

/// An opened PostgreSQL source. Connections are made when they are needed.
pub struct PostgresConnector {
    source: SourceName,
    target: Arc<Target>,
    pool: Arc<Pool<Session>>,
    holders: Arc<Holders>,
    schemas: Vec<String>,
    /// Whether the schemas are configured.
    schemas_explicit: bool,
}

/// The state of the database that a sub-query must see.
#[derive(Default)]
struct View {
    /// A snapshot that several sub-queries share.
    shared: Option<String>,
    /// If set, the snapshot of this table gets a name.
    keyset: Option<Keyset>,
    /// The table definitions of the plan.
    definitions: Definitions,
}

impl View {
    /// Begins the transaction that the sub-query needs, if any. Returns the name of its snapshot.
    async fn begin(&self, session: &mut Session) -> Result<Option<String>> {
        match (&self.shared, &self.keyset) {
            (None, None) => Ok(None),
            (None, Some(keyset)) => snapshot::begin(session, keyset).await,
            (Some(shared), keyset) => {
                snapshot::import(session, shared).await?;
                match keyset {
                    Some(keyset) => snapshot::name_imported(session, shared, keyset).await,
                    None => Ok(None),
                }
            }
        }
    }
}

/// A running sub-query and its snapshot.
struct Started {
    run: Box<Run>,
    expiry: Expiry,
    snapshot: Option<String>,
    after_key: bool,
}

/// Checks a resource without opening anything; credentials may still be references.
pub fn validate(spec: &SourceSpec) -> Result<()> {
    ServerOptions::read(spec, &spec.options).map(drop)
}

impl PostgresConnector {
    /// Takes resolved options. Does not connect yet.
    pub async fn open(spec: &SourceSpec, options: Options) -> Result<Arc<dyn Connector>> {
        Ok(Arc::new(Self::new(spec, &options).map_err(|error| error.of_source(spec.name.clone()))?))
    }

    fn new(spec: &SourceSpec, options: &Options) -> Result<Self> {
        let server = ServerOptions::read(spec, options)?;
        let schemas_explicit = !server.schemas.is_empty();
        let schemas = if schemas_explicit { server.schemas } else { vec![SCHEMA_DEFAULT.to_owned()] };
        let target = Arc::new(Target::new(spec, options)?);
        Ok(Self {
            source: spec.name.clone(),
            holders: Holders::new(&spec.name, target.clone()),
            target,
            pool: Pool::new(&spec.name, server.connections_max),
            schemas,
            schemas_explicit,
        })
    }

    /// A working connection, idle or new.
    async fn session(&self, wait: Duration) -> Result<(Lease<Session>, Session)> {
        let lease = self.pool.lease(wait).await?;
        let session = Session::idle_or_new(&lease, &self.target).await?;
        Ok((lease, session))
    }

    /// Starts a sub-query; with a `keyset`, on a named snapshot if possible.
    async fn begin(&self, mut query: ConnectorQuery, view: View) -> Result<Started> {
        check_is_query(&query.sql)?;
        let mut after_key = false;
        let mut expiry = Expiry::new(query.timeout, query.cancel.clone());
        let wait = expiry.left();
        let (lease, mut session) = expiry.bound(self.session(wait)).await?;
        let snapshot = match expiry.bound(view.begin(&mut session)).await {
            Ok(snapshot) => snapshot,
            Err(error) if error.code == ErrorCode::SnapshotLost => {
                lease.put_back(session);
                return Err(error);
            }
            Err(error) => return Err(error),
        };
        if let Some(keyset) = &view.keyset {
            let after = keyset.after.as_ref().filter(|after| snapshot.as_ref() == Some(&after.snapshot));
            after_key = after.is_some();
            if let Some(after) = after {
                query.sql.clone_from(&after.sql);
                check_is_query(&query.sql)?;
            }
        }
        let statement = (&query, &view.definitions);
        match statement::begin(self.target.clone(), lease, session, statement, expiry).await {
            Ok((run, expiry)) => Ok(Started { run, expiry, snapshot, after_key }),
            Err(error) => Err(self.explained(error, &view.definitions).await),
        }
    }

    /// Checks whether the server refused a sub-query because its tables have changed.
    async fn explained(&self, error: MeshError, definitions: &Definitions) -> MeshError {
        if error.code != ErrorCode::SourceRefused || definitions.is_empty() {
            return error;
        }
        let Ok((lease, mut session)) = self.session(CATALOG_TIMEOUT).await else { return error };
        let error = definitions.explain(error, &mut session).await;
        if !session.wire.is_owed() {
            lease.put_back(session);
        }
        error
    }

    async fn run(&self, query: ConnectorQuery, view: View) -> Result<EdgeRows> {
        let source = self.source.clone();
        let begun = async {
            let Started { mut run, expiry, snapshot, after_key } = self.begin(query, view).await?;
            let rows: BatchStream = match run.whole().map_err(|error| run.explain(error, &expiry))? {
                Some(batch) => Box::pin(stream::iter(batch.map(Ok))),
                None => pump(run, expiry),
            };
            Ok(EdgeRows { rows, snapshot, after_key })
        };
        let EdgeRows { rows, snapshot, after_key } =
            begun.await.map_err(|error: MeshError| error.of_source(source.clone()))?;
        let rows = rows.map_err(move |error| error.of_source(source.clone()));
        Ok(EdgeRows { rows: Box::pin(rows), snapshot, after_key })
    }
}

#[async_trait]
impl Connector for PostgresConnector {
    fn bounds(&self) -> Vec<Arc<Bound>> {
        vec![self.pool.bound()]
    }

    async fn schema(&self) -> Result<SourceSchema> {
        let mut expiry = Expiry::new(CATALOG_TIMEOUT, CancellationToken::new());
        let read = expiry.bound(async {
            let (lease, mut session) = self.session(CATALOG_TIMEOUT).await?;
            let read = catalog::read(&mut session, &self.source, &self.schemas, self.schemas_explicit).await?;
            lease.put_back(session);
            Ok(read)
        });
        read.await.map_err(|error| error.of_source(self.source.clone()))
    }

    async fn ping(&self) -> Result<()> {
        let mut expiry = Expiry::new(CATALOG_TIMEOUT, CancellationToken::new());
        let pinged = expiry.bound(async {
            let (lease, mut session) = self.session(CATALOG_TIMEOUT).await?;
            session.text_rows("SELECT 1").await?;
            lease.put_back(session);
            Ok(())
        });
        pinged.await.map_err(|error| error.of_source(self.source.clone()))
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        self.run(query, View::default()).await.map(|answer| answer.rows)
    }

    async fn query_by_key(&self, query: ConnectorQuery, keyset: Keyset) -> Result<EdgeRows> {
        self.run(query, View { keyset: Some(keyset), ..View::default() }).await
    }

    async fn snapshot(&self) -> Result<Option<HeldSnapshot>> {
        self.holders.take().await.map_err(|error| error.of_source(self.source.clone()))
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        let Basis { keyset, snapshot, definitions, .. } = basis;
        let definitions = Definitions::new(&definitions, snapshot.is_some());
        self.run(query, View { shared: snapshot, keyset, definitions }).await
    }
}
