//! Connector for Flight SQL servers, other meshes included. docs/warehouses.md has its options.

mod catalog;
mod client;
mod locations;

use std::sync::Arc;

use arrow_flight::sql::CommandStatementQuery;
use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_config::Sources;
use greylag_connectors_base::{
    egress::check_encryption,
    options::OptionReader,
    pool::{LEASE_WAIT_MAX, Pool},
};
use greylag_egress::{Route, Server};
use greylag_macros::outline_futures;
use greylag_ports::{
    bounds::Bound,
    edge::{Connector, ConnectorQuery, Options},
};
use greylag_protocol::{MeshError, MeshId, Result, schema::SourceSchema, state::SourceSpec, statement::BatchStream};

use self::{client::Client, locations::Locations};
use crate::standard::{self, Settings, rows::deliver_rows, sql::Naming};

const OPTIONS: [&str; 6] = ["endpoint", "locations", "headers", "tls_ca", "tls_cert", "tls_key"];

/// Checks the options without a call.
pub fn validate(spec: &SourceSpec) -> Result<()> {
    let reader = read_options(spec, &spec.options)?;
    Locations::parse(&reader).and(reader.headers()).and(Settings::parse(&reader)).map(drop)
}

fn read_options<'a>(spec: &'a SourceSpec, options: &'a Options) -> Result<OptionReader<'a>> {
    OptionReader::new(spec, options, &[&OPTIONS[..], &standard::OPTIONS].concat())
}

pub struct FlightSqlConnector {
    client: Arc<Client>,
    settings: Settings,
    naming: Naming,
    /// Statements share one connection, so it only counts them.
    pool: Arc<Pool<()>>,
}

impl FlightSqlConnector {
    pub async fn open(spec: &SourceSpec, options: Options, permissions: Sources, mesh: Option<MeshId>) -> Result<Self> {
        Self::open_on(Route::default().lead_to(Server::Store), spec, options, permissions, mesh).await
    }

    /// Like [`Self::open`], with the route that the node's `[egress]` gives to Flight SQL servers.
    pub async fn open_on(
        route: Route,
        spec: &SourceSpec,
        options: Options,
        permissions: Sources,
        mesh: Option<MeshId>,
    ) -> Result<Self> {
        let reader = read_options(spec, &options)?;
        let locations = Locations::parse(&reader)?;
        for (at, url) in locations.servers.iter().enumerate() {
            check_encryption(if at == 0 { "endpoint" } else { "locations" }, url, permissions)?;
            route.check(url).await?;
        }
        let settings = Settings::parse(&reader)?;
        let client = Arc::new(Client::new(spec, &options, &reader, locations, &route, mesh)?);
        let naming =
            catalog::find_naming(&client, &settings).await.map_err(|error| error.of_source(spec.name.clone()))?;
        Ok(Self { pool: Pool::new(&spec.name, settings.connections_max), client, settings, naming })
    }

    fn add_source(&self, error: MeshError) -> MeshError {
        error.of_source(self.client.spec.name.clone())
    }
}

#[async_trait]
#[outline_futures]
impl Connector for FlightSqlConnector {
    fn bounds(&self) -> Vec<Arc<Bound>> {
        vec![self.pool.bound()]
    }

    async fn schema(&self) -> Result<SourceSchema> {
        let settings = Settings { catalog: self.naming.catalog.clone(), ..self.settings.clone() };
        catalog::describe_source(&self.client, &settings).await.map_err(|error| self.add_source(error))
    }

    async fn ping(&self) -> Result<()> {
        catalog::identify_server(&self.client).await.map(drop).map_err(|error| self.add_source(error))
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        let sql = self.naming.adapt_sql(&query.sql).map_err(|error| self.add_source(error))?;
        let client = self.client.clone();
        let pool = self.pool.clone();
        let started = async move {
            let lease = pool.lease(LEASE_WAIT_MAX).await?;
            let batches = client.execute(CommandStatementQuery { query: sql, transaction_id: None }).await?;
            Ok::<_, MeshError>(batches.inspect(move |_| {
                let _held = &lease;
            }))
        };
        Ok(deliver_rows(&self.client.spec.name, stream::once(started).try_flatten().boxed(), &query))
    }
}
