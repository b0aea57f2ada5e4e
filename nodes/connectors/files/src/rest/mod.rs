//! Connector for HTTP APIs that return JSON, read by the edge's DataFusion. docs/rest.md has its options.
//!
//! | module | does |
//! |---|---|
//! | `settings`, `path` | parse the options |
//! | `table`, `sample` | infer the columns of a table |
//! | `filters`, `listings` | turn conditions into requests |
//! | `json_path`, `page`, `signs`, `paging` | find the rows of a page, and the next page |
//! | `scan` | reads the rows of a table, or those below each row of its parent |
//!
//! An API has no versions, so a table's pin names only its columns. Every edge then reads it with the same types.
//!
//! INVARIANT: a scan returns all pages or fails, and holds one at a time.

#[cfg(test)]
mod conformance_test;
mod filters;
mod json_path;
mod listings;
mod page;
mod paging;
mod path;
mod sample;
mod scan;
mod settings;
mod signs;
mod table;

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, future::join_all};
use greylag_config::{Egress, Sources};
use greylag_egress::{Route, Server};
use greylag_engine::NodeMemory;
use greylag_macros::outline_futures;
use greylag_ports::edge::{Basis, Connector, ConnectorQuery, EdgeRows, Options};
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    schema::{Dialect, SourceSchema},
    state::SourceSpec,
    statement::BatchStream,
    versions::{AsOf, Pin, PinRequest},
};

use self::{settings::Settings, table::RestTable};
use crate::{
    layout::{SCHEMA, TableKey},
    run::run,
    session::{Sessions, TableSet},
    table::{Version, describe_table},
    web::{Account, Api},
};

/// Checks the options without a request.
pub fn validate(spec: &SourceSpec) -> Result<()> {
    Settings::parse(spec, &spec.options).map(drop)
}

pub struct RestConnector {
    name: SourceName,
    api: Arc<Api>,
    tables: Arc<Tables>,
}

struct Tables {
    by_name: BTreeMap<String, Arc<RestTable>>,
    sessions: Sessions,
}

impl RestConnector {
    pub async fn open(
        spec: &SourceSpec,
        options: Options,
        memory: NodeMemory,
        permissions: Sources,
        egress: &Egress,
    ) -> Result<Self> {
        let Settings { requests, tables } = Settings::parse(spec, &options)?;
        let route = Route::new(egress, Server::Api);
        let account = Account { spec: spec.clone(), options, permissions, route, signer: None };
        let api = Arc::new(Api::open(requests, account).await?);
        let mut by_name: BTreeMap<String, Arc<RestTable>> = BTreeMap::new();
        for table in tables {
            let parent = table.parent.as_ref().and_then(|name| by_name.get(name)).cloned();
            by_name.insert(table.name.clone(), Arc::new(RestTable::new(&api, table, parent)));
        }
        let tables = Arc::new(Tables { by_name, sessions: Sessions::for_pages(memory) });
        let connector = Self { name: spec.name.clone(), api, tables };
        connector.ping().await?;
        Ok(connector)
    }

    fn add_source(&self, error: MeshError) -> MeshError {
        error.of_source(self.name.clone())
    }
}

#[async_trait]
#[outline_futures]
impl TableSet for Tables {
    async fn find_version(&self, key: &TableKey, version: Option<String>) -> Result<Version> {
        let (name, None) = AsOf::split_name(&key.1) else {
            return Err(MeshError::unsupported("a table of a REST source has no past versions"));
        };
        let unknown = || MeshError::new(ErrorCode::UnknownTable, format!("table `{name}` is not known"));
        if key.0 != SCHEMA {
            return Err(unknown());
        }
        let found = self.by_name.get(name).ok_or_else(unknown)?;
        let table = match version {
            Some(definition) => found.build_table(&definition)?,
            None => found.describe().await?,
        };
        let shown = "cannot be pinned; each sub-query requests its pages".to_owned();
        Ok(Version { name: table.definition.clone(), table, shown, is_lasting: false, content: None })
    }

    fn get_sessions(&self) -> &Sessions {
        &self.sessions
    }
}

#[async_trait]
#[outline_futures]
impl Connector for RestConnector {
    async fn schema(&self) -> Result<SourceSchema> {
        let described = join_all(self.tables.by_name.values().map(|table| table.describe())).await;
        if let Some(Err(error)) = described.first()
            && described.iter().all(Result::is_err)
        {
            return Err(self.add_source(error.clone()));
        }
        let keys = self.tables.by_name.keys().map(|name| (SCHEMA.to_owned(), name.clone()));
        Ok(SourceSchema {
            source: self.name.clone(),
            kind: "rest".to_owned(),
            dialect: Dialect::DataFusion,
            version: format!("DataFusion {}", datafusion::DATAFUSION_VERSION),
            default_schema: SCHEMA.to_owned(),
            tables: keys.zip(&described).map(|(key, table)| describe_table(&key, table.as_deref().ok())).collect(),
        })
    }

    async fn ping(&self) -> Result<()> {
        self.api.origin.ping().await.map_err(|error| self.add_source(error))
    }

    async fn pin(&self, tables: Vec<PinRequest>) -> Result<Vec<Pin>> {
        let mut pins = Vec::new();
        for PinRequest { schema, table, definition, version } in tables {
            let key = (schema, table);
            let known = Some(definition.clone()).filter(|text| !text.is_empty());
            let found = self.tables.find_version(&key, version.or(known)).await;
            let found = found.map_err(|error| self.add_source(error))?;
            let described = (found.name != definition).then(|| describe_table(&key, Some(&found.table)));
            pins.push(found.into_pin(described));
        }
        Ok(pins)
    }

    fn computes(&self) -> bool {
        true
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        Ok(self.query_on(query, Basis::default()).await?.rows)
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        let name = self.name.clone();
        let rows = run(self.tables.clone(), query, basis).await.map_err(|error| self.add_source(error))?;
        Ok(EdgeRows::plain(rows.map_err(move |error| error.of_source(name.clone())).boxed()))
    }
}
