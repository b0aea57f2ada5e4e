//! Connector for SQLite database files, which it reads in place.
//!
//! | option | meaning |
//! |---|---|
//! | `path` | the database file, on the edge's node |
//! | `types` | types of columns that the file does not declare, or declares otherwise: `orders.o_orderdate=date, ...` |
//! | `verify` | `none` (default), `all`, or tables by name: their columns are checked before SQLite's order is relied on |
//!
//! **Types.** SQLite accepts any value in any column. Columns are read by their declared type (`affinity`), in the
//! forms that common libraries write (`coerce`). A column with another declaration or none, such as a computed column
//! of a view, has the narrowest type that fits its rows when the schema is read (`infer`). A value that does not fit is
//! GL3011.
//!
//! **Order.** SQLite alone decides a filter, sort or join only on columns where its comparisons agree with
//! Arrow's (`order_is_binary`). A file guarantees that for its rowids (`INTEGER PRIMARY KEY`) and for the columns of
//! `STRICT` tables; elsewhere a `DATE` column could hold the text `yesterday`, and a filter would silently drop the
//! row. `verify` closes that gap: the columns that a sub-query reads are scanned once for each state of the file, and
//! one value that is not in canonical form fails the sub-query with GL3011. It costs a scan of those columns after each
//! change of the file, so it is meant for files that seldom change. Timestamps, decimals of more than 15 digits, and
//! text under a collation other than `BINARY` never qualify. On all other columns, the engine sends filters that let
//! such values pass.
//!
//! **Reading** uses threads of this process, one connection each, under SQLite's own locks. A sub-query sees one state
//! of the file. While it runs it holds a read lock: without WAL, writers of the file wait for it.
//!
//! A path may be a symbolic link; it is followed each time, so a replaced file is noticed. Memory-mapped I/O stays off:
//! a file that shrinks would crash the process.

mod affinity;
mod coerce;
mod estimate;
mod fault;
mod infer;
mod keys;
mod math;
mod pool;
mod run;
mod schema;
mod session;
mod stop;
mod table;
mod value;
mod verify;

#[cfg(test)]
mod conformance_test;
#[cfg(test)]
mod libraries_test;
#[cfg(test)]
mod sqlite_test;

use std::{path::PathBuf, sync::Arc};

use async_trait::async_trait;
use greylag_connectors_base::{declared::DeclaredTypes, options::OptionReader};
use greylag_macros::outline_futures;
use greylag_ports::{
    bounds::Bound,
    edge::{Basis, Connector, ConnectorQuery, EdgeRows, Options},
};
use greylag_protocol::{
    MeshError, Result, SourceName,
    schema::{Dialect, SourceSchema},
    state::SourceSpec,
    statement::BatchStream,
};

use self::{fault::fault, pool::Pool, session::Session, verify::Verifier};

/// Options that the kind `sqlite` knows.
const OPTIONS: [&str; 3] = ["path", "types", "verify"];

/// Checks the options without touching the file.
pub fn validate(spec: &SourceSpec) -> Result<()> {
    parse(spec, &spec.options).map(|_| ())
}

/// An opened database file.
pub struct SqliteConnector {
    source: Arc<Source>,
}

/// State shared by all sub-queries of a source.
struct Source {
    name: SourceName,
    settings: Settings,
    pool: Pool,
    verifier: Verifier,
}

/// The parsed options of a source.
struct Settings {
    types: DeclaredTypes,
    verify: Verify,
}

#[derive(Debug, PartialEq, Eq)]
enum Verify {
    None,
    All,
    Tables(Vec<String>),
}

impl Settings {
    /// Whether any column may need checking.
    fn checks(&self) -> bool {
        self.verify != Verify::None
    }

    fn verifies(&self, table: &str) -> bool {
        match &self.verify {
            Verify::None => false,
            Verify::All => true,
            Verify::Tables(names) => names.iter().any(|name| name.eq_ignore_ascii_case(table)),
        }
    }
}

fn parse(spec: &SourceSpec, options: &Options) -> Result<(PathBuf, Settings)> {
    let reader = OptionReader::new(spec, options, &OPTIONS)?;
    let path = PathBuf::from(reader.required("path")?);
    // Also keeps SQLite from reading a name such as `file:x?mode=rw` as a URI.
    if !path.is_absolute() {
        return Err(reader.invalid("option `path` must be absolute: it is looked up on the edge's node"));
    }
    let types = DeclaredTypes::parse(reader.raw("types").unwrap_or_default())
        .map_err(|error| reader.invalid(format!("option `types`: {error}")))?;
    let verify = match reader.text("verify").unwrap_or("none") {
        "none" => Verify::None,
        "all" => Verify::All,
        names => Verify::Tables(names.split(',').map(|name| name.trim().to_owned()).collect()),
    };
    Ok((path, Settings { types, verify }))
}

impl SqliteConnector {
    /// Opens the file once, to report errors early: GL3002 if it does not exist, GL3003 if it is not a database.
    pub async fn open(spec: &SourceSpec, options: Options) -> Result<Arc<dyn Connector>> {
        Ok(Arc::new(Self::connect(spec, options).await?))
    }

    async fn connect(spec: &SourceSpec, options: Options) -> Result<Self> {
        let (path, settings) = parse(spec, &options)?;
        let pool = Pool::new(&spec.name, path);
        let source = Source { name: spec.name.clone(), settings, pool, verifier: Verifier::default() };
        let connector = Self { source: Arc::new(source) };
        connector.ping().await?;
        Ok(connector)
    }

    /// Runs `work` on one of the source's threads, with a connection.
    async fn with_session<T, F>(&self, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce(&Source, &Session) -> Result<T> + Send + 'static,
    {
        let source = self.source.clone();
        let permit = source.pool.thread().await.map_err(|error| self.about(error))?;
        let done = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let session = source.pool.checkout()?;
            let result = work(&source, &session);
            source.pool.checkin(session);
            result
        });
        match done.await {
            Ok(result) => result.map_err(|error| self.about(error)),
            Err(error) => Err(self.about(MeshError::internal(format!("a thread of an SQLite source failed: {error}")))),
        }
    }

    fn about(&self, error: MeshError) -> MeshError {
        error.of_source(self.source.name.clone())
    }
}

#[async_trait]
#[outline_futures]
impl Connector for SqliteConnector {
    fn bounds(&self) -> Vec<Arc<Bound>> {
        vec![self.source.pool.bound()]
    }

    async fn schema(&self) -> Result<SourceSchema> {
        self.with_session(|source, session| {
            Ok(SourceSchema {
                source: source.name.clone(),
                kind: "sqlite".to_owned(),
                dialect: Dialect::Sqlite,
                version: format!("SQLite {}", rusqlite::version()),
                default_schema: table::SCHEMA.to_owned(),
                tables: schema::describe(session, &source.settings)?,
            })
        })
        .await
    }

    async fn ping(&self) -> Result<()> {
        self.with_session(|_, session| {
            let read = session.connection().query_row("PRAGMA schema_version", [], |row| row.get::<_, i64>(0));
            read.map(|_| ()).map_err(fault)
        })
        .await
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        self.query_on(query, Basis::default()).await.map(|answer| answer.rows)
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        use futures::{StreamExt, TryStreamExt};
        let name = self.source.name.clone();
        let rows = run::run(self.source.clone(), query, basis.definitions).await.map_err(|error| self.about(error))?;
        Ok(EdgeRows::plain(rows.map_err(move |error| error.of_source(name.clone())).boxed()))
    }
}
