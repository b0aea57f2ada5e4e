//! Encodes and decodes the stages of a plan before any is sent. DataFusion's encoding leaves out what it expects to
//! derive again, such as the order of rows, and an operator that arrives without it can return wrong rows silently.

use std::{fmt, sync::Arc};

use datafusion::{
    common::{Result, not_impl_err},
    execution::TaskContext,
    physical_plan::{
        DisplayFormatType, ExecutionPlan, ExecutionPlanProperties,
        sorts::sort_preserving_merge::SortPreservingMergeExec,
    },
};
use datafusion_distributed::{NetworkBoundaryExt, NetworkCoalesceExec};
use greylag_protocol::{frame::REQUEST_BYTES_MAX, ipc::encode_schema};

use super::codec::{Operator, decode_plan, encode_plan};
use crate::{
    error::external,
    limits::memory::Account,
    portable::{read_json, write_json},
};

/// Leaves room in a frame for the order around a task.
const PLAN_BYTES_MAX: usize = REQUEST_BYTES_MAX / 2;

/// Fails with the reason if workers would not run the stages below `head` as they are planned.
pub(super) fn try_stages(head: &Arc<dyn ExecutionPlan>, context: &TaskContext, account: &Account) -> Result<()> {
    if !head.is_network_boundary() {
        return head.children().into_iter().try_for_each(|input| try_stages(input, context, account));
    }
    let bytes = write_json(&encode_plan(head)?)?;
    if bytes.len() > PLAN_BYTES_MAX {
        return not_impl_err!("its stages take more than {PLAN_BYTES_MAX} bytes");
    }
    let decoded = decode_plan(&read_json::<Vec<Operator>>(&bytes)?, context, account)?;
    let mut open = vec![(head, &decoded)];
    while let Some((planned, decoded)) = open.pop() {
        if !is_same_operator(planned, decoded) || !gets_rows_in_order(planned, decoded)? {
            tracing::debug!(planned = describe(planned), decoded = describe(decoded), "an operator differs");
            return not_impl_err!("{} would differ on a worker", planned.name());
        }
        if planned.is_network_boundary() {
            encode_schema(&planned.schema()).map_err(external)?;
        }
        open.extend(planned.children().into_iter().zip(decoded.children()));
    }
    Ok(())
}

fn describe(node: &Arc<dyn ExecutionPlan>) -> String {
    fmt::from_fn(|f| node.fmt_as(DisplayFormatType::Default, f)).to_string()
}

fn is_same_operator(planned: &Arc<dyn ExecutionPlan>, decoded: &Arc<dyn ExecutionPlan>) -> bool {
    let outline = |node: &Arc<dyn ExecutionPlan>| {
        let columns: Vec<_> =
            node.schema().fields().iter().map(|field| (field.data_type().clone(), field.metadata().clone())).collect();
        (node.name().to_owned(), columns, node.output_partitioning().partition_count(), node.fetch())
    };
    let text = describe(planned);
    // The value of a sub-query has become a literal.
    outline(planned) == outline(decoded) && (text == describe(decoded) || text.contains("scalar_subquery("))
}

/// A decoded boundary knows no order. That suits only a merge of the ordered partitions that it gathers.
fn gets_rows_in_order(planned: &Arc<dyn ExecutionPlan>, decoded: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    if let (Some(boundary), Some(order)) = (planned.as_network_boundary(), planned.output_ordering()) {
        let mixes_tasks = !planned.is::<NetworkCoalesceExec>() && boundary.input_stage().task_count() > 1;
        let is_sent_in_order = match decoded.children()[..] {
            [stage] => stage.equivalence_properties().ordering_satisfy(order.clone())?,
            _ => false,
        };
        return Ok(is_sent_in_order && !mixes_tasks);
    }
    for (input, order) in decoded.children().into_iter().zip(decoded.required_input_ordering()) {
        let is_gathered = decoded.is::<SortPreservingMergeExec>() && input.is::<NetworkCoalesceExec>();
        if let Some(order) = order.filter(|_| !is_gathered)
            && !input.equivalence_properties().ordering_satisfy_requirement(order.into_single())?
        {
            return Ok(false);
        }
    }
    Ok(true)
}
