//! Limits operators of DataFusion that hold more memory than they charge.
//!
//! Joins and `unnest` copy a row for each of its matches or elements, and do not charge the copies. A join therefore
//! receives texts as views, which are copied without their content, and they are expanded above the join, a few
//! megabytes at a time; `unnest` receives only as many rows at a time as memory allows. Window functions may keep all
//! rows of a partition, and a broadcast all of its input; these are charged on their way in, or by `whole_windows`.

use std::{
    collections::BTreeSet,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    compute::{BatchCoalescer, cast},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::{
    common::{
        JoinSide, Result, resources_datafusion_err,
        tree_node::{Transformed, TreeNode},
    },
    execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext, memory_pool::MemoryReservation},
    physical_expr::{EquivalenceProperties, PhysicalExpr, projection::ProjectionMapping, utils::collect_columns},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, PlanProperties,
        filter::FilterExec,
        joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec, utils::JoinFilter},
        stream::RecordBatchStreamAdapter,
        unnest::UnnestExec,
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};
use datafusion_distributed::BroadcastExec;
use futures::{Stream, StreamExt, TryStreamExt};
use greylag_protocol::row_bytes::{batch_bytes, batch_row_bytes, row_bytes};

use super::{list_shuffle::ListShuffleExec, whole_windows::WholeWindowsExec};
use crate::{
    display_as_name,
    error::external,
    functions::growth::size::is_long,
    limits::memory::QueryMemory,
    operator::{replace_inputs, take_only_input},
    operator_methods,
    optimizer::workarounds::nested_loops::guard_build_sides,
    views::{compact_column, compact_type},
};

/// Most bytes of rows that are expanded or unnested at a time. A row that is larger is processed alone.
const BATCH_BYTES_MAX: u64 = 8 << 20;

/// Smallest batch that stays charged after a join.
const HELD_BYTES_MIN: usize = 1 << 20;

/// Wraps joins and `unnest` so that they stay within this memory.
pub(crate) fn bounded(plan: Arc<dyn ExecutionPlan>, memory: &QueryMemory) -> Result<Arc<dyn ExecutionPlan>> {
    let bounded = plan.transform_up(|node| {
        if let Some(unnest) = node.downcast_ref::<UnnestExec>() {
            let lists = unnest.list_column_indices().iter().map(|list| list.index_in_input_schema).collect();
            let input = Arc::clone(unnest.input());
            let input = BoundedExec::over(Arc::clone(input.properties()), input, Work::Unnest { lists }, memory);
            return replace_inputs(&node, vec![input]).map(Transformed::yes);
        }
        if let Some(window) = node.downcast_ref::<WindowAggExec>() {
            let calls = window.window_expr().to_vec();
            return Ok(Transformed::yes(WholeWindowsExec::replace(node, calls)));
        }
        if ListShuffleExec::is_needed_for(&node) {
            return Ok(Transformed::yes(ListShuffleExec::replace(node)));
        }
        if node.is::<BoundedWindowAggExec>() || node.is::<BroadcastExec>() {
            let inputs = node.children().into_iter().map(|input| {
                let properties = Arc::clone(input.properties());
                BoundedExec::over(properties, Arc::clone(input), Work::Keep, memory)
            });
            return replace_inputs(&node, inputs.collect()).map(Transformed::yes);
        }
        if let Some(filter) = node.downcast_ref::<FilterExec>() {
            return gathered(&node, filter, memory);
        }
        match used(&node) {
            Some(used) => joined(&node, used, memory),
            None => Ok(Transformed::no(node)),
        }
    })?;
    guard_build_sides(bounded.data)
}

/// Makes a filter return the matching rows of each batch immediately, and combines them into larger batches above it.
fn gathered(
    node: &Arc<dyn ExecutionPlan>,
    filter: &FilterExec,
    memory: &QueryMemory,
) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let rows = filter.batch_size();
    if !node.schema().fields().iter().any(|field| is_long(field.data_type())) {
        return Ok(Transformed::no(Arc::clone(node)));
    }
    let filter: Arc<dyn ExecutionPlan> = Arc::new(filter.with_batch_size(1)?);
    let properties = Arc::clone(node.properties());
    Ok(Transformed::yes(BoundedExec::over(properties, filter, Work::Gather { rows }, memory)))
}

/// Columns of either side that a join uses in its conditions, if this is a join.
fn used(node: &Arc<dyn ExecutionPlan>) -> Option<[BTreeSet<usize>; 2]> {
    type On = [(Arc<dyn PhysicalExpr>, Arc<dyn PhysicalExpr>)];
    let (on, filter): (&On, Option<&JoinFilter>) = if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        (join.on(), join.filter())
    } else if let Some(join) = node.downcast_ref::<SortMergeJoinExec>() {
        (join.on(), join.filter().as_ref())
    } else if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
        (&[], join.filter())
    } else if node.is::<CrossJoinExec>() {
        (&[], None)
    } else {
        return None;
    };
    let mut used = [BTreeSet::new(), BTreeSet::new()];
    for (left, right) in on {
        used[0].extend(collect_columns(left).iter().map(|column| column.index()));
        used[1].extend(collect_columns(right).iter().map(|column| column.index()));
    }
    for column in filter.map(|filter| filter.column_indices()).unwrap_or_default() {
        match column.side {
            JoinSide::Left => drop(used[0].insert(column.index)),
            JoinSide::Right => drop(used[1].insert(column.index)),
            JoinSide::None => {}
        }
    }
    Some(used)
}

/// Passes the other text columns through the join as views.
fn joined(
    node: &Arc<dyn ExecutionPlan>,
    used: [BTreeSet<usize>; 2],
    memory: &QueryMemory,
) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let mut changed = false;
    let children = node.children().into_iter().zip(used).map(|(child, used)| {
        let schema = child.schema();
        let viewed = views(&schema, &used);
        if viewed == schema {
            return Arc::clone(child);
        }
        changed = true;
        // The rows and their order are unchanged, which a join may rely on.
        let columns: Vec<usize> = (0..schema.fields().len()).collect();
        let known = ProjectionMapping::from_indices(&columns, &schema)
            .map(|same| child.equivalence_properties().project(&same, Arc::clone(&viewed)));
        let properties = PlanProperties::new(
            known.unwrap_or_else(|_| EquivalenceProperties::new(viewed)),
            child.output_partitioning().clone(),
            child.pipeline_behavior(),
            child.boundedness(),
        );
        BoundedExec::over(Arc::new(properties), Arc::clone(child), Work::Cast, memory)
    });
    let children: Vec<_> = children.collect();
    if !changed {
        return Ok(Transformed::no(Arc::clone(node)));
    }
    let join = replace_inputs(node, children)?;
    Ok(Transformed::yes(BoundedExec::over(Arc::clone(node.properties()), join, Work::WriteOut, memory)))
}

fn views(schema: &SchemaRef, used: &BTreeSet<usize>) -> SchemaRef {
    let fields = schema.fields().iter().enumerate().map(|(at, field)| {
        let view = match field.data_type() {
            DataType::Utf8 | DataType::LargeUtf8 if !used.contains(&at) => DataType::Utf8View,
            DataType::Binary | DataType::LargeBinary if !used.contains(&at) => DataType::BinaryView,
            _ => return Arc::clone(field),
        };
        Arc::new(Field::clone(field).with_data_type(view))
    });
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone()))
}

/// What is done with the rows on their way.
#[derive(Debug, Clone)]
enum Work {
    /// Casts them, without copying texts.
    Cast,
    /// Casts them, and copies the texts' content.
    WriteOut,
    /// Combines small batches into larger ones.
    Gather { rows: usize },
    /// Charges them until they are dropped.
    Keep,
    /// Limits how many are passed on at a time, by the size they have once these columns are unnested.
    Unnest { lists: Vec<usize> },
}

#[derive(Debug)]
struct BoundedExec {
    input: Arc<dyn ExecutionPlan>,
    work: Work,
    memory: QueryMemory,
    properties: Arc<PlanProperties>,
}

impl BoundedExec {
    fn over(
        properties: Arc<PlanProperties>,
        input: Arc<dyn ExecutionPlan>,
        work: Work,
        memory: &QueryMemory,
    ) -> Arc<dyn ExecutionPlan> {
        Arc::new(Self { input, work, memory: memory.clone(), properties })
    }
}

display_as_name!(BoundedExec);

impl ExecutionPlan for BoundedExec {
    operator_methods!(properties(properties), input(input), no_expressions);

    fn name(&self) -> &str {
        match self.work {
            Work::Cast => "ViewTextsExec",
            Work::WriteOut => "WriteTextsExec",
            Work::Unnest { .. } => "UnnestRowsExec",
            Work::Keep => "KeepRowsExec",
            Work::Gather { .. } => "GatherRowsExec",
        }
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = take_only_input(self.name(), children)?;
        Ok(Self::over(Arc::clone(&self.properties), input, self.work.clone(), &self.memory))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, context)?;
        if let Work::Gather { rows } = self.work {
            return Ok(gather(input, rows));
        }
        Ok(Box::pin(BoundedStream {
            input,
            schema: self.schema(),
            work: self.work.clone(),
            memory: self.memory.clone(),
            rest: None,
            charged: None,
        }))
    }
}

/// Combines batches up to this number of rows, or fewer if the rows are wide.
pub(super) fn gather(input: SendableRecordBatchStream, rows: usize) -> SendableRecordBatchStream {
    let schema = input.schema();
    // A batch that is more than half full is passed on without a copy.
    let coalescer = BatchCoalescer::new(input.schema(), rows).with_biggest_coalesce_batch_size(Some(rows / 2));
    let batches =
        futures::stream::try_unfold((input, coalescer, 0_u64), |(mut input, mut coalescer, mut bytes)| async move {
            loop {
                if let Some(batch) = coalescer.next_completed_batch() {
                    return Ok(Some((batch, (input, coalescer, bytes))));
                }
                let Some(batch) = input.try_next().await? else {
                    coalescer.finish_buffered_batch()?;
                    return Ok(coalescer.next_completed_batch().map(|batch| (batch, (input, coalescer, 0))));
                };
                let more = batch_bytes(&batch);
                if bytes.saturating_add(more) > BATCH_BYTES_MAX {
                    coalescer.finish_buffered_batch()?;
                    bytes = 0;
                }
                coalescer.push_batch(batch)?;
                bytes = if coalescer.get_buffered_rows() == 0 { 0 } else { bytes.saturating_add(more) };
                if bytes > BATCH_BYTES_MAX {
                    coalescer.finish_buffered_batch()?;
                    bytes = 0;
                }
            }
        });
    Box::pin(RecordBatchStreamAdapter::new(schema, batches))
}

struct BoundedStream {
    input: SendableRecordBatchStream,
    schema: SchemaRef,
    work: Work,
    memory: QueryMemory,
    /// Rows that have not been passed on yet, with the bytes that each will take.
    rest: Option<(RecordBatch, Vec<u64>)>,
    /// The reservation for the rows that were passed on last.
    charged: Option<MemoryReservation>,
}

impl BoundedStream {
    /// Bytes that each row will take once it is expanded or unnested.
    fn bytes(&self, batch: &RecordBatch) -> Vec<u64> {
        let Work::Unnest { lists } = &self.work else { return batch_row_bytes(batch) };
        let mut copies = vec![1_u64; batch.num_rows()];
        for list in lists {
            // The size of a list includes at least 8 bytes for each element, nested lists included.
            let elements = row_bytes(batch.column(*list)).into_iter().map(|bytes| bytes / 8);
            copies.iter_mut().zip(elements).for_each(|(copies, elements)| *copies = (*copies).max(elements));
        }
        let mut rows = vec![0_u64; batch.num_rows()];
        for (_, column) in batch.columns().iter().enumerate().filter(|(at, _)| !lists.contains(at)) {
            rows.iter_mut().zip(row_bytes(column)).for_each(|(sum, bytes)| *sum = sum.saturating_add(bytes));
        }
        rows.into_iter().zip(copies).map(|(bytes, copies)| bytes.saturating_mul(copies)).collect()
    }

    /// The next rows that fit. Returns GL5004 for a single row that does not.
    fn part(&mut self, batch: RecordBatch, rows: Vec<u64>) -> Result<RecordBatch> {
        let (mut count, mut bytes) = (0, 0_u64);
        for row in &rows {
            let with = bytes.saturating_add(*row);
            if count > 0 && with > BATCH_BYTES_MAX {
                break;
            }
            (count, bytes) = (count + 1, with);
        }
        if bytes > BATCH_BYTES_MAX {
            let charged = self.memory.reserve(self.what(), bytes).ok_or_else(|| {
                resources_datafusion_err!(
                    "a row takes {bytes} bytes in {}, but {}",
                    self.what(),
                    self.memory.describe_room()
                )
            })?;
            self.charged = Some(charged);
        }
        let part = batch.slice(0, count);
        if count < batch.num_rows() {
            self.rest = Some((batch.slice(count, batch.num_rows() - count), rows[count..].to_vec()));
        }
        Ok(part)
    }

    fn what(&self) -> &'static str {
        if matches!(self.work, Work::Unnest { .. }) { "`unnest`" } else { "a join" }
    }

    fn conform(&self, batch: RecordBatch) -> Result<RecordBatch> {
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        let columns = batch.columns().iter().zip(self.schema.fields()).map(|(column, field)| {
            if column.data_type() == field.data_type() {
                Ok(Arc::clone(column))
            } else if compact_type(column.data_type()) == field.data_type() {
                compact_column(column)
            } else {
                cast(column, field.data_type())
            }
        });
        let columns = columns.collect::<std::result::Result<_, _>>()?;
        Ok(RecordBatch::try_new_with_options(Arc::clone(&self.schema), columns, &options)?)
    }
}

impl Stream for BoundedStream {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.charged = None;
        let part = match self.rest.take() {
            Some((batch, rows)) => self.part(batch, rows),
            None => match ready!(self.input.poll_next_unpin(context)) {
                Some(Ok(batch)) => match self.work {
                    Work::Cast => return Poll::Ready(Some(self.conform(batch))),
                    Work::Keep => return Poll::Ready(Some(self.memory.hold(batch).map_err(external))),
                    Work::WriteOut if batch_bytes(&batch) <= BATCH_BYTES_MAX => Ok(batch),
                    _ => {
                        let rows = self.bytes(&batch);
                        self.part(batch, rows)
                    }
                },
                other => return Poll::Ready(other),
            },
        };
        let part = part.and_then(|part| self.conform(part));
        if !matches!(self.work, Work::WriteOut) {
            return Poll::Ready(Some(part));
        }
        // An operator above that collects these rows charges them itself.
        self.charged = None;
        Poll::Ready(Some(part.and_then(|part| match part.get_array_memory_size() {
            0..HELD_BYTES_MIN => Ok(part),
            _ => self.memory.hold(part).map_err(external),
        })))
    }
}

impl RecordBatchStream for BoundedStream {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }
}
