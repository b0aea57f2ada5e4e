//! Lets a hash join spill: Grace's method, which divides both inputs and joins each pair of parts.
//!
//! The build side is read first. If all of it fits, the join runs as it would have, and passes its keys to the sources.
//! Otherwise each core joins its share alone. A key with more rows than fit still fails the join, after which the
//! statement is planned again with joins that sort.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use arrow::array::RecordBatch;
use datafusion::{
    common::{
        DataFusionError, Result, internal_err,
        runtime::SpawnedTask,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    execution::{SendableRecordBatchStream, TaskContext, memory_pool::MemoryConsumer},
    physical_expr::PhysicalExpr,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
        joins::{HashJoinExec, PartitionMode},
        metrics::{ExecutionPlanMetricsSet, MetricsSet, SpillMetrics},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{
    FutureExt, StreamExt, TryFutureExt, TryStreamExt,
    future::{BoxFuture, Shared, try_join_all},
    stream::{self, BoxStream},
};
use parking_lot::Mutex;

use super::parts::{PART_COUNTS, Part, collect_rows, divide_rows, plan_partitions, plan_stream};
use crate::{operator::replace_inputs, operator_methods};

/// DataFusion's hash table takes between 20 and 40 bytes for a row.
const TABLE_ROW_BYTES: usize = 32;

type Batches = BoxStream<'static, Result<RecordBatch>>;
type SharedBuild = Shared<BoxFuture<'static, Result<Arc<Build>, Arc<DataFusionError>>>>;
/// The whole build side, after it has been read. Each core takes its own element.
type Build = Mutex<Vec<Option<Prepared>>>;

/// Only a join whose inputs are divided among the cores can spill. The others are estimated to be small.
pub(crate) fn split_joins(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_up(|node| {
        let Some(join) = node.downcast_ref::<HashJoinExec>().filter(|join| can_split(join)) else {
            return Ok(Transformed::no(node));
        };
        let joiner = Joiner {
            build_keys: join.on().iter().map(|(key, _)| Arc::clone(key)).collect(),
            probe_keys: join.on().iter().map(|(_, key)| Arc::clone(key)).collect(),
            join: node,
            metrics: ExecutionPlanMetricsSet::new(),
        };
        Ok(Transformed::yes(SplitJoinExec::over(joiner)))
    })
    .data()
}

fn can_split(join: &HashJoinExec) -> bool {
    *join.partition_mode() == PartitionMode::Partitioned
        && !join.null_aware
        && join.fetch().is_none()
        && join.properties().output_ordering().is_none()
}

/// The build side of one core, or of one part.
enum BuildRows {
    Held(SendableRecordBatchStream),
    Divided(Vec<Part>),
}

/// What one core goes on with.
enum Prepared {
    /// All shares fit. The task returns the first batch of the core's result, and the rest.
    Joining(SpawnedTask<(Option<Result<RecordBatch>>, SendableRecordBatchStream)>),
    /// This share or another one has been spilled.
    Alone(BuildRows),
}

/// Runs a `HashJoinExec` over other streams than its own.
#[derive(Debug, Clone)]
struct Joiner {
    join: Arc<dyn ExecutionPlan>,
    build_keys: Vec<Arc<dyn PhysicalExpr>>,
    probe_keys: Vec<Arc<dyn PhysicalExpr>>,
    metrics: ExecutionPlanMetricsSet,
}

/// One core's work on a share of the rows.
#[derive(Clone)]
struct Share {
    joiner: Arc<Joiner>,
    partition: usize,
    /// How often these rows have been divided among files.
    depth: usize,
    context: Arc<TaskContext>,
}

impl Share {
    fn open_input(&self, side: usize) -> Result<SendableRecordBatchStream> {
        self.joiner.join.children()[side].execute(self.partition, Arc::clone(&self.context))
    }

    async fn divide(&self, rows: SendableRecordBatchStream, keys: &[Arc<dyn PhysicalExpr>]) -> Result<Vec<Part>> {
        let metrics = SpillMetrics::new(&self.joiner.metrics, self.partition);
        divide_rows(rows, keys.to_vec(), PART_COUNTS[self.depth], metrics, &self.context).await
    }

    async fn read_build(self, rows: SendableRecordBatchStream) -> Result<BuildRows> {
        if self.depth == PART_COUNTS.len() {
            return Ok(BuildRows::Held(rows));
        }
        let consumer = MemoryConsumer::new(format!("HashJoinInput[{}]", self.partition)).with_can_spill(true);
        let reservation = consumer.register(self.context.memory_pool());
        let collected = collect_rows(rows, reservation, usize::MAX, TABLE_ROW_BYTES).await?;
        if collected.is_whole {
            return Ok(BuildRows::Held(collected.rows));
        }
        self.divide(collected.rows, &self.joiner.build_keys).await.map(BuildRows::Divided)
    }

    fn join(self, build: BuildRows, probe: SendableRecordBatchStream) -> BoxFuture<'static, Result<Batches>> {
        Box::pin(async move {
            let build_parts = match build {
                BuildRows::Divided(parts) => parts,
                BuildRows::Held(build) => {
                    let inputs = vec![plan_stream(build)?, plan_stream(probe)?];
                    return Ok(replace_inputs(&self.joiner.join, inputs)?.execute(0, self.context)?.boxed());
                }
            };
            let probe_parts = self.divide(probe, &self.joiner.probe_keys).await?;
            let share = Self { depth: self.depth + 1, ..self };
            let pairs = stream::iter(build_parts.into_iter().zip(probe_parts));
            Ok(pairs.then(move |(build, probe)| share.clone().join_parts(build, probe)).try_flatten().boxed())
        })
    }

    async fn join_parts(self, build: Part, probe: Part) -> Result<Batches> {
        let build = self.clone().read_build(build.read()?).await?;
        self.join(build, probe.read()?).await
    }

    /// Reads the shares of all cores at the same time, whichever of them is asked for rows first.
    async fn read_whole_build(self) -> Result<Arc<Build>> {
        let join = &self.joiner.join;
        let mut tasks = Vec::new();
        for partition in 0..join.output_partitioning().partition_count() {
            let share = Self { partition, ..self.clone() };
            let rows = share.open_input(0)?;
            let task = SpawnedTask::spawn(share.read_build(rows));
            tasks.push(async { await_task(task).await? });
        }
        let shares = try_join_all(tasks).await?;
        if shares.iter().any(|share| matches!(share, BuildRows::Divided(_))) {
            return Ok(Arc::new(Mutex::new(shares.into_iter().map(Prepared::Alone).map(Some).collect())));
        }
        let held = shares.into_iter().filter_map(|share| match share {
            BuildRows::Held(rows) => Some(rows),
            BuildRows::Divided(_) => None,
        });
        Ok(Arc::new(Mutex::new(self.start_in_memory(held.collect())?)))
    }

    /// Starts all partitions of the join. None of them probes before all have reported their keys, and an operator above
    /// may never ask for some.
    fn start_in_memory(&self, shares: Vec<SendableRecordBatchStream>) -> Result<Vec<Option<Prepared>>> {
        let inputs = self.joiner.join.children();
        // DataFusion passes keys on only if both inputs say that they are divided by their hashes.
        let build = plan_partitions(shares, inputs[0].output_partitioning().clone())?;
        let join = replace_inputs(&self.joiner.join, vec![build, Arc::clone(inputs[1])])?;
        let start = |partition| {
            let rows = join.execute(partition, Arc::clone(&self.context))?;
            Ok(Some(Prepared::Joining(SpawnedTask::spawn(rows.into_future()))))
        };
        (0..join.output_partitioning().partition_count()).map(start).collect()
    }

    async fn probe(self, build: SharedBuild) -> Result<Batches> {
        let build = build.await.map_err(DataFusionError::Shared)?;
        let own = build.lock()[self.partition].take();
        match own {
            Some(Prepared::Joining(task)) => {
                let (first, rest) = await_task(task).await?;
                Ok(first.map_or_else(|| stream::empty().boxed(), |first| stream::iter([first]).chain(rest).boxed()))
            }
            Some(Prepared::Alone(rows)) => {
                let probe = self.open_input(1)?;
                self.join(rows, probe).await
            }
            None => internal_err!("a partition of a join runs twice"),
        }
    }
}

async fn await_task<T: 'static>(task: SpawnedTask<T>) -> Result<T> {
    task.join_unwind().await.map_err(|error| DataFusionError::External(error.into()))
}

/// Stands in for a `HashJoinExec`, and looks like it in a plan.
#[derive(Debug)]
struct SplitJoinExec {
    joiner: Arc<Joiner>,
    build: OnceLock<SharedBuild>,
}

impl SplitJoinExec {
    fn over(joiner: Joiner) -> Arc<dyn ExecutionPlan> {
        Arc::new(Self { joiner: Arc::new(joiner), build: OnceLock::new() })
    }

    fn replace_join(&self, join: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        Self::over(Joiner { join, ..Joiner::clone(&self.joiner) })
    }
}

impl DisplayAs for SplitJoinExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.joiner.join.fmt_as(format, f)
    }
}

impl ExecutionPlan for SplitJoinExec {
    operator_methods!(name("HashJoinExec"));

    fn properties(&self) -> &Arc<PlanProperties> {
        self.joiner.join.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.joiner.join.children()
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.joiner.join.apply_expressions(visit)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.replace_join(replace_inputs(&self.joiner.join, children)?))
    }

    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.replace_join(Arc::clone(&self.joiner.join).reset_state()?))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let share = Share { joiner: Arc::clone(&self.joiner), partition, depth: 0, context };
        let build = self.build.get_or_init(|| share.clone().read_whole_build().map_err(Arc::new).boxed().shared());
        let rows = stream::once(share.probe(build.clone())).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    /// The copies of the join all count in the metrics of the original.
    fn metrics(&self) -> Option<MetricsSet> {
        let mut metrics = self.joiner.join.metrics()?;
        self.joiner.metrics.clone_inner().iter().for_each(|spilled| metrics.push(Arc::clone(spilled)));
        Some(metrics)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::{ArrayRef, Int64Array};
    use datafusion::{
        common::{JoinType, NullEquality},
        datasource::memory::MemorySourceConfig,
        physical_expr::expressions::{Column, DynamicFilterPhysicalExpr, lit},
        physical_plan::{Partitioning, filter::FilterExec, joins::HashJoinExecBuilder, repartition::RepartitionExec},
    };

    use super::*;

    fn plan_keys(count: i64) -> Arc<dyn ExecutionPlan> {
        let keys: ArrayRef = Arc::new(Int64Array::from_iter_values(0..count));
        let batch = RecordBatch::try_from_iter([("k", keys)]).unwrap();
        MemorySourceConfig::try_new_exec(&[vec![batch.clone()]], batch.schema(), None).unwrap()
    }

    /// A partitioned join above does this if it has no rows for the other partition.
    #[tokio::test]
    async fn one_partition_can_be_read_without_the_other() {
        let key: Arc<dyn PhysicalExpr> = Arc::new(Column::new("k", 0));
        let filter = Arc::new(DynamicFilterPhysicalExpr::new(vec![Arc::clone(&key)], lit(true)));
        let filtered = Arc::new(FilterExec::try_new(filter.clone(), plan_keys(1_000)).unwrap());
        let [build, probe] = [plan_keys(50), filtered.clone()].map(|input| {
            Arc::new(RepartitionExec::try_new(input, Partitioning::Hash(vec![Arc::clone(&key)], 2)).unwrap())
        });
        let join = HashJoinExecBuilder::new(build, probe, vec![(Arc::clone(&key), key)], JoinType::Inner)
            .with_partition_mode(PartitionMode::Partitioned)
            .with_null_equality(NullEquality::NullEqualsNothing);
        let join = split_joins(Arc::new(join.build().unwrap().with_dynamic_filter_expr(filter).unwrap())).unwrap();
        let batches: Vec<RecordBatch> = join.execute(0, Arc::default()).unwrap().try_collect().await.unwrap();
        assert!((1..50).contains(&batches.iter().map(RecordBatch::num_rows).sum::<usize>()));
        assert_eq!(filtered.metrics().unwrap().output_rows(), Some(50));
    }
}
