//! Tests specific to SQLite: affinities, unusual keys, locks, and the check of stored values.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::{sync::Arc, time::Duration};

use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::{DataType, Date32Type, Decimal128Type, Field, Int64Type, Schema},
    util::display::array_value_to_string,
};
use futures::TryStreamExt;
use greylag_ports::edge::{Basis, Connector, ConnectorQuery};
use greylag_protocol::{
    ErrorCode, Result,
    schema::{NativeColumn, TableSchema},
};
use rusqlite::Connection;
use tokio_util::sync::CancellationToken;

use super::{
    SqliteConnector,
    conformance_test::{File, series, spec},
    validate,
};

/// A sub-query with one column.
fn one_column(sql: &str, data_type: DataType) -> ConnectorQuery {
    ConnectorQuery {
        sql: sql.into(),
        schema: Arc::new(Schema::new(vec![Field::new("c", data_type, true)])),
        batch_rows: 8192,
        timeout: Duration::from_secs(30),
        cancel: CancellationToken::new(),
        label: "test".into(),
    }
}

/// One column of a sub-query.
async fn ask(connector: &SqliteConnector, sql: &str, data_type: DataType) -> Result<RecordBatch> {
    let query = one_column(sql, data_type);
    let schema = query.schema.clone();
    let batches: Vec<RecordBatch> = connector.query(query).await?.try_collect().await?;
    Ok(arrow::compute::concat_batches(&schema, &batches).unwrap())
}

async fn integers(connector: &SqliteConnector, sql: &str) -> Result<Vec<i64>> {
    Ok(ask(connector, sql, DataType::Int64).await?.column(0).as_primitive::<Int64Type>().values().to_vec())
}

async fn table(connector: &SqliteConnector, name: &str) -> TableSchema {
    let schema = connector.schema().await.unwrap();
    schema.tables.into_iter().find(|table| table.name == name).unwrap()
}

fn native(table: &TableSchema, column: &str) -> NativeColumn {
    table.native[table.columns.0.index_of(column).unwrap()].clone()
}

#[test]
fn options_are_checked_without_the_file() {
    for (options, part) in [
        (vec![], "`path` is missing"),
        (vec![("path", "shop.sqlite")], "must be absolute"),
        (vec![("path", "file:/x?mode=rw")], "must be absolute"),
        (vec![("path", "/x"), ("typs", "")], "did you mean `types`?"),
        (vec![("path", "/x"), ("types", "a.b=c")], "option `types`: type `c` is not known"),
    ] {
        let error = validate(&spec(&options)).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidResource);
        assert!(error.message.contains(part), "{error}");
    }
    validate(&spec(&[("path", "/no/such/file"), ("verify", "all"), ("types", "a.b=date")])).unwrap();
}

#[tokio::test]
async fn keys_are_told_only_where_they_hold() {
    let file = File::with(
        "CREATE TABLE alias (id INTEGER PRIMARY KEY, a TEXT NOT NULL UNIQUE, b TEXT UNIQUE, c TIMESTAMP NOT NULL UNIQUE);
         CREATE TABLE descending (id INTEGER PRIMARY KEY DESC);
         CREATE TABLE lax (id TEXT PRIMARY KEY);
         CREATE TABLE pair (b INTEGER, a TEXT, x BLOB, PRIMARY KEY (a, b)) WITHOUT ROWID;
         CREATE TABLE firm (id TEXT PRIMARY KEY, n INT) STRICT;
         CREATE UNIQUE INDEX part ON alias (a) WHERE b IS NOT NULL;
         CREATE UNIQUE INDEX expression ON alias (lower(a));
         CREATE UNIQUE INDEX both ON alias (id, a);",
    );
    let connector = file.connect(&[]).await;
    let alias = table(&connector, "alias").await;
    assert_eq!(alias.primary_key, ["id"]);
    assert_eq!(alias.unique, [vec!["a".to_owned()], vec!["id".to_owned(), "a".to_owned()]]);
    assert!(!alias.columns.0.field_with_name("id").unwrap().is_nullable());
    assert!(alias.columns.0.field_with_name("b").unwrap().is_nullable());
    // The column is not the rowid, so it may be NULL although it is the primary key.
    assert_eq!(table(&connector, "descending").await.primary_key, Vec::<String>::new());
    assert_eq!(table(&connector, "lax").await.primary_key, Vec::<String>::new());
    assert_eq!(table(&connector, "pair").await.primary_key, ["a", "b"]);
    assert_eq!(table(&connector, "firm").await.primary_key, ["id"]);
    assert!(file_refuses(&file, "INSERT INTO firm VALUES (NULL, 1)"));
    assert!(!file_refuses(&file, "INSERT INTO lax VALUES (NULL)"));
}

fn file_refuses(file: &File, sql: &str) -> bool {
    Connection::open(&file.path).unwrap().execute_batch(sql).is_err()
}

#[tokio::test]
async fn order_is_claimed_only_where_the_file_enforces_it() {
    let file = File::with(
        "CREATE TABLE firm (i INT, r REAL, t TEXT, n TEXT COLLATE NOCASE, b BLOB, d TEXT, a ANY) STRICT;
         CREATE TABLE lax (id INTEGER PRIMARY KEY, i INTEGER, t TEXT, d DATE, m DECIMAL(15,2), s TIMESTAMP, w DECIMAL(16,2));
         CREATE VIEW seen AS SELECT i, t, i + 1 AS e FROM firm;
         CREATE VIEW broken AS SELECT x FROM nowhere;",
    );
    let connector = file.connect(&[("types", "firm.d=date, lax.t=text")]).await;
    let order = |table: &TableSchema| -> Vec<(String, bool)> {
        let names = table.columns.0.fields().iter().map(|field| field.name().clone());
        names.zip(table.native.iter().map(|native| native.order_is_binary)).collect()
    };
    let flags = |expected: &[(&str, bool)]| -> Vec<(String, bool)> {
        expected.iter().map(|(name, flag)| (name.to_string(), *flag)).collect()
    };
    let firm = table(&connector, "firm").await;
    let some = [("i", true), ("r", true), ("t", true), ("n", false), ("b", true), ("d", false), ("a", false)];
    assert_eq!(order(&firm), flags(&some));
    let none = [("id", true), ("i", false), ("t", false), ("d", false), ("m", false), ("s", false), ("w", false)];
    assert_eq!(order(&table(&connector, "lax").await), flags(&none));
    let seen = table(&connector, "seen").await;
    assert_eq!(order(&seen), flags(&[("i", false), ("t", false), ("e", false)]));
    assert!(seen.columns.is_volatile() && !firm.columns.is_volatile());
    assert!(connector.schema().await.unwrap().tables.iter().all(|table| table.name != "broken"));

    let connector = file.connect(&[("verify", "lax, firm"), ("types", "firm.d=date, lax.t=text")]).await;
    let most = [("id", true), ("i", true), ("t", true), ("d", true), ("m", true), ("s", false), ("w", false)];
    assert_eq!(order(&table(&connector, "lax").await), flags(&most));
    assert!(native(&table(&connector, "firm").await, "d").order_is_binary);
    assert_eq!(order(&table(&connector, "seen").await), flags(&[("i", false), ("t", false), ("e", false)]));
}

#[tokio::test]
async fn text_of_another_encoding_is_read_and_its_order_is_not_claimed() {
    let file =
        File::with("PRAGMA encoding = 'UTF-16le'; CREATE TABLE t (c TEXT) STRICT; INSERT INTO t VALUES ('größe 雁')");
    let connector = file.connect(&[]).await;
    assert!(!native(&table(&connector, "t").await, "c").order_is_binary);
    let batch = ask(&connector, "SELECT c FROM t", DataType::Utf8).await.unwrap();
    assert_eq!(batch.column(0).as_string::<i32>().value(0), "größe 雁");
}

#[tokio::test]
async fn estimates_come_from_analyze_or_a_bounded_count() {
    let file = File::with(&format!(
        "CREATE TABLE small (id INTEGER PRIMARY KEY, g INT);
         INSERT INTO small SELECT value * 10, value % 7 FROM {};",
        series(1000)
    ));
    let connector = file.connect(&[]).await;
    let small = table(&connector, "small").await;
    assert_eq!((small.rows, native(&small, "id").distinct), (Some(1000), Some(1000)));
    assert_eq!((native(&small, "id").range, native(&small, "g").range), (Some((10, 10_000)), None));
    file.write("CREATE INDEX by_g ON small (g); ANALYZE;");
    let g = native(&table(&connector, "small").await, "g").clone();
    assert_eq!((g.distinct, g.range), (Some(7), Some((0, 6))));
    // This index is not in the order of the column.
    file.write("DROP INDEX by_g; CREATE INDEX by_g ON small (g COLLATE NOCASE);");
    assert_eq!(native(&table(&connector, "small").await, "g").range, None);
    file.write(&format!(
        "CREATE TABLE large (id INTEGER PRIMARY KEY, x INT); INSERT INTO large SELECT value, 0 FROM {};",
        series(150_000)
    ));
    assert_eq!(table(&connector, "large").await.rows, Some(150_000));
}

#[tokio::test]
async fn a_writer_that_holds_the_file_makes_it_busy() {
    let file = File::with("CREATE TABLE t (c INT); INSERT INTO t VALUES (1)");
    let connector = file.connect(&[]).await;
    let writer = Connection::open(&file.path).unwrap();
    writer.execute_batch("BEGIN EXCLUSIVE").unwrap();
    let error = integers(&connector, "SELECT c FROM t").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::SourceBusy, "{error}");
    writer.execute_batch("COMMIT").unwrap();
    assert_eq!(integers(&connector, "SELECT c FROM t").await.unwrap(), [1]);
}

#[tokio::test]
async fn a_missing_file_may_come_back_and_a_broken_one_may_not() {
    let file = File::new();
    let missing = spec(&[("path", "/no/such/shop.sqlite")]);
    let error = SqliteConnector::open(&missing, missing.options.clone()).await.err().unwrap();
    assert_eq!(error.code, ErrorCode::SourceUnreachable, "{error}");
    assert_eq!(error.source.unwrap().as_str(), "shop");
    std::fs::write(&file.path, "this is no database, and long enough to have had a header".repeat(100)).unwrap();
    let error = SqliteConnector::open(&file.spec(&[]), file.spec(&[]).options).await.err().unwrap();
    assert_eq!(error.code, ErrorCode::SourceRefused, "{error}");
    let directory = spec(&[("path", file.path.parent().unwrap().to_str().unwrap())]);
    let error = SqliteConnector::open(&directory, directory.options.clone()).await.err().unwrap();
    assert_eq!(error.code, ErrorCode::SourceUnreachable, "{error}");
}

#[tokio::test]
async fn a_damaged_page_is_an_error_and_not_an_end() {
    let file = File::with(&format!(
        "CREATE TABLE t (c INT, pad TEXT); INSERT INTO t SELECT value, printf('%0400d', value) FROM {};",
        series(5000)
    ));
    let connector = file.connect(&[]).await;
    assert_eq!(integers(&connector, "SELECT c FROM t").await.unwrap().len(), 5000);
    let mut bytes = std::fs::read(&file.path).unwrap();
    let middle = bytes.len() / 2 / 4096 * 4096;
    bytes[middle..middle + 4096].fill(0xa5);
    std::fs::write(&file.path, bytes).unwrap();
    // A new connection: an old one may still have the page in its cache.
    let connector = file.connect(&[]).await;
    let error = integers(&connector, "SELECT c FROM t").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::SourceRefused, "{error}");
}

#[tokio::test]
async fn a_file_put_in_the_place_of_another_is_noticed() {
    let file = File::with("CREATE TABLE t (c INT); INSERT INTO t VALUES (1)");
    let other = File::with("CREATE TABLE t (c INT); INSERT INTO t VALUES (2)");
    for options in [&[][..], &[("verify", "all")]] {
        let connector = file.connect(options).await;
        let before = integers(&connector, "SELECT c FROM t").await.unwrap();
        let aside = file.path.with_extension("aside");
        std::fs::rename(&file.path, &aside).unwrap();
        std::fs::rename(&other.path, &file.path).unwrap();
        std::fs::rename(&aside, &other.path).unwrap();
        let after = integers(&connector, "SELECT c FROM t").await.unwrap();
        assert_eq!(before[0] + after[0], 3, "{before:?} {after:?}");
    }
}

#[tokio::test]
async fn a_type_declared_for_no_column_is_a_mistake() {
    let file = File::with("CREATE TABLE t (c, d)");
    let connector = file.connect(&[("types", "t.c=decimal(5,2), t.x=date")]).await;
    let error = connector.schema().await.unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidResource);
    assert!(error.message.contains("`t` has no column `x`"), "{error}");
    let connector = file.connect(&[("types", "T.C=decimal(5,2)")]).await;
    let t = table(&connector, "t").await;
    assert_eq!(t.columns.0.field(0).data_type(), &DataType::Decimal128(5, 2));
    assert_eq!(t.columns.0.field(1).data_type(), &DataType::Null);
}

#[tokio::test]
async fn columns_without_a_type_have_that_of_their_values() {
    let file = File::with(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, n REAL, x, j JSON);
         INSERT INTO t VALUES (1, 0.5, 'a', '{}'), (2, 2, 7, NULL);
         CREATE VIEW v AS SELECT id, id + 1 AS whole, n * 2 AS half, n || 'x' AS words, x AS mixed, NULL AS nil,
            zeroblob(2) AS bytes, iif(id = 1, x'00', 'a') AS neither FROM t;
         CREATE VIEW slow AS
            WITH RECURSIVE s(value) AS (SELECT 1 UNION ALL SELECT value + 1 FROM s WHERE value < 100000000)
            SELECT count(*) + 1 AS late FROM s;",
    );
    let connector = file.connect(&[]).await;
    let types = |table: &TableSchema| -> Vec<(String, DataType)> {
        table.columns.0.fields().iter().map(|f| (f.name().clone(), f.data_type().clone())).collect()
    };
    let t = table(&connector, "t").await;
    assert_eq!(types(&t)[2..], [("x".into(), DataType::Utf8), ("j".into(), DataType::Utf8)]);
    let v = table(&connector, "v").await;
    let expected = [
        ("id", DataType::Int64),
        ("whole", DataType::Int64),
        ("half", DataType::Float64),
        ("words", DataType::Utf8),
        ("mixed", DataType::Utf8),
        ("nil", DataType::Null),
        ("bytes", DataType::Binary),
        ("neither", DataType::Binary),
    ];
    assert_eq!(types(&v), expected.map(|(name, data_type)| (name.to_owned(), data_type)));
    // Reading the schema does not wait for a slow view.
    assert_eq!(table(&connector, "slow").await.unsupported, [("late".to_owned(), "no type".to_owned())]);
    let batch = ask(&connector, "SELECT mixed FROM v ORDER BY id", DataType::Utf8).await.unwrap();
    assert_eq!(batch.column(0).as_string::<i32>().iter().collect::<Vec<_>>(), [Some("a"), Some("7")]);

    // A later row that does not fit is an error, never another value. The type is right when the schema is read again.
    file.write("INSERT INTO t VALUES (3, 'many', NULL, NULL)");
    file.write("DROP VIEW v; CREATE VIEW v AS SELECT id, iif(id = 3, 'many', id + 1) AS whole FROM t");
    let error = ask(&connector, "SELECT whole FROM v", DataType::Int64).await.unwrap_err();
    assert_eq!(error.code, ErrorCode::ValueOutOfRange);
    assert!(error.message.contains("`c`") && error.message.contains("option `types`"), "{error}");
    assert_eq!(types(&table(&connector, "v").await)[1].1, DataType::Utf8);
}

#[tokio::test]
async fn a_stop_never_hits_the_next_sub_query() {
    let file = File::with(&format!("CREATE TABLE t (c INT); INSERT INTO t SELECT value FROM {}", series(20_000)));
    let connector = file.connect(&[]).await;
    for round in 0..300u64 {
        let query = ConnectorQuery {
            sql: "SELECT count(*) AS c FROM t a, t b".into(),
            schema: Arc::new(Schema::new(vec![Field::new("c", DataType::Int64, true)])),
            batch_rows: 1,
            timeout: Duration::from_secs(30),
            cancel: CancellationToken::new(),
            label: String::new(),
        };
        let cancel = query.cancel.clone();
        let reader = tokio::spawn({
            let connector = connector.clone();
            async move { connector.query(query).await?.try_collect::<Vec<_>>().await }
        });
        // The delay varies, so that the stop falls before, at and after the start of the statement.
        tokio::time::sleep(Duration::from_micros(round * 7)).await;
        cancel.cancel();
        assert_eq!(reader.await.unwrap().unwrap_err().code, ErrorCode::Cancelled);
        assert_eq!(integers(&connector, "SELECT count(*) AS c FROM t").await.unwrap(), [20_000]);
    }
}

#[tokio::test]
async fn a_verified_column_holds_no_value_that_a_filter_could_hide() {
    let file = File::with(
        "CREATE TABLE o (id INTEGER PRIMARY KEY, day DATE, amount DECIMAL(15,2), words TEXT);
         INSERT INTO o VALUES (1, '1995-03-15', 10.5, 'a'), (2, '1996-1-1', 7, 'b'), (3, '1997-01-01', 'x', 'c');",
    );
    let sql = "SELECT id AS c FROM o WHERE day < '1996-06-01' ORDER BY id";
    // SQLite sorts `1996-1-1` as text, after later dates. That is why the column is not offered for filters.
    let plain = file.connect(&[]).await;
    assert_eq!(integers(&plain, sql).await.unwrap(), [1]);
    assert!(!native(&table(&plain, "o").await, "day").order_is_binary);

    let verified = file.connect(&[("verify", "all")]).await;
    for sql in [sql, "SELECT count(*) AS c FROM o WHERE day IS NULL", "SELECT max(amount) > 100 AS c FROM o"] {
        let error = integers(&verified, sql).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::ValueOutOfRange, "{error}");
        let column = if sql.contains("amount") { "`amount`" } else { "`day`" };
        assert!(error.message.contains(column), "{error}");
    }
    // Other columns are not checked.
    assert_eq!(integers(&verified, "SELECT id AS c FROM o WHERE words > 'a' ORDER BY id").await.unwrap(), [2, 3]);
    // The result of the check changes with the file, in both directions.
    file.write("UPDATE o SET day = '1996-01-01' WHERE id = 2");
    assert_eq!(integers(&verified, sql).await.unwrap(), [1, 2]);
    assert_eq!(integers(&verified, sql).await.unwrap(), [1, 2]);
    file.write("UPDATE o SET day = 'never' WHERE id = 3");
    assert_eq!(integers(&verified, sql).await.unwrap_err().code, ErrorCode::ValueOutOfRange);
    file.write("DELETE FROM o WHERE id = 3");
    assert_eq!(integers(&verified, sql).await.unwrap(), [1, 2]);
}

#[tokio::test]
async fn a_check_is_remembered_until_the_file_changes() {
    let file = File::with("PRAGMA journal_mode = WAL; CREATE TABLE t (id INTEGER PRIMARY KEY, c INT, d DATE)");
    let connector = file.connect(&[("verify", "all")]).await;
    let source = &connector.source;
    let checked = || source.verifier.checked();
    let sql = "SELECT c FROM t WHERE d IS NULL";
    integers(&connector, sql).await.unwrap();
    assert_eq!(checked(), ["t.c", "t.d"]);
    let version = source.verifier.version(source.pool.path(), &source.settings).unwrap();
    integers(&connector, sql).await.unwrap();
    assert_eq!(source.verifier.version(source.pool.path(), &source.settings).unwrap(), version);
    assert_eq!(checked(), ["t.c", "t.d"]);
    file.write("INSERT INTO t VALUES (1, 2, NULL)");
    assert_ne!(source.verifier.version(source.pool.path(), &source.settings).unwrap(), version);
    assert_eq!(checked(), Vec::<String>::new());
    assert_eq!(integers(&connector, sql).await.unwrap(), [2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_holds_for_the_very_state_that_is_read() {
    // A writer flips one value between good and bad. Whatever state a sub-query sees, it either has the good value or
    // is refused: a row is never silently filtered out.
    for journal in ["WAL", "DELETE"] {
        let file = File::with(&format!(
            "PRAGMA journal_mode = {journal}; CREATE TABLE t (id INTEGER PRIMARY KEY, d DATE);
             INSERT INTO t VALUES (1, '1996-01-01');"
        ));
        let connector = file.connect(&[("verify", "all")]).await;
        let stop = CancellationToken::new();
        let path = file.path.clone();
        let stopped = stop.clone();
        let writer = std::thread::spawn(move || {
            let connection = Connection::open(path).unwrap();
            connection.busy_timeout(Duration::from_secs(5)).unwrap();
            let mut flips = 0u64;
            while !stopped.is_cancelled() {
                let day = if flips.is_multiple_of(2) { "1996-1-1" } else { "1996-01-01" };
                connection.execute("UPDATE t SET d = ?1", [day]).unwrap();
                flips += 1;
                // With a rollback journal, a writer without pauses would block all readers.
                std::thread::sleep(Duration::from_micros(flips % 7 * 200));
            }
            flips
        });
        let mut good = 0;
        let mut bad = 0;
        while good < 30 || bad < 30 {
            match integers(&connector, "SELECT count(*) AS c FROM t WHERE d < '1996-01-02'").await {
                Ok(count) => {
                    assert_eq!(count, [1], "a row was hidden");
                    good += 1;
                }
                Err(error) if error.code == ErrorCode::ValueOutOfRange => bad += 1,
                Err(error) => assert_eq!(error.code, ErrorCode::SourceBusy, "{error}"),
            }
        }
        stop.cancel();
        assert!(writer.join().unwrap() > 0);
    }
}

#[tokio::test]
async fn comparisons_in_sqlite_agree_with_those_of_the_delivered_values() {
    let file = File::with("CREATE TABLE t (id INTEGER PRIMARY KEY, amount DECIMAL(15,2), day DATE)");
    let mut connection = Connection::open(&file.path).unwrap();
    let transaction = connection.transaction().unwrap();
    let mut state: u64 = 42;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as i64
    };
    let format =
        |cents: i64| format!("{}{}.{:02}", if cents < 0 { "-" } else { "" }, cents.abs() / 100, cents.abs() % 100);
    let mut amounts = Vec::new();
    for id in 0..4000 {
        let cents = match id % 4 {
            0 => next() % 1000,
            1 => -(next() % 100_000),
            2 => next() * 400_000 % 1_000_000_000_000_000,
            _ => 999_999_999_999_999 - next() % 1000,
        };
        let text = format(cents);
        let day = format!("19{:02}-{:02}-{:02}", next() % 100, next() % 12 + 1, next() % 28 + 1);
        // As text, and as the double that a program would bind.
        if id % 2 == 0 {
            transaction.execute("INSERT INTO t VALUES (?1, ?2, ?3)", (id, &text, &day)).unwrap();
        } else {
            transaction.execute("INSERT INTO t VALUES (?1, ?2, ?3)", (id, text.parse::<f64>().unwrap(), &day)).unwrap();
        }
        amounts.push(cents);
    }
    transaction.commit().unwrap();
    let connector = file.connect(&[("verify", "all")]).await;
    let batch = ask(&connector, "SELECT amount AS c FROM t ORDER BY id", DataType::Decimal128(15, 2)).await.unwrap();
    let delivered: Vec<i64> =
        batch.column(0).as_primitive::<Decimal128Type>().values().iter().map(|v| *v as i64).collect();
    assert_eq!(delivered, amounts);
    let days = ask(&connector, "SELECT day AS c FROM t ORDER BY id", DataType::Date32).await.unwrap();
    let days = days.column(0).as_primitive::<Date32Type>().clone();
    for at in (0..4000).step_by(41) {
        for (operator, holds) in [("<", i64::lt as fn(&i64, &i64) -> bool), ("<=", i64::le), ("=", i64::eq)] {
            let sql = format!("SELECT id AS c FROM t WHERE amount {operator} {} ORDER BY id", format(amounts[at]));
            let expected: Vec<i64> =
                (0..4000).filter(|id| holds(&amounts[*id], &amounts[at])).map(|id| id as i64).collect();
            assert_eq!(integers(&connector, &sql).await.unwrap(), expected, "{sql}");
        }
        let day = array_value_to_string(&days, at).unwrap();
        let sql = format!("SELECT id AS c FROM t WHERE day < '{day}' ORDER BY id");
        let expected: Vec<i64> = (0..4000).filter(|id| days.value(*id) < days.value(at)).map(|id| id as i64).collect();
        assert_eq!(integers(&connector, &sql).await.unwrap(), expected, "{sql}");
    }
    let sorted =
        ask(&connector, "SELECT amount AS c FROM t ORDER BY amount", DataType::Decimal128(15, 2)).await.unwrap();
    assert!(sorted.column(0).as_primitive::<Decimal128Type>().values().is_sorted());
}

#[test]
fn literals_of_up_to_fifteen_digits_are_read_exactly() {
    // These are the only literals of doubles and decimals that the engine writes for SQLite, which may misread the last
    // bit of longer ones.
    let connection = Connection::open_in_memory().unwrap();
    let mut state: u64 = 7;
    for round in 0..100_000 {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let digits = state % 10u64.pow(1 + round % 15);
        let exponent = (state >> 32) as i64 % 45 - 22;
        let literal = format!("{digits}.0e{exponent}");
        let read: f64 = connection.query_row(&format!("SELECT {literal}"), [], |row| row.get(0)).unwrap();
        assert_eq!(read, literal.parse::<f64>().unwrap(), "{literal}");
    }
}

#[tokio::test]
async fn a_plan_is_not_run_on_tables_that_have_changed_since() {
    for verify in ["none", "all"] {
        let file =
            File::with("CREATE TABLE t (id INTEGER PRIMARY KEY, c INT NOT NULL UNIQUE); INSERT INTO t VALUES (1, 2)");
        let connector = file.connect(&[("verify", verify)]).await;
        let run = async |definition: &str| {
            let definitions = vec![definition.to_owned()];
            let query = one_column("SELECT c FROM t", DataType::Int64);
            let rows = connector.query_on(query, Basis { definitions, ..Basis::default() }).await?.rows;
            rows.try_collect::<Vec<_>>().await.map(|batches| batches.len())
        };
        let mut known = table(&connector, "t").await.definition;
        for change in ["DROP TABLE t; CREATE TABLE t (id INTEGER PRIMARY KEY, c INT)", "CREATE UNIQUE INDEX i ON t (c)"]
        {
            run(&known).await.unwrap();
            file.write(change);
            assert_eq!(run(&known).await.unwrap_err().code, ErrorCode::TablesChanged, "{change}");
            known = table(&connector, "t").await.definition;
        }
        file.write("INSERT INTO t VALUES (7, 7)");
        assert_eq!(table(&connector, "t").await.definition, known);
    }
}

#[tokio::test]
async fn foreign_keys_have_the_names_of_their_tables() {
    let file = File::with(
        "CREATE TABLE Pair (b INTEGER, A TEXT, PRIMARY KEY (a, b));
         CREATE TABLE child (x TEXT, y INTEGER, z INTEGER REFERENCES gone (id), w INTEGER REFERENCES pair (nothing_there),
             FOREIGN KEY (x, y) REFERENCES PAIR ON DELETE CASCADE, FOREIGN KEY (X, y) REFERENCES pair (a, B));",
    );
    let connector = file.connect(&[]).await;
    let keys = table(&connector, "child").await.foreign_keys;
    let names: Vec<_> = keys.iter().map(|key| (key.name.as_str(), key.on_delete.as_str())).collect();
    assert_eq!(names, [("child_x_y_fkey", "CASCADE"), ("child_x_y_fkey1", "NO ACTION")]);
    for key in keys {
        assert_eq!(key.referenced_table, "Pair");
        assert_eq!(key.columns, [("x".into(), "A".into()), ("y".into(), "b".into())]);
    }
}
