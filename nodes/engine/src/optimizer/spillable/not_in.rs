//! Computes `NOT IN` with windows over the rows of both inputs. A NULL among the listed values decides about every row, so
//! the join can neither be sorted nor divided among files.
//!
//! ```text
//! SELECT a FROM t WHERE k NOT IN (SELECT v FROM u)
//!
//! SELECT a FROM (SELECT a, k, NULL AS listed FROM t UNION ALL SELECT NULL, v, true FROM u)
//! QUALIFY listed IS NULL AND (count(listed) OVER () = 0 OR
//!   k IS NOT NULL AND count(listed) OVER (PARTITION BY k) = 0 AND count(listed) FILTER (WHERE k IS NULL) OVER () = 0)
//! ```

use std::sync::Arc;

use datafusion::{
    common::{JoinType, Result, ScalarValue},
    logical_expr::{Expr, Filter, Join, LogicalPlan, Projection, Union, ident, lit, when},
};

use super::windows::{Over, Windows};

const KEY: &str = "__key";
/// This column is true in the rows of the list, and NULL in the others.
const LISTED: &str = "__listed";
/// This column is true only in the rows of the list whose key is NULL.
const LISTED_NULL: &str = "__listed_null";

pub(super) fn rewrite_join(join: &Join) -> Result<Option<LogicalPlan>> {
    let is_not_in = join.null_aware && join.join_type == JoinType::LeftAnti && join.filter.is_none();
    let ([(needle, value)], true) = (&join.on[..], is_not_in) else { return Ok(None) };
    let mut windows = Windows { plan: unite_inputs(join, needle, value)? };
    let whole = Over { keys: &[], order: &[] };
    let listed = windows.count_all(ident(LISTED), whole)?;
    let nulls = windows.count_all(ident(LISTED_NULL), whole)?;
    let matches = windows.count_all(ident(LISTED), Over { keys: &[ident(KEY)], order: &[] })?;
    let is_zero = |count: Expr| count.eq(lit(0_i64));
    let differs_from_all = ident(KEY).is_not_null().and(is_zero(matches)).and(is_zero(nulls));
    let is_kept = ident(LISTED).is_null().and(is_zero(listed).or(differs_from_all));
    let kept = LogicalPlan::Filter(Filter::try_new(is_kept, Arc::new(windows.plan))?);
    let columns = join.schema.iter().enumerate();
    let columns =
        columns.map(|(at, (relation, field))| ident(name_column(at)).alias_qualified(relation.cloned(), field.name()));
    let projection = Projection::try_new_with_schema(columns.collect(), Arc::new(kept), Arc::clone(&join.schema))?;
    Ok(Some(LogicalPlan::Projection(projection)))
}

fn unite_inputs(join: &Join, needle: &Expr, value: &Expr) -> Result<LogicalPlan> {
    let unmarked = lit(ScalarValue::Boolean(None));
    let null_mark = when(value.clone().is_null(), lit(true)).end()?;
    let mut tested = vec![needle.clone().alias(KEY), unmarked.clone().alias(LISTED), unmarked.alias(LISTED_NULL)];
    let mut listed = vec![value.clone().alias(KEY), lit(true).alias(LISTED), null_mark.alias(LISTED_NULL)];
    for (at, (relation, field)) in join.left.schema().iter().enumerate() {
        tested.push(Expr::from((relation, field)).alias(name_column(at)));
        listed.push(lit(ScalarValue::try_new_null(field.data_type())?).alias(name_column(at)));
    }
    let inputs =
        [Projection::try_new(tested, Arc::clone(&join.left))?, Projection::try_new(listed, Arc::clone(&join.right))?];
    Union::try_new(inputs.map(|input| Arc::new(LogicalPlan::Projection(input))).into()).map(LogicalPlan::Union)
}

fn name_column(at: usize) -> String {
    format!("__column{at}")
}
