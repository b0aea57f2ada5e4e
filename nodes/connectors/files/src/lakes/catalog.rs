//! An Iceberg REST catalog: its namespaces are schemas. It only says where the tables are; their files are read with the
//! source's own keys, and only below its `path`.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use greylag_config::Sources;
use greylag_connectors_base::{
    egress::check_transport,
    errors::list_causes,
    threads::{await_io, get_io_runtime},
};
use greylag_macros::outline_futures;
use greylag_ports::edge::Options;
use greylag_protocol::{ErrorCode, MeshError, Result};
use iceberg::{Catalog as _, CatalogBuilder, ErrorKind, NamespaceIdent, Runtime, TableIdent, spec::TableMetadata};
use iceberg_catalog_rest::{RestCatalog, RestCatalogBuilder};
use iceberg_reqwest::{Client, redirect::Policy};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use super::{
    Lake,
    iceberg::{Iceberg, MetadataSource},
    iceberg_metadata::explain_rejection,
    iceberg_storage::SourceStorage,
};
use crate::{Context, fault::translate_lake_error, layout::TableKey, store::Place};

const REQUEST_MAX: Duration = Duration::from_secs(60);
/// The crate does not renew the token that it gets for a `credential`, so it is made anew this often.
const CLIENT_AGE_MAX: Duration = Duration::from_secs(300);
const NAMESPACES_MAX: usize = 10_000;
const DEPTH_MAX: usize = 8;

#[derive(Clone)]
pub(crate) struct Catalog(Arc<Connection>);

struct Connection {
    context: Arc<Context>,
    address: String,
    storage: SourceStorage,
    login: tokio::sync::Mutex<Login>,
}

struct Login {
    properties: HashMap<String, String>,
    /// The client, and the time when it was built from `properties`.
    client: Option<(Instant, Arc<RestCatalog>)>,
}

fn list_properties(address: &str, options: &Options) -> HashMap<String, String> {
    let passed = ["warehouse", "prefix", "token", "credential", "scope"].into_iter();
    let passed = passed.filter_map(|key| Some((key.to_owned(), options.get(key)?.clone())));
    passed.chain([("uri".to_owned(), address.to_owned())]).collect()
}

impl Catalog {
    /// `None` if the source has no catalog. Sends no request.
    pub(crate) fn connect(context: &Arc<Context>, options: &Options, permissions: Sources) -> Result<Option<Self>> {
        let Some(address) = context.settings.catalog.clone() else { return Ok(None) };
        check_transport("catalog", &address, permissions)?;
        let login = Login { properties: list_properties(&address, options), client: None }.into();
        let place = Arc::new(Place::of_folder(context.store.get_path()));
        let storage = SourceStorage { source: Some((context.clone(), place)), moved: None };
        Ok(Some(Self(Arc::new(Connection { context: context.clone(), address, storage, login }))))
    }

    /// Later requests use the `token` or `credential` of these options.
    pub(crate) async fn update_keys(&self, options: &Options) {
        let properties = list_properties(&self.0.address, options);
        let mut login = self.0.login.lock().await;
        if login.properties != properties {
            *login = Login { properties, client: None };
        }
    }

    async fn get_client(&self) -> Result<Arc<RestCatalog>> {
        let Connection { address, storage, login, .. } = &*self.0;
        let Login { properties, client: known } = &mut *login.lock().await;
        if let Some((_, client)) = known.as_ref().filter(|(made, _)| made.elapsed() < CLIENT_AGE_MAX) {
            return Ok(client.clone());
        }
        let http = Client::builder().redirect(Policy::none()).timeout(REQUEST_MAX).build();
        let builder = RestCatalogBuilder::default()
            .with_client(http.map_err(|error| translate_lake_error(address, &error))?)
            .with_storage_factory(Arc::new(storage.clone()))
            .with_runtime(Runtime::new(get_io_runtime()?));
        let client = Arc::new(
            builder.load("source", properties.clone()).await.map_err(|error| translate_lake_error(address, &error))?,
        );
        *known = Some((Instant::now(), client.clone()));
        Ok(client)
    }

    /// `None` if what it is about does not exist.
    async fn request<T: Send + 'static, F: Future<Output = iceberg::Result<T>> + Send + 'static>(
        &self,
        make: impl FnOnce(Arc<RestCatalog>) -> F,
    ) -> Result<Option<T>> {
        let request = make(self.get_client().await?);
        match await_io(async { Ok(request.await) }).await? {
            Ok(answer) => Ok(Some(answer)),
            Err(error) if matches!(error.kind(), ErrorKind::TableNotFound | ErrorKind::NamespaceNotFound) => Ok(None),
            Err(error) if error.to_string().contains("status: 5") => {
                Err(MeshError::source_unreachable(format!("`{}` answers with an error", self.0.address)))
            }
            Err(error) => Err(explain_error(&self.0.address, &error)),
        }
    }

    async fn list_namespaces(&self, parent: Option<NamespaceIdent>) -> Result<Vec<NamespaceIdent>> {
        Ok(self
            .request(|client| async move { client.list_namespaces(parent.as_ref()).await })
            .await?
            .unwrap_or_default())
    }

    pub(crate) async fn ping(&self) -> Result<()> {
        self.list_namespaces(None).await.map(drop)
    }

    pub(crate) async fn list_tables(&self) -> Result<Vec<(TableKey, Arc<dyn Lake>)>> {
        let mut namespaces = self.list_namespaces(None).await?;
        let mut tables = Vec::new();
        let mut at = 0;
        while let Some(namespace) = namespaces.get(at).cloned() {
            if namespaces.len() > NAMESPACES_MAX || namespace.len() > DEPTH_MAX {
                return Err(MeshError::source_refused(format!(
                    "the catalog has more than {NAMESPACES_MAX} namespaces, or {DEPTH_MAX} levels"
                )));
            }
            // Catalogs without nested namespaces refuse the question, or answer it with those at the top.
            let children = match self.list_namespaces(Some(namespace.clone())).await {
                Err(error) if error.code == ErrorCode::SourceRefused => Vec::new(),
                children => children?,
            };
            namespaces.extend(children.into_iter().filter(|child| child.parent().as_ref() == Some(&namespace)));
            let listed = self.request(|client| async move { client.list_tables(&namespace).await }).await?;
            tables.extend(listed.into_iter().flatten().map(|table| -> (TableKey, Arc<dyn Lake>) {
                let key = (table.namespace().join("."), table.name().to_owned());
                let name = table.to_string();
                (key, Arc::new(Iceberg::new(&self.0.context, name, Box::new(Listed { catalog: self.clone(), table }))))
            }));
            at += 1;
        }
        Ok(tables)
    }
}

/// An answer that cannot be parsed is quoted in the crate's message. It may contain keys, so it is only looked at.
fn explain_error(address: &str, error: &iceberg::Error) -> MeshError {
    let Some(cause) = list_causes(error).find_map(|cause| cause.downcast_ref()) else {
        return translate_lake_error(address, error);
    };
    let text = error.to_string();
    let quoted = text.split_once("json: ").unwrap_or_default().1;
    let answer = Value::deserialize(&mut serde_json::Deserializer::from_str(quoted)).unwrap_or_default();
    explain_rejection(answer["metadata-location"].as_str().unwrap_or(address), &answer["metadata"], cause)
}

struct Listed {
    catalog: Catalog,
    table: TableIdent,
}

#[async_trait]
#[outline_futures]
impl MetadataSource for Listed {
    async fn load_metadata(&self) -> Result<Option<(Arc<TableMetadata>, SourceStorage)>> {
        let name = self.table.clone();
        let table = self.catalog.request(|client| async move { client.load_table(&name).await }).await?;
        Ok(table.map(|table| (table.metadata_ref(), self.catalog.0.storage.clone())))
    }
}
