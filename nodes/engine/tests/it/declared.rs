//! Columns whose declared type affects comparisons in the source: types that truncate a literal, ignore trailing
//! blanks, or are grouped by their first bytes. Checks the SQL that is sent, and the results of real servers.

use std::sync::Arc;

use arrow::array::{ArrayRef, Decimal128Array, Int64Array, StringArray, TimestampMicrosecondArray};
use greylag_protocol::schema::Dialect::{MySql, Postgres};

use crate::{compare::rows, data::Table, pushed::sends, world::World};

/// 2024-01-01 00:00:00.
const MIDNIGHT: i64 = 1_704_067_200_000_000;

/// PostgreSQL's types: a `name` of all 63 bytes, and a `character(3)`.
pub fn postgres_table() -> Table {
    let texts = |texts: Vec<String>| Arc::new(StringArray::from(texts)) as ArrayRef;
    let table = Table::of(
        "fits",
        &["id"],
        vec![
            ("id", Arc::new(Int64Array::from(vec![1, 2])) as ArrayRef),
            ("n", texts(vec!["x".repeat(63), "short".into()])),
            ("c", texts(vec!["a".into(), "abc".into()])),
        ],
    );
    table.declared(&[("n", "name"), ("c", "character(3)")])
}

/// MariaDB's types: times and numbers with few digits, a long text and a short one.
pub fn mysql_table() -> Table {
    let texts = |length: usize| -> ArrayRef {
        Arc::new((0..6).map(|at| Some(format!("{}{}", "x".repeat(length), at % 3))).collect::<StringArray>())
    };
    let table = Table::of(
        "fits",
        &["id"],
        vec![
            ("id", Arc::new(Int64Array::from((0..6).collect::<Vec<_>>())) as ArrayRef),
            (
                "at",
                Arc::new(TimestampMicrosecondArray::from((0..6).map(|s| MIDNIGHT + s * 1_000_000).collect::<Vec<_>>())),
            ),
            (
                "m",
                Arc::new(
                    Decimal128Array::from((100..106).collect::<Vec<_>>()).with_precision_and_scale(10, 2).unwrap(),
                ),
            ),
            ("long", texts(1500)),
            ("short", texts(3)),
        ],
    );
    let declared = [("at", "datetime"), ("m", "decimal(10,2)"), ("long", "varchar(2000)"), ("short", "varchar(20)")];
    table.declared(&declared)
}

/// Placeholder for as many letters as a `name` can hold.
const FULL: &str = "{63 x}";

/// Conditions with the ids that they must match.
pub const POSTGRES: [(&str, &str); 8] = [
    ("n = '{63 x}'", "1"),
    ("n = '{63 x}y'", ""),
    ("n in ('short', '{63 x}y')", "2"),
    ("n < '{63 x}y'", "1 2"),
    ("c = 'a'", "1"),
    ("c = 'a  '", "1"),
    ("c in ('a ', 'abc  ')", "1 2"),
    ("c between 'a ' and 'ab '", "1"),
];

pub const MYSQL: [(&str, &str); 9] = [
    ("at = timestamp '2024-01-01 00:00:00'", "0"),
    ("at = timestamp '2024-01-01 00:00:00.4'", ""),
    ("at in (timestamp '2024-01-01 00:00:00.4')", ""),
    ("at > timestamp '2024-01-01 00:00:00.4' and at < timestamp '2024-01-01 00:00:02.4'", "1 2"),
    ("m = cast(1.01 as decimal(10,2))", "1"),
    ("m = cast(1.014 as decimal(10,3))", ""),
    ("m <= cast(1.014 as decimal(10,3))", "0 1"),
    ("short = 'xxx1'", "1 4"),
    ("at is null", ""),
];

/// Checks which ids the conditions match in a table.
pub async fn finds(world: &World, table: &str, cases: &[(&str, &str)]) {
    for (condition, expected) in cases {
        let condition = condition.replace(FULL, &"x".repeat(63));
        let sql = format!("select id from {table} f where {condition} order by id");
        let found = world.answer(&sql).await.unwrap_or_else(|e| panic!("{e}\n{sql}"));
        let found: Vec<String> = rows(&found).into_iter().map(|row| row[0].trim_matches('`').to_owned()).collect();
        assert_eq!(found.join(" "), *expected, "{sql}\n  {:?}", world.pushed(&sql).await);
    }
}

#[tokio::test]
async fn what_postgres_would_cut_is_checked_here() {
    let world = World::new(&[("one", Postgres, &[postgres_table()])]);
    let (fits, long) = ("x".repeat(63), "x".repeat(64));
    sends(
        &world,
        &[
            (
                &format!("select id from fits where n = '{fits}'"),
                &format!(r#"SELECT "id" FROM "main"."fits" WHERE "n" = '{fits}'"#),
            ),
            (&format!("select id from fits where n = '{long}'"), r#"SELECT "id", "n" FROM "main"."fits""#),
            (&format!("select id from fits where n in ('a', '{long}')"), r#"SELECT "id", "n" FROM "main"."fits""#),
            (&format!("select id from fits where n >= '{long}'"), r#"SELECT "id", "n" FROM "main"."fits""#),
            ("select id from fits where c = 'a  '", r#"SELECT "id", "c" FROM "main"."fits""#),
        ],
    )
    .await;
    let explained = rows(&world.answer("explain select id from fits where c = 'a  '").await.unwrap());
    assert!(explained.iter().flatten().any(|text| text.contains("= Utf8(\"a\")")), "{explained:?}");
}

#[tokio::test]
async fn what_mariadb_would_cut_is_checked_here() {
    let world = World::new(&[("one", MySql, &[mysql_table()])]);
    sends(
        &world,
        &[
            (
                "select id from fits where at = timestamp '2024-01-01 00:00:00'",
                "SELECT `id` FROM `greylag_test`.`fits` WHERE `at` = TIMESTAMP '2024-01-01 00:00:00.000000' \
                 AND DAY(`at`) > 0 AND DAY(`at`) <= DAY(LAST_DAY(`at`))",
            ),
            (
                "select id from fits where at = timestamp '2024-01-01 00:00:00.4'",
                "SELECT `id`, `at` FROM `greylag_test`.`fits`",
            ),
            (
                "select id from fits where at is null",
                "SELECT `id` FROM `greylag_test`.`fits` \
                 WHERE IF(DAY(`at`) > 0 AND DAY(`at`) <= DAY(LAST_DAY(`at`)), `at`, NULL) IS NULL",
            ),
            (
                "select id from fits where m = cast(1.01 as decimal(10,2))",
                "SELECT `id` FROM `greylag_test`.`fits` WHERE `m` = 1.01",
            ),
            (
                "select id from fits where m = cast(1.014 as decimal(10,3))",
                "SELECT `id`, `m` FROM `greylag_test`.`fits`",
            ),
            (
                "select short, count(*) from fits group by short",
                "SELECT `short`, count(*) AS `a1` FROM `greylag_test`.`fits` GROUP BY `short`",
            ),
            ("select long, count(*) from fits group by long", "SELECT `long` FROM `greylag_test`.`fits`"),
            ("select distinct long from fits", "SELECT `long` FROM `greylag_test`.`fits`"),
            ("select max(long) from fits", "SELECT `long` FROM `greylag_test`.`fits`"),
            ("select id, long from fits order by long limit 2", "SELECT `id`, `long` FROM `greylag_test`.`fits`"),
        ],
    )
    .await;
}
