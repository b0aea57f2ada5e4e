//! Applies policy decisions to the plan: a governed table is planned as a view over itself, with the row filter
//! directly above the scan, the masks above that, and without the hidden columns.
//!
//! This module makes no decisions and knows no policies: it receives obligations (`protocol::obligation`). `condition`
//! turns a row filter into an expression, `mask` a mask, and `guard` keeps conditions that could fail away from hidden
//! rows. `lineage` finds the columns of a view that masks have changed.
//!
//! INVARIANT: no part of the statement is evaluated for a row that does not pass, or sees the original of a masked
//! value.

mod condition;
mod guard;
mod lineage;
mod mask;

use std::{borrow::Cow, fmt, sync::Arc, time::Instant};

use arrow::datatypes::SchemaRef;
use datafusion::{
    common::{Column, DFSchema, Result, TableReference},
    logical_expr::{
        Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, TableSource, conditional_expressions::CaseBuilder,
        expr_fn::when,
    },
    scalar::ScalarValue,
};
use greylag_protocol::{
    ErrorCode, MeshError,
    messages::control::TableName,
    obligation::{ColumnMask, Mask, TableObligation},
    step::{Step, StepTimes},
};
pub(crate) use guard::{GuardExec, GuardPlanner, add_guard, find_guarded, lower, passable, seal};
pub(crate) use lineage::MaskedColumns;
pub(crate) use mask::{MaskFunction, is_ours, list_functions};

use self::{condition::Row, guard::GuardNode};
use super::logical_types::exempt_condition;
use crate::{columns::project, error::external};

/// A table as visible to a statement.
pub(crate) struct GovernedTable {
    schema: SchemaRef,
    plan: LogicalPlan,
}

impl GovernedTable {
    /// The rows of a plan as a table, with nothing kept back yet.
    pub(crate) fn of_plan(plan: LogicalPlan) -> Self {
        Self { schema: Arc::new(plan.schema().as_arrow().clone()), plan }
    }

    /// Returns GL2005 if the obligation names columns that the table does not have: the decision was then made for
    /// another table.
    pub(crate) fn new(
        name: &TableName,
        table: Arc<dyn TableSource>,
        obligation: &TableObligation,
        salt: &Arc<[u8]>,
        times: &mut StepTimes,
    ) -> Result<Self> {
        let began = Instant::now();
        let schema = table.schema();
        let reference = TableReference::full(&*name.source, &*name.schema, &*name.table);
        let row = Row::of(&reference, &schema);
        let mut builder = LogicalPlanBuilder::scan(reference.clone(), Arc::clone(&table), None)?;
        if let Some(filter) = &obligation.filter {
            builder = builder.filter(exempt_condition(condition::expr(filter, &row).map_err(external)?))?;
            builder = LogicalPlanBuilder::from(GuardNode::over(builder.build()?));
        }
        times.add(Step::RowFilters, began.elapsed().as_micros() as u64);
        let began = Instant::now();
        let named = obligation.masks.iter().map(|mask| &mask.column);
        for column in named.chain(obligation.hidden.iter().map(|hidden| &hidden.column)) {
            schema.field_with_name(column).map_err(|_| external(decided_otherwise(column)))?;
        }
        let hidden = |column: &str| obligation.hidden.iter().any(|hidden| hidden.column == column);
        let mut columns = Vec::with_capacity(schema.fields().len());
        for field in schema.fields().iter().filter(|field| !hidden(field.name())) {
            let column = Column::new(Some(reference.clone()), field.name());
            let mask = obligation.masks.iter().find(|mask| mask.column == *field.name());
            columns.push(match mask {
                Some(mask) => masked(column, mask, &row, builder.schema(), salt)?.alias(field.name()),
                None => Expr::Column(column),
            });
        }
        let plan = project(builder.build()?, columns)?;
        times.add(Step::Masks, began.elapsed().as_micros() as u64);
        Ok(Self::of_plan(plan))
    }
}

impl fmt::Debug for GovernedTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GovernedTable").field("schema", &self.schema).finish_non_exhaustive()
    }
}

impl TableSource for GovernedTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn get_logical_plan(&self) -> Option<Cow<'_, LogicalPlan>> {
        Some(Cow::Borrowed(&self.plan))
    }
}

/// The mask of the first rule that applies to a row, otherwise the value itself.
fn masked(column: Column, mask: &ColumnMask, row: &Row<'_>, schema: &DFSchema, salt: &Arc<[u8]>) -> Result<Expr> {
    let value = Expr::Column(column);
    let data_type = value.get_type(schema)?;
    let shown = |mask: &Mask| -> Result<Expr> {
        match mask {
            Mask::Null => Ok(Expr::Literal(ScalarValue::try_from(&data_type)?, None)),
            other => Ok(MaskFunction::call(other.clone(), salt, &data_type, value.clone())),
        }
    };
    let mut case: Option<CaseBuilder> = None;
    for rule in &mask.rules {
        let shown = shown(&rule.mask)?;
        let Some(filter) = &rule.when else {
            return match case {
                Some(mut case) => case.otherwise(shown),
                None => Ok(shown),
            };
        };
        let holds = exempt_condition(condition::expr(filter, row).map_err(external)?);
        case = Some(match case {
            Some(mut case) => case.when(holds, shown),
            None => when(holds, shown),
        });
    }
    match case {
        Some(mut case) => case.otherwise(value),
        None => Ok(value),
    }
}

fn decided_otherwise(column: &str) -> MeshError {
    let message = format!("the policy decision refers to a column `{column}` that the table no longer has");
    MeshError::new(ErrorCode::NoDecision, message)
}
