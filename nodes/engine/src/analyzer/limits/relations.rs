//! Checks each item of a FROM as soon as it has been planned. `SELECT struct(x, x) AS x` over itself doubles the type
//! with each level, and the planner compares and prints types before there is a whole plan to measure.

use std::sync::atomic::{AtomicBool, Ordering};

use arrow::datatypes::{DataType, Fields};
use datafusion::{
    common::Result,
    logical_expr::{
        LogicalPlan,
        planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning},
    },
    sql::sqlparser::ast::TableFactor,
};

use crate::{
    error::external,
    limits::{COLUMNS_MAX, stop::check, too_much},
};

/// For one statement.
#[derive(Debug, Default)]
pub(crate) struct CheckRelations {
    /// Set while an item is passed on to DataFusion, which offers it here once more.
    is_passed_on: AtomicBool,
}

impl RelationPlanner for CheckRelations {
    fn plan_relation(&self, item: TableFactor, context: &mut dyn RelationPlannerContext) -> Result<RelationPlanning> {
        if self.is_passed_on.fetch_xor(true, Ordering::Relaxed) {
            return Ok(RelationPlanning::Original(Box::new(item)));
        }
        let plan = context.plan(item)?;
        check()?;
        let table = if let LogicalPlan::SubqueryAlias(alias) = &plan { &alias.input } else { &plan };
        // A table of a source is as wide as it is.
        if !matches!(table, LogicalPlan::TableScan(_)) && is_too_wide(plan.schema().fields()) {
            let what = format_args!("{COLUMNS_MAX} columns in a sub-query, counting the fields of structs,");
            return Err(external(too_much(what)));
        }
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, None))))
    }
}

fn is_too_wide(columns: &Fields) -> bool {
    let mut open: Vec<_> = columns.iter().collect();
    for _ in 0..=COLUMNS_MAX {
        match open.pop().map(|field| field.data_type()) {
            None => return false,
            Some(DataType::Struct(fields)) => open.extend(fields),
            Some(DataType::List(item) | DataType::LargeList(item)) => open.push(item),
            Some(DataType::FixedSizeList(item, _) | DataType::Map(item, _)) => open.push(item),
            Some(_) => {}
        }
    }
    true
}
