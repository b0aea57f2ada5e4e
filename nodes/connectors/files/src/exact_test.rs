//! Text files return every value as it is written, or an error that names the row.

#![allow(clippy::unwrap_used)]

use std::fmt::Write as _;

use arrow::{
    array::AsArray,
    datatypes::{DataType, TimeUnit, TimestampMicrosecondType},
};
use greylag_protocol::ErrorCode;

use crate::{
    conformance_test::Folder,
    files_test::{ask, integers, rows, types},
    format::Format,
};

const DECIMAL: DataType = DataType::Decimal128(38, 0);

#[tokio::test]
async fn long_numbers_stay_apart_and_names_of_digits_stay_texts() {
    let folder = Folder::new(Format::Csv);
    folder.file(
        "a.csv",
        "id,phone,zip,price\n\
         12345678901234567890,+4915112345678,01234,12.50\n\
         12345678901234567891,+4915112345679,99999,3\n",
    );
    folder.file(
        "b.ndjson",
        "{\"id\":12345678901234567890,\"phone\":\"4915112345678\",\"zip\":\"01234\",\"price\":12.50}\n\
         {\"id\":12345678901234567891,\"phone\":\"4915112345679\",\"zip\":\"99999\",\"price\":3}\n",
    );
    let connector = folder.connect(&[]).await.unwrap();
    let expected = [("id", DECIMAL), ("phone", DataType::Utf8), ("zip", DataType::Utf8)];
    let expected = [&expected[..], &[("price", DataType::Decimal128(38, 2))]].concat();
    for (table, plus) in [("a", "+"), ("b", "")] {
        let found = types(&connector, table).await;
        assert_eq!(found, expected.iter().map(|(name, t)| (name.to_string(), t.clone())).collect::<Vec<_>>());
        let row = |last: u8, zip: &str, price: &str| {
            format!("1234567890123456789{last}|{plus}491511234567{}|{zip}|{price}", last + 8)
        };
        assert_eq!(rows(&connector, table).await, [row(0, "01234", "12.50"), row(1, "99999", "3.00")]);
        let joined = format!("SELECT count(*) AS c FROM main.{table} x JOIN main.{table} y ON x.id = y.id");
        assert_eq!(integers(&connector, &joined).await.unwrap(), [2], "{table}");
        let priced = format!("SELECT count(*) AS c FROM main.{table} WHERE price + price = 25");
        assert_eq!(integers(&connector, &priced).await.unwrap(), [1], "{table}");
    }
}

#[tokio::test]
async fn types_hold_the_rows_of_all_files() {
    let folder = Folder::new(Format::Csv);
    folder.file("t/1.csv", "a,b,c,d\n1,1,5,1e3\n").file("t/2.csv", "a,b,c,d\n0.125,007,,12.5\n");
    folder.file("t/3.csv", "a,b,c,d\n12345678901234567890.5,3,6,NaN\n");
    let connector = folder.connect(&[]).await.unwrap();
    let expected =
        [("a", DataType::Decimal128(38, 3)), ("b", DataType::Utf8), ("c", DataType::Int64), ("d", DataType::Float64)];
    assert_eq!(types(&connector, "t").await, expected.map(|(name, t)| (name.to_owned(), t)));
    let mut found = rows(&connector, "t").await;
    found.sort();
    assert_eq!(found, ["0.125|007|-|12.5", "1.000|1|5|1000.0", "12345678901234567890.500|3|6|NaN"]);
}

/// Values in later rows that the type of the first rows would change.
#[tokio::test]
async fn a_later_row_is_never_changed_to_fit() {
    for (first, later) in [
        ("1", "007"),
        ("1", "+1"),
        ("1", "12345678901234567890"),
        ("1", "1.5"),
        ("1.25", "1.255"),
        ("1.25", "01.25"),
        ("1e3", "12345678901234567891"),
        ("2024-01-01", "2024-01-01 10:00:00"),
        ("2024-01-01 10:00:00", "2024-01-01 10:00:00+02:00"),
        ("2024-01-01 10:00:00Z", "2024-01-01 10:00:00"),
        ("2024-01-01 10:00:00", "2024-01-01 10:00:00.1234567"),
        ("true", "1"),
    ] {
        let folder = Folder::new(Format::Csv);
        folder.file("t.csv", format!("c\n{first}\n{later}\n"));
        let connector = folder.connect(&[("sample_rows", "1")]).await.unwrap();
        let data_type = types(&connector, "t").await.remove(0).1;
        let error = ask(&connector, "SELECT c FROM main.t", &[("c", data_type)]).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::ValueOutOfRange, "{first}, {later}: {error}");
        assert!(error.message.contains("t.csv` line 3") && error.message.contains("`types`"), "{error}");
        // Among the first rows, the value widens the type instead.
        let connector = folder.connect(&[]).await.unwrap();
        assert!(rows(&connector, "t").await[1].replace('T', " ").starts_with(later), "{first}, {later}");
    }
}

#[tokio::test]
async fn an_empty_field_is_null_and_an_empty_text_has_quotes() {
    let folder = Folder::new(Format::Csv);
    folder
        .file("t.csv", "a,b\nx,\ny,\"\"\n,z\n")
        .file("one.csv", "c\n1\n\n\"2\"\n\n")
        .file("word.csv", "a,b\n\\N,\"\\N\"\n");
    let connector = folder.connect(&[]).await.unwrap();
    assert_eq!(rows(&connector, "t").await, ["x|-", "y|", "-|z"]);
    assert_eq!(integers(&connector, "SELECT count(*) AS c FROM main.t WHERE b = ''").await.unwrap(), [1]);
    // An empty line is a row of one column.
    assert_eq!(rows(&connector, "one").await, ["1", "-", "2", "-"]);
    let connector = folder.connect(&[("null", "\\N")]).await.unwrap();
    assert_eq!(rows(&connector, "t").await, ["x|", "y|", "|z"]);
    assert_eq!(rows(&connector, "word").await, ["-|\\N"]);
    // This option is meant for files in which every field is in quotes.
    let connector = folder.connect(&[("null", "\"\"")]).await.unwrap();
    assert_eq!(rows(&connector, "t").await, ["x|-", "y|-", "-|z"]);
}

#[tokio::test]
async fn a_quote_that_is_not_closed_hides_no_rows() {
    let folder = Folder::new(Format::Csv);
    folder.file("t.csv", "a,b\n1,x\n2,\"y\n3,z\n");
    let connector = folder.connect(&[("sample_rows", "1")]).await.unwrap();
    let error = integers(&connector, "SELECT a AS c FROM main.t").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::SourceRefused, "{error}");
    assert!(error.message.contains("t.csv` line 3") && error.message.contains("quote"), "{error}");
}

#[tokio::test]
async fn moments_with_a_time_zone_are_instants() {
    let folder = Folder::new(Format::Csv);
    folder.file("t.csv", "at\n1970-01-01T02:00:00+02:00\n1970-01-01 00:00:01Z\n");
    let connector = folder.connect(&[]).await.unwrap();
    let utc = DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()));
    assert_eq!(types(&connector, "t").await, [("at".to_owned(), utc.clone())]);
    let batches = ask(&connector, "SELECT at FROM main.t ORDER BY at", &[("at", utc)]).await.unwrap();
    assert_eq!(batches[0].column(0).as_primitive::<TimestampMicrosecondType>().values(), &[0, 1_000_000]);
}

#[tokio::test]
async fn names_that_differ_in_case_are_two_columns() {
    let folder = Folder::new(Format::Csv);
    folder.file("t.csv", "id,ID\n1,2\n").file("j.ndjson", "{\"day\":\"2024-01-01\",\"n\":1,\"N\":2}\n");
    let connector = folder.connect(&[("types", "t.id=text, j.Day=date, j.N=text")]).await.unwrap();
    assert_eq!(integers(&connector, "SELECT \"ID\" AS c FROM main.t").await.unwrap(), [2]);
    let expected = [("id", DataType::Utf8), ("ID", DataType::Int64)];
    assert_eq!(types(&connector, "t").await, expected.map(|(name, t)| (name.to_owned(), t)));
    // A declaration matches its key in another case, and adds no second column that is always NULL.
    let expected = [("day", DataType::Date32), ("n", DataType::Int64), ("N", DataType::Utf8)];
    assert_eq!(types(&connector, "j").await, expected.map(|(name, t)| (name.to_owned(), t)));
    assert_eq!(rows(&connector, "j").await, ["2024-01-01|1|2"]);
}

#[tokio::test]
async fn a_key_that_comes_late_is_not_left_out() {
    let folder = Folder::new(Format::Ndjson);
    folder.file("t.ndjson", "{\"a\":1,\"b\":1}\n{\"a\":2,\"b\":1,\"late\":3}\n");
    let connector = folder.connect(&[("sample_rows", "1")]).await.unwrap();
    let all = [("a", DataType::Int64), ("b", DataType::Int64)];
    let error = ask(&connector, "SELECT * FROM main.t", &all).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::SourceRefused, "{error}");
    assert!(error.message.contains("`sample_rows`"), "{error}");
    assert_eq!(integers(&connector, "SELECT a AS c FROM main.t").await.unwrap(), [1, 2]);
    assert_eq!(rows(&folder.connect(&[]).await.unwrap(), "t").await, ["1|1|-", "2|1|3"]);
}

#[tokio::test]
async fn a_large_file_is_looked_at_further_down_too() {
    const ROWS: usize = 200_000;
    let folder = Folder::new(Format::Csv);
    let mut csv = String::from("a,words\n");
    let mut json = String::new();
    for row in 0..ROWS {
        let (a, late) = if row < ROWS / 2 { ("1", "") } else { ("1.25", ",\"late\":1") };
        writeln!(csv, "{a},some text of a length").unwrap();
        writeln!(json, "{{\"a\":{a}{late}}}").unwrap();
    }
    folder.file("c.csv", csv).file("j.ndjson", json);
    let connector = folder.connect(&[("sample_rows", "100")]).await.unwrap();
    let decimal = DataType::Decimal128(38, 2);
    assert_eq!(types(&connector, "c").await[0].1, decimal);
    assert_eq!(types(&connector, "j").await, [("a".to_owned(), decimal), ("late".to_owned(), DataType::Int64)]);
    for table in ["c", "j"] {
        let sql = format!("SELECT count(*) AS c FROM main.{table} WHERE a > 1");
        assert_eq!(integers(&connector, &sql).await.unwrap(), [ROWS as i64 / 2]);
    }
}
