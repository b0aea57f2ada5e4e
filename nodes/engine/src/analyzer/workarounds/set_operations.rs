//! `EXCEPT ALL` and `INTERSECT ALL` count duplicate rows: `{1,1,2} EXCEPT ALL {1}` is `{1,2}`. DataFusion removes or
//! keeps all duplicates (apache/datafusion #12956, #12955). Here duplicates are numbered on both sides, so that each
//! row matches one row of the other side.

use std::sync::Arc;

use datafusion::{
    common::{Column, JoinType, NullEquality, Result, tree_node::Transformed},
    functions_window::row_number::row_number_udwf,
    logical_expr::{
        Expr, Join, LogicalPlan, LogicalPlanBuilder,
        expr::{WindowFunction, WindowFunctionParams},
    },
};

/// The column that numbers duplicate rows.
const COPY: &str = "__copy";

/// Numbers the rows of the join that DataFusion plans for such an operation. No other statement leads to one: an
/// `EXCEPT` without ALL has distinct rows on its left.
pub(crate) fn correct(join: Join) -> Result<Transformed<LogicalPlan>> {
    let counts = matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull
        && !join.on.is_empty()
        && !matches!(join.left.as_ref(), LogicalPlan::Distinct(_));
    if !counts {
        return Ok(Transformed::no(LogicalPlan::Join(join)));
    }
    let columns = join.left.schema().columns();
    let Join { left, right, mut on, filter, join_type, join_constraint, null_equality, null_aware, schema: _ } = join;
    let (left, right) = (numbered(left)?, numbered(right)?);
    on.push((copy_of(&left)?, copy_of(&right)?));
    let (left, right) = (Arc::new(left), Arc::new(right));
    let join = Join::try_new(left, right, on, filter, join_type, join_constraint, null_equality, null_aware)?;
    let plan =
        LogicalPlanBuilder::from(LogicalPlan::Join(join)).project(columns.into_iter().map(Expr::Column))?.build()?;
    Ok(Transformed::yes(plan))
}

/// Adds a number that distinguishes duplicate rows.
fn numbered(plan: Arc<LogicalPlan>) -> Result<LogicalPlan> {
    let mut number = WindowFunction::new(row_number_udwf(), Vec::new());
    number.params = WindowFunctionParams {
        partition_by: plan.schema().columns().into_iter().map(Expr::Column).collect(),
        ..number.params
    };
    let number = Expr::WindowFunction(Box::new(number)).alias(COPY);
    LogicalPlanBuilder::from(Arc::unwrap_or_clone(plan)).window([number])?.build()
}

fn copy_of(plan: &LogicalPlan) -> Result<Expr> {
    let (qualifier, field) = plan.schema().qualified_field_with_unqualified_name(COPY)?;
    Ok(Expr::Column(Column::from((qualifier, field))))
}
