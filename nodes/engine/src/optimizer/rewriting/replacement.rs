//! Builds the plan that reads a view's stored table in place of a part of a statement.
//!
//! INVARIANT: the new plan has the schema of the part, and no condition of the statement comes below a guard that it was
//! above.

use std::{collections::BTreeSet, sync::Arc};

use datafusion::{
    common::{DFSchemaRef, Result, ScalarValue, TableReference},
    logical_expr::{
        Aggregate, Expr, ExprSchemable, Filter, LogicalPlan, LogicalPlanBuilder, Projection, cast, lit,
        utils::conjunction, when,
    },
};

use super::matching::Compensation;
use crate::{
    analyzer::governed::add_guard,
    catalog::{SourceTable, name_table},
};

pub(super) fn name_storage(table: &SourceTable) -> TableReference {
    let name = name_table(table.source(), table.table());
    TableReference::full(name.source, name.schema, name.table)
}

pub(super) fn build_plan(
    table: &Arc<SourceTable>,
    compensation: Compensation,
    schema: &DFSchemaRef,
) -> Result<LogicalPlan> {
    let projection = list_needed_columns(table, &compensation);
    let Compensation { conditions, grouping, outputs } = compensation;
    let mut plan = LogicalPlanBuilder::scan(name_storage(table), Arc::clone(table) as _, Some(projection))?.build()?;
    let levels: BTreeSet<usize> = conditions.iter().map(|condition| condition.guards).collect();
    for guards in levels.into_iter().rev() {
        let tests = conditions.iter().filter(|condition| condition.guards == guards);
        if let Some(test) = conjunction(tests.map(|condition| condition.test.clone())) {
            plan = LogicalPlan::Filter(Filter::try_new(test, Arc::new(plan))?);
        }
        if guards > 0 {
            plan = add_guard(plan);
        }
    }
    if let Some((keys, calls)) = grouping {
        plan = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), keys, calls)?);
    }
    let mut named = Vec::new();
    for (mut output, (relation, field)) in outputs.into_iter().zip(schema.iter()) {
        if output.get_type(plan.schema())? != *field.data_type() {
            output = cast(output, field.data_type().clone());
        }
        // Each stored column is declared nullable, even that of a count.
        if !field.is_nullable() && output.nullable(plan.schema())? {
            output = when(output.clone().is_not_null(), output)
                .otherwise(lit(ScalarValue::new_default(field.data_type())?))?;
        }
        let metadata = (!field.metadata().is_empty()).then(|| field.metadata().clone().into());
        named.push(output.alias_qualified_with_metadata(relation.cloned(), field.name(), metadata));
    }
    Projection::try_new_with_schema(named, Arc::new(plan), Arc::clone(schema)).map(LogicalPlan::Projection)
}

fn list_needed_columns(table: &SourceTable, compensation: &Compensation) -> Vec<usize> {
    let Compensation { conditions, grouping, outputs } = compensation;
    let tests = conditions.iter().map(|condition| &condition.test);
    let values: Vec<&Expr> = match grouping {
        Some((keys, calls)) => tests.chain(keys).chain(calls).collect(),
        None => tests.chain(outputs).collect(),
    };
    let columns = values.into_iter().flat_map(Expr::column_refs);
    let positions: BTreeSet<usize> = columns.filter_map(|column| table.columns().index_of(&column.name).ok()).collect();
    positions.into_iter().collect()
}
