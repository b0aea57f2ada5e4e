//! Opens the connector for a source's kind. Contains nothing specific to one kind.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::FutureExt;
use greylag_config::{AdbcDriver, Egress, NodeConfig, Sources, Vault};
use greylag_connectors_base::{
    options::did_you_mean,
    secrets::{check_references, reread_files, resolve_options},
};
use greylag_connectors_databases::{
    adbc::{self, AdbcConnector},
    flight_sql::{self, FlightSqlConnector},
    mysql::{self, MySqlConnector},
    postgres::{self, PostgresConnector},
    sqlite::{self, SqliteConnector},
};
use greylag_connectors_files as files;
use greylag_connectors_files::{
    FilesConnector,
    rest::{self, RestConnector},
};
use greylag_egress::{Route, Server};
use greylag_engine::NodeMemory;
use greylag_macros::outline_futures;
use greylag_ports::{
    bounds::Bounds,
    edge::{Connector, ConnectorFactory, Options, Receiver, Secrets},
};
use greylag_protocol::{
    MeshError, MeshId, Result,
    state::{SourceSpec, Trigger, refers_to_vault},
    vault::VAULT_PREFIX,
};

use crate::{
    metered::Metered,
    vault::{Renewing, VaultAccess, read_once},
    webhook::Webhook,
};

/// All kinds, in the order shown to users.
pub const KINDS: [&str; 9] = ["sqlite", "files", "postgres", "mysql", "delta", "iceberg", "rest", "adbc", "flight_sql"];
const RETURN_CHECK_EVERY: Duration = Duration::from_millis(10);

/// The connectors that this binary was built with.
#[derive(Debug, Clone)]
pub struct Connectors {
    memory: NodeMemory,
    permissions: Sources,
    egress: Egress,
    vault: Vault,
    drivers: BTreeMap<String, AdbcDriver>,
    mesh: Option<MeshId>,
    /// The connections of every database that was opened. They may outlive their connector.
    connections: Arc<Bounds>,
}

impl Connectors {
    /// Batches that connectors read are charged to `memory`.
    pub fn new(memory: NodeMemory) -> Self {
        let permissions = Default::default();
        let egress = Default::default();
        let drivers = Default::default();
        let mesh = Default::default();
        let connections = Default::default();
        Self { memory, permissions, egress, vault: Vault::default(), drivers, mesh, connections }
    }

    pub fn with_permissions(self, permissions: Sources) -> Self {
        Self { permissions, ..self }
    }

    /// Applies all that a node's configuration allows to sources.
    pub fn for_node(self, config: &NodeConfig, mesh: MeshId) -> Self {
        let permissions = Sources { allow_writes: config.sources.allow_writes || config.dev, ..config.sources };
        let egress = config.egress.clone();
        let drivers = config.adbc.clone();
        let vault = config.vault.clone();
        Self { egress, vault, drivers, mesh: Some(mesh), ..self.with_permissions(permissions) }
    }

    /// Waits until no connection is in use. That of an abandoned statement is, until its server has stopped it.
    pub async fn await_idle_connections(&self) {
        while self.connections.is_any_used() {
            tokio::time::sleep(RETURN_CHECK_EVERY).await;
        }
    }
}

#[async_trait]
#[outline_futures]
impl ConnectorFactory for Connectors {
    fn kinds(&self) -> Vec<&'static str> {
        KINDS.to_vec()
    }

    fn validate(&self, spec: &SourceSpec) -> Result<()> {
        check_references(spec)?;
        match spec.kind.as_str() {
            "sqlite" => sqlite::validate(spec),
            "files" | "delta" | "iceberg" => files::validate(spec),
            "postgres" => postgres::validate(spec),
            "mysql" => mysql::validate(spec),
            "rest" => rest::validate(spec),
            "adbc" => adbc::validate(spec),
            "flight_sql" => flight_sql::validate(spec),
            _ => Err(unknown_kind(spec)),
        }
    }

    async fn open_webhook(&self, trigger: &Trigger, secrets: &dyn Secrets) -> Result<Box<dyn Receiver>> {
        let secret = if trigger.secret.starts_with(VAULT_PREFIX) {
            read_once(&self.reach_vault(), &trigger.secret).await?
        } else {
            secrets.resolve(&trigger.secret)?
        };
        Ok(Box::new(Webhook::open(trigger, &secret, self.permissions, &self.egress).await?))
    }

    fn is_link(&self, path: &str) -> bool {
        std::path::Path::new(path).is_symlink()
    }

    async fn open(&self, spec: &SourceSpec, secrets: &dyn Secrets) -> Result<Arc<dyn Connector>> {
        self.validate(spec)?;
        let (in_vault, local): (Options, Options) =
            spec.options.clone().into_iter().partition(|(option, value)| refers_to_vault(option, value));
        let local = resolve_options(&SourceSpec { options: local, ..spec.clone() }, secrets)?;
        if in_vault.is_empty() {
            return self.open_resolved(spec, local).await;
        }
        let factory = self.clone();
        let declared = spec.clone();
        let open = move |mut options: Options| {
            options.extend(local.clone());
            let factory = factory.clone();
            let spec = declared.clone();
            async move { factory.open_resolved(&spec, reread_files(&spec, options)?).await }.boxed()
        };
        Ok(Arc::new(Renewing::open(spec.name.clone(), self.reach_vault(), in_vault, Box::new(open)).await?))
    }
}

impl Connectors {
    fn reach_vault(&self) -> VaultAccess {
        VaultAccess { config: self.vault.clone(), route: Route::new(&self.egress, Server::Configured) }
    }

    async fn open_resolved(&self, spec: &SourceSpec, options: Options) -> Result<Arc<dyn Connector>> {
        let route = Route::new(&self.egress, Server::Store);
        let connector = match spec.kind.as_str() {
            "sqlite" => SqliteConnector::open(spec, options).await?,
            // These connectors charge their own reads.
            "files" | "delta" | "iceberg" => {
                return FilesConnector::open_on(route, spec, options, self.memory.clone(), self.permissions).await;
            }
            "rest" => {
                let opened = RestConnector::open(spec, options, self.memory.clone(), self.permissions, &self.egress);
                return Ok(Arc::new(opened.await?));
            }
            "adbc" => Arc::new(AdbcConnector::open(spec, options, &self.drivers).await?),
            "flight_sql" => {
                Arc::new(FlightSqlConnector::open_on(route, spec, options, self.permissions, self.mesh).await?)
            }
            "postgres" => PostgresConnector::open(spec, options).await?,
            "mysql" => MySqlConnector::open(spec, options).await?,
            _ => return Err(unknown_kind(spec)),
        };
        connector.bounds().iter().for_each(|bound| self.connections.list(bound));
        Ok(Metered::over(spec.name.clone(), connector, self.memory.clone()))
    }
}

fn unknown_kind(spec: &SourceSpec) -> MeshError {
    let message = format!("connector `{}` is not known{}", spec.kind, did_you_mean(&spec.kind, &KINDS));
    MeshError::invalid_resource(message).of_source(spec.name.clone())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::{ErrorCode, SourceName};

    use super::*;

    fn connectors() -> Connectors {
        Connectors::new(NodeMemory::new(1 << 30, 1 << 30))
    }

    fn spec(kind: &str, options: &[(&str, &str)]) -> SourceSpec {
        SourceSpec {
            name: SourceName::new("shop").unwrap(),
            kind: kind.into(),
            options: options.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect(),
            labels: Default::default(),
            replicas: 1,
        }
    }

    #[test]
    fn an_unknown_kind_is_refused_with_the_nearest_one() {
        let error = connectors().validate(&spec("postgre", &[])).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidResource);
        assert_eq!(error.message, "connector `postgre` is not known; did you mean `postgres`?");
    }

    #[test]
    fn a_credential_in_plain_is_refused_before_anything_else() {
        let error = connectors().validate(&spec("sqlite", &[("password", "hunter2")])).unwrap_err();
        assert!(error.message.contains("reference") && !error.message.contains("hunter2"), "{error}");
    }
}
