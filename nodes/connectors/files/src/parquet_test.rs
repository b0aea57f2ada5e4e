//! Parquet files whose footers would hide rows: old ones, and ones whose statistics DataFusion misinterprets.

#![allow(clippy::unwrap_used)]

use std::{
    fs::{self, File},
    sync::Arc,
};

use arrow::{
    array::{ArrayRef, AsArray, Float32Array, Float64Array, Int64Array, RecordBatch, StringArray, StructArray},
    compute::cast,
    datatypes::{DataType, Field, Schema, TimeUnit, TimestampMicrosecondType},
};
use greylag_ports::edge::Connector;
use greylag_protocol::ErrorCode;
use parquet::{
    arrow::ArrowWriter,
    data_type::{Int96, Int96Type},
    file::{metadata::ParquetMetaDataReader, properties::WriterProperties, writer::SerializedFileWriter},
    schema::parser::parse_message_type,
};

use crate::{
    conformance_test::{Folder, parquet_bytes},
    files_test::{ask, integers, numbers, rows, table_of},
    format::Format,
};

#[tokio::test]
async fn a_replaced_file_of_equal_size_and_time_is_read_anew() {
    let folder = Folder::new(Format::Parquet);
    let parquet = folder.path("t.parquet");
    let csv = folder.path("u.csv");
    folder.parquet("t.parquet", &numbers(&[1, 2, 3])).file("u.csv", "c\n1\n2\n");
    let connector = folder.connect(&[]).await.unwrap();
    let found = "SELECT c FROM main.t WHERE c > 5";
    assert_eq!(integers(&connector, found).await.unwrap(), [0; 0]);
    assert_eq!(integers(&connector, "SELECT c FROM main.u").await.unwrap(), [1, 2]);
    let before = [&parquet, &csv].map(|path| fs::metadata(path).unwrap());
    // Like `cp -p`: the file gets other content, but keeps its size and modification time.
    folder.parquet("t.parquet", &numbers(&[7, 8, 9])).file("u.csv", "d\n100\n");
    for (path, before) in [&parquet, &csv].into_iter().zip(before) {
        File::options().write(true).open(path).unwrap().set_modified(before.modified().unwrap()).unwrap();
        let after = fs::metadata(path).unwrap();
        assert_eq!((after.len(), after.modified().unwrap()), (before.len(), before.modified().unwrap()));
    }
    assert_eq!(integers(&connector, found).await.unwrap(), [7, 8, 9]);
    assert_eq!(integers(&connector, "SELECT d AS c FROM main.u").await.unwrap(), [100]);
    assert_eq!(table_of(&connector, "u").await.rows, Some(1));
}

#[tokio::test]
async fn fields_of_structs_are_matched_as_columns_are() {
    let make_batch = |fields: &[(&str, &str)]| {
        let fields = fields.iter().map(|(name, value)| (*name, Arc::new(StringArray::from(vec![*value])) as ArrayRef));
        let structs: ArrayRef = Arc::new(StructArray::try_from(fields.collect::<Vec<_>>()).unwrap());
        RecordBatch::try_from_iter([("s", structs)]).unwrap()
    };
    let folder = Folder::new(Format::Parquet);
    folder.parquet("one/1.parquet", &make_batch(&[("city", "Ulm")]));
    folder.parquet("one/2.parquet", &make_batch(&[("City", "Pau")]));
    folder.parquet("two/1.parquet", &make_batch(&[("city", "Ulm")]));
    folder.parquet("two/2.parquet", &make_batch(&[("City", "Pau"), ("city", "Bra")]));
    let connector = folder.connect(&[]).await.unwrap();
    for (table, expected) in
        [("one", ["{city: Pau}", "{city: Ulm}"]), ("two", ["{city: Bra, City: Pau}", "{city: Ulm, City: }"])]
    {
        let mut found = rows(&connector, table).await;
        found.sort();
        assert_eq!(found, expected);
    }
    let filtered = "SELECT count(*) AS c FROM main.one WHERE s['city'] = 'Pau'";
    assert_eq!(integers(&connector, filtered).await.unwrap(), [1]);
}

/// One column `c`, a row group for each value, with Bloom filters.
fn groups(values: ArrayRef) -> Vec<u8> {
    let batch = RecordBatch::try_from_iter([("c", values)]).unwrap();
    let properties =
        WriterProperties::builder().set_max_row_group_row_count(Some(1)).set_bloom_filter_enabled(true).build();
    let mut bytes = Vec::new();
    let mut writer = ArrowWriter::try_new(&mut bytes, batch.schema(), Some(properties)).unwrap();
    writer.write(&batch).unwrap();
    writer.close().unwrap();
    bytes
}

#[tokio::test]
async fn statistics_of_floats_hide_neither_nan_nor_zero() {
    let folder = Folder::new(Format::Parquet);
    folder.file("wide.parquet", groups(Arc::new(Float64Array::from(vec![1.0, f64::NAN, -0.0, 0.0]))));
    folder.file("short.parquet", groups(Arc::new(Float32Array::from(vec![1.0, f32::NAN, -0.0, 0.0]))));
    let halves = cast(&Float32Array::from(vec![1.0, -f32::NAN, -0.0, 0.0]), &DataType::Float16).unwrap();
    folder.file("half.parquet", groups(halves));
    let mixed = Float64Array::from(vec![Some(1.0), Some(f64::NAN), None]);
    folder.parquet("mixed.parquet", &RecordBatch::try_from_iter([("c", Arc::new(mixed) as ArrayRef)]).unwrap());
    let connector = folder.connect(&[]).await.unwrap();
    for (table, condition, expected) in [
        // PostgreSQL: `NaN` is greater than any number, and there is one zero.
        ("mixed", "c > 5", 1),
        ("mixed", "c IS NULL", 1),
        ("wide", "c > 5", 1),
        ("wide", "c >= 1", 2),
        ("wide", "c < 0", 0),
        ("wide", "c = 0", 2),
        ("short", "c > 5", 1),
        ("short", "c = 0", 2),
        ("half", "c > 5", 1),
        ("half", "c < 0", 0),
    ] {
        let sql = format!("SELECT count(*) AS c FROM main.{table} WHERE {condition}");
        // The second time, the footer comes from the cache.
        for _ in 0..2 {
            assert_eq!(integers(&connector, &sql).await.unwrap(), [expected], "{sql}");
        }
    }
}

#[tokio::test]
async fn a_damaged_page_is_no_internal_error() {
    let values = Int64Array::from_iter((0..40).map(|number| (number % 7 > 0).then_some(number % 5)));
    let batch = RecordBatch::try_from_iter([("c", Arc::new(values) as ArrayRef)]).unwrap();
    let sound = parquet_bytes(std::slice::from_ref(&batch), batch.schema());
    let footer = ParquetMetaDataReader::new().parse_and_finish(&bytes::Bytes::from(sound.clone())).unwrap();
    let chunk = footer.row_group(0).column(0);
    let (start, length) = chunk.byte_range();
    let places = chunk.data_page_offset() as usize..(start + length) as usize;
    let folder = Folder::new(Format::Parquet);
    for at in places.clone() {
        let mut damaged = sound.clone();
        damaged[at] = 0xff;
        folder.file(&format!("t{at}.parquet"), damaged);
    }
    let connector = folder.connect(&[]).await.unwrap();
    let mut refused = 0;
    for at in places {
        if let Err(error) = integers(&connector, &format!("SELECT count(c + 1) AS c FROM main.t{at}")).await {
            assert_eq!(error.code, ErrorCode::SourceRefused, "byte {at}: {error}");
            refused += 1;
        }
    }
    assert!(refused > 0);
}

#[tokio::test]
async fn timestamps_in_twelve_bytes_reach_the_year_9999() {
    /// Julian days of 9999-12-31 and 1970-01-01.
    const DAYS: [u32; 2] = [5_373_484, 2_440_588];
    let folder = Folder::new(Format::Parquet);
    let mut bytes = Vec::new();
    let schema = Arc::new(parse_message_type("message m { required int96 at; }").unwrap());
    let mut file = SerializedFileWriter::new(&mut bytes, schema, Arc::default()).unwrap();
    let mut group = file.next_row_group().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    let values = DAYS.map(|day| Int96::from(vec![1_000, 0, day]));
    column.typed::<Int96Type>().write_batch(&values, None, None).unwrap();
    column.close().unwrap();
    group.close().unwrap();
    file.close().unwrap();
    folder.file("t.parquet", bytes);
    let connector = folder.connect(&[]).await.unwrap();
    let data_type = DataType::Timestamp(TimeUnit::Microsecond, None);
    let batches = ask(&connector, "SELECT at FROM main.t ORDER BY at DESC", &[("at", data_type)]).await.unwrap();
    let found = batches[0].column(0).as_primitive::<TimestampMicrosecondType>().values();
    assert_eq!(found, &[253_402_214_400_000_001, 1]);
}

#[tokio::test]
async fn columns_are_found_by_their_whole_names() {
    let folder = Folder::new(Format::Parquet);
    let column = |value: i64| Arc::new(Int64Array::from(vec![value])) as ArrayRef;
    folder.parquet("t/1.parquet", &RecordBatch::try_from_iter([("id", column(1)), ("ID", column(2))]).unwrap());
    folder.parquet("t/2.parquet", &RecordBatch::try_from_iter([("ID", column(4)), ("id", column(3))]).unwrap());
    let connector = folder.connect(&[]).await.unwrap();
    assert_eq!(integers(&connector, "SELECT id AS c FROM main.t ORDER BY id").await.unwrap(), [1, 3]);
    assert_eq!(integers(&connector, "SELECT \"ID\" AS c FROM main.t WHERE \"ID\" > 2").await.unwrap(), [4]);
    let twice = Schema::new(vec![Field::new("a", DataType::Int64, false), Field::new("a", DataType::Int64, false)]);
    let folder = Folder::new(Format::Parquet);
    folder.parquet("t.parquet", &RecordBatch::try_new(Arc::new(twice), vec![column(1), column(2)]).unwrap());
    let error = folder.connect(&[]).await.unwrap().list_files().await.unwrap().remove(0).reason.unwrap();
    assert!(error.contains("has the column `a` twice"), "{error}");
}

#[tokio::test]
async fn dictionaries_say_how_many_texts_a_column_has() {
    let folder = Folder::new(Format::Parquet);
    let texts = |many: usize| -> ArrayRef {
        Arc::new((0..20_000).map(|row| Some(format!("value {:05}", row % many))).collect::<StringArray>())
    };
    let numbers: ArrayRef = Arc::new((0..20_000).map(|row| row % 300).collect::<Int64Array>());
    let columns = [("few", texts(3)), ("some", texts(500)), ("number", numbers)];
    folder.parquet("t.parquet", &RecordBatch::try_from_iter(columns).unwrap());
    let connector = folder.connect(&[]).await.unwrap();
    let native = table_of(&connector, "t").await.native;
    for (column, actual) in native.iter().zip([3, 500]) {
        let distinct = column.distinct.unwrap();
        assert!((actual / 4..=actual * 2).contains(&distinct), "{distinct} instead of {actual}");
    }
    assert_eq!((native[2].distinct, native[2].range), (None, Some((0, 299))));
}
