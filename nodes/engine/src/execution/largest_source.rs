//! Finds the source beside which a plan should run, so that its small result crosses the network and not its large
//! input. The coordinator chooses the node.

use std::collections::BTreeMap;

use datafusion::{
    common::Result,
    logical_expr::{FetchType, Filter, LogicalPlan, Projection, SubqueryAlias},
};
use greylag_protocol::SourceName;

use crate::{
    optimizer::common_tables::nodes::CommonTables,
    pushdown::Cut,
    thresholds::{MOVED_BYTES_MIN, TOP_ROWS_MAX},
};

/// Returns the source from which a plan reads most, or `None` if that is little.
pub(crate) fn largest_source(cut: &Cut) -> Option<SourceName> {
    let mut sources: BTreeMap<&SourceName, usize> = BTreeMap::new();
    for scan in &cut.scans {
        let bytes = sources.entry(&scan.source).or_default();
        *bytes = bytes.saturating_add(scan.count_bytes());
    }
    let largest = sources.into_iter().max_by_key(|(_, bytes)| *bytes);
    largest.filter(|(_, bytes)| *bytes >= MOVED_BYTES_MIN).map(|(source, _)| source.clone())
}

/// Whether a plan ends with groups, or with a small limit.
pub(super) fn returns_little(mut plan: &LogicalPlan) -> Result<bool> {
    plan = CommonTables::find(plan).map_or(plan, |tables| &tables.main);
    loop {
        plan = match plan {
            LogicalPlan::Aggregate(_) => return Ok(true),
            LogicalPlan::Sort(sort) if sort.fetch.is_some_and(|rows| rows <= TOP_ROWS_MAX) => return Ok(true),
            LogicalPlan::Sort(sort) => &sort.input,
            LogicalPlan::Limit(limit) => match limit.get_fetch_type()? {
                FetchType::Literal(Some(..=TOP_ROWS_MAX)) => return Ok(true),
                _ => &limit.input,
            },
            LogicalPlan::Projection(Projection { input, .. })
            | LogicalPlan::Filter(Filter { input, .. })
            | LogicalPlan::SubqueryAlias(SubqueryAlias { input, .. }) => input,
            _ => return Ok(false),
        }
    }
}
