//! Checks that reading files stays within its memory limit. Memory is measured for the whole process, so run each test
//! in its own process (`cargo nextest run`).

#![allow(clippy::unwrap_used)]

use std::{
    fs::File,
    io::Write,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use arrow::{
    array::{Int64Array, RecordBatch, StringArray},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use futures::TryStreamExt;
use greylag_connectors_conformance::memory::{mark, peak};
use greylag_engine::NodeMemory;
use greylag_ports::edge::{Connector, ConnectorQuery};
use greylag_protocol::{ErrorCode, Result, SourceName, state::SourceSpec};
use parquet::{arrow::ArrowWriter, basic::Compression, file::properties::WriterProperties};
use tokio_util::sync::CancellationToken;

use crate::FilesConnector;

const LIMIT_BYTES: usize = 100 << 20;
/// Memory that a connector needs besides rows: footers, file buffers, plans.
const OVERHEAD_BYTES: usize = 16 << 20;
/// Time that dropped tasks have to end.
const PATIENCE: Duration = Duration::from_secs(60);

fn schema() -> SchemaRef {
    Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, true), Field::new("v", DataType::Utf8, true)]))
}

/// Text that hardly compresses.
fn noise(seed: u64, bytes: usize) -> String {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut text = Vec::with_capacity(bytes + 8);
    while text.len() < bytes {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        // Eight characters from `0` to `o`.
        text.extend_from_slice(&((state & 0x3f3f_3f3f_3f3f_3f3f) + 0x3030_3030_3030_3030).to_le_bytes());
    }
    text.truncate(bytes);
    String::from_utf8(text).unwrap()
}

/// Writes `rows` rows of `row_bytes` bytes, in row groups of `group_rows` rows.
fn parquet(path: &Path, rows: usize, row_bytes: usize, group_rows: usize) {
    let properties = WriterProperties::builder()
        .set_max_row_group_row_count(Some(group_rows))
        .set_compression(Compression::UNCOMPRESSED);
    let mut writer = ArrowWriter::try_new(File::create(path).unwrap(), schema(), Some(properties.build())).unwrap();
    for from in (0..rows).step_by(100) {
        let keys = from..rows.min(from + 100);
        let k = Int64Array::from_iter_values(keys.clone().map(|k| k as i64));
        let v = StringArray::from_iter_values(keys.map(|k| noise(k as u64, row_bytes)));
        writer.write(&RecordBatch::try_new(schema(), vec![Arc::new(k), Arc::new(v)]).unwrap()).unwrap();
    }
    writer.close().unwrap();
}

async fn open(path: &Path) -> FilesConnector {
    let spec = SourceSpec {
        name: SourceName::new("lake").unwrap(),
        kind: "files".into(),
        options: [("path".to_owned(), path.display().to_string()), ("table".to_owned(), "t".to_owned())].into(),
        labels: Default::default(),
        replicas: 1,
    };
    crate::conformance_test::connect(&spec, NodeMemory::new(LIMIT_BYTES, LIMIT_BYTES)).await.unwrap()
}

/// Reads all rows more slowly than the files can be read. Returns the number of rows and the peak memory.
async fn read(connector: &FilesConnector, sql: &str) -> (Result<usize>, usize) {
    let query = ConnectorQuery {
        sql: sql.to_owned(),
        schema: schema(),
        batch_rows: 8192,
        timeout: Duration::from_secs(300),
        cancel: CancellationToken::new(),
        label: "test".into(),
    };
    let before = mark();
    let rows = async {
        let rows = connector.query(query).await?;
        rows.try_fold(0, |sum, batch| async move {
            tokio::time::sleep(Duration::from_millis(2)).await;
            Ok(sum + batch.num_rows())
        })
        .await
    };
    let rows = rows.await;
    let held = peak() - before;
    // The tasks of a plan end shortly after it is dropped.
    let began = Instant::now();
    while connector.source.context.memory.used() > 0 {
        assert!(began.elapsed() < PATIENCE, "{} bytes are still charged", connector.source.context.memory.used());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    (rows, held)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wide_rows_of_parquet_files_are_read_within_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    // 400 MB in total; a batch of 8192 rows would take 160 MB.
    for file in 0..4 {
        parquet(&dir.path().join(format!("{file}.parquet")), 5_000, 20_000, 1_000);
    }
    let connector = open(dir.path()).await;
    // A filter merges the remaining rows into full batches.
    for sql in ["SELECT k, v FROM main.t", "SELECT k, v FROM main.t WHERE v LIKE '%a%' AND k >= 0"] {
        let (rows, held) = read(&connector, sql).await;
        assert_eq!(rows.unwrap(), 20_000, "{sql}");
        assert!(held < LIMIT_BYTES + OVERHEAD_BYTES, "{held} bytes were held at a time: {sql}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_does_not_fit_is_refused_before_it_is_read() {
    let dir = tempfile::tempdir().unwrap();
    parquet(&dir.path().join("t.parquet"), 6_000, 20_000, 6_000);
    let connector = open(dir.path()).await;
    for sql in [
        // A row group of 120 MB.
        "SELECT k, v FROM main.t",
        // Functions that the coordinator pushes down to the edge.
        "SELECT k, lpad('x', 300000000 + k) AS v FROM main.t",
        "SELECT k, repeat('x', 100000000 + k) AS v FROM main.t",
    ] {
        let (rows, held) = read(&connector, sql).await;
        assert_eq!(rows.unwrap_err().code, ErrorCode::Memory, "{sql}");
        assert!(held < LIMIT_BYTES + OVERHEAD_BYTES, "{held} bytes were held at a time: {sql}");
    }
    let (rows, _) = read(&connector, "SELECT k, 'x' AS v FROM main.t").await;
    assert_eq!(rows.unwrap(), 6_000, "columns of the same file that fit are read");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wide_rows_of_text_files_are_read_within_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let mut csv = File::create(dir.path().join("t.csv")).unwrap();
    writeln!(csv, "k,v").unwrap();
    for k in 0..10_000 {
        writeln!(csv, "{k},{}", noise(k, 20_000)).unwrap();
    }
    drop(csv);
    let connector = open(dir.path()).await;
    for sql in ["SELECT k, v FROM main.t", "SELECT k, v FROM main.t WHERE v LIKE '%a%' AND k >= 0"] {
        let (rows, held) = read(&connector, sql).await;
        assert_eq!(rows.unwrap(), 10_000, "{sql}");
        assert!(held < LIMIT_BYTES + OVERHEAD_BYTES, "{held} bytes were held at a time: {sql}");
    }
}
