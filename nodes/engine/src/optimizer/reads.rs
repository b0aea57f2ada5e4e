//! The columns that an optimised plan reads from each table, before the push-down, for the audit log.

use std::collections::{BTreeMap, BTreeSet};

use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    logical_expr::{LogicalPlan, TableScan},
};
use greylag_ports::{planner::ColumnsRead, system_tables::system_table};
use greylag_protocol::messages::control::TableName;

use crate::catalog::{SourceTable, name_table, system};

/// Each table once, sorted by name. Scans without a table of a source or of the mesh are skipped.
pub(crate) fn of(plan: &LogicalPlan) -> Result<Vec<ColumnsRead>> {
    // Positions and names of columns in the table's schema.
    let mut found: BTreeMap<TableName, BTreeSet<(usize, String)>> = BTreeMap::new();
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some(table) = table_of(scan)
        {
            let schema = scan.source.schema();
            let columns = found.entry(table).or_default();
            let filtered = scan.filters.iter().flat_map(|filter| filter.column_refs());
            let filtered = filtered.filter_map(|column| schema.index_of(column.name()).ok());
            let projected = scan.projection.clone().unwrap_or_else(|| (0..schema.fields().len()).collect());
            columns.extend(projected.into_iter().chain(filtered).map(|at| (at, schema.field(at).name().clone())));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    let reads = found
        .into_iter()
        .map(|(table, columns)| ColumnsRead { table, columns: columns.into_iter().map(|(_, name)| name).collect() });
    Ok(reads.collect())
}

fn table_of(scan: &TableScan) -> Option<TableName> {
    if let Some(table) = SourceTable::of(scan.source.as_ref()) {
        return Some(name_table(table.source(), table.table()));
    }
    system(&scan.table_name).map(|name| system_table(&name))
}
