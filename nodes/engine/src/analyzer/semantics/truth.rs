//! MariaDB's `BOOLEAN` is a `TINYINT(1)` and holds more than two values, so it is read as a number without loss. In a
//! comparison with a boolean it is true unless it is 0, as it is where the binder expects a condition.

use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, ExprSchema, Result, ScalarValue},
    logical_expr::{
        Expr, ExprSchemable, lit,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr},
    },
    sql::sqlparser::ast::BinaryOperator,
};

/// Returns the condition that a number stands for, if it may be a boolean of MySQL: a number of one byte, or a column of
/// the type that `BIT(1)` is read as.
pub(crate) fn convert_flag(number: &Expr, data_type: &DataType) -> Option<Expr> {
    let zero = match data_type {
        DataType::Int8 => lit(0_i8),
        DataType::UInt8 => lit(0_u8),
        DataType::UInt64 if matches!(number, Expr::Column(_)) => lit(0_u64),
        _ => return None,
    };
    Some(number.clone().not_eq(zero))
}

/// Converts such numbers to booleans next to booleans.
#[derive(Debug)]
pub(crate) struct SmallNumbers;

impl ExprPlanner for SmallNumbers {
    fn plan_binary_op(&self, mut expr: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        let is_boolean = |expr: &Expr| match expr {
            Expr::Literal(value, _) => matches!(value, ScalarValue::Boolean(_)),
            Expr::Column(column) => schema.data_type(column).is_ok_and(|found| *found == DataType::Boolean),
            _ => false,
        };
        let other = match expr.op {
            BinaryOperator::Eq | BinaryOperator::NotEq if is_boolean(&expr.right) => &mut expr.left,
            BinaryOperator::Eq | BinaryOperator::NotEq if is_boolean(&expr.left) => &mut expr.right,
            _ => return Ok(PlannerResult::Original(expr)),
        };
        if matches!(other, Expr::Column(_) | Expr::ScalarFunction(_) | Expr::ScalarSubquery(_))
            && let Some(condition) = other.get_type(schema).ok().and_then(|found| convert_flag(other, &found))
        {
            *other = condition;
        }
        Ok(PlannerResult::Original(expr))
    }
}
