//! Calls the routes of Iceberg's REST catalog API that a reader needs.
//!
//! INVARIANT: every name is escaped, so that a URL can only mean the namespace or table that has it. No message quotes
//! a reply, which may contain keys.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use greylag_connectors_base::egress::check_transport;
use greylag_protocol::{MeshError, Result};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, value::RawValue};
use tokio::sync::OnceCell;
use url::Url;
use xxhash_rust::xxh3::xxh3_128;

use super::signing::AwsSigner;
use crate::{
    Context,
    catalog_settings::CatalogSettings,
    web::{ATTEMPTS_MAX, Account, Api, Requests, Signer, escape_segment},
};

/// The most pages of one list of namespaces or tables.
const PAGES_MAX: usize = 10_000;
/// This separates the levels of a namespace in a URL, unless the catalog names another character.
const UNIT_SEPARATOR: &str = "\u{1f}";

pub(super) type Properties = BTreeMap<String, Value>;

pub(super) struct Client {
    pub context: Arc<Context>,
    pub settings: CatalogSettings,
    account: Account,
    session: OnceCell<Session>,
}

/// What the catalog's configuration has settled.
struct Session {
    api: Arc<Api>,
    /// The routes begin with this URL, which includes the prefix.
    base: String,
    separator: String,
}

#[derive(Deserialize)]
struct Configuration {
    #[serde(default)]
    defaults: Option<Properties>,
    #[serde(default)]
    overrides: Option<Properties>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Page {
    namespaces: Option<Vec<Vec<String>>>,
    identifiers: Option<Vec<Identifier>>,
    next_page_token: Option<String>,
}

#[derive(Deserialize)]
struct Identifier {
    name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct LoadedTable {
    pub metadata_location: Option<String>,
    pub metadata: Box<RawValue>,
    pub config: Option<Properties>,
    pub storage_credentials: Option<Vec<StorageCredential>>,
}

#[derive(Deserialize)]
pub(super) struct StorageCredential {
    pub prefix: String,
    pub config: Properties,
}

impl Client {
    pub(super) fn new(context: &Arc<Context>, settings: &CatalogSettings, mut account: Account) -> Result<Self> {
        check_transport("catalog", settings.requests.endpoint.as_str(), account.permissions)?;
        account.signer = settings
            .signing_name
            .clone()
            .map(|service| -> Arc<dyn Signer> { Arc::new(AwsSigner { context: context.clone(), service }) });
        Ok(Self { context: context.clone(), settings: settings.clone(), account, session: OnceCell::new() })
    }

    async fn get_session(&self) -> Result<&Session> {
        self.session.get_or_try_init(|| self.open_session()).await
    }

    /// The catalog's defaults give way to the source's options, and those to its overrides.
    async fn open_session(&self) -> Result<Session> {
        let CatalogSettings { requests, warehouse, prefix, .. } = &self.settings;
        let mut api = Arc::new(Api::open(requests.clone(), self.account.clone()).await?);
        let mut address = requests.endpoint.as_str().trim_end_matches('/').to_owned();
        let query = warehouse.iter().map(|warehouse| ("warehouse", warehouse.as_str())).collect::<Vec<_>>();
        let configuration: Configuration =
            fetch(&api, &format!("{address}/v1/config"), &query).await?.ok_or_else(|| {
                MeshError::source_refused(
                    "the catalog has no configuration; check the options `catalog` and `warehouse`",
                )
            })?;
        let read =
            |properties: &Option<Properties>, key: &str| Some(properties.as_ref()?.get(key)?.as_str()?.to_owned());
        let settle = |key: &str, own: Option<String>| {
            read(&configuration.overrides, key).or(own).or_else(|| read(&configuration.defaults, key))
        };
        if let Some(other) = read(&configuration.overrides, "uri") {
            check_transport("catalog", &other, self.account.permissions)?;
            api = Arc::new(
                Api::open(Requests { endpoint: parse(&other)?, ..requests.clone() }, self.account.clone()).await?,
            );
            address = other.trim_end_matches('/').to_owned();
        }
        let prefix = settle("prefix", prefix.clone()).unwrap_or_default();
        let separator = settle("namespace-separator", None).unwrap_or_else(|| UNIT_SEPARATOR.to_owned());
        Ok(Session {
            api,
            base: format!("{address}/v1/{}", prefix.trim_matches('/')).trim_end_matches('/').to_owned(),
            separator: percent_decode_str(&separator).decode_utf8_lossy().into_owned(),
        })
    }

    /// Returns the namespaces directly below `parent`, or at the top if that is empty.
    pub(super) async fn list_namespaces(&self, parent: &[String]) -> Result<Vec<Vec<String>>> {
        let session = self.get_session().await?;
        let joined = session.join_levels(parent)?;
        let query = if parent.is_empty() { None } else { Some(("parent", joined.as_str())) };
        let pages = session.list_pages(&format!("{}/namespaces", session.base), query).await?;
        if pages.is_empty() && parent.is_empty() {
            let message = "the catalog has no list of namespaces; check the options `warehouse` and `prefix`";
            return Err(MeshError::source_refused(message));
        }
        Ok(pages.into_iter().flat_map(|page| page.namespaces).flatten().collect())
    }

    pub(super) async fn list_tables(&self, namespace: &[String]) -> Result<Vec<String>> {
        let session = self.get_session().await?;
        let pages = session.list_pages(&session.locate_tables(namespace)?, None).await?;
        Ok(pages.into_iter().flat_map(|page| page.identifiers).flatten().map(|table| table.name).collect())
    }

    /// Returns `None` if the table does not exist.
    pub(super) async fn load_table(&self, namespace: &[String], name: &str) -> Result<Option<LoadedTable>> {
        let session = self.get_session().await?;
        fetch(&session.api, &format!("{}/{}", session.locate_tables(namespace)?, escape(name)?), &[]).await
    }
}

impl Session {
    fn join_levels(&self, namespace: &[String]) -> Result<String> {
        if let Some(level) = namespace.iter().find(|level| level.contains(&self.separator)) {
            return Err(refuse_name(level));
        }
        Ok(namespace.join(&self.separator))
    }

    fn locate_tables(&self, namespace: &[String]) -> Result<String> {
        Ok(format!("{}/namespaces/{}/tables", self.base, escape(&self.join_levels(namespace)?)?))
    }

    /// A namespace that has been dropped meanwhile has no pages.
    async fn list_pages(&self, route: &str, parameter: Option<(&str, &str)>) -> Result<Vec<Page>> {
        let mut pages: Vec<Page> = Vec::new();
        let mut token: Option<String> = None;
        let mut seen = BTreeSet::new();
        while pages.len() < PAGES_MAX {
            let query: Vec<_> =
                parameter.into_iter().chain(token.as_deref().map(|token| ("pageToken", token))).collect();
            let Some(mut page) = fetch::<Page>(&self.api, route, &query).await? else { return Ok(Vec::new()) };
            token = page.next_page_token.take().filter(|token| !token.is_empty());
            pages.push(page);
            let Some(next) = &token else { return Ok(pages) };
            if !seen.insert(xxh3_128(next.as_bytes())) {
                return Err(MeshError::source_refused("a list of the catalog leads back to an earlier page"));
            }
        }
        Err(MeshError::source_refused(format!("a list of the catalog has more than {PAGES_MAX} pages")))
    }
}

/// Returns `None` for the status 404.
async fn fetch<T: DeserializeOwned>(api: &Arc<Api>, route: &str, query: &[(&str, &str)]) -> Result<Option<T>> {
    let mut url = parse(route)?;
    if !query.is_empty() {
        url.query_pairs_mut().extend_pairs(query);
        // Not every server reads a plus as a blank.
        url.set_query(url.query().map(|query| query.replace('+', "%20")).as_deref());
    }
    let reply =
        api.clone().fetch(url.into()).await.map_err(|error| error.reword(|cause| format!("the catalog: {cause}")))?;
    let status = reply.status;
    match status.as_u16() {
        200 => serde_json::from_slice(&reply.body).map(Some).map_err(|error| {
            let place = format!("line {}, column {}", error.line(), error.column());
            MeshError::source_refused(format!("the catalog's reply cannot be read ({place}); check option `catalog`"))
        }),
        404 => Ok(None),
        _ if reply.is_transient || status.is_server_error() => {
            let attempts = if reply.is_transient { format!(", after {ATTEMPTS_MAX} attempts") } else { String::new() };
            Err(MeshError::source_unreachable(format!("the catalog answers {status}{attempts}")))
        }
        401 | 403 | 419 => Err(MeshError::source_refused(format!(
            "the catalog answers {status}; check the source's credentials and their privileges"
        ))),
        _ => Err(MeshError::source_refused(format!(
            "the catalog answers {status}; check the options `catalog`, `warehouse` and `prefix`"
        ))),
    }
}

fn parse(url: &str) -> Result<Url> {
    Url::parse(url).map_err(|_| MeshError::source_refused("the catalog names an address or prefix that makes no URL"))
}

fn escape(name: &str) -> Result<String> {
    escape_segment(name).ok_or_else(|| refuse_name(name))
}

fn refuse_name(name: &str) -> MeshError {
    MeshError::source_refused(format!("the name {name:?} cannot be written in a URL of the catalog; rename it"))
}
