//! Connector for Parquet, CSV and NDJSON files on the edge's own disk, read by DataFusion.
//!
//! | option | meaning |
//! |---|---|
//! | `path` | a file, a folder, or a pattern, on the edge's node; see [`layout`] for the resulting tables |
//! | `format` | `auto` (default, by extension), `parquet`, `csv`, `ndjson` |
//! | `table` | all files are one table of this name |
//! | `types` | types that the files do not declare: `orders.o_orderdate=date, orders.o_totalprice=decimal(15,2)` |
//! | `header` | whether the first line of CSV names the columns; default `true` |
//! | `delimiter` | of CSV: one character, or `tab`; default `,` |
//! | `null` | text for NULL in CSV, without quotes; default an empty field. `""`: an empty field in quotes as well |
//! | `sample_rows` | number of first rows of each CSV and NDJSON file from which types are inferred; default 10000 |
//!
//! **Types.** Parquet files declare their types; views and dictionaries are returned as plain values. CSV and NDJSON
//! columns get the narrowest type that preserves every value of a sample: boolean, bigint, decimal, double, date,
//! timestamp (with a time zone if every value names one), else text. JSON strings are always text. [`number`] defines
//! which numbers have which type; a value with a sign `+`, leading zeros or blanks around it is text. `types` overrides
//! all of this. A later value that does not fit, or that the type would not preserve, is GL3011 with file and line, and
//! `SELECT *` fails on a key that the sample lacks (GL3003). A sample is the first rows, up to 64 MiB of them, and in a
//! large file a hundred more at each of 32 places. The files of one table must agree: a Parquet column of two types is
//! an error, and a column that a file lacks is NULL there.
//!
//! **Changes.** New files appear when the schema is read again. A sub-query reads the files as they were when it began,
//! and fails (GL3002) if one of them was replaced, changed or removed before its last row. The check compares size,
//! times and inode, so it also notices a change that restores the old modification time.
//!
//! A file that cannot be read as a table (damaged, without a header, with inconsistent columns) makes the source fail
//! with an error that names the file: a silently missing table would be harder to find.
//!
//! **Memory.** A sub-query has the memory limit of a query (`limits.query_memory_bytes_max`), and fails (GL5004) if it
//! needs more. A Parquet file is read one row group at a time: each thread holds the requested columns of one row group
//! as they are in the file, and there are only as many threads as fit. Batches of wide rows have fewer rows.
//! Columns that are searched for keys again and again are cached: see [`keyed`].
//!
//! The order of a sub-query's rows depends only on the files and the statement. Everyone who may query the source can
//! read everything under `path`; links that lead out of it are refused.

mod csv;
mod csv_record;
mod describe;
mod dictionary;
mod fault;
mod footprint;
mod json_line;
mod keyed;
mod layout;
mod ndjson;
mod number;
mod parquet_reader;
mod parts;
mod provider;
mod rows;
mod run;
mod snapshot;
mod statistics;
mod text_column;

#[cfg(test)]
mod conformance_test;
#[cfg(test)]
mod exact_test;
#[cfg(test)]
mod files_test;
#[cfg(test)]
mod memory_test;
#[cfg(test)]
mod parquet_test;

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{Arc, atomic::AtomicUsize},
};

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt};
use greylag_actors::ports::edge::{Basis, Connector, ConnectorQuery, EdgeRows, Options};
use greylag_engine::NodeMemory;
use greylag_protocol::{
    MeshError, Result, SourceName,
    schema::{Dialect, SourceSchema},
    state::SourceSpec,
    statement::BatchStream,
};
use parking_lot::Mutex;

use self::{csv::CsvOptions, layout::Format, snapshot::Snapshot};
use crate::{declared::DeclaredTypes, options::OptionReader};

/// Options that the kind `files` knows.
const OPTIONS: [&str; 8] = ["path", "format", "table", "types", "header", "delimiter", "null", "sample_rows"];
/// Default of the option `sample_rows`.
const SAMPLE_ROWS: usize = 10_000;
/// Maximum of the option `sample_rows`.
const SAMPLE_ROWS_MAX: usize = 10_000_000;

/// Checks the options without touching any file.
pub fn validate(spec: &SourceSpec) -> Result<()> {
    parse(spec, &spec.options).map(|_| ())
}

/// The parsed options of a source.
#[derive(Debug)]
struct Settings {
    path: String,
    /// `None`: by extension.
    format: Option<Format>,
    table: Option<String>,
    types: DeclaredTypes,
    csv: CsvOptions,
    sample_rows: usize,
}

fn parse(spec: &SourceSpec, options: &Options) -> Result<Settings> {
    let reader = OptionReader::new(spec, options, &OPTIONS)?;
    let path = reader.required("path")?;
    if !Path::new(path).is_absolute() {
        return Err(reader.invalid("option `path` must be absolute: it is looked up on the edge's node"));
    }
    let format = match reader.choice("format", &["auto", "parquet", "csv", "ndjson"])? {
        "parquet" => Some(Format::Parquet),
        "csv" => Some(Format::Csv),
        "ndjson" => Some(Format::Ndjson),
        _ => None,
    };
    let types = DeclaredTypes::parse(reader.raw("types").unwrap_or_default())
        .map_err(|error| reader.invalid(format!("option `types`: {error}")))?;
    let delimiter = match reader.text("delimiter").unwrap_or(",").as_bytes() {
        b"tab" | b"\\t" => b'\t',
        [byte] if byte.is_ascii() && !matches!(byte, b'"' | b'\n' | b'\r') => *byte,
        _ => return Err(reader.invalid("option `delimiter` must be one ASCII character or `tab`, and not a quote")),
    };
    Ok(Settings {
        path: path.to_owned(),
        format,
        table: reader.text("table").map(str::to_owned),
        types,
        csv: CsvOptions::new(reader.flag("header", true)?, delimiter, reader.raw("null").unwrap_or_default()),
        sample_rows: reader.number("sample_rows", SAMPLE_ROWS, 1..=SAMPLE_ROWS_MAX)?,
    })
}

/// Connector for the files under one path.
pub struct FilesConnector {
    source: Arc<Source>,
}

/// State shared by all sub-queries of a source.
struct Source {
    name: SourceName,
    settings: Arc<Settings>,
    snapshot: Mutex<Option<Arc<Snapshot>>>,
    memory: NodeMemory,
    /// Number of running sub-query tasks.
    running: Arc<AtomicUsize>,
}

impl FilesConnector {
    /// GL3002 if the path does not exist.
    pub async fn open(spec: &SourceSpec, options: Options, memory: NodeMemory) -> Result<Arc<dyn Connector>> {
        Ok(Arc::new(Self::connect(spec, options, memory).await?))
    }

    async fn connect(spec: &SourceSpec, options: Options, memory: NodeMemory) -> Result<Self> {
        let settings = Arc::new(parse(spec, &options)?);
        let (snapshot, running) = Default::default();
        let source = Source { name: spec.name.clone(), settings, snapshot, memory, running };
        let connector = Self { source: Arc::new(source) };
        connector.ping().await?;
        Ok(connector)
    }

    fn about(&self, error: MeshError) -> MeshError {
        error.of_source(self.source.name.clone())
    }
}

impl Source {
    /// The latest snapshot; takes one if there is none yet.
    async fn snapshot(self: &Arc<Self>) -> Result<Arc<Snapshot>> {
        match self.latest() {
            Some(snapshot) => Ok(snapshot),
            None => self.fresh_snapshot().await,
        }
    }

    async fn fresh_snapshot(self: &Arc<Self>) -> Result<Arc<Snapshot>> {
        let (settings, memory, before) = (self.settings.clone(), self.memory.clone(), self.latest());
        let snapshot = Arc::new(blocking(move || Snapshot::take(&settings, &memory, before.as_deref())).await?);
        *self.snapshot.lock() = Some(snapshot.clone());
        Ok(snapshot)
    }

    fn latest(&self) -> Option<Arc<Snapshot>> {
        self.snapshot.lock().clone()
    }

    async fn is_current(&self, snapshot: &Arc<Snapshot>, tables: &BTreeSet<String>) -> Result<bool> {
        let (snapshot, tables) = (snapshot.clone(), tables.clone());
        blocking(move || snapshot.is_current(&tables)).await
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let died = |error| MeshError::internal(format!("a thread reading files failed: {error}"));
    tokio::task::spawn_blocking(work).await.map_err(died)?
}

#[async_trait]
impl Connector for FilesConnector {
    async fn schema(&self) -> Result<SourceSchema> {
        let snapshot = self.source.fresh_snapshot().await.map_err(|error| self.about(error))?;
        Ok(SourceSchema {
            source: self.source.name.clone(),
            kind: "files".to_owned(),
            dialect: Dialect::DataFusion,
            version: format!("DataFusion {}", datafusion::DATAFUSION_VERSION),
            default_schema: snapshot::SCHEMA.to_owned(),
            tables: snapshot.table_schemas(),
        })
    }

    async fn ping(&self) -> Result<()> {
        let settings = self.source.settings.clone();
        blocking(move || layout::reach(&settings.path)).await.map_err(|error| self.about(error))
    }

    fn computes(&self) -> bool {
        true
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        Ok(self.query_on(query, Basis::default()).await?.rows)
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        basis.check_no_snapshot()?;
        let name = self.source.name.clone();
        let rows = run::run(self.source.clone(), query, basis.part).await.map_err(|error| self.about(error))?;
        Ok(EdgeRows::plain(rows.map_err(move |error| error.of_source(name.clone())).boxed()))
    }
}
