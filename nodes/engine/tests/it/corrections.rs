//! Statements for which DataFusion or its parser deviates from the SQL standard and PostgreSQL: the expected rows are
//! PostgreSQL's. Each runs with one source, with two, and with sources that support no push-down. `tests/sql` has many
//! more, and compares with a running PostgreSQL.

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, Decimal128Array, Float64Array, Int64Array, RecordBatch, StringArray},
    datatypes::{Field, Schema},
};
use futures::TryStreamExt;
use greylag_protocol::{
    ErrorCode,
    schema::Dialect::{DataFusion, Sqlite},
    statement::SessionOptions,
};

use crate::{
    compare::rows,
    data::{Table, null_tables},
    world::World,
};

/// `prices (id, price, weight)`: a decimal and a double with the same digits.
fn prices() -> Table {
    let price =
        Decimal128Array::from(vec![Some(805), Some(10), Some(250), None]).with_precision_and_scale(10, 2).unwrap();
    let columns: Vec<(&str, ArrayRef)> = vec![
        ("id", Arc::new(Int64Array::from(vec![1, 2, 3, 4]))),
        ("price", Arc::new(price)),
        ("weight", Arc::new(Float64Array::from(vec![Some(8.05), Some(0.1), Some(2.5), Some(-0.0)]))),
    ];
    Table::of("prices", &["id"], columns)
}

/// Three tables with the same column names.
fn tickets() -> [Table; 3] {
    let ints = |values: Vec<i64>| Arc::new(Int64Array::from(values)) as ArrayRef;
    let names = |what: &str, count: i64| {
        Arc::new((0..count).map(|at| Some(format!("{what}{at}"))).collect::<StringArray>()) as ArrayRef
    };
    [
        Table::of(
            "tickets",
            &["id"],
            vec![
                ("id", ints((0..100).collect())),
                ("owner", ints((0..100).map(|at| at % 10).collect())),
                ("team", ints((0..100).map(|at| at % 3).collect())),
                ("name", names("ticket", 100)),
            ],
        ),
        Table::of("users", &["id"], vec![("id", ints((0..10).collect())), ("name", names("user", 10))]),
        Table::of("teams", &["id"], vec![("id", ints((0..3).collect())), ("name", names("team", 3))]),
    ]
}

fn worlds() -> Vec<World> {
    let mut tables = vec![prices()];
    tables.extend(tickets());
    tables.extend(null_tables());
    vec![
        World::new(&[("one", DataFusion, &tables)]),
        World::new(&[("one", Sqlite, &tables)]),
        World::new(&[("one", Sqlite, &tables[..2]), ("two", DataFusion, &tables[2..])]),
    ]
}

/// Rows as PostgreSQL prints them: `1|a|` for 1, 'a' and NULL.
async fn answers(world: &World, sql: &str) -> Result<Vec<String>, ErrorCode> {
    let answer = world.answer(sql).await.map_err(|error| error.code)?;
    let plain = |cell: String| match cell.as_str() {
        "NULL" => String::new(),
        float if !float.starts_with('`') => float.parse::<f64>().unwrap().to_string(),
        _ => cell.trim_matches('`').to_owned(),
    };
    Ok(rows(&answer).into_iter().map(|row| row.into_iter().map(plain).collect::<Vec<_>>().join("|")).collect())
}

async fn all(cases: &[(&str, &[&str])]) {
    let mut wrong = Vec::new();
    for (at, world) in worlds().iter().enumerate() {
        for (sql, expected) in cases {
            match answers(world, sql).await {
                Ok(answer) if answer == *expected => {}
                answer => wrong.push(format!("world {at}: {sql}\n  expected {expected:?}\n  returned {answer:?}")),
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

async fn refused(cases: &[(&str, ErrorCode)]) {
    let worlds = worlds();
    for (sql, code) in cases {
        assert_eq!(answers(&worlds[0], sql).await, Err(*code), "{sql}");
    }
}

#[tokio::test]
async fn conditions_find_their_column_among_others_of_its_name() {
    let from = "from tickets t join users u on t.owner = u.id join teams m on t.team = m.id where m.name = 'team1'";
    let ordered = format!("select count(*) from (select t.id {from} order by u.name, t.id limit 1000) x");
    all(&[
        (&ordered, &["33"]),
        (
            &format!("select t.id, u.name, m.name {from} order by u.name, t.id limit 2"),
            &["10|user0|team1", "40|user0|team1"],
        ),
        ("select count(*) from users u right join tickets t on t.owner = u.id where u.name = 'user3'", &["10"]),
    ])
    .await;
    for world in worlds() {
        let answer = world.answer(&format!("select * {from} order by u.name, t.id")).await.unwrap();
        assert_eq!(answer.iter().map(RecordBatch::num_rows).sum::<usize>(), 33);
    }
}

#[tokio::test]
async fn decimals_are_exact_and_doubles_stay_doubles() {
    all(&[
        ("select id from prices where price = 8.05", &["1"]),
        ("select id from prices where price <> 8.05 order by id", &["2", "3"]),
        ("select id from prices where price in (8.05, 7, 0.10) order by id", &["1", "2"]),
        ("select id from prices where price between 0.1 and 2.50 order by id", &["2", "3"]),
        ("select id from prices where case price when 8.05 then true end", &["1"]),
        ("select id from prices where weight = 8.05", &["1"]),
        ("select id from prices where weight in (0.1, 5, 6, 7, 8.05) order by id", &["1", "2"]),
        ("select id from prices where price = weight order by id", &["1", "2", "3"]),
        ("select a.id from prices a join prices b on a.price = b.weight order by 1", &["1", "2", "3"]),
        ("select id from prices where coalesce(weight, 0.1) = 0.1", &["2"]),
        ("select 0.1 + 0.2 = 0.3, 1.1 * 1.1, 8.05", &["true|1.21|8.05"]),
        (
            "select price from prices where id = 1 union all select weight from prices where id = 2 order by 1 desc",
            &["8.05", "0.1"],
        ),
        ("select id from prices where weight in (0.0, 3, 4, 5, 6)", &["4"]),
        ("select id from prices where weight in (select price from prices where price = 0.1)", &["2"]),
    ])
    .await;
}

#[tokio::test]
async fn numbers_in_quotes_keep_their_digits_beside_a_decimal() {
    all(&[
        ("select id from prices where price = '8.0500'", &["1"]),
        ("select id from prices where price = '8.05001'", &[]),
        ("select id from prices where price > '8.045'", &["1"]),
        ("select id from prices where '1001e-4' > price", &["2"]),
        ("select id from prices where price in ('8.051', '2.5', '-0.1')", &["3"]),
        ("select id from prices where price between '0.101' and '8.049'", &["3"]),
        ("select count(*) from prices where price < '100000000000'", &["3"]),
        ("select coalesce(price, '0.125') from prices where id = 4", &["0.125"]),
    ])
    .await;
}

#[tokio::test]
async fn parameters_in_text_are_read_as_literals_are() {
    let bytes = r"select id from prices where id = 1 and '\x41'::bytea = $1";
    let (equal, above) = ("select id from prices where price = $1", "select id from prices where price > $1");
    let rounded = "select id from prices where price = $1::numeric(10, 2)";
    let cases = [(equal, "8.05", 1), (equal, "8.05001", 0), (above, "8.045", 1), (rounded, "8.051", 1)];
    for world in worlds() {
        for (sql, text, expected) in cases.into_iter().chain([(bytes, r"\x41", 1), (bytes, "A", 1), (bytes, "B", 0)]) {
            let value = RecordBatch::try_from_iter([("p", Arc::new(StringArray::from(vec![text])) as ArrayRef)]);
            let plan = world.plan_with(sql, Some(value.unwrap()), SessionOptions::default()).await.unwrap();
            let batches: Vec<RecordBatch> = plan.execute(world.opener()).unwrap().try_collect().await.unwrap();
            assert_eq!(batches.iter().map(RecordBatch::num_rows).sum::<usize>(), expected, "{sql} with {text}");
        }
    }
}

#[tokio::test]
async fn integers_do_not_wrap_around() {
    refused(&[
        ("select cast(300 as smallint) * cast(300 as smallint)", ErrorCode::Execution),
        ("select max(id) + 9223372036854775807 from l", ErrorCode::Execution),
        ("select -min(k) from (select -9223372036854775807 - cast(1 as bigint) as k) x", ErrorCode::Execution),
        ("select id - 9223372036854775807 - 9 from l", ErrorCode::Execution),
    ])
    .await;
    all(&[
        (
            "select sum(v) from (select 9223372036854775807 as v union all select 9223372036854775807) x",
            &["18446744073709551614"],
        ),
        ("select sum(id + 9223372036854775800) from l where id < 3", &["18446744073709551603"]),
        ("select sum(id), avg(id) from l", &["21|3.5000000000000000"]),
        ("select avg(price) from prices", &["3.5500000000000000"]),
        ("select sum(distinct x), count(distinct x), avg(distinct x) from l", &["6|3|2.0000000000000000"]),
    ])
    .await;
}

#[tokio::test]
async fn in_and_not_in_know_that_a_value_can_be_unknown() {
    all(&[
        ("select id from l where x not in (select y from r) or id = 1", &["1"]),
        ("select id from l where 3 not in (select y from r)", &[]),
        ("select id from l where 3 not in (select y from r where y is not null) order by id", &["1", "2", "3", "4", "5", "6"]),
        ("select id from l where (x in (select y from r)) is null order by id", &["3", "5", "6"]),
        ("select id from l where x not in (select y from r where r.k > l.id) order by id", &["2", "4", "5"]),
        ("select id from l where x not in (select y from r where r.k = l.id) order by id", &["3", "4", "5", "6"]),
        ("select id from l where x not in (select y from r where r.k > 1) and x not in (select k from r where r.y = l.id) order by id", &["5"]),
        ("select id, x in (select y from r) from l order by id", &["1|true", "2|true", "3|", "4|true", "5|", "6|"]),
        ("select id, exists (select 1 from r where r.k = l.id) from l where id < 4 order by id", &["1|true", "2|true", "3|false"]),
        ("select case when exists (select 1 from r where r.k > l.id) then 'less' else 'most' end, id from l where id > 5", &["less|6"]),
        ("select id from l where (id, x) in (select k, y from r) order by id", &["2"]),
        ("select id from l where (id, x) not in (select k, y from r) order by id", &["3", "4", "5", "6"]),
        ("select id from l where x < any (select y from r) order by id", &["1", "2", "4", "5"]),
        ("select id from l where x >= all (select y from r where y < 3)", &["2", "4", "5"]),
        ("select id, (select count(*) from r where r.k > l.id) from l where id in (1, 5, 6) order by id", &["1|3", "5|1", "6|1"]),
        ("select id, (select v from r where r.k = l.id) from l where id < 4 order by id", &["1|a", "2|b", "3|"]),
    ])
    .await;
    refused(&[("select (select v from r where r.k > l.id) from l", ErrorCode::Execution)]).await;
}

#[tokio::test]
async fn lateral_sub_queries_see_the_row_before_them() {
    all(&[
        (
            "select l.id, s.k from l cross join lateral (select k from r where r.k > l.id order by k desc limit 1) s order by 1",
            &["1|7", "2|7", "3|7", "4|7", "5|7", "6|7"],
        ),
        (
            "select l.id, s.n from l left join lateral (select count(*) as n from r where r.y = l.x) s on true order by 1",
            &["1|1", "2|1", "3|0", "4|1", "5|0", "6|0"],
        ),
    ])
    .await;
}

#[tokio::test]
async fn operators_bind_as_in_postgresql() {
    all(&[
        ("select id from l where x is distinct from 2 and id < 4 order by id", &["1", "3"]),
        ("select id from l where x is not distinct from 2 and id < 4", &["2"]),
        ("select 2 ^ 3, 2 * 3 ^ 2, 5 # 3, 1 | 4 & 2", &["8|18|6|0"]),
        ("select 'a' || 1 + 2", &["a3"]),
    ])
    .await;
}

#[tokio::test]
async fn set_operations_with_all_count() {
    let three = "(values (1), (1), (2), (null), (null))";
    all(&[
        (
            &format!("select * from {three} a except all select * from (values (1), (null)) b order by 1"),
            &["1", "2", ""],
        ),
        (
            &format!("select * from {three} a intersect all select * from (values (1), (1), (1), (null)) b order by 1"),
            &["1", "1", ""],
        ),
        (&format!("select * from {three} a except select * from (values (1)) b order by 1"), &["2", ""]),
    ])
    .await;
}

#[tokio::test]
async fn patterns_dates_casts_and_orders() {
    all(&[
        (
            "select '100%' like '100!%' escape '!', '1000' like '100!%' escape '!', 'a%' like 'a%%' escape '%'",
            &["true|false|true"],
        ),
        ("select u from l where u like 'a!_%' escape '!' or u like '!a' escape '!' order by id", &["a", "a"]),
        (
            "select 'abc' similar to 'a', 'abc' similar to 'a%', 'a.c' similar to 'a.c', 'abc' similar to 'a.c'",
            &["false|true|true|false"],
        ),
        ("select 'abc' similar to '(a|x)(b|y)_', 'abc' not similar to '[a-c]+'", &["true|false"]),
        ("select date '2024-01-01' + interval '36 hours'", &["2024-01-02T12:00:00"]),
        ("select date '2024-01-31' + interval '1 month' = date '2024-02-29'", &["true"]),
        (
            "select cast(2.5 as int), cast(-2.5 as int), cast(3.5e0::double as int), cast(2.5::double as int)",
            &["3|-3|4|2"],
        ),
        ("select cast('abc' as varchar(2)), cast('abc' as char), 'abc'::varchar", &["ab|a|abc"]),
        ("select timestamp '9999-12-31 23:59:59'", &["9999-12-31T23:59:59"]),
        ("select -id as id from l order by id + 0 limit 2", &["-1", "-2"]),
        ("select -id as id from l order by id limit 2", &["-6", "-5"]),
        ("select 1.0 / 3, 10 / 4, 7.00 / 2", &["0.3333333333333333|2|3.5000000000000000"]),
        ("select id from l order by id fetch first 2 rows only", &["1", "2"]),
        ("select u, count(*) from l where u = 'a' group by u with rollup order by 2, 1", &["a|2", "|2"]),
    ])
    .await;
}

#[tokio::test]
async fn clauses_that_would_be_ignored_are_refused() {
    for clause in [
        "select * from l tablesample (10 percent)",
        "select * from l prewhere id = 1",
        "select * from l start with id = 1 connect by prior id = x",
        "select * from l partition (p0)",
        "select id, count(*) from l group by id with totals",
        "select * ilike 'a%' from l",
        "select * from l for json auto",
        "select * from l settings max_threads = 1",
        "select * from l format CSV",
        "select * from l with (nolock)",
        "select distinct u from l order by u fetch first 1 percent row only",
        "select * from (select * from l) x tablesample (1)",
        "select quantile(0.5)(id) from l",
    ] {
        let code = answers(&worlds()[0], clause).await.unwrap_err();
        assert!(matches!(code, ErrorCode::Unsupported | ErrorCode::Syntax), "{clause}: {code:?}");
    }
}

#[tokio::test]
async fn rows_are_combined_only_if_their_fields_have_the_same_names() {
    let world = &worlds()[0];
    for query in [
        "select p as z from p union select q from q",
        "select case when p.a = 0 then p else q end as z from p, q",
        "select coalesce(q, p) as z from p, q",
        "select (array[p, q])[2] as z from p, q",
        "select z from (select q as z from q) t where z not in (select p from p)",
        "select z from (select q as z from q) t left join (select p as z from p) u using (z)",
    ] {
        let write = |names: &str| {
            format!("with p (a, b) as (select 1, 2), q ({names}) as (select 2, 1) select max(z::text) from ({query}) s")
        };
        assert_eq!(answers(world, &write("a, b")).await.unwrap(), ["(2,1)"], "{query}");
        assert_eq!(answers(world, &write("b, a")).await, Err(ErrorCode::Unsupported), "{query}");
    }
}

#[tokio::test]
async fn null_is_the_greatest_member_of_a_row() {
    all(&[("select min(row(x, -id))::text, max(row(x, -id))::text from l", &["(1,-1)|(,-3)"])]).await;
}

/// Nested constructs of which parts are duplicated when they are rewritten: naively, the statement would double with
/// each level.
#[tokio::test]
async fn statements_do_not_double_with_each_level() {
    let nested = |before: &str, inner: &str, after: &str, levels: usize| {
        format!("select {}{inner}{}", before.repeat(levels), after.repeat(levels))
    };
    for (before, inner, after) in [
        ("(select ", "1", ")"),
        ("((", "true", ", 1) < (true, 2))"),
        ("((", "true", ", 1) in ((true, 1), (false, 2)))"),
        ("", "true", " between symmetric false and true"),
        ("true between symmetric (", "true", ") and true"),
        ("(select x from l order by ", "x", " fetch first row with ties)"),
    ] {
        let (few, many) = (nested(before, inner, after, 1), nested(before, inner, after, 40));
        answers(&worlds()[0], &few).await.unwrap();
        assert_eq!(answers(&worlds()[0], &many).await.unwrap_err(), ErrorCode::Unsupported, "{many}");
    }
}

#[tokio::test]
async fn bound_values_are_not_cut() {
    let bound = |value: ArrayRef| {
        let field = Field::new("p", value.data_type().clone(), true);
        Some(RecordBatch::try_new(Arc::new(Schema::new(vec![field])), vec![value]).unwrap())
    };
    for world in worlds() {
        for (sql, value, expected) in [
            ("select id from l where id = ?", Arc::new(Float64Array::from(vec![1.5])) as ArrayRef, 0),
            ("select id from l where id < ?", Arc::new(Float64Array::from(vec![1.5])), 1),
            ("select id from l where id = ?", Arc::new(Float64Array::from(vec![2.0])), 1),
            ("select id from l where id = ?", Arc::new(StringArray::from(vec!["2"])), 1),
            ("select id from prices where price = ?", Arc::new(Float64Array::from(vec![8.051])), 0),
        ] {
            let plan = world.plan_with(sql, bound(value), SessionOptions::default()).await.unwrap();
            let answer: Vec<RecordBatch> = plan.execute(world.opener()).unwrap().try_collect().await.unwrap();
            assert_eq!(answer.iter().map(RecordBatch::num_rows).sum::<usize>(), expected, "{sql}");
        }
    }
}

#[tokio::test]
async fn rolled_up_groups_are_sorted() {
    all(&[
        ("select u, count(*) from l where u = 'a' group by rollup (u) order by u nulls first", &["|2", "a|2"]),
        (
            "select id, x, count(*) from l where id = x and id < 3 group by cube (id, x) order by id nulls first, x nulls first",
            &["||2", "|1|1", "|2|1", "1||1", "1|1|1", "2||1", "2|2|1"],
        ),
    ])
    .await;
    refused(&[("select upper(distinct u) from l", ErrorCode::InvalidStatement)]).await;
}

#[tokio::test]
async fn corrected_expressions_can_be_rolled_up() {
    let days = "(values (timestamp '2024-01-01 10:00'), (timestamp '2024-01-02 10:00')) as days (t)";
    let before = |end| format!("select t < '{end}', count(*) from {days} group by rollup (t < '{end}') order by 1");
    all(&[
        (&before("2024-01-02"), &["false|1", "true|1", "|2"]),
        (&before("infinity"), &["true|2", "|2"]),
        (
            "select price::int, count(*) from prices where id < 4 group by cube (price::int) order by 1",
            &["0|1", "3|1", "8|1", "|3"],
        ),
    ])
    .await;
}

#[tokio::test]
async fn rows_intervals_and_merged_columns_compare_as_in_postgresql() {
    all(&[
        ("select id from l where (id, x) = (2, 2)", &["2"]),
        ("select id from l where (id, x) <> (2, 2) order by id", &["1", "3", "4", "5", "6"]),
        ("select id from l where (x, u) is null", &[]),
        ("select id from l where (id, x) in ((1, 1), (4, 3), (5, 3)) order by id", &["1", "5"]),
        ("select (1, 2) < (1, 3), (2, 1) < (1, 3), (1, null) < (2, 0), (1, 2) <= (1, 2)", &["true|false|true|true"]),
        ("select interval '1 month' = interval '30 days', interval '1 day' < interval '25 hours'", &["true|true"]),
        ("select x from (select id as x from l where id < 3) a full join (select k as x from r) b using (x) order by x", &["1", "2", "4", "7"]),
        ("select x, v from (select id as x from l where id < 3) a right join (select k as x, v from r) b using (x) order by x", &["1|a", "2|b", "4|", "7|A"]),
        ("select 1.5::double || '', 2::double::text, 1e20::double::varchar", &["1.5|2|1e+20"]),
    ])
    .await;
    refused(&[
        ("select 1.5::double / (id - 1) from l", ErrorCode::Execution),
        ("select 1.0 / (id - 1) from l", ErrorCode::Execution),
    ])
    .await;
}

#[tokio::test]
async fn plans_are_not_optimised_into_other_rows() {
    all(&[
        ("select 1 from (select max(k) as m, 2 as two from r) x where two = 3", &[]),
        ("select id from l where case when id = 1 then false else 10 / (id - 1) > 4 end order by id", &["2", "3"]),
        (
            "select * from (select id as k, x from l where id < 3) z left join (select k, v from r where k = 2) a using (k) order by 1",
            &["1|1|", "2|2|b"],
        ),
        ("select id::int, id, (select 1), (select 2) from l where id = 6", &["6|6|1|2"]),
        ("select count(*) from l where date '1001-01-01' < timestamp '2024-01-01 00:00:00'", &["6"]),
        (
            "select * from (select count(*) over () as c, min(1.0) over (partition by length('a') order by x / 2 desc) as m from l) q order by 2, 1 limit 1",
            &["6|1.0"],
        ),
    ])
    .await;
}

#[tokio::test]
async fn conditions_keep_those_behind_them_from_failing() {
    all(&[
        ("select id from l where id <> 1 and 10 / (id - 1) > 4 order by id", &["2", "3"]),
        ("select id from l where id = 1 or 10 / (id - 1) > 4 order by id", &["1", "2", "3"]),
        ("select id from l where u = 'b' and cast(id || '' as int) > 1", &["6"]),
        ("select id from l where id > 4 and u <> 'a' and 1.5 / (id - 5) > 1", &["6"]),
        ("select rank() over (order by u || 'a'), count(*) over () from l where id = 1", &["1|1"]),
        ("select count(*) filter (where u || 'a' = 'aa') from l", &["2"]),
    ])
    .await;
}

/// The gate's PostgreSQL is too old to judge these. The values are those of version 18.
#[tokio::test]
async fn results_are_those_of_newer_versions_of_postgresql() {
    all(&[
        ("select 1_000_000, 12.1_2, 1_000.000_1, 1_0e2, -1_0", &["1000000|12.12|1000.0001|1000|-10"]),
        ("select 0o17, 0b11, 0x1F, 0X1f, 0x1_F", &["15|3|31|31|31"]),
        (
            "select (max(row(a, b)) over ())::text from (values (1, null), (1, 2), (null, 0)) v (a, b)",
            &["(,0)", "(,0)", "(,0)"],
        ),
        (
            "select a, b from (values (1), (2)) x (a) join (values (1), (2)) y (b) on a = b group by cube (a, b) order by 1, 2",
            &["1|1", "1|", "2|2", "2|", "|1", "|2", "|"],
        ),
        ("select 1 _0, 0 b1", &["1|0"]),
        (r"select encode(reverse('\xc3a400'::bytea), 'hex')", &["00a4c3"]),
        ("select any_value(x order by x desc) from (values (1), (null), (3)) v (x)", &["3"]),
    ])
    .await;
}
