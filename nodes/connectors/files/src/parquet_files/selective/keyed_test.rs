//! Scans for keys return the same rows from files, from the cache and in parts, and do not read what cannot match.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array, RecordBatch},
    compute::{cast, concat_batches, filter_record_batch, sort_to_indices, take_record_batch},
    datatypes::{DataType, Int64Type, TimeUnit},
};
use bytes::Bytes;
use futures::TryStreamExt;
use greylag_engine::key_condition;
use greylag_ports::edge::{Basis, Connector};
use greylag_protocol::{ErrorCode, Result, messages::edge::TablePart};
use parquet::{
    arrow::ArrowWriter,
    file::{
        metadata::{PageIndexPolicy, ParquetMetaDataReader},
        properties::WriterProperties,
    },
};

use crate::{
    FilesConnector,
    conformance_test::Folder,
    files_test::{integers, numbers, query, table_of},
    format::Format,
};

const ROWS: i64 = 60_000;
const GROUP_ROWS: usize = 10_000;
const PAGE_ROWS: usize = 1_000;

fn written(batch: &RecordBatch, bloom: bool) -> Vec<u8> {
    let properties = WriterProperties::builder()
        .set_max_row_group_row_count(Some(GROUP_ROWS))
        .set_write_batch_size(PAGE_ROWS)
        .set_data_page_row_count_limit(PAGE_ROWS)
        .set_dictionary_enabled(false)
        .set_bloom_filter_enabled(bloom);
    let properties = if bloom { properties.set_bloom_filter_fpp(1e-6) } else { properties };
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties.build())).unwrap();
    writer.write(batch).unwrap();
    writer.into_inner().unwrap()
}

/// A row number, and columns of each type and width that is packed, with NULLs.
fn table(seed: i64) -> RecordBatch {
    let column = |data_type: DataType, value: fn(i64) -> i64| {
        let values: Int64Array = (seed..ROWS + seed).map(|n| (n % 11 != 0).then(|| value(n * 7919 % 1000))).collect();
        cast(&values, &data_type).unwrap()
    };
    let floats = [f64::NAN, -0.0, 0.0, f64::MIN, 1.5].into_iter().cycle().take(ROWS as usize);
    let columns = [
        ("n", Arc::new(Int64Array::from_iter_values(0..ROWS)) as ArrayRef),
        ("k", column(DataType::Int32, |n| n - 500)),
        ("tiny", column(DataType::Int8, |n| n % 256 - 128)),
        ("natural", column(DataType::UInt32, |n| n << 22)),
        ("wide", column(DataType::Int64, |n| if n % 2 == 0 { i64::MIN + n } else { i64::MAX - n })),
        ("day", column(DataType::Date32, |n| n - 3)),
        ("moment", column(DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())), |n| n << 30)),
        ("price", column(DataType::Decimal128(15, 2), |n| 77 - n * n)),
        ("ratio", Arc::new(Float64Array::from_iter_values(floats))),
    ];
    RecordBatch::try_from_iter_with_nullable(columns.map(|(name, values)| (name, values, true))).unwrap()
}

async fn read(connector: &FilesConnector, condition: &str, part: Option<TablePart>) -> Result<RecordBatch> {
    let schema = table_of(connector, "t").await.columns.0;
    let query = query(&format!("SELECT * FROM main.t WHERE {condition}"), schema.as_ref().clone());
    let rows = connector.query_on(query, Basis { part, ..Basis::default() }).await?.rows;
    Ok(concat_batches(&schema, &rows.try_collect::<Vec<_>>().await?).unwrap())
}

fn sorted(batch: &RecordBatch) -> Vec<ArrayRef> {
    take_record_batch(batch, &sort_to_indices(&batch["n"], None, None).unwrap()).unwrap().columns().to_vec()
}

fn with_keys(table: &RecordBatch, column: &str, keys: &[i64]) -> Vec<ArrayRef> {
    let values = cast(&table[column], &DataType::Int64).unwrap();
    let found = BooleanArray::from_unary(values.as_primitive::<Int64Type>(), |key| keys.binary_search(&key).is_ok());
    sorted(&filter_record_batch(table, &found).unwrap())
}

#[tokio::test]
async fn the_cache_returns_the_rows_of_the_file_in_the_same_order() {
    let cases = [
        ("k", (-500..500).step_by(3).collect()),
        ("tiny", vec![-128, 0, 127]),
        ("natural", vec![0, 999 << 22]),
        ("wide", vec![i64::MIN, 0, i64::MAX - 1]),
        ("day", vec![-3, 0]),
    ];
    let folder = Folder::new(Format::Parquet);
    let connector = folder.connect(&[]).await.unwrap();
    // Each case replaces the file that the one before has cached.
    for (seed, (column, keys)) in (0..).zip(cases) {
        let table = table(seed);
        let condition = key_condition(&format!("\"{column}\""), &keys).unwrap();
        folder.file("t.parquet", written(&table, true));
        let first = read(&connector, &condition, None).await.unwrap();
        assert!(first.num_rows() > 0 && sorted(&first) == with_keys(&table, column, &keys), "{column}");
        for _ in 0..2 {
            assert!(read(&connector, &condition, None).await.unwrap() == first, "{column}");
            assert!(connector.source.context.memory.cache_used() > 20 * ROWS as usize, "{column} is not cached");
        }
    }
}

#[tokio::test]
async fn files_of_one_table_may_have_other_columns_in_another_order() {
    let folder = Folder::new(Format::Parquet);
    let table = table(0);
    for (name, columns) in [("a", &[0, 1][..]), ("b", &[1, 0]), ("c", &[0])] {
        folder.file(&format!("{name}.parquet"), written(&table.project(columns).unwrap(), true));
    }
    let connector = folder.connect(&[("table", "t")]).await.unwrap();
    for _ in 0..3 {
        let found = read(&connector, "k = -7", None).await.unwrap();
        assert_eq!(found.num_rows(), 2 * with_keys(&table, "k", &[-7])[0].len());
    }
}

/// A file of one column, in which all pages are damaged but those that `kept` names by row group and page.
fn damaged(values: &[i64], bloom: bool, kept: impl Fn(usize, usize) -> bool) -> Vec<u8> {
    let mut bytes = written(&numbers(values), bloom);
    let reader = ParquetMetaDataReader::new().with_page_index_policy(PageIndexPolicy::Required);
    let footer = reader.parse_and_finish(&Bytes::from(bytes.clone())).unwrap();
    for (group, columns) in footer.offset_index().unwrap().iter().enumerate() {
        for (_, page) in columns[0].page_locations().iter().enumerate().filter(|(page, _)| !kept(group, *page)) {
            bytes[page.offset as usize..][..page.compressed_page_size as usize].fill(0xff);
        }
    }
    bytes
}

#[tokio::test]
async fn row_groups_and_pages_without_a_key_are_not_read() {
    let folder = Folder::new(Format::Parquet);
    let ascending: Vec<i64> = (0..ROWS).collect();
    folder.file("ranges.parquet", damaged(&ascending, false, |group, page| [(0, 0), (5, 9)].contains(&(group, page))));
    // All row groups have about the same range. Only the third has numbers that end in 2.
    let mixed: Vec<i64> = (0..ROWS).map(|n| n % 10_000 * 10 + n / 10_000).collect();
    folder.file("bloom.parquet", damaged(&mixed, true, |group, _| group == 2));
    let connector = folder.connect(&[]).await.unwrap();
    let ends: Vec<i64> = (950..1_000).chain(59_000..59_050).collect();
    for (table, keys) in [("ranges", ends), ("bloom", (12..100_000).step_by(2_000).collect())] {
        assert!(integers(&connector, &format!("SELECT c FROM main.{table}")).await.is_err());
        let sql = format!("SELECT c FROM main.{table} WHERE {} ORDER BY c", key_condition("c", &keys).unwrap());
        for _ in 0..3 {
            assert_eq!(integers(&connector, &sql).await.unwrap(), keys, "{table}");
        }
    }
}

#[tokio::test]
async fn parts_have_each_row_once_and_are_refused_for_other_files() {
    let folder = Folder::new(Format::Parquet);
    let table = table(0);
    folder.file("a.parquet", written(&table.slice(0, 25_000), false));
    folder.file("b.parquet", written(&table.slice(25_000, 35_000), false));
    let connector = folder.connect(&[("table", "t")]).await.unwrap();
    let groups = table_of(&connector, "t").await.row_groups.unwrap();
    assert_eq!(groups.count, 7);
    let part = |index, count| Some(TablePart { index, count, row_groups: Some(groups.digest) });
    for (condition, expected) in [("true", sorted(&table)), ("k = 3", with_keys(&table, "k", &[3]))] {
        for count in [2, 3, 9] {
            let parts = (0..count).map(|index| read(&connector, condition, part(index, count)));
            let parts = futures::future::try_join_all(parts).await.unwrap();
            assert!(parts.iter().all(|part| part.num_rows() < expected[0].len()));
            assert!(sorted(&concat_batches(&parts[0].schema(), &parts).unwrap()) == expected, "{condition}, {count}");
        }
    }
    // A copy is as good as the file.
    folder.file("a.parquet", written(&table.slice(0, 25_000), false));
    read(&connector, "true", part(0, 2)).await.unwrap();
    folder.file("a.parquet", written(&table.slice(1, 25_000), false));
    assert_eq!(read(&connector, "true", part(0, 2)).await.unwrap_err().code, ErrorCode::TablesChanged);
}
