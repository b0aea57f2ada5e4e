//! Connector for PostgreSQL: reads tables of one database in the server's own binary format, directly into Arrow.
//!
//! The connector has its own client, which uses `postgres-protocol` only to encode messages and to authenticate:
//! general clients allocate every row separately, which costs more than decoding it. It cannot write: transactions are
//! read-only, and statements other than queries are refused.
//!
//! - What to connect to: `url`, `target`, `host`, `socket`, `settings`, `passfile`.
//! - Connecting: `failover`, `route`, `encryption`, `authentication`, `session`, `setup` (detects poolers), `wire`.
//! - Sharing connections: `connections`, `held` (one in use), `abandon` (cancelling).
//! - A sub-query: `statement`, `qualify`, `definition` (detects changed tables), `snapshot` (names what a transaction
//!   sees), `shared` (snapshots that several sub-queries read), `decode` (rows to Arrow), `errors`.
//! - The source's schema: `catalog`, `types`.
//! - A reader's own role: `roles`.
//! - Following a table by logical decoding: `capture`. Replication slots are all that it creates.
//! - SQL text: `quoting`.
//!
//! Rows are read with the extended protocol and binary results, not with `COPY`, which describes no types.

mod abandon;
mod authentication;
mod capture;
mod catalog;
mod connections;
mod decode;
mod definition;
mod encryption;
mod errors;
mod failover;
mod foreign_keys;
mod held;
mod host;
pub(crate) mod logical_types;
mod passfile;
mod qualify;
pub(crate) mod quoting;
mod roles;
mod route;
mod session;
mod settings;
mod setup;
mod shared;
mod snapshot;
mod socket;
mod statement;
mod target;
pub(crate) mod types;
mod url;
mod wire;

#[cfg(test)]
pub(crate) mod live_test;
#[cfg(test)]
mod parsing_test;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{TryStreamExt, stream};
use greylag_macros::outline_futures;
use greylag_ports::{
    bounds::Bound,
    edge::{Basis, Connector, ConnectorQuery, EdgeRows, HeldSnapshot, Options},
};
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    messages::{
        capture::{CaptureReply, CaptureRequest},
        edge::Keyset,
    },
    schema::SourceSchema,
    source_role::Privileges,
    state::SourceSpec,
    statement::BatchStream,
};
use tokio_util::sync::CancellationToken;

use self::{
    catalog::Audience,
    connections::Connections,
    definition::Definitions,
    held::{Held, READ_COMMITTED},
    shared::Snapshots,
    statement::Run,
    target::Target,
};
use crate::server::{Expiry, Producer, Reloading, ServerOptions, check_is_query, narrow_decimals, pump};

/// Time for reading the schema, or for a ping.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(30);
const SCHEMA_DEFAULT: &str = "public";

/// An opened PostgreSQL source. Connections are made when they are needed.
pub struct PostgresConnector {
    source: SourceName,
    connections: Arc<Connections>,
    snapshots: Arc<Snapshots>,
    slot_turns: capture::SlotTurns,
    schemas: Vec<String>,
    /// Whether the schemas are configured.
    schemas_explicit: bool,
    audience: Audience,
    wide_decimals: bool,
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
    /// The reader's role, if the account's own rights are not to apply.
    role: Option<String>,
}

impl View {
    /// Begins the transaction that the sub-query needs, if any. Returns the name of its snapshot.
    async fn begin(&self, held: &mut Held) -> Result<Option<String>> {
        // The connection of a pinned snapshot is in its transaction already.
        if let Some(shared) = &self.shared
            && !held.session()?.in_transaction
        {
            snapshot::import(held, shared).await?;
        }
        if let Some(role) = &self.role {
            Box::pin(roles::assume_role(held, role)).await?;
            // Naming a snapshot needs privileges that a reader's role may lack.
            return Ok(None);
        }
        let name = match &self.keyset {
            Some(keyset) if self.shared.is_some() => snapshot::name_shared(held.session()?, keyset).await?,
            Some(keyset) => snapshot::begin(held, keyset).await?,
            None => None,
        };
        let session = held.session()?;
        if session.profile.is_pooled && !session.in_transaction {
            held.begin(READ_COMMITTED, "").await?;
        }
        Ok(name)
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
        let connections =
            Connections::new(&spec.name, Reloading::new(spec, options, Target::new)?, server.connections_max);
        let schemas_explicit = !server.schemas.is_empty();
        let schemas = if schemas_explicit { server.schemas } else { vec![SCHEMA_DEFAULT.to_owned()] };
        Ok(Self {
            source: spec.name.clone(),
            connections,
            snapshots: Arc::default(),
            slot_turns: capture::SlotTurns::default(),
            schemas,
            schemas_explicit,
            audience: if spec.has_user_roles() { Audience::Roles } else { Audience::Account },
            wide_decimals: server.wide_decimals,
        })
    }

    /// A connection that can see `view`.
    async fn acquire(&self, view: &View, wait: Duration) -> Result<Held> {
        let Some(shared) = &view.shared else { return Held::acquire(&self.connections, wait).await };
        if let Some(held) = self.snapshots.borrow_pinned(shared).await? {
            return Ok(held);
        }
        Held::acquire(&self.connections, wait).await.map_err(|error| match error.code {
            // The snapshot itself may have taken the server's last connection. The next one will be pinned.
            ErrorCode::SourceBusy if self.connections.is_server_full() => {
                MeshError::new(ErrorCode::SnapshotLost, error.message)
            }
            _ => error,
        })
    }

    /// Starts a sub-query; with a `keyset`, on a named snapshot if possible.
    async fn begin(&self, mut query: ConnectorQuery, view: View) -> Result<Started> {
        check_is_query(&query.sql)?;
        let mut after_key = false;
        let mut expiry = Expiry::new(query.timeout, query.cancel.clone());
        let wait = expiry.left();
        let mut held = expiry.bound(self.acquire(&view, wait)).await?;
        let snapshot = expiry.bound(view.begin(&mut held)).await?;
        if let Some(keyset) = &view.keyset {
            let after = keyset.after.as_ref().filter(|after| snapshot.as_ref() == Some(&after.snapshot));
            after_key = after.is_some();
            if let Some(after) = after {
                query.sql.clone_from(&after.sql);
                check_is_query(&query.sql)?;
            }
        }
        // With a role, the search path begins with that role's own schema, in which it could define operators.
        if view.role.is_some() || held.session()?.profile.hides_built_ins {
            query.sql = qualify::qualify_names(&query.sql);
        }
        let statement = (&query, &view.definitions);
        match statement::begin(held, statement, expiry).await {
            Ok((run, expiry)) => Ok(Started { run, expiry, snapshot, after_key }),
            Err(error) => Err(self.explained(error, &view).await),
        }
    }

    /// Checks whether the server refused a sub-query because its tables have changed.
    async fn explained(&self, error: MeshError, view: &View) -> MeshError {
        if error.code != ErrorCode::SourceRefused || view.definitions.is_empty() {
            return error;
        }
        let Ok(mut held) = self.acquire(view, CATALOG_TIMEOUT).await else { return error };
        let Ok(session) = held.session() else { return error };
        view.definitions.explain(error, session).await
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
#[outline_futures]
impl Connector for PostgresConnector {
    fn bounds(&self) -> Vec<Arc<Bound>> {
        vec![self.connections.pool.bound()]
    }

    async fn schema(&self) -> Result<SourceSchema> {
        let mut expiry = Expiry::new(CATALOG_TIMEOUT, CancellationToken::new());
        let read = expiry.bound(async {
            let held = Held::acquire(&self.connections, CATALOG_TIMEOUT).await?;
            catalog::read(held, &self.source, &self.schemas, self.schemas_explicit, self.audience).await
        });
        let schema = read.await.map_err(|error| error.of_source(self.source.clone()))?;
        Ok(if self.wide_decimals { schema } else { narrow_decimals(schema) })
    }

    async fn list_privileges(&self, role: &str) -> Result<Privileges> {
        let mut expiry = Expiry::new(CATALOG_TIMEOUT, CancellationToken::new());
        let listing = expiry.bound(async {
            let held = Held::acquire(&self.connections, CATALOG_TIMEOUT).await?;
            roles::list_privileges(held, role, &self.schemas).await
        });
        listing.await.map_err(|error| error.of_source(self.source.clone()))
    }

    async fn ping(&self) -> Result<()> {
        let mut expiry = Expiry::new(CATALOG_TIMEOUT, CancellationToken::new());
        expiry.bound(self.connections.ping()).await.map_err(|error| error.of_source(self.source.clone()))
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        self.run(query, View::default()).await.map(|answer| answer.rows)
    }

    async fn query_by_key(&self, query: ConnectorQuery, keyset: Keyset) -> Result<EdgeRows> {
        self.run(query, View { keyset: Some(keyset), ..View::default() }).await
    }

    async fn snapshot(&self) -> Result<Option<HeldSnapshot>> {
        self.snapshots.take(&self.connections).await.map(Some).map_err(|error| error.of_source(self.source.clone()))
    }

    async fn capture(&self, request: CaptureRequest, timeout: Duration) -> Result<(CaptureReply, BatchStream)> {
        let source = self.source.clone();
        let answer = capture::answer_request(&self.connections, &self.slot_turns, request, timeout).await;
        let (reply, rows) = answer.map_err(|error| error.of_source(source.clone()))?;
        Ok((reply, Box::pin(rows.map_err(move |error| error.of_source(source.clone())))))
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        let Basis { keyset, snapshot, definitions, role, .. } = basis;
        let definitions = Definitions::new(&definitions, snapshot.is_some());
        self.run(query, View { shared: snapshot, keyset, definitions, role }).await
    }
}
