//! Keeps the work for nested casts linear. DataFusion's operator for a cast asks its operand twice whether it is
//! nullable, so `x / 1.5 / 1.5 / ...`, with casts around each quotient, triples the work with each division. The
//! operator for a function remembers its field, so one that returns its argument is put below every few casts.

use std::collections::BTreeMap;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{Expr, LogicalPlan},
};

use crate::{
    functions::identity::BARRIER,
    limits::with_room,
    trees::{rewrite_keeping_names, rewriter},
};

/// The rule that makes operators for constants.
pub(super) const SIMPLIFIES: &str = "simplify_expressions";
/// Most visits of one node for one question about an expression.
const VISITS_MAX: usize = 32;

/// Visits for the computed columns of a plan, by name.
type Columns = BTreeMap<String, usize>;

/// Adds the function wherever a plan needs it, also if its projections are merged later.
pub(super) fn separate_all_casts(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    with_room(|| separate_below(plan, &mut Columns::new()))
}

/// Adds the plan's columns to `output`.
fn separate_below(plan: LogicalPlan, output: &mut Columns) -> Result<Transformed<LogicalPlan>> {
    let mut columns = Columns::new();
    let plan = plan.map_children(|input| separate_below(input, &mut columns))?;
    let plan = plan.transform_data(|node| node.map_subqueries(separate_all_casts))?;
    let plan = plan.transform_data(|node| separate_over(node, &columns))?;
    if let LogicalPlan::Projection(projection) = &plan.data {
        let input = std::mem::take(&mut columns);
        for (expr, field) in projection.expr.iter().zip(projection.schema.fields()) {
            note_column(&mut columns, field.name(), count_visits(expr, &input, &mut false)?.0);
        }
    }
    columns.iter().for_each(|(name, visits)| note_column(output, name, *visits));
    Ok(plan)
}

fn note_column(columns: &mut Columns, name: &str, visits: usize) {
    if visits > columns.get(name).copied().unwrap_or(1) {
        columns.insert(name.to_owned(), visits);
    }
}

/// Adds the function to the expressions of one plan node that need it.
pub(super) fn separate_casts(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    separate_over(node, &Columns::new())
}

fn separate_over(node: LogicalPlan, columns: &Columns) -> Result<Transformed<LogicalPlan>> {
    let mut is_needed = false;
    node.apply_expressions(|expr| {
        count_visits(expr, columns, &mut is_needed)?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !is_needed {
        return Ok(Transformed::no(node));
    }
    rewrite_keeping_names(node, &mut |expr| {
        expr.transform_up(rewriter(&mut |expr| {
            if !matches!(expr, Expr::Cast(_)) || count_visits(&expr, columns, &mut false)?.0 <= VISITS_MAX {
                return Ok(Transformed::no(expr));
            }
            expr.map_children(rewriter(&mut |operand| Ok(Transformed::yes(BARRIER.call(vec![operand])))))
        }))
    })
}

/// Most visits of one node to find the expression's nullability, and its field.
fn count_visits(expr: &Expr, columns: &Columns, is_exceeded: &mut bool) -> Result<(usize, usize)> {
    let (mut nullable, mut field) = (1_usize, 1_usize);
    expr.apply_children(|operand| {
        let visits = count_visits(operand, columns, is_exceeded)?;
        (nullable, field) = (nullable.max(visits.0), field.max(visits.1));
        Ok(TreeNodeRecursion::Continue)
    })?;
    let visits = match expr {
        Expr::Cast(_) => (nullable.saturating_add(field), field),
        Expr::Column(column) => columns.get(&column.name).map_or((1, 1), |visits| (*visits, *visits)),
        Expr::ScalarFunction(_) => (1, 1),
        _ => (nullable, nullable),
    };
    *is_exceeded |= visits.0 > VISITS_MAX;
    Ok(visits)
}
