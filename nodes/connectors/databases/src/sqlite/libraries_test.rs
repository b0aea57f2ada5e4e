//! Files as applications leave them: the values that libraries write, virtual tables, and tables that cannot be read.

#![allow(clippy::unwrap_used, clippy::panic)]

use greylag_connectors_conformance::text::{find_table, read_table, read_with};
use greylag_ports::edge::Connector;
use greylag_protocol::{ErrorCode, Result};

use super::conformance_test::{File, series};

async fn read_value(file: &File, options: &[(&str, &str)]) -> Result<String> {
    read_table(&*file.connect(options).await, "t").await
}

fn store_value(declared: &str, value: &str) -> File {
    File::with(&format!("PRAGMA synchronous = OFF; CREATE TABLE t (c {declared}); INSERT INTO t VALUES ({value})"))
}

#[tokio::test]
async fn what_libraries_write_is_read_without_options() {
    for (declared, value, expected) in [
        ("decimal(8,2)", "0.1 + 0.2", "0.30"),
        ("decimal(8,2)", "0.3 - 0.1 - 0.2", "0.00"),
        ("decimal(8,2)", "-1.005", "-1.01"),
        ("decimal", "1234567890123456789", "1234567890123456789"),
        ("decimal", "1234567890123456789), (0.5", "1234567890123456789.000000000000000; 0.500000000000000"),
        ("blob", "'ab'", "6162"),
        ("blob", "12", "3132"),
        ("varchar", "x'6162'", "ab"),
        ("boolean", "'t'), ('f'), ('True'), (0", "true; false; true; false"),
        ("timestamp", "1598313600", "2020-08-25T00:00:00"),
        ("timestamp", "1598313600.123", "2020-08-25T00:00:00.123"),
        ("timestamp", "0), (253402300799", "1970-01-01T00:00:00; 9999-12-31T23:59:59"),
        ("datetime", "1598313600123", "2020-08-25T00:00:00.123"),
        ("datetime", "julianday('2024-01-02 03:04:05.678')", "2024-01-02T03:04:05.678"),
        ("datetime", "julianday('2024-01-02 12:00')", "2024-01-02T12:00:00"),
        ("datetime", "'2024-01-02 03:04:05.123456789+00:00'", "2024-01-02T03:04:05.123456"),
        ("datetime(6)", "'2024-01-02 03:04:05 UTC'", "2024-01-02T03:04:05"),
        ("date", "'2024-01-02 00:30:00+01:00'), (1598313600000", "2024-01-02; 2020-08-25"),
        ("json", "'1'", "1"),
    ] {
        assert_eq!(read_value(&store_value(declared, value), &[]).await.unwrap(), expected, "{declared} {value}");
    }
}

#[tokio::test]
async fn the_declaration_that_an_error_suggests_reads_the_value() {
    for (declared, value, expected) in [
        ("decimal(4,2)", "99.999", "99.999"),
        ("integer", "''", ""),
        ("integer", "1.5", "1.5"),
        ("boolean", "2", "2"),
        ("date", "1598306400000", "2020-08-24T22:00:00"),
        ("datetime", "'2024-01-02 03:04:05 PM'", "2024-01-02 03:04:05 PM"),
        ("datetime", "20240102", "20240102"),
        ("datetime", "20240102030405", "20240102030405"),
        ("text", "CAST(x'e4' AS TEXT)), ('a'", "e4; 61"),
        ("real", "x'ff'), (1", "ff; 312e30"),
    ] {
        let file = store_value(declared, value);
        let error = read_value(&file, &[]).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::ValueOutOfRange, "{error}");
        let advice = error.message.split('`').find(|part| part.contains('=')).unwrap();
        assert_eq!(read_value(&file, &[("types", advice)]).await.unwrap(), expected, "{error}");
    }
}

#[tokio::test]
async fn sqlite_never_compares_a_value_that_is_read_as_another() {
    for (declared, value) in [
        ("decimal(8,2)", "0.1 + 0.2"),
        ("blob", "'a'"),
        ("text", "x'61'"),
        ("date", "'2024-01-02 00:00'"),
        ("date", "0"),
    ] {
        let file = store_value(declared, value);
        assert!(!find_table(&*file.connect(&[]).await, "t").await.native[0].order_is_binary);
        let error = read_value(&file, &[("verify", "all")]).await.unwrap_err();
        assert!(error.message.contains("leave table `t` out of option `verify`"), "{error}");
    }
}

#[tokio::test]
async fn a_column_of_nulls_can_get_values() {
    let file = File::with("CREATE TABLE t (j json, u uuid); CREATE TABLE bare (c); INSERT INTO t VALUES (NULL, NULL)");
    let connector = file.connect(&[]).await;
    let t = find_table(&*connector, "t").await;
    let bare = find_table(&*connector, "bare").await;
    file.write(r#"UPDATE t SET j = '{"a":1}', u = 'a0'; INSERT INTO bare VALUES (7)"#);
    assert_eq!(read_with(&*connector, &t).await.unwrap(), r#"{"a":1}, a0"#);
    assert_eq!(read_with(&*connector, &bare).await.unwrap_err().code, ErrorCode::TablesChanged);
    assert_eq!(read_table(&*connector, "bare").await.unwrap(), "7");

    file.write("CREATE VIRTUAL TABLE search USING fts5(body)");
    let search = find_table(&*connector, "search").await;
    file.write("INSERT INTO search VALUES ('goose')");
    assert_eq!(read_with(&*connector, &search).await.unwrap(), "goose");

    let rows = series(400_000);
    file.write(&format!("CREATE VIEW late AS SELECT iif(value = 400000, 'x', NULL) AS c FROM {rows}"));
    assert!(read_table(&*connector, "late").await.unwrap().ends_with("NULL; x"));
}

#[tokio::test]
async fn virtual_tables_and_their_views_are_read() {
    let file = File::with(
        "CREATE VIRTUAL TABLE five USING fts5(body); INSERT INTO five VALUES ('grey goose'), ('duck');
         CREATE VIRTUAL TABLE four USING fts4(body); INSERT INTO four VALUES ('swan');
         CREATE VIRTUAL TABLE words USING fts5vocab(five, row);
         CREATE VIRTUAL TABLE boxes USING rtree(id, low, high); INSERT INTO boxes VALUES (1, 0.5, 2);
         CREATE VIEW found AS SELECT highlight(five, 0, '[', ']') AS h FROM five WHERE five MATCH 'goose' ORDER BY rank;
         CREATE VIEW items AS SELECT value FROM json_each('[1,2]'); ANALYZE",
    );
    for (name, expected) in [
        ("five", "grey goose; duck"),
        ("four", "swan"),
        ("words", "duck, 1, 1; goose, 1, 1; grey, 1, 1"),
        ("boxes", "1, 0.5, 2.0"),
        ("found", "grey [goose]"),
        ("items", "1; 2"),
    ] {
        let table = find_table(&*file.connect(&[]).await, name).await;
        for verify in ["none", "all"] {
            // A connection that has not read the schema, and one whose schema has changed.
            let connector = file.connect(&[("verify", verify)]).await;
            assert_eq!(read_with(&*connector, &table).await.unwrap(), expected);
            file.write("CREATE TABLE other (c); DROP TABLE other");
            assert_eq!(read_with(&*connector, &table).await.unwrap(), expected);
        }
    }
}

#[tokio::test]
async fn odd_tables_leave_the_others_readable() {
    let file = File::with(
        "CREATE TABLE damaged (id INTEGER PRIMARY KEY); CREATE TABLE t (c INT); INSERT INTO t VALUES (1);
         CREATE TABLE sorted (c TEXT COLLATE NOCASE PRIMARY KEY) WITHOUT ROWID;
         CREATE TABLE remark (c INT /* ? */); INSERT INTO remark VALUES (2);
         CREATE TABLE \"n?\" (c INT); CREATE TABLE latin (\"c?\" INT);
         CREATE VIEW calls AS SELECT of_the_application(c) FROM t;
         PRAGMA writable_schema = ON;
         UPDATE sqlite_schema SET sql = replace(replace(sql, 'NOCASE', 'LOCALIZED'), '?', x'e4'),
            name = replace(name, '?', x'e4'), tbl_name = replace(tbl_name, '?', x'e4');
         INSERT INTO sqlite_schema VALUES ('table', 'v', 'v', 0, 'CREATE VIRTUAL TABLE v USING vec0(e float[4])')",
    );
    let mut bytes = std::fs::read(&file.path).unwrap();
    bytes[4096..8192].fill(0xa5);
    std::fs::write(&file.path, bytes).unwrap();
    for verify in ["none", "all"] {
        let connector = file.connect(&[("verify", verify)]).await;
        assert_eq!(read_table(&*connector, "damaged").await.unwrap_err().code, ErrorCode::SourceRefused);
        assert_eq!(read_table(&*connector, "t").await.unwrap(), "1");
        assert_eq!(read_table(&*connector, "remark").await.unwrap(), "2");
        connector.ping().await.unwrap();
    }
}
