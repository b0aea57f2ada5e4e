//! Makes an inner join of a left join whose added NULLs cannot pass the keys of an inner join above it, so that its tables
//! can be put in any order. DataFusion does this only below a filter, and has made a key of such a filter by then.
//!
//! ```text
//! FROM sales LEFT JOIN returns ON .. JOIN reasons ON returns.reason = reasons.id
//! ```

use std::sync::Arc;

use datafusion::{
    common::{Column, JoinType, NullEquality, Result, tree_node::Transformed},
    logical_expr::{Expr, Join, LogicalPlan, Projection},
};

use crate::limits::stop::check;

pub(super) fn simplify_outer_joins(plan: LogicalPlan) -> Result<LogicalPlan> {
    let simplified = plan.transform_down_with_subqueries(|node| {
        let LogicalPlan::Join(mut join) = node else { return Ok(Transformed::no(node)) };
        check()?;
        let mut has_changed = false;
        if join.join_type == JoinType::Inner && join.null_equality == NullEquality::NullEqualsNothing {
            for (left_key, right_key) in &join.on {
                for (side, key) in [(&mut join.left, left_key), (&mut join.right, right_key)] {
                    if let Some(simpler) = key.try_as_col().and_then(|key| reject_nulls(side, key)) {
                        *side = Arc::new(simpler);
                        has_changed = true;
                    }
                }
            }
        }
        Ok(Transformed::new_transformed(LogicalPlan::Join(join), has_changed))
    });
    Ok(simplified?.data)
}

/// Returns a simpler plan that has the same rows wherever a column is not NULL, if there is one.
fn reject_nulls(plan: &LogicalPlan, column: &Column) -> Option<LogicalPlan> {
    match plan {
        LogicalPlan::Projection(projection) => {
            let Expr::Column(selected) = &projection.expr[projection.schema.maybe_index_of_column(column)?] else {
                return None;
            };
            let input = Arc::new(reject_nulls(&projection.input, selected)?);
            let schema = Arc::clone(&projection.schema);
            Projection::try_new_with_schema(projection.expr.clone(), input, schema).ok().map(LogicalPlan::Projection)
        }
        LogicalPlan::Join(join) => {
            let sides = [&join.left, &join.right].map(|side| side.schema().has_column(column));
            let simpler = match (join.join_type, sides) {
                (JoinType::Left, [false, true]) => Join { join_type: JoinType::Inner, ..join.clone() },
                (JoinType::Left | JoinType::Inner, [true, false]) => {
                    Join { left: Arc::new(reject_nulls(&join.left, column)?), ..join.clone() }
                }
                (JoinType::Inner, [false, true]) => {
                    Join { right: Arc::new(reject_nulls(&join.right, column)?), ..join.clone() }
                }
                _ => return None,
            };
            Some(LogicalPlan::Join(simpler))
        }
        _ => None,
    }
}
