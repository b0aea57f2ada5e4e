//! Columns of seconds and milliseconds beside values with more digits, which must not be cut off.

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray, Int64Array, RecordBatch, StringArray, Time32MillisecondArray},
    compute::cast,
    datatypes::{DataType, Int64Type, TimeUnit},
};
use futures::TryStreamExt;
use greylag_protocol::{
    schema::Dialect::{DataFusion, Sqlite},
    statement::SessionOptions,
};

use crate::{data::Table, world::World};

/// The rows' ids, and their seconds since 1970. A last row has NULL.
const SECONDS: [i64; 3] = [-1, 0, 1];
/// With their microseconds since 1970.
const CONSTANTS: [(&str, i64); 4] = [
    ("1970-01-01 00:00:00", 0),
    ("1970-01-01 00:00:00.000007", 7),
    ("1969-12-31 23:59:59.999993", -7),
    ("1969-12-31 23:59:59.000007", -999_993),
];
type Comparison = fn(&i64, &i64) -> bool;
const OPERATORS: [(&str, Comparison); 6] =
    [("<", i64::lt), ("<=", i64::le), (">", i64::gt), (">=", i64::ge), ("=", i64::eq), ("<>", i64::ne)];

fn make_world() -> World {
    let seconds = Int64Array::from_iter(SECONDS.map(Some).into_iter().chain([None]));
    let seconds = cast(&seconds, &DataType::Timestamp(TimeUnit::Second, None)).unwrap();
    let convert = |unit, zone: Option<&str>| cast(&seconds, &DataType::Timestamp(unit, zone.map(Into::into))).unwrap();
    let ids = || Arc::new(Int64Array::from(vec![-1, 0, 1, 2])) as ArrayRef;
    let columns = vec![
        ("id", ids()),
        ("s", convert(TimeUnit::Second, None)),
        ("ms", convert(TimeUnit::Millisecond, None)),
        ("zoned", convert(TimeUnit::Millisecond, Some("UTC"))),
        ("us", convert(TimeUnit::Microsecond, None)),
        ("clock", Arc::new(Time32MillisecondArray::from(vec![Some(0), Some(1_000), Some(2_000), None]))),
    ];
    let (files, database) = ([Table::of("t", &["id"], columns)], [Table::of("other", &["id"], vec![("id", ids())])]);
    World::new(&[("one", DataFusion, &files), ("two", Sqlite, &database)])
}

async fn select_ids(world: &World, sql: &str, value: Option<&str>) -> Vec<i64> {
    let text = |value| RecordBatch::try_from_iter([("p", Arc::new(StringArray::from(vec![value])) as ArrayRef)]);
    let plan = world.plan_with(sql, value.map(|value| text(value).unwrap()), SessionOptions::default()).await;
    let plan = plan.unwrap_or_else(|error| panic!("{sql}: {error}"));
    let batches: Vec<RecordBatch> = plan.execute(world.opener()).unwrap().try_collect().await.unwrap();
    let ids = batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec());
    let mut ids: Vec<i64> = ids.collect();
    ids.sort_unstable();
    ids
}

#[tokio::test]
async fn comparisons_use_all_digits_of_a_constant() {
    let world = make_world();
    for ((text, micros), (op, holds)) in CONSTANTS.into_iter().flat_map(|one| OPERATORS.map(|op| (one, op))) {
        let expected: Vec<i64> = SECONDS.into_iter().filter(|at| holds(&(at * 1_000_000), &micros)).collect();
        for column in ["s", "ms", "zoned"] {
            let computed = format!("timestamp '{text}' + interval '1 day' - interval '24 hours'");
            for constant in [format!("'{text}'"), format!("timestamp '{text}'"), computed, "$1".to_owned()] {
                let sql = format!("select id from t where {column} {op} {constant}");
                let value = (constant == "$1").then_some(text);
                assert_eq!(select_ids(&world, &sql, value).await, expected, "{sql} with {text}");
            }
        }
        let swapped: Vec<i64> = SECONDS.into_iter().filter(|at| holds(&micros, &(at * 1_000_000))).collect();
        let sql = format!("select id from t where timestamp '{text}' {op} ms");
        assert_eq!(select_ids(&world, &sql, None).await, swapped, "{sql}");
    }
}

#[tokio::test]
async fn digits_count_wherever_a_comparison_comes_from() {
    let world = make_world();
    let (whole, finer) = ("'1970-01-01 00:00:01'", "'1970-01-01 00:00:00.000007'");
    let others = "'1980-01-01', '1981-01-01', '1982-01-01'";
    let united = "(select id, ms from t union all select id, us from t) u";
    let cases: [(String, &[i64]); 15] = [
        (format!("t where ms between {finer} and {whole}"), &[1]),
        (format!("t where ms in ({finer}, {whole}, {others})"), &[1]),
        (format!("t where ms not in ({finer}, {whole}, {others})"), &[-1, 0]),
        (format!("t where ms in (timestamp {whole}, {others})"), &[1]),
        (format!("t where ms is distinct from {finer}"), &[-1, 0, 1, 2]),
        (format!("t where (ms = {finer}) is null"), &[2]),
        (format!("t where s::timestamp(3)::timestamp < {finer}"), &[-1, 0]),
        (format!("{united} where ms < timestamp {finer}"), &[-1, -1, 0, 0]),
        (format!("t join other using (id) where ms < {finer} or other.id > 5"), &[-1, 0]),
        (format!("t group by id, ms having max(ms) >= {finer}"), &[1]),
        (format!("(select count(*) as id from t group by grouping sets ((ms < {finer}), ())) g"), &[1, 1, 2, 4]),
        // Oslo was one hour ahead.
        ("t where us at time zone 'Europe/Oslo' = timestamptz '1969-12-31 23:00:00+00'".into(), &[0]),
        ("t where clock < '00:00:01.000007'".into(), &[-1, 0]),
        ("t where clock = '00:00:01.000007'".into(), &[]),
        ("t where clock = time '00:00:01'".into(), &[0]),
    ];
    for (rest, expected) in cases {
        assert_eq!(select_ids(&world, &format!("select id from {rest}"), None).await, expected, "{rest}");
    }
}

#[tokio::test]
async fn a_source_gets_the_range_in_the_unit_of_its_column() {
    let world = make_world();
    for condition in ["ms < timestamp '1970-01-01 00:00:00.000007'", "zoned > now() - interval '1 hour'"] {
        let pushed = world.pushed(&format!("select id from t where {condition}")).await.concat();
        assert!(pushed.contains("WHERE") && !pushed.contains("Microsecond") && !pushed.contains("µs"), "{pushed}");
    }
}
