//! Statements that compute practically forever: they stop soon after they are cancelled, whatever they are doing.

use std::time::Duration;

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use greylag_ports::stop::Stop;
use greylag_protocol::{ErrorCode, Result, schema::Dialect::Sqlite};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::{data::odd, world::World};

/// Each takes hours, and most of them never return a row.
const ENDLESS: [&str; 9] = [
    "select count(*) from generate_series(1, 100000) a(x), generate_series(1, 100000) b(y), generate_series(1, 100000) c(z)",
    "select count(*) from generate_series(1, 3000000) a(x) join generate_series(1, 3000000) b(y) \
     on a.x / 10000000 = b.y / 10000000 and a.x + b.y < 0",
    "select count(*) from generate_series(1, 3000000) a(x) where exists \
     (select 1 from generate_series(1, 3000000) b(y) where a.x / 10000000 = b.y / 10000000)",
    "select count(*) from generate_series(1, 3000000) a(x) where not exists \
     (select 1 from generate_series(1, 3000000) b(y) where b.y * a.x < 0)",
    "select count(*) from generate_series(1, 3000000) a(x) join generate_series(1, 3000000) b(y) on a.x + b.y < 0",
    "select count(*) from generate_series(1, 3000000) a(x) left join generate_series(1, 3000000) b(y) on a.x * b.y < 0",
    "with recursive r(n) as (select 1 union all select n + 1 from r where n > 0) select max(n) from r",
    "select max(r) from (select row_number() over () r from generate_series(1, 1000000) a(x), generate_series(1, 1000000) b(y)) t",
    "select distinct x % 2 from (select x from generate_series(1, 1000000) a(x), generate_series(1, 1000000) b(y) \
     union all select x from generate_series(1, 1000000) a(x), generate_series(1, 1000000) b(y)) t",
];

async fn answer(sql: &'static str, stop: Stop) -> Result<Vec<RecordBatch>> {
    let running = async move {
        let world = World::new(&[("one", Sqlite, &[odd()])]);
        world.plan(sql).await?.execute(world.opener())?.try_collect().await
    };
    // On another thread than the one that waits for it.
    let running = tokio::spawn(stop.scope(running));
    timeout(Duration::from_secs(60), running).await.unwrap_or_else(|_| panic!("still running: {sql}")).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn what_runs_stops_at_its_deadline() {
    for sql in ENDLESS {
        let stop = Stop::new(CancellationToken::new(), Some(Instant::now() + Duration::from_millis(500)));
        let error = answer(sql, stop).await.expect_err(sql);
        assert_eq!(error.code, ErrorCode::Deadline, "{error}\n{sql}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn what_is_planned_stops_when_it_is_cancelled() {
    let stop = Stop::default();
    stop.cancel();
    for sql in ["select 1 + 1", "select n from odd", "select count(*) from generate_series(1, 3) a(x)"] {
        let error = answer(sql, stop.clone()).await.expect_err(sql);
        assert_eq!(error.code, ErrorCode::Cancelled, "{error}\n{sql}");
    }
}
