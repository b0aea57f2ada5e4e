//! `x = ANY ($1)`: the placeholder is a list of `x`'s type. DataFusion leaves it without a type, so that clients which
//! send values as text would compare `x` with a text.

use std::{collections::BTreeMap, sync::Arc};

use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, expr::Placeholder, utils::merge_schema},
};

use crate::trees::rewriter;

/// Gives these placeholders their types, wherever they are.
pub(crate) fn correct(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut types = BTreeMap::new();
    plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|expr| {
                if let Some((list, element)) = compared(expr)
                    && let Ok(element) = element.get_type(&merge_schema(&node.inputs()))
                {
                    types.entry(list.to_owned()).or_insert(element);
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    if types.is_empty() {
        return Ok(plan);
    }
    let typed = plan.transform_up_with_subqueries(|node| {
        node.map_expressions(rewriter(&mut |expr| {
            expr.transform_up(rewriter(&mut |expr| match expr {
                Expr::Placeholder(Placeholder { id, field: None }) => {
                    let list = types.get(&id).map(|element| {
                        let list = DataType::List(Arc::new(Field::new_list_field(element.clone(), true)));
                        Arc::new(Field::new("", list, true))
                    });
                    Ok(Transformed::yes(Expr::Placeholder(Placeholder { id, field: list })))
                }
                expr => Ok(Transformed::no(expr)),
            }))
        }))
    })?;
    Ok(typed.data)
}

/// The placeholder and the value of a comparison with ANY or ALL of a list, as DataFusion writes it.
fn compared(expr: &Expr) -> Option<(&str, &Expr)> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == "array_has" => match call.args.as_slice() {
            [list, element] => Some((untyped(list)?, element)),
            _ => None,
        },
        Expr::BinaryExpr(BinaryExpr { left, right, .. }) => match (end(left), end(right)) {
            (Some(list), _) => Some((list, right)),
            (_, Some(list)) => Some((list, left)),
            _ => None,
        },
        _ => None,
    }
}

/// The placeholder in `array_min($1)` or `array_max($1)`.
fn end(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::ScalarFunction(call) if ["array_min", "array_max"].contains(&call.name()) => {
            call.args.first().and_then(untyped)
        }
        _ => None,
    }
}

fn untyped(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Placeholder(Placeholder { id, field: None }) => Some(id),
        _ => None,
    }
}
