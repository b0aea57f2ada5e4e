//! Pushes down sorts and limits as hints: the source sorts and limits, and the same node also stays in the plan. This
//! happens only where the source's rows are exactly DataFusion's, so that the limit does not cut off rows that a later
//! check would have kept.

use std::{collections::BTreeSet, sync::Arc};

use arrow::datatypes::DataType;
use datafusion::{
    common::Result,
    logical_expr::{Expr, Limit, LogicalPlan, Projection, Sort},
};

use super::{
    capability::Agreement,
    convert::{Operand, operand},
    find_capabilities,
    ir::{OrderKey, Scalar},
    remote_plan::RemotePlan,
};
use crate::thresholds::TOP_ROWS_MAX;

/// The first `rows` in the order of a sort.
pub(super) fn top(remote_plan: &RemotePlan, sort: &Sort, rows: u64) -> Result<Option<RemotePlan>> {
    if !remote_plan.is_exact() || remote_plan.limit.is_some() || rows > TOP_ROWS_MAX as u64 {
        return Ok(None);
    }
    let mut order = Vec::with_capacity(sort.expr.len());
    for key in &sort.expr {
        let expr = remote_plan.to_base(&key.expr)?;
        let Some(Operand::Column(column)) = operand(remote_plan.scope(), &expr) else { return Ok(None) };
        if !find_capabilities(remote_plan.source.dialect).sorts_alike(column.traits) {
            return Ok(None);
        }
        let scalar = column.scalar.clone();
        let forced = column.traits.agreement == Agreement::Forced;
        let scalar = if forced { scalar.bytes() } else { scalar };
        order.push(OrderKey { scalar, descending: !key.asc, nulls_first: key.nulls_first });
    }
    let mut remote_plan = remote_plan.clone();
    remote_plan.order = order;
    remote_plan.limit = Some(rows);
    Ok(Some(remote_plan))
}

/// Returns all rows sorted by key, if the sort is by an integer key of the only table, unique and never NULL. The
/// source has an index for it, nothing has to be sorted here, and an interrupted sub-query can resume after the last
/// key.
pub(super) fn by_key(remote_plan: &RemotePlan, sort: &Sort) -> Result<Option<RemotePlan>> {
    let [key] = &sort.expr[..] else { return Ok(None) };
    let one_table = remote_plan.is_rows() && remote_plan.joins.is_empty() && remote_plan.semi.is_empty();
    if !key.asc || !one_table || !remote_plan.is_exact() {
        return Ok(None);
    }
    let expr = remote_plan.to_base(&key.expr)?;
    let Some(Operand::Column(column)) = operand(remote_plan.scope(), &expr) else { return Ok(None) };
    let integer = matches!(column.field.data_type(), DataType::Int16 | DataType::Int32 | DataType::Int64);
    let Scalar::Column { table, name } = &column.scalar else { return Ok(None) };
    let unique = remote_plan.unique.contains(&BTreeSet::from([(*table, name.clone())]));
    let dialect = remote_plan.source.dialect;
    if !integer || !unique || !find_capabilities(dialect).sorts_alike(column.traits) {
        return Ok(None);
    }
    // The key has no NULLs. This matches the dialect's default, so that no extra sort key is needed.
    let nulls_first = find_capabilities(dialect).sorts_nulls_first();
    let order = OrderKey { scalar: column.scalar.clone(), descending: false, nulls_first };
    let key = column.column.clone();
    let mut remote_plan = remote_plan.clone();
    remote_plan.order = vec![order];
    remote_plan.key = Some(key);
    Ok(Some(remote_plan))
}

/// Returns any `rows` rows.
pub(super) fn first(remote_plan: &RemotePlan, rows: u64) -> Option<RemotePlan> {
    let mut remote_plan = remote_plan.clone();
    (remote_plan.is_exact() && remote_plan.limit.is_none()).then(|| {
        remote_plan.limit = Some(rows);
        remote_plan
    })
}

/// Removes columns from a projection's input that neither the projection nor the sorts and limits directly below it
/// use. DataFusion leaves columns there that only a filter needed, and nothing above a sort or limit is pushed down.
pub(super) fn narrowed(plan: LogicalPlan, exprs: &[Expr]) -> Result<LogicalPlan> {
    if !matches!(plan, LogicalPlan::Sort(_) | LogicalPlan::Limit(_)) {
        return Ok(plan);
    }
    let mut used = BTreeSet::new();
    note_columns(&plan, exprs.iter(), &mut used)?;
    let mut below = &plan;
    loop {
        below = match below {
            LogicalPlan::Sort(sort) => {
                note_columns(&plan, sort.expr.iter().map(|key| &key.expr), &mut used)?;
                &sort.input
            }
            LogicalPlan::Limit(limit) => &limit.input,
            _ => break,
        };
    }
    if used.len() == plan.schema().fields().len() { Ok(plan) } else { with_columns(plan, &used) }
}

fn note_columns<'a>(
    plan: &LogicalPlan,
    exprs: impl Iterator<Item = &'a Expr>,
    used: &mut BTreeSet<usize>,
) -> Result<()> {
    for column in exprs.flat_map(Expr::column_refs) {
        used.insert(plan.schema().index_of_column(column)?);
    }
    Ok(())
}

/// Moves a projection to these columns below the sorts and limits.
fn with_columns(plan: LogicalPlan, used: &BTreeSet<usize>) -> Result<LogicalPlan> {
    let below = |input: Arc<LogicalPlan>| with_columns(Arc::unwrap_or_clone(input), used).map(Arc::new);
    Ok(match plan {
        LogicalPlan::Sort(sort) => LogicalPlan::Sort(Sort { input: below(sort.input)?, ..sort }),
        LogicalPlan::Limit(limit) => LogicalPlan::Limit(Limit { input: below(limit.input)?, ..limit }),
        other => {
            let columns = used.iter().map(|at| Expr::from(other.schema().qualified_field(*at))).collect();
            LogicalPlan::Projection(Projection::try_new(columns, Arc::new(other))?)
        }
    })
}
