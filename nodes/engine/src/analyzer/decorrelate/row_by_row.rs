//! A LATERAL sub-query that reads no table only computes rows from each outer row. It needs no join: its nodes are put
//! on top of the outer query, which is then read once and keeps its order.
//!
//! ```text
//! FROM t, LATERAL (SELECT unnest(t.list) AS x) e
//! FROM (SELECT t.*, unnest(list) AS x FROM t)
//! ```

use datafusion::{
    common::{DFSchema, Result},
    logical_expr::{Expr, Join, LogicalPlan, LogicalPlanBuilder, utils::conjunction},
};

use super::{Unnesting, check_copies, node_has_subquery, references::read_outer_columns};

pub(super) fn reads_no_table(mut plan: &LogicalPlan) -> Result<bool> {
    loop {
        plan = match plan {
            _ if node_has_subquery(plan)? => return Ok(false),
            LogicalPlan::EmptyRelation(empty) => return Ok(empty.produce_one_row),
            LogicalPlan::Projection(projection) => &projection.input,
            LogicalPlan::Filter(filter) => &filter.input,
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::Unnest(unnest) => &unnest.input,
            LogicalPlan::Subquery(function) => &function.subquery,
            _ => return Ok(false),
        };
    }
}

/// The value of a scalar sub-query that has nothing but a select list, as an expression of the outer query.
pub(super) fn inline_value(plan: &LogicalPlan, outer: &DFSchema) -> Result<Option<Expr>> {
    let LogicalPlan::Projection(projection) = plan else { return Ok(None) };
    let has_one_row = matches!(&*projection.input, LogicalPlan::EmptyRelation(empty) if empty.produce_one_row);
    let [value] = &projection.expr[..] else { return Ok(None) };
    if !has_one_row || node_has_subquery(plan)? {
        return Ok(None);
    }
    read_outer_columns(value.clone().unalias(), outer).map(Some)
}

impl Unnesting {
    /// For an inner join with such a sub-query.
    pub(super) fn extend_rows(&mut self, join: Join, lateral: LogicalPlan) -> Result<LogicalPlan> {
        let own = lateral.schema().fields().len();
        let related = self.carry_all_columns(lateral, &join.left)?;
        let values =
            related.keys().into_iter().chain(related.plan.schema().columns().into_iter().take(own).map(Expr::Column));
        let columns = values
            .zip(join.schema.columns())
            .map(|(value, column)| value.alias_qualified(column.relation, column.name));
        let rows = LogicalPlanBuilder::from(related.plan.clone()).project(columns.collect::<Vec<_>>())?;
        let equal = join.on.into_iter().map(|(left, right)| left.eq(right));
        let extended = match conjunction(equal.chain(join.filter)) {
            Some(condition) => self.node(rows.filter(condition)?.build()?)?,
            None => rows.build()?,
        };
        check_copies(&extended)?;
        Ok(extended)
    }
}
