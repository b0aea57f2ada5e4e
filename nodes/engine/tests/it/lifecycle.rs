//! Execution of a plan: lazily, repeatedly, cancelled, without enough memory, with failing sources.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::Int64Type,
};
use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_engine::EngineConfig;
use greylag_ports::planner::{SubqueryOpener, SubqueryPlan};
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    schema::Dialect::{DataFusion, Sqlite},
    statement::BatchStream,
};

use crate::{
    compare::rows,
    data::{TPCH_NAMES, odd, tpch},
    world::{Counted, World},
};

const JOIN: &str = "select c_name, count(*), sum(o_totalprice) from customer join orders on c_custkey = o_custkey \
                    where c_custkey < (select max(n_nationkey) * 10 from nation) group by c_name order by c_name";

fn two() -> World {
    World::new(&[("shop", Sqlite, &tpch(&["customer", "nation"])), ("lake", DataFusion, &tpch(&["orders"]))])
}

#[tokio::test]
async fn nothing_is_opened_before_the_first_poll() {
    let world = two();
    let plan = world.plan(JOIN).await.unwrap();
    let batches = plan.execute(world.opener()).unwrap();
    assert!(world.take_opened().is_empty());
    drop(batches);
    assert!(world.take_opened().is_empty());
}

#[tokio::test]
async fn a_plan_runs_again_from_the_start() {
    let world = two();
    let plan = world.plan(JOIN).await.unwrap();
    let expected = rows(&world.expected(JOIN).await.unwrap());
    let mut first = None;
    for _ in 0..3 {
        let answer: Vec<RecordBatch> = plan.execute(world.opener()).unwrap().try_collect().await.unwrap();
        assert_eq!(rows(&answer), expected);
        // A join's keys may have been added.
        let (opened, known) = (world.take_opened(), plan.subqueries());
        assert_eq!(*first.get_or_insert(opened.len()), opened.len());
        assert!(opened.iter().all(|opened| known.iter().any(|known| opened.starts_with(&known.sql))), "{opened:?}");
    }
    let (one, two) = (plan.execute(world.opener()).unwrap(), plan.execute(world.opener()).unwrap());
    let (one, two): (Vec<RecordBatch>, Vec<RecordBatch>) =
        futures::try_join!(one.try_collect(), two.try_collect()).unwrap();
    assert_eq!((rows(&one), rows(&two)), (expected.clone(), expected));
}

#[tokio::test]
async fn build_sides_and_scalar_sub_queries_block() {
    let world = two();
    let plan = world.plan(JOIN).await.unwrap();
    let blocks: Vec<(String, bool)> = plan.subqueries().into_iter().map(|s| (s.sql, s.blocks_consumer)).collect();
    for (sql, blocks) in blocks {
        assert_eq!(blocks, !sql.contains("\"orders\""), "{sql}");
    }
    let plain = world.plan("select o_orderkey from orders").await.unwrap();
    assert!(!plain.subqueries()[0].blocks_consumer);
}

/// Sources of which none answers before two have been asked.
struct Together {
    sources: Arc<dyn SubqueryOpener>,
    asked: tokio::sync::watch::Sender<usize>,
}

#[async_trait]
impl SubqueryOpener for Together {
    async fn open(&self, subquery: &SubqueryPlan) -> Result<BatchStream> {
        self.asked.send_modify(|asked| *asked += 1);
        self.asked.subscribe().wait_for(|asked| *asked >= 2).await.unwrap();
        self.sources.open(subquery).await
    }
}

fn three() -> World {
    let [parts, suppliers, items] = ["part", "supplier", "lineitem"].map(|name| tpch(&[name]));
    World::new(&[("parts", Sqlite, &parts), ("suppliers", Sqlite, &suppliers), ("lake", DataFusion, &items)])
}

const STAR: &str = "select p_brand, s_name, count(*) from lineitem join part on p_partkey = l_partkey \
                    join supplier on s_suppkey = l_suppkey where p_size < 9 and s_nationkey < 9 group by 1, 2";

#[tokio::test]
async fn the_small_sides_of_several_joins_are_read_at_the_same_time() {
    let world = three();
    let opener = Together { sources: world.opener(), asked: tokio::sync::watch::Sender::new(0) };
    let batches = world.plan(STAR).await.unwrap().execute(Arc::new(opener)).unwrap();
    let answer = tokio::time::timeout(std::time::Duration::from_secs(60), batches.try_collect::<Vec<_>>()).await;
    let mut answer = rows(&answer.unwrap().unwrap());
    let mut expected = rows(&world.expected(STAR).await.unwrap());
    answer.sort();
    expected.sort();
    assert!(!expected.is_empty());
    assert_eq!(answer, expected);
    // The large table still waits for the keys of both joins.
    let large = world.take_opened().pop().unwrap();
    assert!(large.contains("lineitem") && large.contains("WHERE"), "{large}");
}

/// Sources with few connections, which never answer.
#[derive(Default)]
struct Scarce {
    asked: AtomicUsize,
}

#[async_trait]
impl SubqueryOpener for Scarce {
    async fn open(&self, _: &SubqueryPlan) -> Result<BatchStream> {
        self.asked.fetch_add(1, Ordering::Relaxed);
        std::future::pending().await
    }

    fn has_spare_connections(&self, _: &SourceName) -> bool {
        false
    }
}

#[tokio::test]
async fn sources_with_few_connections_are_asked_only_for_rows_that_are_needed() {
    let sources = Arc::new(Scarce::default());
    let mut batches = three().plan(STAR).await.unwrap().execute(sources.clone()).unwrap();
    // Every task of the plan gets many turns on this one thread.
    for _ in 0..200 {
        assert!(futures::poll!(batches.next()).is_pending());
        tokio::task::yield_now().await;
    }
    assert_eq!(sources.asked.load(Ordering::Relaxed), 1);
}

/// Endless batches that count how many of them have been read and how many streams are open.
struct Endless {
    open: Arc<AtomicUsize>,
}

#[async_trait]
impl SubqueryOpener for Endless {
    async fn open(&self, subquery: &SubqueryPlan) -> Result<BatchStream> {
        let guard = Counted::new(&self.open);
        let batch = RecordBatch::new_empty(Arc::clone(&subquery.schema));
        let columns =
            batch.schema().fields().iter().map(|f| arrow::array::new_null_array(f.data_type(), 100)).collect();
        let nullable: Vec<_> = batch.schema().fields().iter().map(|f| f.as_ref().clone().with_nullable(true)).collect();
        let batch = RecordBatch::try_new(Arc::new(arrow::datatypes::Schema::new(nullable)), columns).unwrap();
        let endless = stream::unfold((guard, batch), |(guard, batch)| async move {
            tokio::task::yield_now().await;
            Some((Ok(batch.clone()), (guard, batch)))
        });
        Ok(endless.boxed())
    }
}

#[tokio::test]
async fn dropping_the_stream_stops_everything() {
    let world = World::new(&[("one", Sqlite, &[odd()])]);
    for sql in [
        "select n from odd",
        "select n, count(*) from odd where upper(t) is null group by n",
        "select a.t from odd a left join odd b on a.n = b.s union all select t from odd",
        "select t from odd order by f",
    ] {
        let open = Arc::new(AtomicUsize::new(0));
        let mut batches =
            world.plan(sql).await.unwrap().execute(Arc::new(Endless { open: Arc::clone(&open) })).unwrap();
        // Enough for every scan of an endless plan to start.
        for _ in 0..200 {
            let _ = futures::poll!(batches.next());
            tokio::task::yield_now().await;
        }
        assert!(open.load(Ordering::SeqCst) > 0, "{sql}");
        drop(batches);
        while open.load(Ordering::SeqCst) > 0 {
            tokio::task::yield_now().await;
        }
    }
}

struct Failing(ErrorCode);

#[async_trait]
impl SubqueryOpener for Failing {
    async fn open(&self, _: &SubqueryPlan) -> Result<BatchStream> {
        Err(MeshError::new(self.0, "no luck"))
    }
}

#[tokio::test]
async fn a_sources_error_comes_out_as_it_is() {
    let world = two();
    for sql in [
        JOIN,
        "select * from orders",
        "select count(*) from orders group by o_clerk",
        "select (select max(n_nationkey) from nation)",
    ] {
        for code in [ErrorCode::SubqueryLost, ErrorCode::SourceBusy, ErrorCode::Cancelled] {
            let plan = world.plan(sql).await.unwrap();
            let outcome: Result<Vec<RecordBatch>> = plan.execute(Arc::new(Failing(code))).unwrap().try_collect().await;
            assert_eq!(outcome.unwrap_err(), MeshError::new(code, "no luck"), "{sql}");
        }
    }
}

#[tokio::test]
async fn a_query_over_its_memory_fails_by_name_or_spills() {
    let config = |spill_dir| EngineConfig {
        query_memory_bytes_max: 3 << 20,
        spill_dir,
        target_partitions: 1,
        ..EngineConfig::default()
    };
    let tables = tpch(&TPCH_NAMES);
    let sort = "select l_comment, l_orderkey from lineitem order by l_comment, l_orderkey";
    let build = "select a.l_comment from lineitem a join lineitem b on a.l_comment = b.l_comment";
    let split = [("shop", DataFusion, &tables[..])];

    let strict = World::with_config(&split, config(None));
    for sql in [sort, build] {
        let error = strict.answer(sql).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::Memory, "{sql}: {error}");
        assert_eq!(strict.engine.memory_used(), 0);
    }
    assert_eq!(strict.answer("select count(*) from lineitem").await.unwrap().len(), 1, "other queries continue");

    let dir = tempfile::tempdir().unwrap();
    let spilling = World::with_config(&split, config(Some(dir.path().join("spill"))));
    let answer = spilling.answer(sort).await.unwrap();
    assert_eq!(rows(&answer), rows(&spilling.expected(sort).await.unwrap()));
    assert_eq!(spilling.engine.memory_used(), 0);
}

#[tokio::test]
async fn a_nested_loop_over_its_memory_spills_or_fails_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let count_rows = async |target_partitions, join: &str| {
        let spill_dir = Some(folder.path().join("spill"));
        let config =
            EngineConfig { query_memory_bytes_max: 3 << 20, spill_dir, target_partitions, ..Default::default() };
        let sql = format!(
            "select count(*) from (select x + y as n from generate_series(1, 30) a(x), generate_series(1, 20000) b(y)) \
             {join} generate_series(0, 2) c(m) on (n + m) % 4 = 0"
        );
        let answer = World::with_config(&[], config).answer(&sql).await;
        answer.map(|batches| batches[0].column(0).as_primitive::<Int64Type>().value(0)).map_err(|error| error.code)
    };
    assert_eq!(count_rows(2, "join").await, Ok(450_000));
    assert_eq!(count_rows(1, "left join").await, Ok(600_000));
    assert_eq!(count_rows(2, "left join").await, Err(ErrorCode::Memory));
}

#[tokio::test]
async fn the_nodes_memory_is_shared_by_its_queries() {
    let tables = tpch(&["lineitem"]);
    let config = EngineConfig {
        query_memory_bytes_max: 1 << 30,
        node_memory_bytes_max: 1 << 20,
        target_partitions: 1,
        ..EngineConfig::default()
    };
    let world = World::with_config(&[("lake", DataFusion, &tables[..])], config);
    let error = world.answer("select l_comment from lineitem order by l_comment").await.unwrap_err();
    assert_eq!(error.code, ErrorCode::Memory, "{error}");
}
