//! Finds out whether the rows of a view would be others in another time zone.

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchema,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::{Expr, ExprSchemable, LogicalPlan, utils::merge_schema},
};

/// Returns whether a plan does more with an instant than to pass it on, compare it, or find its extremes.
pub(super) fn may_depend_on_zone(plan: &LogicalPlan) -> bool {
    let mut depends = false;
    let visiting = plan.apply_with_subqueries(|node| {
        let schema = merge_schema(&node.inputs());
        depends |= node.expressions().iter().any(|value| computes_with_instant(value, &schema));
        Ok(TreeNodeRecursion::Continue)
    });
    depends || visiting.is_err()
}

fn computes_with_instant(value: &Expr, schema: &DFSchema) -> bool {
    let is_instant = |part: &Expr| Ok(part.get_type(schema).map_or(true, |of| has_instant(&of)));
    let computes = |part: &Expr| match part {
        Expr::Alias(_) | Expr::Column(_) | Expr::Literal(..) | Expr::IsNull(_) | Expr::IsNotNull(_) => Ok(false),
        Expr::BinaryExpr(binary) if binary.op.is_logic_operator() || binary.op.negate().is_some() => Ok(false),
        Expr::AggregateFunction(call) if matches!(call.func.name(), "count" | "max" | "min") => Ok(false),
        other => other.exists(is_instant),
    };
    value.exists(computes).unwrap_or(true)
}

fn has_instant(data_type: &DataType) -> bool {
    match data_type {
        DataType::Timestamp(_, zone) => zone.is_some(),
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::FixedSizeList(item, _)
        | DataType::Map(item, _) => has_instant(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|field| has_instant(field.data_type())),
        _ => false,
    }
}
