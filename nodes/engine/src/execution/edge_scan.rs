//! The leaf of a running plan: one sub-query, opened through the coordinator when its first row is requested, or
//! earlier by `read_ahead`. It never connects to an edge itself.
//!
//! INVARIANT: the batches it returns have exactly the plan's types, and no NULL in columns that the plan declares as
//! not nullable.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock},
};

use arrow::{
    array::{AsArray, RecordBatch},
    compute::{SortOptions, cast},
    datatypes::{DataType, Int64Type, SchemaRef},
};
use datafusion::{
    common::{Result, ScalarValue, Statistics, internal_err, stats::Precision, tree_node::TreeNodeRecursion},
    config::ConfigOptions,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{
        EquivalenceProperties, PhysicalExpr, PhysicalSortExpr,
        expressions::{Column, DynamicFilterPhysicalExpr},
    },
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
        execution_plan::{Boundedness, EmissionType},
        filter_pushdown::{ChildPushdownResult, FilterPushdownPhase, FilterPushdownPropagation},
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput},
        statistics::StatisticsArgs,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, TryStreamExt};
use greylag_ports::planner::{SubqueryOpener, SubqueryPlan};
use greylag_protocol::MeshError;

use super::{
    distributed::staged::Dispatch,
    dynamic_filter::{self, KeyFilter, RemoteKeys, Required},
    read_ahead::{is_worth_reading_ahead, read_ahead},
    shared_scans::{Place, SharedScan},
};
use crate::{
    catalog::conform::conform, error::external, floats::normalize_nans, operator_methods, pushdown::scan::EdgeScan,
};

/// What the leaves of one run need, passed in the task's session extensions.
pub(crate) struct Run {
    pub(crate) opener: Arc<dyn SubqueryOpener>,
    /// In the order of their ordinals. A task has only its own.
    pub(crate) subqueries: Arc<Vec<SubqueryPlan>>,
    /// By ordinal, where leaves find rows that others read too.
    pub(crate) same: BTreeMap<u32, (Place, Arc<SharedScan>)>,
    /// Set at the coordinator of a plan with stages.
    pub(crate) dispatch: Option<Arc<Dispatch>>,
    /// Set in a task.
    pub(crate) remote_keys: Option<Arc<dyn RemoteKeys>>,
}

/// Executes one sub-query as a leaf of the plan.
#[derive(Debug)]
pub(crate) struct EdgeScanExec {
    scan: Arc<EdgeScan>,
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
    /// From joins that read another side first.
    filters: Vec<KeyFilter>,
    /// Describes the join keys that were sent along.
    sent: Arc<OnceLock<String>>,
}

impl EdgeScanExec {
    /// `schema` has the plan's names for the columns of the scan.
    pub(crate) fn new(scan: Arc<EdgeScan>, schema: SchemaRef) -> Self {
        let properties = PlanProperties::new(
            ordered(&schema, scan.key),
            Partitioning::UnknownPartitioning(1),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let (metrics, filters, sent) = Default::default();
        Self { scan, schema, properties: Arc::new(properties), metrics, filters, sent }
    }

    /// The same scan, of only the rows that these joins require.
    pub(crate) fn with_filters(&self, filters: Vec<KeyFilter>) -> Self {
        Self { filters, ..Self::new(Arc::clone(&self.scan), Arc::clone(&self.schema)) }
    }

    pub(crate) fn scan(&self) -> &Arc<EdgeScan> {
        &self.scan
    }

    fn statistics(&self) -> Statistics {
        let mut statistics = Statistics::new_unknown(&self.schema);
        if let Some(rows) = self.scan.rows {
            statistics.num_rows = Precision::Inexact(rows);
            statistics.total_byte_size = Precision::Inexact(rows.saturating_mul(self.scan.row_bytes));
            for (column, base) in statistics.column_statistics.iter_mut().zip(self.scan.query.columns()) {
                if let Some(distinct) = base.distinct {
                    column.distinct_count = Precision::Inexact(usize::try_from(distinct).unwrap_or(rows).min(rows));
                }
                if let Some(nulls) = base.nulls {
                    column.null_count = Precision::Inexact((nulls * rows as f64) as usize);
                }
                if let Some((least, greatest)) = base.range {
                    let bound = |value| ScalarValue::Int64(Some(value)).cast_to(base.field.data_type());
                    if let (Ok(least), Ok(greatest)) = (bound(least), bound(greatest)) {
                        column.min_value = Precision::Inexact(least);
                        column.max_value = Precision::Inexact(greatest);
                    }
                }
            }
        }
        statistics
    }
}

impl DisplayAs for EdgeScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EdgeScanExec: subquery={} source={} sql={}", self.scan.ordinal, self.scan.source, self.scan.sql)?;
        match self.sent.get() {
            Some(keys) => write!(f, ", only where {keys}"),
            None => Ok(()),
        }
    }
}

impl ExecutionPlan for EdgeScanExec {
    operator_methods!(name("EdgeScanExec"), properties(properties), no_inputs);

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        // A join keeps its keys only for operators that have its filter.
        for KeyFilter { filter, .. } in &self.filters {
            let filter: Arc<dyn PhysicalExpr> = Arc::<DynamicFilterPhysicalExpr>::clone(filter);
            if visit(&filter)? == TreeNodeRecursion::Stop {
                return Ok(TreeNodeRecursion::Stop);
            }
        }
        Ok(TreeNodeRecursion::Continue)
    }

    /// Without the filters: each step of a recursion joins other rows.
    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self::new(Arc::clone(&self.scan), Arc::clone(&self.schema))))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let Some(run) = context.session_config().get_extension::<Run>() else {
            return internal_err!("a plan with sub-queries was run without an opener");
        };
        let (scan, schema) = (Arc::clone(&self.scan), Arc::clone(&self.schema));
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let (filters, sent) = (self.filters.clone(), Arc::clone(&self.sent));
        let pool = Arc::clone(context.memory_pool());
        let Ok(position) = run.subqueries.binary_search_by_key(&scan.ordinal, |subquery| subquery.ordinal) else {
            return Err(external(MeshError::internal("a plan requests an unknown sub-query")));
        };
        // A sub-query that takes the keys of a join has to wait for them.
        let remote_keys = run.remote_keys.clone().filter(|remote| remote.has_keys(scan.ordinal));
        let is_early = filters.is_empty()
            && remote_keys.is_none()
            && is_worth_reading_ahead(&run.subqueries[position], &run.subqueries, &*run.opener);
        let opened = futures::stream::once(async move {
            let subquery = &run.subqueries[position];
            let required = match run.opener.accepts_join_keys(&scan.source) {
                true => await_required(scan.ordinal, &filters, remote_keys).await?,
                false => Required::default(),
            };
            let narrowed = match required {
                Required::NoRows => {
                    let _ = sent.set("a join has no keys".to_owned());
                    return Ok(futures::stream::empty().boxed());
                }
                Required::Columns(keys) => scan.query.with_keys(subquery, &keys).map_err(external)?,
            };
            let same = match run.same.get(&scan.ordinal) {
                Some((place, rows)) => rows.read(&run, place, &pool).await.map_err(external)?,
                None => None,
            };
            let batches = match (same, narrowed) {
                (Some(batches), _) => Ok(futures::stream::iter(batches).map(Ok).boxed()),
                (None, Some((subquery, keys))) => {
                    let _ = sent.set(keys);
                    run.opener.open(&subquery).await
                }
                (None, None) => run.opener.open(subquery).await,
            };
            let batches = batches.map_err(external)?;
            let mut ascent = scan.key.map(Ascent::of);
            let checked = batches.map(move |batch| -> Result<_> {
                let batch = batch.and_then(|batch| conform(batch, &schema));
                let checked = batch.and_then(|batch| match &mut ascent {
                    Some(ascent) => ascent.check(&batch).map(|()| batch),
                    None => Ok(batch),
                });
                Ok(normalize_nans(&checked.map_err(external)?)?)
            });
            Result::<_>::Ok(checked.boxed())
        });
        let batches = opened.try_flatten().boxed();
        let batches = if is_early { read_ahead(batches) } else { batches };
        let batches = batches.inspect_ok(move |batch| {
            batch.record_output(&metrics);
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::new(self.statistics()))
    }

    fn handle_child_pushdown_result(
        &self,
        _: FilterPushdownPhase,
        result: ChildPushdownResult,
        _: &ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Arc<dyn ExecutionPlan>>> {
        Ok(FilterPushdownPropagation::all_unsupported(result))
    }
}

/// Returns what the joins of this process and those of other stages require of a sub-query.
async fn await_required(ordinal: u32, filters: &[KeyFilter], remote: Option<Arc<dyn RemoteKeys>>) -> Result<Required> {
    let remote = match remote {
        Some(remote) => remote.await_keys(ordinal).await?,
        None => Required::default(),
    };
    Ok(dynamic_filter::required(filters)?.and(remote))
}

/// The ordering that the plan may rely on: that of the key, if there is one.
fn ordered(schema: &SchemaRef, key: Option<usize>) -> EquivalenceProperties {
    let column = key.and_then(|key| schema.fields().get(key).map(|field| Column::new(field.name(), key)));
    match column {
        Some(column) => {
            // The key has no NULLs, so the default NULL order of an ascending sort fits.
            let ascending = PhysicalSortExpr::new(Arc::new(column), SortOptions::default().asc().nulls_last());
            EquivalenceProperties::new_with_orderings(Arc::clone(schema), [[ascending]])
        }
        None => EquivalenceProperties::new(Arc::clone(schema)),
    }
}

/// Checks that each key is greater than the one before: the plan relies on it, and so does resuming after a key.
struct Ascent {
    column: usize,
    last: Option<i64>,
}

impl Ascent {
    fn of(column: usize) -> Self {
        Self { column, last: None }
    }

    /// Returns GL3003 if a key is not greater than the one before it.
    fn check(&mut self, batch: &RecordBatch) -> greylag_protocol::Result<()> {
        let keys = cast(batch.column(self.column), &DataType::Int64)
            .map_err(|error| MeshError::internal(format!("a key is not an integer: {error}")))?;
        for key in keys.as_primitive::<Int64Type>().values() {
            if self.last.is_some_and(|last| last >= *key) {
                let message = format!("key {key} came after {:?}: the source's index is not in order", self.last);
                return Err(MeshError::source_refused(message));
            }
            self.last = Some(*key);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::ErrorCode;

    use super::*;
    use arrow::{
        array::{Int64Array, StringArray},
        datatypes::{Field, Schema},
    };

    fn batch(values: &[Option<i64>]) -> RecordBatch {
        let schema = Schema::new(vec![Field::new("x", DataType::Int64, true)]);
        RecordBatch::try_new(Arc::new(schema), vec![Arc::new(Int64Array::from(values.to_vec()))]).unwrap()
    }

    #[test]
    fn keys_ascend_from_each_row_to_the_next() {
        let keys = |keys: &[i64]| batch(&keys.iter().copied().map(Some).collect::<Vec<_>>());
        let mut ascent = Ascent::of(0);
        assert!(ascent.check(&keys(&[i64::MIN, -1, 7])).is_ok() && ascent.check(&keys(&[])).is_ok());
        assert_eq!(ascent.check(&keys(&[7])).unwrap_err().code, ErrorCode::SourceRefused);
        assert!(ascent.check(&keys(&[8, 9])).is_ok());
        assert!(ascent.check(&keys(&[10, 12, 11])).is_err());
    }

    #[test]
    fn batches_take_the_plans_names_and_types() {
        let schema: SchemaRef = Arc::new(Schema::new(vec![Field::new("y", DataType::Int32, true)]));
        let fit = conform(batch(&[Some(7), None]), &schema).unwrap();
        assert_eq!((fit.schema(), fit.num_rows()), (schema.clone(), 2));
        assert_eq!(conform(batch(&[Some(1 << 40)]), &schema).unwrap_err().code, ErrorCode::ValueOutOfRange);
        let never_null: SchemaRef = Arc::new(Schema::new(vec![Field::new("y", DataType::Int64, false)]));
        assert_eq!(conform(batch(&[None]), &never_null).unwrap_err().code, ErrorCode::ValueOutOfRange);
        let none = conform(batch(&[Some(1), Some(2)]), &Arc::new(Schema::empty())).unwrap();
        assert_eq!((none.num_columns(), none.num_rows()), (0, 2));
        let text = Schema::new(vec![Field::new("t", DataType::Utf8, true)]);
        let text = RecordBatch::try_new(Arc::new(text), vec![Arc::new(StringArray::from(vec!["x"]))]).unwrap();
        assert_eq!(conform(text, &schema).unwrap_err().code, ErrorCode::ValueOutOfRange);
    }
}
