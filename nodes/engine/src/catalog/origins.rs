//! Which sources a plan reads.

use std::collections::BTreeSet;

use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    logical_expr::LogicalPlan,
};
use greylag_protocol::schema::Dialect;

use super::SourceTable;

/// Whether a plan reads files or several sources. Otherwise one database may do all of it, in its own way.
pub(crate) fn is_joined_in_mesh(plan: &LogicalPlan) -> Result<bool> {
    let (mut sources, mut has_files) = (BTreeSet::new(), false);
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some(table) = SourceTable::of(scan.source.as_ref())
        {
            sources.insert(table.source().source.clone());
            has_files |= table.source().dialect == Dialect::DataFusion;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(has_files || sources.len() > 1)
}
