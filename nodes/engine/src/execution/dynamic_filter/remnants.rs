//! Drops what a grouping or an outer join has made of rows that no join needs. Scans drop only some of these rows, so a
//! group of them may be incomplete, and one of them may have lost its match. The join would drop them too, but an
//! expression before it could fail on values that the statement does not have: `1 / sum(x)` of half a group.
//!
//! INVARIANT: keys that a scan below has used are complete, and so they are used here.

use std::sync::Arc;

use arrow::{array::RecordBatch, compute::filter_record_batch};
use datafusion::{
    common::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateMode},
        joins::HashJoinExec,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::StreamExt;

use super::join_keys::{Wanted, find_matches};
use crate::{display_as_name, operator::take_only_input, operator_methods};

#[derive(Debug)]
pub(super) struct DropRemnantsExec {
    input: Arc<dyn ExecutionPlan>,
    wanted: Wanted,
}

impl DropRemnantsExec {
    /// Returns the operator as it is unless it makes new values of rows that these keys have narrowed.
    pub(super) fn wrap_input(input: Arc<dyn ExecutionPlan>, wanted: Wanted) -> Arc<dyn ExecutionPlan> {
        let groups = input.downcast_ref::<AggregateExec>();
        let finishes_groups = groups.is_some_and(|groups| *groups.mode() != AggregateMode::Partial);
        let adds_nulls = input.downcast_ref::<HashJoinExec>().is_some_and(|join| join.join_type().is_outer());
        if (finishes_groups || adds_nulls) && !wanted.is_empty() { Arc::new(Self { input, wanted }) } else { input }
    }
}

fn drop_remnants(batch: RecordBatch, wanted: &Wanted) -> Result<RecordBatch> {
    let columns = wanted.iter().filter_map(|(position, keys)| Some((*position, keys.get_searched()?)));
    match find_matches(&batch, columns)? {
        Some(matches) => Ok(filter_record_batch(&batch, &matches)?),
        None => Ok(batch),
    }
}

display_as_name!(DropRemnantsExec);

impl ExecutionPlan for DropRemnantsExec {
    operator_methods!(name("DropRemnantsExec"), properties_from(input), input(input), no_expressions);

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: take_only_input(self.name(), children)?, wanted: self.wanted.clone() }))
    }

    /// A plan that runs again collects no keys.
    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::clone(&self.input))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let wanted = self.wanted.clone();
        let batches = self.input.execute(partition, context)?.map(move |batch| drop_remnants(batch?, &wanted));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
