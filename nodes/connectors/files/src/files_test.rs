//! Tests specific to files: folders, samples, and changes on disk.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::{fmt::Write as _, fs, sync::Arc, time::Duration};

use arrow::{
    array::{
        Array, ArrayRef, AsArray, DictionaryArray, Int32Array, Int64Array, RecordBatch, StringArray, StringViewArray,
    },
    datatypes::{DataType, Field, Int32Type, Int64Type, Schema, TimeUnit},
    util::display::array_value_to_string,
};
use futures::{StreamExt, TryStreamExt};
use greylag_connectors_conformance::writers::{csv_bytes, ndjson_text};
use greylag_ports::edge::{Basis, Connector, ConnectorQuery};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    schema::TableSchema,
    versions::{FileStatus, PinRequest, name_snapshot},
};
use tokio_util::sync::CancellationToken;

use crate::{
    FilesConnector,
    conformance_test::{Folder, parquet_bytes, spec},
    format::Format,
    validate,
};

pub(crate) async fn ask(
    connector: &FilesConnector,
    sql: &str,
    fields: &[(&str, DataType)],
) -> Result<Vec<RecordBatch>> {
    let fields: Vec<Field> = fields.iter().map(|(name, t)| Field::new(*name, t.clone(), true)).collect();
    connector.query(query(sql, Schema::new(fields))).await?.try_collect().await
}

pub(crate) fn query(sql: &str, schema: Schema) -> ConnectorQuery {
    ConnectorQuery {
        sql: sql.into(),
        schema: Arc::new(schema),
        batch_rows: 100,
        timeout: Duration::from_secs(30),
        cancel: CancellationToken::new(),
        label: "test".into(),
    }
}

pub(crate) async fn integers(connector: &FilesConnector, sql: &str) -> Result<Vec<i64>> {
    let batches = ask(connector, sql, &[("c", DataType::Int64)]).await?;
    Ok(batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).collect())
}

/// Rows as texts, NULL as `-`.
pub(crate) async fn rows(connector: &FilesConnector, table: &str) -> Vec<String> {
    let schema = table_of(connector, table).await.columns.0;
    let sql = format!("SELECT * FROM main.\"{table}\"");
    let batches: Vec<RecordBatch> = connector
        .query(query(&sql, schema.as_ref().clone()))
        .await
        .unwrap()
        .try_collect()
        .await
        .unwrap_or_else(|error: MeshError| panic!("{error}"));
    let row = |batch: &RecordBatch, row: usize| {
        let value = |column: &ArrayRef| match column.is_null(row) {
            true => "-".to_owned(),
            false => array_value_to_string(column, row).unwrap(),
        };
        batch.columns().iter().map(value).collect::<Vec<_>>().join("|")
    };
    batches.iter().flat_map(|batch| (0..batch.num_rows()).map(|at| row(batch, at)).collect::<Vec<_>>()).collect()
}

pub(crate) async fn table_of(connector: &FilesConnector, name: &str) -> TableSchema {
    let schema = connector.schema().await.unwrap();
    schema.tables.into_iter().find(|table| table.name == name).unwrap()
}

async fn names(connector: &FilesConnector) -> Vec<String> {
    connector.schema().await.unwrap().tables.into_iter().map(|table| table.name).collect()
}

pub(crate) async fn types(connector: &FilesConnector, name: &str) -> Vec<(String, DataType)> {
    let schema = table_of(connector, name).await.columns.0;
    schema.fields().iter().map(|field| (field.name().clone(), field.data_type().clone())).collect()
}

pub(crate) fn numbers(values: &[i64]) -> RecordBatch {
    let schema = Arc::new(Schema::new(vec![Field::new("c", DataType::Int64, false)]));
    RecordBatch::try_new(schema, vec![Arc::new(Int64Array::from(values.to_vec()))]).unwrap()
}

#[test]
fn options_are_checked_without_the_files() {
    for (options, part) in [
        (vec![], "`path` is missing"),
        (vec![("path", "lake")], "must be absolute"),
        (vec![("path", "/x"), ("fromat", "csv")], "did you mean `format`?"),
        (vec![("path", "/x"), ("format", "orc")], "must be one of `auto`, `parquet`, `csv`, `ndjson`"),
        (vec![("path", "/x"), ("delimiter", "||")], "`delimiter` must be one"),
        (vec![("path", "/x"), ("encoding", "ebcdic")], "`encoding` must be a name"),
        (vec![("path", "/x"), ("region", "a")], "does not apply"),
        (vec![("path", "s3://b/x"), ("region", "a/@b")], "only letters"),
        (vec![("path", "s3://b/x"), ("endpoint", "https://u:p@127.0.0.1")], "without credentials"),
        (vec![("path", "az://c/x")], "`account` is missing"),
        (vec![("path", "/x"), ("sample_rows", "0")], "between 1 and"),
        (vec![("path", "/x"), ("types", "a.b=decimal(5)x")], "a comma is missing"),
    ] {
        let error = validate(&spec(&options)).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidResource);
        assert!(error.message.contains(part), "{error}");
    }
    validate(&spec(&[("path", "/no/such"), ("delimiter", "tab"), ("header", "false"), ("null", "\\N")])).unwrap();
}

#[tokio::test]
async fn a_folder_makes_tables_of_files_and_of_folders() {
    let folder = Folder::new(Format::Csv);
    folder.file("one.csv", "c\n1\n").file("two.jsonl", "{\"c\":2}\n").parquet("three.parquet", &numbers(&[3]));
    folder.parquet("many/b.parquet", &numbers(&[5])).parquet("many/a.parquet", &numbers(&[4]));
    folder.parquet("many/deeper/c.parquet", &numbers(&[6]));
    folder.file("_SUCCESS", "").file(".hidden.csv", "c\n9\n").file("many/_delta.parquet", "x").file("notes.txt", "x");
    fs::create_dir(folder.path("nothing")).unwrap();
    let connector = folder.connect(&[]).await.unwrap();
    assert_eq!(names(&connector).await, ["many", "one", "three", "two"]);
    assert_eq!(integers(&connector, "SELECT c FROM main.many ORDER BY c").await.unwrap(), [4, 5, 6]);
    assert_eq!(table_of(&connector, "many").await.rows, Some(3));
    folder.parquet("many/d.parquet", &numbers(&[7])).file("four.csv", "c\n4\n");
    assert_eq!(integers(&connector, "SELECT count(*) AS c FROM main.many").await.unwrap(), [4]);
    assert_eq!(integers(&connector, "SELECT c FROM main.four").await.unwrap(), [4]);
}

#[tokio::test]
async fn a_file_and_a_pattern_make_tables_too() {
    let folder = Folder::new(Format::Csv);
    folder.file("in/a.csv", "c\n1\n").file("in/b.csv", "c\n2\n").file("in/x y [1].csv", "c\n3\n");
    folder.file("in/sub/p1.csv", "c\n4\n").file("in/sub/p2.csv", "c\n5\n").file("in/.sub/p3.csv", "c\n6\n");
    let tables =
        async |below: &str, options: &[(&str, &str)]| names(&folder.connect_to(below, options).await.unwrap()).await;
    assert_eq!(tables("in/a.csv", &[]).await, ["a"]);
    assert_eq!(tables("in/x y [1].csv", &[]).await, ["x y [1]"]);
    assert_eq!(tables("in/?.csv", &[]).await, ["a", "b"]);
    assert_eq!(tables("in/*/*.csv", &[]).await, ["sub"]);
    assert_eq!(tables("in/**/*.csv", &[]).await, ["a", "b", "sub", "x y [1]"]);
    assert_eq!(tables("in/[ab].csv", &[("table", "both")]).await, ["both"]);
    let connector = folder.connect_to("in/**/*.csv", &[("table", "all")]).await.unwrap();
    assert_eq!(integers(&connector, "SELECT c FROM main.all ORDER BY c").await.unwrap(), [1, 2, 3, 4, 5]);
    let connector = folder.connect_to("in/x y [1].csv", &[]).await.unwrap();
    assert_eq!(integers(&connector, "SELECT c FROM main.\"x y [1]\"").await.unwrap(), [3]);
    let odd = "100% ä?#~&.parquet";
    folder.parquet(&format!("odd/{odd}"), &numbers(&[7]));
    let connector = folder.connect_to("odd", &[]).await.unwrap();
    assert_eq!(integers(&connector, "SELECT c FROM main.\"100% ä?#~&\" WHERE c > 6").await.unwrap(), [7]);
    let error = folder.connect_to("out/*.csv", &[]).await.err().unwrap();
    assert_eq!(error.code, ErrorCode::SourceUnreachable, "{error}");
}

#[tokio::test]
async fn what_cannot_be_a_table_is_said() {
    let refusal = async |folder: &Folder, options: &[(&str, &str)]| {
        let connector = folder.file("neighbour.csv", "c\n1\n").connect(options).await.unwrap();
        assert_eq!(names(&connector).await, ["a", "neighbour"]);
        assert_eq!(rows(&connector, "neighbour").await, ["1"]);
        let error = integers(&connector, "SELECT count(*) AS c FROM main.a").await.unwrap_err();
        let files = connector.list_files().await.unwrap();
        assert_eq!((files[0].status, files[0].reason.as_ref()), (FileStatus::Failed, Some(&error.message)));
        assert!(matches!(error.code, ErrorCode::SourceRefused | ErrorCode::InvalidResource), "{error}");
        assert_eq!(error.source.as_ref().unwrap().as_str(), "lake");
        error.message
    };
    let new = || Folder::new(Format::Csv);
    let folder = new();
    folder.file("a.csv", "c\n").file("a.ndjson", "{}");
    assert!(refusal(&folder, &[]).await.contains("would be the table `a`"));
    let folder = new();
    folder.file("a.csv", "c\n").file("a/b.csv", "c\n");
    assert!(refusal(&folder, &[]).await.contains("would be the table `a`"));
    let folder = new();
    folder.file("a/a.csv", "c\n").file("a/b.ndjson", "{}");
    assert!(refusal(&folder, &[]).await.contains("two formats, `csv` and `ndjson`"));
    let folder = new();
    folder.file("a/year=2024/year=2025/a.csv", "c\n");
    assert!(refusal(&folder, &[]).await.contains("partition key `year` twice"));
    let folder = new();
    folder.file("a.csv", "");
    assert!(refusal(&folder, &[]).await.contains("a.csv` is empty"));
    let folder = new();
    folder.file("a/1.csv", "c\n1\n").file("a/2.csv.bz2", "BZh");
    assert!(refusal(&folder, &[]).await.contains("2.csv.bz2` has a format or compression"));
    let folder = new();
    folder.file("a/1.csv", "c\n1\n").file("a/2.csv", "d\n1\n");
    assert!(refusal(&folder, &[]).await.contains("the columns of"));
    let folder = new();
    folder.file("a.parquet", "PAR1 this is none PAR1");
    assert!(refusal(&folder, &[]).await.contains("cannot be read as Parquet"));
    let folder = new();
    folder.file("a.ndjson", "[1,2]\n");
    assert!(refusal(&folder, &[]).await.contains("line 1 is not a complete JSON object"));
    let folder = new();
    folder.file("a.csv", "c\n1\n");
    assert!(refusal(&folder, &[("types", "a.d=date")]).await.contains("`a` has no column `d`"));
    let folder = new();
    folder.parquet("a.parquet", &numbers(&[1]));
    assert!(refusal(&folder, &[("types", "a.c=date")]).await.contains("declare their own types"));
    let folder = new();
    let texts = RecordBatch::try_from_iter([("c", Arc::new(StringArray::from(vec!["x"])) as ArrayRef)]).unwrap();
    folder.parquet("a/1.parquet", &numbers(&[1])).parquet("a/2.parquet", &texts);
    assert!(refusal(&folder, &[]).await.contains("column `c` is `Utf8`"));
}

#[tokio::test]
async fn links_lead_nowhere_outside() {
    use std::os::unix::fs::symlink;
    let outside = Folder::new(Format::Csv);
    outside.file("secret.csv", "c\n42\n").file("dir/secret.csv", "c\n42\n");
    for (link, target) in [("in.csv", "secret.csv"), ("in", "dir")] {
        let folder = Folder::new(Format::Csv);
        symlink(outside.path(target), folder.path(link)).unwrap();
        let error = integers(&folder.connect(&[]).await.unwrap(), "SELECT c FROM main.\"in\"").await.unwrap_err();
        assert_eq!(error.code, ErrorCode::SourceRefused);
        assert!(error.message.contains("link"), "{error}");
    }
    let folder = Folder::new(Format::Csv);
    folder.file("real.csv", "c\n1\n");
    symlink(folder.path("real.csv"), folder.path("alias.csv")).unwrap();
    assert_eq!(names(&folder.connect(&[]).await.unwrap()).await, ["alias", "real"]);
    // The path itself may be a link. Only files inside its target are read.
    let link = Folder::new(Format::Csv);
    symlink(folder.dir.path(), link.path("lake")).unwrap();
    assert_eq!(names(&link.connect_to("lake", &[]).await.unwrap()).await, ["alias", "real"]);
    let error = link.connect_to("lake/../../etc/*.csv", &[]).await.map(|_| ()).err();
    assert!(error.is_none_or(|error| error.code == ErrorCode::SourceUnreachable));
}

#[tokio::test]
async fn a_sample_finds_types_that_lose_nothing() {
    let folder = Folder::new(Format::Csv);
    folder.file(
        "t.csv",
        "i,f,b,d,ts,zip,none,mixed,\"quoted, name\"\n\
         1,1.5,true,2024-02-29,2024-02-29 10:00:00,01234,,1,\"a \"\"b\"\"\nc\"\n\
         ,2,,,,99999,,x,\n",
    );
    let connector = folder.connect(&[("types", "t.mixed=text")]).await.unwrap();
    let expected = [
        ("i", DataType::Int64),
        ("f", DataType::Decimal128(38, 1)),
        ("b", DataType::Boolean),
        ("d", DataType::Date32),
        ("ts", DataType::Timestamp(TimeUnit::Microsecond, None)),
        ("zip", DataType::Utf8),
        ("none", DataType::Utf8),
        ("mixed", DataType::Utf8),
        ("quoted, name", DataType::Utf8),
    ];
    assert_eq!(types(&connector, "t").await, expected.map(|(name, t)| (name.to_owned(), t)));
    assert_eq!(
        rows(&connector, "t").await,
        ["1|1.5|true|2024-02-29|2024-02-29T10:00:00|01234|-|1|a \"b\"\nc", "-|2.0|-|-|-|99999|-|x|-"]
    );
    assert_eq!(integers(&connector, "SELECT count(*) AS c FROM main.t").await.unwrap(), [2]);
    assert_eq!(integers(&connector, "SELECT i AS c FROM main.t WHERE zip = '01234'").await.unwrap(), [1]);
}

#[tokio::test]
async fn what_a_sample_did_not_show_is_refused_where_it_stands() {
    let folder = Folder::new(Format::Csv);
    folder.file("t.csv", "a,c\n1,1\n2,2\n3,hunter2\n");
    let connector = folder.connect(&[("sample_rows", "2")]).await.unwrap();
    let error = integers(&connector, "SELECT c FROM main.t").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::ValueOutOfRange);
    assert!(error.message.contains("`c`") && error.message.contains("t.csv` line 4"), "{error}");
    assert!(!error.message.contains("hunter2"), "{error}");
    // Columns that are not selected are not converted.
    assert_eq!(integers(&connector, "SELECT a AS c FROM main.t").await.unwrap(), [1, 2, 3]);
    let connector = folder.connect(&[]).await.unwrap();
    assert_eq!(types(&connector, "t").await[1].1, DataType::Utf8);
}

#[tokio::test]
async fn ragged_and_headless_files_are_read_as_they_are_or_not_at_all() {
    let folder = Folder::new(Format::Csv);
    folder.file("t.csv", "1;x\n2;y\n").file("ragged.csv", "1;x\n2;y;z\n");
    let connector = folder.connect(&[("header", "false"), ("delimiter", ";"), ("sample_rows", "1")]).await.unwrap();
    let expected = [("column_1".to_owned(), DataType::Int64), ("column_2".to_owned(), DataType::Utf8)];
    assert_eq!(types(&connector, "t").await, expected);
    assert_eq!(rows(&connector, "t").await, ["1|x", "2|y"]);
    let error = integers(&connector, "SELECT column_1 AS c FROM main.ragged").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::SourceRefused);
    assert!(error.message.contains("line 2 has 3 fields where 2 are expected"), "{error}");
}

#[tokio::test]
async fn json_keeps_every_digit_and_every_kind() {
    let folder = Folder::new(Format::Ndjson);
    folder.file(
        "t.ndjson",
        "{\"n\":1,\"d\":0.10,\"t\":\"x\",\"m\":1,\"o\":{\"a\":1},\"l\":[1,[2]]}\n\n\
         {\"late\":true,\"n\":9223372036854775807,\"d\":12345678901234567890123.45,\"m\":\"two\",\"t\":\"\\u00e9\\n\"}\n\
         {\"n\":null,\"big\":18446744073709551615}\n",
    );
    let connector = folder.connect(&[("types", "t.d=decimal(38,2), t.never=date")]).await.unwrap();
    let expected = [
        ("n", DataType::Int64),
        ("d", DataType::Decimal128(38, 2)),
        ("t", DataType::Utf8),
        ("m", DataType::Utf8),
        ("o", DataType::Utf8),
        ("l", DataType::Utf8),
        ("late", DataType::Boolean),
        ("big", DataType::Decimal128(38, 0)),
        ("never", DataType::Date32),
    ];
    assert_eq!(types(&connector, "t").await, expected.map(|(name, t)| (name.to_owned(), t)));
    assert_eq!(
        rows(&connector, "t").await,
        [
            "1|0.10|x|1|{\"a\":1}|[1,[2]]|-|-|-",
            "9223372036854775807|12345678901234567890123.45|é\n|two|-|-|true|-|-",
            "-|-|-|-|-|-|-|18446744073709551615|-"
        ]
    );
    assert_eq!(table_of(&connector, "t").await.native[4].type_name, "json");
    assert_eq!(integers(&connector, "SELECT count(*) AS c FROM main.t").await.unwrap(), [3]);
    // A fraction in a later row is not truncated.
    folder.file("cut.ndjson", "{\"c\":1}\n{\"c\":1.5}\n");
    let connector = folder.connect(&[("sample_rows", "1"), ("types", "t.never=date")]).await.unwrap();
    let error = integers(&connector, "SELECT c FROM main.cut").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::ValueOutOfRange, "{error}");
    assert!(error.message.contains("line 2"), "{error}");
    folder.file("torn.ndjson", "{\"c\":1}\n{\"c\":hunter2\n");
    let connector = folder.connect(&[("sample_rows", "1")]).await.unwrap();
    let error = integers(&connector, "SELECT c FROM main.torn").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::SourceRefused, "{error}");
    assert!(!error.message.contains("hunter2"), "{error}");
}

#[tokio::test]
async fn parquet_is_delivered_plain_and_merged_by_name() {
    let folder = Folder::new(Format::Parquet);
    let dictionary: DictionaryArray<Int32Type> = vec![Some("red"), None, Some("red")].into_iter().collect();
    let views = StringViewArray::from(vec!["a rather long text that is no inline view", "b", "c"]);
    let batch = RecordBatch::try_from_iter([
        ("colour", Arc::new(dictionary) as ArrayRef),
        ("words", Arc::new(views) as ArrayRef),
        ("small", Arc::new(Int32Array::from(vec![1, 2, 3])) as ArrayRef),
    ])
    .unwrap();
    folder.parquet("t/1.parquet", &batch);
    let more = RecordBatch::try_from_iter([
        ("new", Arc::new(Int64Array::from(vec![7])) as ArrayRef),
        ("words", Arc::new(StringArray::from(vec!["d"])) as ArrayRef),
    ])
    .unwrap();
    folder.parquet("t/2.parquet", &more);
    let connector = folder.connect(&[]).await.unwrap();
    let expected =
        [("colour", DataType::Utf8), ("words", DataType::Utf8), ("small", DataType::Int32), ("new", DataType::Int64)];
    assert_eq!(types(&connector, "t").await, expected.map(|(name, t)| (name.to_owned(), t)));
    let mut got = rows(&connector, "t").await;
    got.sort();
    assert_eq!(got, ["-|b|2|-", "-|d|-|7", "red|a rather long text that is no inline view|1|-", "red|c|3|-"]);
    let table = table_of(&connector, "t").await;
    assert_eq!(table.rows, Some(4));
    assert!(table.native.iter().all(|native| native.order_is_binary));
    // Conversion to a wider integer is exact. A type that cannot hold every value is refused before reading.
    assert_eq!(integers(&connector, "SELECT small AS c FROM main.t WHERE small = 3").await.unwrap(), [3]);
    let error = ask(&connector, "SELECT words AS c FROM main.t", &[("c", DataType::Date32)]).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::UnsupportedType, "{error}");
    // The type that was asked for is the type that comes, also if the plan has the same type inside.
    for asked in [DataType::Utf8, DataType::Utf8View] {
        let batches = ask(&connector, "SELECT words AS c FROM main.t", &[("c", asked.clone())]).await.unwrap();
        assert!(!batches.is_empty() && batches.iter().all(|batch| batch.column(0).data_type() == &asked));
    }
}

#[tokio::test]
async fn a_file_that_changes_is_noticed_before_and_while_it_is_read() {
    let folder = Folder::new(Format::Parquet);
    let file = folder.path("t.parquet");
    folder.parquet("t.parquet", &numbers(&(0..100_000).collect::<Vec<_>>()));
    let connector = folder.connect(&[]).await.unwrap();
    assert_eq!(integers(&connector, "SELECT count(*) AS c FROM main.t").await.unwrap(), [100_000]);
    // Changed before the query: the new content is read, even if the footer alone gives the result.
    folder.parquet("t.parquet", &numbers(&[1, 2, 3]));
    assert_eq!(integers(&connector, "SELECT count(*) AS c FROM main.t").await.unwrap(), [3]);
    assert_eq!(integers(&connector, "SELECT c FROM main.t").await.unwrap(), [1, 2, 3]);
    // Changed during the query: rows of two states are never mixed. A file that is open stays what it was, so the one
    // that changes is the last of many.
    fs::remove_file(&file).unwrap();
    let rows = numbers(&(0..100_000).collect::<Vec<_>>());
    let file = folder.path("t/39.parquet");
    (0..40).for_each(|part| _ = folder.parquet(&format!("t/{part:02}.parquet"), &rows));
    let schema = numbers(&[]).schema().as_ref().clone();
    let mut stream = connector.query(query("SELECT c FROM main.t", schema.clone())).await.unwrap();
    assert!(stream.next().await.unwrap().is_ok());
    fs::write(folder.path("_new"), parquet_bytes(&[numbers(&[9])], numbers(&[]).schema())).unwrap();
    fs::rename(folder.path("_new"), &file).unwrap();
    let error = stream.try_collect::<Vec<_>>().await.unwrap_err();
    assert_eq!(error.code, ErrorCode::SourceUnreachable, "{error}");
    // Removed: the result is an error, not fewer rows.
    let mut stream = connector.query(query("SELECT c FROM main.t", schema)).await.unwrap();
    assert!(stream.next().await.unwrap().is_ok());
    fs::remove_file(&file).unwrap();
    assert_eq!(stream.try_collect::<Vec<_>>().await.unwrap_err().code, ErrorCode::SourceUnreachable);
    fs::remove_dir_all(folder.path("t")).unwrap();
    let error = integers(&connector, "SELECT c FROM main.t").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::SourceRefused, "{error}");
    assert!(connector.ping().await.is_ok(), "the folder is still there");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_come_in_the_same_order_every_time() {
    for format in [Format::Parquet, Format::Csv, Format::Ndjson] {
        let folder = Folder::new(format);
        for part in 0..7i64 {
            let batch = numbers(&(part * 10_000..part * 10_000 + 5000).collect::<Vec<_>>());
            match format {
                Format::Parquet => drop(folder.parquet(&format!("t/{part}.parquet"), &batch)),
                Format::Csv => drop(folder.file(&format!("t/{part}.csv"), csv_bytes(&[batch], &numbers(&[]).schema()))),
                _ => drop(folder.file(&format!("t/{part}.ndjson"), ndjson_text(&[batch]))),
            }
        }
        let connector = folder.connect(&[]).await.unwrap();
        let first = integers(&connector, "SELECT c FROM main.t WHERE c % 3 > 0").await.unwrap();
        assert_eq!(first.len(), 35_000 - first_thirds());
        for _ in 0..5 {
            assert_eq!(integers(&connector, "SELECT c FROM main.t WHERE c % 3 > 0").await.unwrap(), first);
        }
    }
}

/// Number of the rows above that are divisible by three.
fn first_thirds() -> usize {
    (0..7i64).flat_map(|part| part * 10_000..part * 10_000 + 5000).filter(|c| c % 3 == 0).count()
}

#[tokio::test]
async fn estimates_are_exact_for_parquet_and_near_for_text() {
    let folder = Folder::new(Format::Csv);
    let lines: String = (0..20_000).fold(String::from("a,b\n"), |mut text, at| {
        writeln!(text, "{at},some text of a length").unwrap();
        text
    });
    folder.file("t.csv", &lines);
    let connector = folder.connect(&[("sample_rows", "1000")]).await.unwrap();
    let table = table_of(&connector, "t").await;
    assert_eq!(table.bytes, Some(lines.len() as u64));
    assert!((15_000..=25_000).contains(&table.rows.unwrap()), "{:?}", table.rows);
}

async fn pin(connector: &FilesConnector, table: &str) -> Basis {
    let request = PinRequest { schema: "main".into(), table: table.into(), definition: String::new(), version: None };
    let version = connector.pin(vec![request]).await.unwrap().remove(0).version;
    Basis { snapshot: Some(name_snapshot(&[["main".into(), table.into(), version]])), ..Basis::default() }
}

async fn read_greatest(connector: &FilesConnector, basis: &Basis) -> Result<i64> {
    let query = query("SELECT max(c + 0) AS c FROM main.t", numbers(&[]).schema().as_ref().clone());
    let batches: Vec<RecordBatch> = connector.query_on(query, basis.clone()).await?.rows.try_collect().await?;
    Ok(batches[0].column(0).as_primitive::<Int64Type>().value(0))
}

#[tokio::test]
async fn a_pinned_folder_is_read_as_it_was_or_not_at_all() {
    let folder = Folder::new(Format::Csv);
    let copy = Folder::new(Format::Csv);
    copy.file("t/1.csv", "c\n1\n");
    folder.file("t/1.csv", "c\n1\n");
    let connector = folder.connect(&[]).await.unwrap();
    let basis = pin(&connector, "t").await;
    assert_eq!(read_greatest(&copy.connect(&[]).await.unwrap(), &basis).await.unwrap(), 1, "a copy takes over");
    folder.file("t/2.csv", "c\n5\n");
    assert_eq!(read_greatest(&connector, &basis).await.unwrap(), 1);
    assert_eq!(read_greatest(&connector, &pin(&connector, "t").await).await.unwrap(), 5);
    // The same name and size, at the edge that has pinned it and at another.
    fs::remove_file(folder.path("t/2.csv")).unwrap();
    folder.file("t/1.csv", "c\n2\n");
    for edge in [connector, folder.connect(&[]).await.unwrap()] {
        assert_eq!(read_greatest(&edge, &basis).await.unwrap_err().code, ErrorCode::SnapshotLost);
    }
}

#[tokio::test]
async fn limits_refuse_with_the_option_that_raises_them() {
    let folder = Folder::new(Format::Csv);
    let zeros = zstd::encode_all(std::io::Read::take(std::io::repeat(b'0'), 300 << 20), 1).unwrap();
    folder.file("t/1.csv", "c\n1\n").file("t/2.csv", "c\n2\n").file("bomb.csv.zst", zeros);
    let error = folder.connect(&[("files_max", "2")]).await.unwrap().schema().await.unwrap_err();
    assert!(error.message.contains("`files_max`"), "{error}");
    let connector = folder.connect(&[("files_max", "3")]).await.unwrap();
    assert_eq!(rows(&connector, "t").await, ["1", "2"]);
    let error = integers(&connector, "SELECT count(*) AS c FROM main.bomb").await.unwrap_err();
    assert!(error.message.contains("bomb.csv.zst"), "{error}");
}

#[tokio::test]
async fn a_source_does_only_what_its_node_allows() {
    for (option, key) in
        [(("credentials", "keys"), "sources.allow_http"), (("credentials", "instance"), "sources.allow_instance")]
    {
        let keys = [("access_key_id", "id"), ("secret_access_key", "secret")];
        let spec = spec(&[&[("path", "s3://b/x"), ("endpoint", "http://127.0.0.1:9"), option], &keys[..]].concat());
        let memory = greylag_engine::NodeMemory::new(1 << 30, 1 << 30);
        let error = crate::conformance_test::connect(&spec, memory).await.err().unwrap();
        assert!(error.message.contains(key), "{error}");
    }
}
