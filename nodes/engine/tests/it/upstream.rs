//! Shows that DataFusion still has the fault behind each file of a `workarounds` folder. When an upgrade makes a test
//! here fail, delete the workaround and its case.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use arrow::{
    array::{ArrayRef, Int64Array, RecordBatch},
    datatypes::{DataType, Schema},
    util::display::array_value_to_string,
};
use datafusion::{
    common::{Result, config::ConfigOptions},
    execution::runtime_env::RuntimeEnvBuilder,
    logical_expr::{ColumnarValue, Operator},
    physical_expr::{
        PhysicalExpr,
        expressions::{BinaryExpr, CastExpr, Column, lit},
    },
    physical_optimizer::{PhysicalOptimizerRule, filter_pushdown::FilterPushdown},
    physical_plan::{ExecutionPlan, collect, coop::CooperativeExec, filter::FilterExec, projection::ProjectionExec},
    prelude::{SessionConfig, SessionContext},
};
use greylag_engine::session::plain;
use greylag_protocol::schema::Dialect;

use crate::{data::Table, world::World};

/// Workarounds whose fault does not show in the rows of a statement, and has a test of its own below.
const OTHERS: [&str; 3] =
    ["optimizer/workarounds/filters", "optimizer/workarounds/nested_casts", "optimizer/workarounds/nested_loops"];
/// No statement is known that shows their faults in DataFusion alone. `corrections.rs` has the one that showed the first
/// here, and `tests/dialects/usage.py` a chain of aliases for the second. The third has a statement in
/// `tests/sql/grammar/found.sql`.
const UNPROVEN: [&str; 3] =
    ["optimizer/workarounds/sorts", "optimizer/workarounds/outer_joins", "optimizer/workarounds/key_filters"];

fn read_cases() -> Vec<[String; 3]> {
    let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/upstream.txt")).unwrap();
    let cases = text.lines().filter(|line| !line.starts_with('#'));
    cases.map(|line| line.split(" | ").map(str::to_owned).collect::<Vec<_>>().try_into().unwrap()).collect()
}

fn make_table() -> Table {
    let column = |values: [Option<i64>; 3]| Arc::new(Int64Array::from(values.to_vec())) as ArrayRef;
    Table::of("t", &["k"], vec![("k", column([Some(1), Some(2), Some(3)])), ("v", column([None, Some(5), Some(4)]))])
}

fn add_table(session: SessionContext) -> SessionContext {
    session.register_batch("t", make_table().batches.remove(0)).unwrap();
    session
}

fn write_rows(batches: Option<Vec<RecordBatch>>) -> String {
    let Some(batches) = batches else { return "ERROR".to_owned() };
    let write_row = |batch: &RecordBatch, row| {
        batch.columns().iter().map(|column| array_value_to_string(column, row).unwrap()).collect::<Vec<_>>().join(",")
    };
    let rows = batches.iter().flat_map(|batch| (0..batch.num_rows()).map(move |row| write_row(batch, row)));
    rows.collect::<Vec<_>>().join(";")
}

#[test]
fn every_workaround_has_a_case() {
    let mut files = BTreeSet::new();
    for folder in ["analyzer/workarounds", "optimizer/workarounds"] {
        for file in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(folder)).unwrap() {
            files.insert(format!("{folder}/{}", file.unwrap().path().file_stem().unwrap().display()));
        }
    }
    let cases = read_cases()
        .into_iter()
        .map(|[file, ..]| file)
        .chain(OTHERS.map(str::to_owned))
        .chain(UNPROVEN.map(str::to_owned));
    let is_module = |file: &String| !file.ends_with("/mod");
    files.retain(is_module);
    assert_eq!(files, cases.filter(is_module).collect());
}

#[tokio::test]
async fn datafusion_still_returns_other_rows() {
    let world = World::new(&[("one", Dialect::DataFusion, &[make_table()])]);
    let mut breaches = Vec::new();
    let session = add_table(plain());
    for [file, sql, right] in read_cases() {
        let ours = write_rows(world.answer(&sql).await.ok());
        if ours != right {
            breaches.push(format!("{file}: we return {ours} for {sql}"));
        }
        if write_rows(async { session.sql(&sql).await?.collect().await }.await.ok()) == right {
            breaches.push(format!("{file}: DataFusion is right for {sql}"));
        }
    }
    assert!(breaches.is_empty(), "{}", breaches.join("\n"));
}

#[tokio::test]
async fn datafusion_still_pushes_conditions_down_by_name() {
    let session = add_table(plain());
    let scan = session.table("t").await.unwrap().create_physical_plan().await.unwrap();
    let column = |name, at| Arc::new(Column::new(name, at)) as Arc<dyn PhysicalExpr>;
    let filter = |condition, input| Arc::new(FilterExec::try_new(condition, input).unwrap()) as Arc<dyn ExecutionPlan>;
    let equals = |column, value: i64| Arc::new(BinaryExpr::new(column, Operator::Eq, lit(value))) as _;
    let twins = [(column("k", 0), "x".to_owned()), (column("v", 1), "x".to_owned())];
    let twins = Arc::new(ProjectionExec::try_new(twins, filter(equals(column("k", 0), 2), scan)).unwrap());
    let run = async |plan| write_rows(collect(plan, session.task_ctx()).await.ok());
    let mut pushed = Vec::new();
    for (at, value) in [(0, 2), (1, 5)] {
        let plan = filter(equals(column("x", at), value), Arc::new(CooperativeExec::new(twins.clone())));
        assert_eq!(run(Arc::clone(&plan)).await, "2,5");
        pushed.push(run(FilterPushdown::new().optimize(plan, &ConfigOptions::default()).unwrap()).await);
    }
    assert_ne!(pushed, ["2,5"; 2]);
}

#[tokio::test]
async fn datafusion_still_runs_the_input_of_a_nested_loop_twice() {
    let runtime = RuntimeEnvBuilder::new().with_memory_limit(1 << 20, 1.0).build_arc().unwrap();
    let session = SessionContext::new_with_config_rt(SessionConfig::new().with_target_partitions(2), runtime);
    let sql = "select count(*) from generate_series(1, 30) a(x), generate_series(1, 20000) b(y), \
               generate_series(1, 3) c(z) where (x + y + z) % 2 = 0";
    session.sql("set datafusion.optimizer.join_reordering = false").await.unwrap();
    let rows = tokio::spawn(session.sql(sql).await.unwrap().collect()).await;
    assert!(rows.is_err_and(|error| error.is_panic()));
}

static QUESTIONS: AtomicUsize = AtomicUsize::new(0);

/// Counts how often it is asked whether it is nullable.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Counting;

impl std::fmt::Display for Counting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("counting")
    }
}

impl PhysicalExpr for Counting {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Int64)
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        QUESTIONS.fetch_add(1, Ordering::Relaxed);
        Ok(false)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        lit(1_i64).evaluate(batch)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(self)
    }

    fn fmt_sql(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

#[test]
fn datafusion_still_doubles_its_work_with_each_nested_cast() {
    let nested = (0..10).fold(Arc::new(Counting) as Arc<dyn PhysicalExpr>, |operand, _| {
        let sum = Arc::new(BinaryExpr::new(operand, Operator::Plus, lit(1_i64)));
        Arc::new(CastExpr::new(sum, DataType::Int64, None))
    });
    nested.nullable(&Schema::empty()).unwrap();
    assert!(QUESTIONS.load(Ordering::Relaxed) >= 1 << 10);
}
