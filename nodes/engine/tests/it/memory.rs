//! Statements whose functions need more memory than available fail with a specific error, before anything is allocated;
//! the others return their results. Run with one process per test (`cargo nextest run`): memory is counted for the
//! whole process.

use std::time::{Duration, Instant};

use arrow::{
    array::{Array, AsArray, RecordBatch},
    datatypes::Int64Type,
};
use futures::TryStreamExt;
use greylag_counting_allocator::{mark, peak};
use greylag_engine::EngineConfig;
use greylag_protocol::{ErrorCode, Result};

use crate::world::World;

const QUERY_BYTES_MAX: u64 = 64 << 20;
/// Allocations of the engine itself while it plans and runs: its own structures, and small batches that are not
/// charged.
const OVERHEAD_BYTES_MAX: usize = 64 << 20;
/// Time after which a statement counts as hanging.
const PATIENCE: Duration = Duration::from_secs(300);

fn world() -> World {
    World::with_config(&[], EngineConfig { query_memory_bytes_max: QUERY_BYTES_MAX, ..EngineConfig::default() })
}

/// Runs a statement and drops its rows.
async fn run(world: &World, sql: &str) -> Result<usize> {
    let rows = world.plan(sql).await?.execute(world.opener())?;
    rows.try_fold(0, |sum, batch| async move { Ok(sum + batch.num_rows()) }).await
}

/// Runs a statement, and checks that it never holds more than its limit.
async fn within(world: &World, sql: &str) -> Result<usize> {
    let (before, began) = (mark(), Instant::now());
    let outcome = run(world, sql).await;
    let held = peak() - before;
    // Tasks of the plan are dropped slightly later.
    while world.engine.memory_used() > 0 {
        assert!(began.elapsed() < PATIENCE, "{} bytes are still charged: {sql}", world.engine.memory_used());
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert!(held < QUERY_BYTES_MAX as usize + OVERHEAD_BYTES_MAX, "{held} bytes were held at once: {sql}");
    outcome
}

/// A value that is doubled this many times, each time in a query around the last one. `?` is the value. Each query
/// renames its column, because DataFusion treats equal consecutive projections as one.
fn doubled(times: usize, first: &str, twice: &str) -> String {
    (0..times).fold(format!("SELECT {first} AS x0 FROM generate_series(1, 3) g(n)"), |inner, at| {
        format!("SELECT {} AS x{} FROM ({inner})", twice.replace('?', &format!("x{at}")), at + 1)
    })
}

#[tokio::test]
async fn what_functions_allocate_by_their_arguments_is_charged() {
    let world = world();
    let series = "FROM generate_series(1, 500) v(x)";
    for sql in [
        // From a simulated attack: 50 GB.
        format!("SELECT sum(length(repeat('x', 100000000 + v.x))) {series}"),
        format!("SELECT sum(length(lpad('x', 100000000 + v.x))) {series}"),
        format!("SELECT sum(length(rpad('x', 100000000 + v.x, 'äö'))) {series}"),
        format!("SELECT sum(cardinality(array_repeat(v.x, 100000000))) {series}"),
        format!("SELECT sum(cardinality(range(v.x, 100000000))) {series}"),
        format!("SELECT sum(cardinality(generate_series(1, 100000000, v.x))) {series}"),
        format!("SELECT sum(cardinality(array_resize([v.x], 100000000, 7))) {series}"),
        format!("SELECT sum(length(replace(repeat('a', 100000 + v.x), 'a', repeat('b', 1000)))) {series}"),
        format!("SELECT sum(length(regexp_replace(repeat('a', 100000 + v.x), 'a', repeat('b', 1000), 'g'))) {series}"),
        format!("SELECT sum(length(array_to_string(range(0, 100000 + v.x), repeat('b', 1000)))) {series}"),
        format!("SELECT string_agg(v.x::varchar, repeat('b', 100000)) {series}"),
        // Intervals with positive and negative parts.
        "SELECT cardinality(generate_series(TIMESTAMP '2001-01-01', TIMESTAMP '2001-03-01', INTERVAL '1 month -31 days'))"
            .to_owned(),
    ] {
        let error = within(&world, &sql).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::Memory, "{sql}: {error}");
    }
}

#[tokio::test]
async fn constants_are_charged_too() {
    let world = world();
    let numbers: Vec<String> = (0..5000).map(|n| format!("{n} AS c{n}")).collect();
    for sql in [
        "SELECT repeat('x', 10000000000)".to_owned(),
        "SELECT length(repeat('x', 2000000000))".to_owned(),
        "SELECT cardinality(range(0, 10000000000))".to_owned(),
        "SELECT * FROM (VALUES (repeat('x', 10000000000)), ('y')) v(x)".to_owned(),
        "SELECT x FROM generate_series(1, 9) v(x) WHERE repeat('x', 10000000000) LIKE 'x%'".to_owned(),
        "SELECT x FROM generate_series(1, length(repeat('x', 10000000000))) v(x)".to_owned(),
        // Each value is allowed, all together are not.
        format!("SELECT * FROM (VALUES {}) v(x)", vec!["(repeat('x', 1000000))"; 1000].join(", ")),
        // Expanded to one value per row.
        "SELECT repeat('x', 1000000) FROM generate_series(1, 8000)".to_owned(),
        format!("SELECT '{}' FROM generate_series(1, 8000)", "x".repeat(1_000_000)),
        "SELECT max(CASE WHEN x % 2 = 0 THEN repeat('x', 1000000) ELSE 'y' END) FROM generate_series(1, 8000) v(x)"
            .to_owned(),
        "SELECT concat_ws(x::varchar, repeat('x', 1000000), 'y') FROM generate_series(1, 8000) v(x)".to_owned(),
        "SELECT arrow_cast(NULL, 'FixedSizeBinary(100000000)') FROM generate_series(1, 8000)".to_owned(),
        format!("SELECT {} FROM generate_series(1, 8000)", numbers.join(", ")),
    ] {
        let error = within(&world, &sql).await.unwrap_err();
        assert!(
            matches!(error.code, ErrorCode::Memory | ErrorCode::InvalidStatement),
            "{}: {error}",
            &sql[..sql.len().min(200)]
        );
    }
}

#[tokio::test]
async fn doubling_ends_at_the_limit() {
    let world = world();
    for (first, twice) in [
        ("'x' || n", "? || ?"),
        ("'x'", "? || ?"),
        ("'x' || n", "concat(?, ?)"),
        ("'x'", "concat(?, ?)"),
        ("'x' || n", "encode(?::bytea, 'hex')"),
        ("'x' || n", "replace(?, 'x', 'xxx')"),
        ("[n]", "array_concat(?, ?)"),
        ("'x' || n", "overlay(? placing ? from 1 for 0)"),
    ] {
        let sql = doubled(32, first, twice);
        let answer = within(&world, &sql).await;
        assert_eq!(answer.err().map(|error| error.code), Some(ErrorCode::Memory), "{first} and {twice}");
    }
}

#[tokio::test]
async fn rows_that_are_multiplied_are_bounded() {
    let world = world();
    let wide = "SELECT n, repeat('x', 1000000 + n) AS s FROM generate_series(1, 3) g(n)";
    // 3 GB are processed, some megabytes at a time.
    let crossed = format!("SELECT s, x FROM ({wide}) CROSS JOIN generate_series(1, 1000) v(x)");
    assert_eq!(within(&world, &crossed).await.unwrap(), 3000);
    let joined = format!("SELECT s, x FROM ({wide}) w JOIN generate_series(1, 1000) v(x) ON w.n <= v.x");
    assert_eq!(within(&world, &joined).await.unwrap(), 2997);
    let unnested = format!("SELECT s, unnest(range(0, 1000)) FROM ({wide})");
    assert_eq!(within(&world, &unnested).await.unwrap_err().code, ErrorCode::Memory);
    let unnested = "SELECT unnest(range(0, 1000000000))";
    assert_eq!(within(&world, unnested).await.unwrap_err().code, ErrorCode::Memory);
}

async fn answer(world: &World, sql: &str) -> RecordBatch {
    let batches = world.answer(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    assert_eq!(batches.len(), 1, "{sql}");
    batches[0].clone()
}

#[tokio::test]
async fn what_fits_is_answered_as_ever() {
    let world = world();
    let number = async |sql: &str| answer(&world, sql).await.column(0).as_primitive::<Int64Type>().value(0);
    // Constants that are too large to be folded, and smaller ones.
    assert_eq!(number("SELECT length(repeat('x', 20000000))::bigint").await, 20_000_000);
    assert_eq!(number("SELECT length('a' || 'b' || repeat('x', 10))::bigint").await, 12);
    // Each single row is within the limit, although the worst case for the whole batch is not.
    let sql = "SELECT sum(length(replace(repeat('ab', 1000 + n), 'b', 'ccccccccccccccccccccccccccccccccccc'))) \
               FROM generate_series(1, 100) g(n)";
    assert_eq!(number(sql).await, (1..=100).map(|n| (1000 + n) * 36).sum::<i64>());
    let names = "SELECT 'a' || n, concat('a', n), CASE WHEN n > 1 THEN 'x' ELSE repeat('y', 100) END, lower('A') \
                 FROM generate_series(1, 3) g(n)";
    let mesh = answer(&world, names).await;
    let columns = mesh.schema().fields().iter().map(|field| field.name().clone()).collect::<Vec<_>>();
    assert_eq!(columns, ["?column?", "concat", "repeat", "lower"]);
    assert!((0..4).all(|at| mesh.column(at).len() == 3));
}
