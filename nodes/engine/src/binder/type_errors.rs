//! Words the error for an expression whose types do not fit, with the names that the statement and PostgreSQL use.

use arrow::{compute::can_cast_types, datatypes::DataType};
use datafusion::{
    common::{Result, plan_err},
    logical_expr::{Expr, ExprSchemable, simplify::SimplifyContext},
    optimizer::simplify_expressions::ExprSimplifier,
    sql::sqlparser::ast::{Expr as Sql, Spanned},
};
use greylag_protocol::ErrorCode;

use super::{
    mistakes::{Condition, reject},
    state::Binder,
};
use crate::{
    analyzer::keep_exact,
    error::{external, mesh_error},
    functions::name_type,
    sql::semantics::names::column_name,
};

/// Most types that an error lists.
const TYPES_SHOWN_MAX: usize = 12;

impl Binder<'_> {
    /// Checks an expression whose operands have passed. Their types follow the first `earlier_operands` in the list.
    pub(super) fn diagnose_types(
        &mut self,
        bound: Result<Expr>,
        written: &Sql,
        earlier_operands: usize,
    ) -> Result<Expr> {
        let checked = bound.and_then(|bound| Ok((self.check_types(&bound)?, bound)));
        let types = self.operand_types.get_or_insert_default();
        let operands = types.split_off(earlier_operands.min(types.len()));
        let error = match checked {
            Ok((data_type, bound)) => {
                types.push(if is_integer_literal(&bound) { DataType::Int32 } else { data_type });
                return Ok(bound);
            }
            Err(error) => mesh_error(error),
        };
        if error.is_diagnosed()
            || !matches!(error.code, ErrorCode::InvalidStatement | ErrorCode::Internal | ErrorCode::Execution)
        {
            return Err(external(error));
        }
        let (condition, message) = describe_mismatch(written, operands);
        // Our own functions begin with their names, and say what they need.
        let is_ours = error.message.starts_with('`');
        reject(condition, written.span(), if is_ours { error.message } else { message })
    }

    /// Derives the type of an expression as the analyzer will.
    pub(super) fn check_types(&mut self, expr: &Expr) -> Result<DataType> {
        let schema = self.get_schema();
        let exact = keep_exact(self.copy_expr(expr)?, &schema)?;
        if let Expr::Cast(cast) = &exact
            && !can_cast_types(&cast.expr.get_type(&schema)?, cast.field.data_type())
        {
            return plan_err!("there is no such cast");
        }
        ExprSimplifier::new(SimplifyContext::default()).coerce(exact, &schema)?.get_type(&schema)
    }
}

fn is_integer_literal(expr: &Expr) -> bool {
    expr.as_literal().is_some_and(|value| value.data_type().is_integer() && value.cast_to(&DataType::Int32).is_ok())
}

fn describe_mismatch(written: &Sql, mut operands: Vec<DataType>) -> (Condition, String) {
    if let Sql::Case { operand: None, conditions, .. } = written {
        let is_result = |at: &usize| at % 2 == 1 || *at == 2 * conditions.len();
        operands = (0..operands.len()).filter(is_result).map(|at| operands[at].clone()).collect();
    }
    let types = operands.iter().take(TYPES_SHOWN_MAX).map(name_type).collect::<Vec<_>>().join(", ");
    let operator = match written {
        Sql::BinaryOp { op, .. } | Sql::AnyOp { compare_op: op, .. } | Sql::AllOp { compare_op: op, .. } => {
            op.to_string()
        }
        Sql::UnaryOp { op, .. } => op.to_string(),
        Sql::InList { .. } | Sql::InSubquery { .. } => "IN".to_owned(),
        Sql::Between { .. } => "BETWEEN".to_owned(),
        Sql::Like { .. } => "LIKE".to_owned(),
        Sql::ILike { .. } => "ILIKE".to_owned(),
        Sql::IsDistinctFrom(..) | Sql::IsNotDistinctFrom(..) => "IS DISTINCT FROM".to_owned(),
        Sql::Cast { data_type, .. } => {
            let target = data_type.to_string().to_lowercase();
            return (Condition::CannotCoerce, format!("the type {types} cannot be cast to {target}"));
        }
        Sql::Case { .. } => return (Condition::DatatypeMismatch, format!("CASE cannot match the types ({types})")),
        Sql::CompoundFieldAccess { .. } => {
            return (Condition::DatatypeMismatch, "this value has no such element or field".to_owned());
        }
        call => {
            let name = column_name(call);
            return match name.as_str() {
                "array" | "coalesce" | "greatest" | "least" => {
                    (Condition::DatatypeMismatch, format!("`{name}` cannot match the types ({types})"))
                }
                _ => (Condition::UndefinedFunction, format!("function `{name}` does not take ({types})")),
            };
        }
    };
    (Condition::UndefinedFunction, format!("operator `{operator}` does not take ({types})"))
}
