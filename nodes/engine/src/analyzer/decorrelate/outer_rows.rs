//! Finds the rows of the outer query for which a sub-query is computed. Rows with equal values usually share one result,
//! but each needs its own if the sub-query calls `random()` or the like.

use std::sync::Arc;

use datafusion::{
    common::{Column, Result},
    functions_window::row_number::row_number_udwf,
    logical_expr::{Expr, Join, JoinType, LogicalPlan, Window, expr::WindowFunction},
};

use super::{Unnesting, checks::reads_alike_twice};

/// Returns the part of a plan that has the same values of these columns, below windows and left joins. Otherwise each
/// sub-query of a select list would copy the joins of those before it, with their copies.
pub(super) fn skip_added_columns<'a>(
    mut plan: &'a LogicalPlan,
    columns: &[Column],
    may_skip: impl Fn(&Join) -> bool,
) -> &'a LogicalPlan {
    loop {
        let input = match plan {
            LogicalPlan::Join(join) if join.join_type == JoinType::Left && may_skip(join) => &join.left,
            LogicalPlan::Window(window) => &window.input,
            _ => return plan,
        };
        if !columns.iter().all(|column| input.schema().has_column(column)) {
            return plan;
        }
        plan = input;
    }
}

impl Unnesting {
    /// Numbers the rows of `input` that are equal in `columns`, and adds the number to both. Returns a second plan of
    /// these rows, or `None` if they cannot be read twice. Both plans have the same combinations of values and numbers,
    /// in whatever order they are read.
    pub(super) fn number_equal_rows(
        &mut self,
        columns: &mut Vec<Column>,
        input: &mut LogicalPlan,
    ) -> Result<Option<LogicalPlan>> {
        let keeps_rows = |join: &Join| self.joined_results.iter().any(|known| Arc::ptr_eq(known, join.right.schema()));
        let rows = skip_added_columns(input, columns, keeps_rows).clone();
        if !reads_alike_twice(&rows)? {
            return Ok(None);
        }
        let name = self.name("copy");
        let mut call = WindowFunction::new(row_number_udwf(), Vec::new());
        call.params.partition_by = columns.iter().cloned().map(Expr::Column).collect();
        let number = Expr::from(call).alias(&name);
        let add_number = |plan| Window::try_new(vec![number.clone()], Arc::new(plan)).map(LogicalPlan::Window);
        *input = add_number(std::mem::take(input))?;
        columns.push(Column::from_name(name));
        add_number(rows).map(Some)
    }
}
