//! The conformance suite over folders of Parquet, CSV and NDJSON.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit},
};
use async_trait::async_trait;
use greylag_connectors_conformance::{
    Fixture, Loss, Subject, conformance,
    writers::{csv_bytes, ndjson_text},
};
use greylag_engine::NodeMemory;
use greylag_macros::outline_futures;
use greylag_ports::edge::Connector;
use greylag_protocol::{Result, SourceName, state::SourceSpec};
use parquet::{arrow::ArrowWriter, file::properties::WriterProperties};
use tempfile::TempDir;

use crate::{FilesConnector, format::Format};

/// A temporary folder for one test.
pub(crate) struct Folder {
    pub(crate) dir: TempDir,
    format: Format,
    opened: Mutex<Option<Arc<FilesConnector>>>,
}

impl Folder {
    pub(crate) fn new(format: Format) -> Self {
        Self { dir: TempDir::new().unwrap(), format, opened: Mutex::default() }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a file with this content, and creates its folders.
    pub(crate) fn file(&self, name: &str, content: impl AsRef<[u8]>) -> &Self {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
        self
    }

    pub(crate) fn parquet(&self, name: &str, batch: &RecordBatch) -> &Self {
        self.file(name, parquet_bytes(std::slice::from_ref(batch), batch.schema()))
    }

    pub(crate) async fn connect(&self, options: &[(&str, &str)]) -> Result<Arc<FilesConnector>> {
        self.connect_to("", options).await
    }

    /// Connects to a path below the folder.
    pub(crate) async fn connect_to(&self, below: &str, options: &[(&str, &str)]) -> Result<Arc<FilesConnector>> {
        let path = format!("{}/{below}", self.dir.path().display());
        let spec = spec(&[&[("path", path.trim_end_matches('/'))], options].concat());
        Ok(Arc::new(connect(&spec, NodeMemory::new(1 << 30, 1 << 30).with_cache(64 << 20)).await?))
    }
}

pub(crate) async fn connect(spec: &SourceSpec, memory: NodeMemory) -> Result<FilesConnector> {
    let source = crate::source::Source::new(spec, spec.options.clone(), memory, Default::default(), Default::default());
    FilesConnector::connect(source?).await
}

pub(crate) fn spec(options: &[(&str, &str)]) -> SourceSpec {
    SourceSpec {
        name: SourceName::new("lake").unwrap(),
        kind: "files".into(),
        options: options.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        labels: BTreeMap::new(),
        replicas: 1,
    }
}

mod parquet_files {
    use super::*;
    async fn fixture() -> Folder {
        Folder::new(Format::Parquet)
    }
    conformance!(fixture);
}

mod csv_files {
    use super::*;
    async fn fixture() -> Folder {
        Folder::new(Format::Csv)
    }
    conformance!(fixture);
}

mod ndjson_files {
    use super::*;
    async fn fixture() -> Folder {
        Folder::new(Format::Ndjson)
    }
    conformance!(fixture);
}

/// Rows of a row group: about 6 MB for the largest fixture.
const ROW_GROUP_ROWS: usize = 20_000;

/// Values that do not fit, each in a table of its own: column, declared type, value.
const MISFITS: [(&str, &str, &str); 6] = [
    ("whole", "bigint", "4242.5"),
    ("flag", "boolean", "x4242"),
    ("day", "date", "4242-4-31"),
    ("moment", "timestamp", "4242-04-02 25:00:00"),
    ("amount", "decimal(15,2)", "42.4242"),
    ("real", "double", "NaN4242"),
];

#[async_trait]
#[outline_futures]
impl Subject for Folder {
    fn kind(&self) -> &'static str {
        "files"
    }

    async fn load(&self, fixture: Fixture) {
        let name = format!("{}.{}", fixture.name(), self.format.name());
        let batches: Vec<RecordBatch> = fixture.batches().collect();
        match self.format {
            Format::Parquet => self.file(&name, parquet_bytes(&batches, fixture.schema())),
            Format::Csv => self.file(&name, csv_bytes(&batches, &fixture.schema())),
            _ => self.file(&name, ndjson_text(&batches)),
        };
        for (column, _, value) in MISFITS {
            match self.format {
                Format::Parquet => {}
                Format::Csv => drop(self.file(&format!("bad_{column}.csv"), format!("{column}\n{value}\n"))),
                _ => {
                    let _ = self.file(&format!("bad_{column}.ndjson"), format!("{{\"{column}\":\"{value}\"}}\n"));
                }
            }
        }
    }

    async fn open(&self) -> Arc<dyn Connector> {
        let mut types: Vec<String> = Vec::new();
        if self.format != Format::Parquet {
            for table in ["everything", "empty"] {
                types.push(format!(
                    "{table}.id=bigint, {table}.flag=boolean, {table}.whole=bigint, {table}.real=double, \
                     {table}.amount=decimal(15,2), {table}.day=date, {table}.moment=timestamp, {table}.words=text"
                ));
            }
            types.extend(MISFITS.iter().map(|(column, data_type, _)| format!("bad_{column}.{column}={data_type}")));
        }
        if self.format == Format::Csv {
            types.push("everything.bytes=binary, empty.bytes=binary, many.words=text".into());
        }
        let connector = self.connect(&[("types", &types.join(", ")), ("null", "\\N")]).await.unwrap();
        *self.opened.lock().unwrap() = Some(connector.clone());
        connector
    }

    fn delivered(&self, batch: RecordBatch) -> RecordBatch {
        if self.format == Format::Parquet {
            return batch;
        }
        // Text files cannot hold binary values, except raw bytes in CSV, and all their columns are nullable.
        let kept: Vec<usize> = (0..batch.num_columns())
            .filter(|at| self.format == Format::Csv || batch.schema().field(*at).data_type() != &DataType::Binary)
            .collect();
        let batch = batch.project(&kept).unwrap();
        let fields: Vec<Field> =
            batch.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
        RecordBatch::try_new(Arc::new(Schema::new(fields)), batch.columns().to_vec()).unwrap()
    }

    fn has_keys(&self) -> bool {
        false
    }

    fn misfits(&self) -> Vec<(String, Field)> {
        let mut misfits = vec![
            ("SELECT 424242424242 AS small".into(), Field::new("small", DataType::Int32, true)),
            ("SELECT CAST(NULL AS BIGINT) AS id".into(), Field::new("id", DataType::Int64, false)),
        ];
        if self.format != Format::Parquet {
            for (column, declared, _) in MISFITS {
                let data_type = match declared {
                    "bigint" => DataType::Int64,
                    "boolean" => DataType::Boolean,
                    "date" => DataType::Date32,
                    "timestamp" => DataType::Timestamp(TimeUnit::Microsecond, None),
                    "double" => DataType::Float64,
                    _ => DataType::Decimal128(15, 2),
                };
                let sql = format!("SELECT \"{column}\" FROM \"main\".\"bad_{column}\"");
                misfits.push((sql, Field::new(column, data_type, true)));
            }
        }
        misfits
    }

    fn endless(&self) -> String {
        "SELECT count(*) AS n FROM main.many a CROSS JOIN main.many b WHERE a.words || b.words = 'x'".into()
    }

    fn writes(&self) -> Vec<String> {
        [
            "INSERT INTO main.everything (id) VALUES (99)",
            "CREATE TABLE main.other AS SELECT 1 AS id",
            "CREATE VIEW main.other AS SELECT 1 AS id",
            "CREATE EXTERNAL TABLE other STORED AS CSV LOCATION '/etc/passwd'",
            "DROP TABLE main.everything",
            "COPY (SELECT 1 AS id) TO '/tmp/greylag-must-not-be.csv'",
            "SET datafusion.execution.batch_size = 1",
            "EXPLAIN SELECT 1 AS id",
            "DESCRIBE main.everything",
            "SHOW TABLES",
            "SELECT id FROM '/etc/passwd'",
            "SELECT table_name AS id FROM information_schema.tables",
            "SELECT 1 AS id; SELECT 2 AS id",
            "PREPARE p AS SELECT 1 AS id",
            "",
        ]
        .map(String::from)
        .to_vec()
    }

    async fn running(&self) -> usize {
        let opened = self.opened.lock().unwrap();
        opened
            .as_ref()
            .map_or(0, |connector| connector.source.sessions.running.load(std::sync::atomic::Ordering::SeqCst))
    }

    async fn lose(&self) -> Loss {
        fs::remove_dir_all(self.dir.path()).unwrap();
        Loss::Next
    }
}

pub(crate) fn parquet_bytes(batches: &[RecordBatch], schema: SchemaRef) -> Vec<u8> {
    let mut bytes = Vec::new();
    // A row group's columns are held in memory while they are read.
    let properties = WriterProperties::builder().set_max_row_group_row_count(Some(ROW_GROUP_ROWS)).build();
    let mut writer = ArrowWriter::try_new(&mut bytes, schema, Some(properties)).unwrap();
    batches.iter().for_each(|batch| writer.write(batch).unwrap());
    writer.close().unwrap();
    bytes
}
