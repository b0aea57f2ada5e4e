//! Statements that are long, deep, or double their work with each level. Long flat ones succeed; the others are
//! rejected quickly with an error. A stack overflow would end the whole process, and all of these tests with it.

use std::{
    fmt::Write as _,
    time::{Duration, Instant},
};

use greylag_protocol::{
    ErrorCode,
    schema::Dialect::{DataFusion, Sqlite},
};

use crate::{compare::rows, data::odd, random::scale_cases, world::World};

/// Less than the query threads of a node have.
const STACK_BYTES: usize = 64 << 20;
/// Far more than any of these needs, even on a busy machine. Work that doubles with each level would take years.
const PATIENCE: Duration = Duration::from_secs(240);

fn world() -> World {
    World::new(&[("shop", Sqlite, &[odd()]), ("lake", DataFusion, &[crate::data::tpch(&["nation"]).remove(0)])])
}

/// Runs a test on threads like those of a node.
fn on_query_threads(test: impl Future<Output = ()> + Send + 'static) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .thread_stack_size(STACK_BYTES)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async { tokio::time::timeout(PATIENCE, tokio::spawn(test)).await }).unwrap().unwrap();
}

fn repeated(count: usize, between: &str, part: impl Fn(usize) -> String) -> String {
    (0..count).map(part).collect::<Vec<_>>().join(between)
}

async fn answer(world: &World, name: &str, sql: &str) -> Vec<Vec<String>> {
    let began = Instant::now();
    let answer = world.answer(sql).await.unwrap_or_else(|error| panic!("{name}: {error}"));
    println!("{name}: {} bytes in {:?}", sql.len(), began.elapsed());
    rows(&answer)
}

#[test]
fn chains_of_thousands_of_operators_are_answered() {
    on_query_threads(async {
        let world = world();
        let one = |_| "1".to_owned();
        let terms = scale_cases(50_000) as usize;
        let pairs = scale_cases(15_000) as usize;
        let operands = scale_cases(30_000) as usize;
        let branches = scale_cases(20_000) as usize;
        let count_where = |condition: String| format!("select count(*) from odd where {condition}");
        // A case without a number returns the number of all rows.
        let cases = [
            ("+", format!("select {}", repeated(terms, "+", one)), Some(terms)),
            ("+ and -", format!("select 1{}", "+3-2".repeat(pairs)), Some(pairs + 1)),
            ("||", format!("select length({})", repeated(operands, "||", |_| "'ab'".into())), Some(2 * operands)),
            ("OR", count_where(repeated(operands, " or ", |n| format!("id = {n}"))), None),
            ("AND", count_where(repeated(operands, " and ", |n| format!("id <> -{}", n + 1))), None),
            ("IN", count_where(format!("id in ({})", repeated(terms, ",", |n| n.to_string()))), None),
            (
                "CASE",
                format!("select case 7 {} end", repeated(branches, " ", |n| format!("when {n} then {n}"))),
                Some(7),
            ),
        ];
        let all = rows(&world.answer("select count(*) from odd where id >= 0").await.unwrap());
        for (name, sql, expected) in cases {
            let answer = answer(&world, name, &sql).await;
            match expected {
                None => assert_eq!(answer, all, "{name}"),
                Some(number) => assert_eq!(answer, [[format!("`{number}`")]], "{name}"),
            }
        }
    });
}

/// A long chain is computed step by step from the left, like in plain DataFusion.
#[test]
fn long_chains_mean_what_short_ones_mean() {
    on_query_threads(async {
        let world = world();
        for (first, step, times) in [
            // Sums of floats depend on their order, types grow, and NULL is neither true nor false. The expected result
            // comes from a plain tree, which is slow to plan, so the chain is no longer than necessary.
            ("s", " + 922337203685477 - 922337203685476", 255),
            ("f", " + 1.5e0 - 0.1e0", 255),
            ("s", " * 3 % 100003", 255),
            ("t", " || 'x' || s", 520),
            ("n > 1", " or s = 2 or n > 5", 600),
            ("n is null", " and s > 0 and id < 15", 600),
        ] {
            let sql = format!("select id, {first}{} as x from odd order by id", step.repeat(times));
            let answer = answer(&world, step, &sql).await;
            assert_eq!(answer, rows(&world.expected(&sql).await.unwrap()), "{step}");
        }
    });
}

#[test]
fn thousands_of_unions_and_hundreds_of_joins_are_answered() {
    on_query_threads(async {
        let world = world();
        let count = scale_cases(10_000) as usize;
        let unions = repeated(count, " union all ", |n| format!("select {n} as x"));
        let sum = answer(&world, "UNION ALL", &format!("select count(*), sum(x) from ({unions})")).await;
        assert_eq!(sum, [[format!("`{count}`"), format!("`{}`", (0..count).sum::<usize>())]]);
        let scans = repeated(300, " union all ", |_| "select id from odd".to_owned());
        let counted = answer(&world, "UNION ALL of a table", &format!("select count(*) from ({scans})")).await;
        let one = rows(&world.answer("select 300 * count(*) from odd").await.unwrap());
        assert_eq!(counted, one);

        let mut joins = String::from("select count(*) from nation t0");
        let tables = scale_cases(400) as usize;
        for n in 1..tables {
            write!(joins, " join nation t{n} on t{n}.n_nationkey = t{}.n_nationkey", n - 1).unwrap();
        }
        assert_eq!(answer(&world, "joins", &joins).await, [["`25`"]]);
        let explained = answer(&world, "EXPLAIN of joins", &format!("explain {joins}")).await;
        assert!(explained.len() > tables);
    });
}

/// Statements just below a limit work; far above it, even with depths that no stack could hold, they return an error.
#[test]
fn what_is_too_deep_is_refused_before_anything_recurses() {
    on_query_threads(async {
        let world = world();
        let around = |open: &str, inner: &str, close: &str, times: usize| {
            format!("select {}{inner}{}", open.repeat(times), close.repeat(times))
        };
        // Name, function that builds the statement with this many levels, levels that work, levels that are too many.
        type Shape<'a> = (&'a str, &'a (dyn Fn(usize) -> String + Sync), usize, usize);
        let shapes: [Shape<'_>; 15] = [
            ("brackets", &|n| around("(", "1", ")", n), 40, 500_000),
            ("functions", &|n| around("abs(", "1", ")", n), 40, 500_000),
            ("NOT", &|n| around("not ", "true", "", n), 40, 500_000),
            ("signs", &|n| around("- ", "1", "", n), 40, 500_000),
            ("CASE", &|n| around("case when true then ", "1", " end", n), 40, 100_000),
            ("INTERVAL", &|n| around("interval ", "'1 day'", "", n), 1, 300_000),
            ("casts", &|n| around("", "1", "::int", n), 400, 500_000),
            ("IS NULL", &|n| around("", "1", " is null", n), 400, 400_000),
            ("types", &|n| format!("select cast(null as {}int{})", "array<".repeat(n), ">".repeat(n)), 2, 300_000),
            ("dimensions", &|n| format!("select null::int{}", "[]".repeat(n)), 2, 1_000_000),
            ("subscripts", &|n| format!("select make_array(1){}", "[1]".repeat(n)), 1, 1_000_000),
            ("sub-queries", &|n| around("(select ", "1", ")", n), 5, 300_000),
            (
                "tables",
                &|n| format!("select * from {}nation{}", "(select * from ".repeat(n), ")".repeat(n)),
                20,
                200_000,
            ),
            ("comparisons", &|n| around("", "true", " = true", n), 400, 400_000),
            ("EXPLAIN", &|n| format!("{}select 1", "explain ".repeat(n)), 1, 500_000),
        ];
        for (name, statement, below, above) in shapes {
            answer(&world, name, &statement(below)).await;
            for above in [above / 100, above] {
                let began = Instant::now();
                let error = world.answer(&statement(above)).await.map(drop).unwrap_err();
                println!("{name}: {above} refused in {:?}: {error}", began.elapsed());
                assert!(matches!(error.code, ErrorCode::Unsupported | ErrorCode::Syntax), "{name}: {error}");
            }
        }
    });
}

/// Flat text that becomes a deep or huge plan.
#[test]
fn plans_that_would_be_too_deep_or_too_large_are_refused() {
    on_query_threads(async {
        let world = world();
        let common = |tables: usize, uses: usize| {
            let mut sql = String::from("with c0 as (select 1 as x)");
            for n in 1..tables {
                let before = n - 1;
                let from = repeated(uses, ", ", |at| format!("c{before} as u{at}"));
                write!(sql, ", c{n} as (select u0.x from {from})").unwrap();
            }
            format!("{sql} select count(*) from c{}", tables - 1)
        };
        assert_eq!(answer(&world, "common tables", &common(10, 2)).await, [["`1`"]]);
        assert_eq!(answer(&world, "common tables in a row", &common(200, 1)).await, [["`1`"]]);
        let nested = format!("{}select 1 as x{}", "with a as (".repeat(12), ") select * from a".repeat(12));
        assert_eq!(answer(&world, "common tables in each other", &nested).await, [["`1`"]]);
        let cases = [
            ("joins", format!("select count(*) from {}", repeated(100_000, ",", |n| format!("nation t{n}")))),
            ("windows", format!("select {}", repeated(30_000, ",", |n| format!("sum(1) over (order by {n})")))),
            ("EXCEPT", repeated(100_000, " except ", |n| format!("select {n}"))),
            ("pipes", format!("from nation{}", " |> where true".repeat(200_000))),
            ("copies", common(60, 2)),
            ("common tables in a row", common(30_000, 1)),
        ];
        for (name, sql) in cases {
            let began = Instant::now();
            let error = world.answer(&sql).await.map(drop).unwrap_err();
            println!("{name}: refused in {:?}: {error}", began.elapsed());
            assert_eq!(error.code, ErrorCode::Unsupported, "{name}: {error}");
        }
    });
}

/// The parser tries several interpretations of some words, which may be nested.
#[test]
fn parsing_does_not_double_with_each_level() {
    on_query_threads(async {
        let world = world();
        for open in [
            "position(",
            "substring(",
            "trim(",
            "extract(",
            "cast(",
            "overlay(",
            "ceil(",
            "floor(",
            "interval (",
            "map(",
            "struct(",
            "array(",
            "exists(",
            "convert(",
            "((select ",
            "(select * from (",
            "(select * from ((",
            "x.",
            "a in (",
            "case ",
            "coalesce((",
            "match(",
            "not(",
            "any(",
            "prior ",
            "listagg(",
            "json_object(",
            "if(",
            "binary ",
            "(x) -> (",
            "with a (",
            "with a as (",
            "lambda x : ",
            "{fn abs(",
            "[",
            "{a: ",
            "date (",
            "position((select ",
        ] {
            for inner in ["1", "1, 2", "'a' in 'b'", "!"] {
                for close in [")", "", ") from t", "))"] {
                    let sql = format!("select {}{inner}{}", open.repeat(45), close.repeat(45));
                    let began = Instant::now();
                    let _ = world.references(&sql);
                    assert!(began.elapsed() < Duration::from_secs(20), "{:?} for {sql}", began.elapsed());
                }
            }
        }
    });
}
