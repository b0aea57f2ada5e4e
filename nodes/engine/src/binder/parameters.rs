//! Binds placeholders. One that is compared takes the type of the other side. An operand of a computation keeps the type
//! of its own value: `count(*) / $1` has a fraction if `$1` is a double.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::Result,
    logical_expr::{Cast, Expr},
    sql::sqlparser::ast::{self, Value, ValueWithSpan},
};
use greylag_protocol::text::json::{is_jsonb, is_marked};

use super::state::Binder;
use crate::sql::ast::strip_brackets;

impl Binder<'_> {
    pub(super) fn bind_placeholder(&mut self, written: &ValueWithSpan) -> Result<Expr> {
        let mut bound = self.bind_open_placeholder(written)?;
        let Expr::Placeholder(placeholder) = &mut bound else { return Ok(bound) };
        self.context.operands.lock().insert(placeholder.id.clone());
        let Some(own) = self.context.own_types.get(&placeholder.id) else { return Ok(bound) };
        if is_marked(own) {
            let json = if is_jsonb(own) { ast::DataType::JSONB } else { ast::DataType::JSON };
            return Ok(Expr::Cast(Cast::new_from_field(Box::new(bound), self.read_type(&json)?)));
        }
        placeholder.field = Some(Arc::clone(own));
        Ok(bound)
    }

    /// Binds a side of a comparison. A placeholder there always takes the expected type where that loses
    /// nothing, so that a source can use its index, and statements can share a plan.
    pub(super) fn bind_compared(&mut self, written: &ast::Expr) -> Result<Expr> {
        match strip_brackets(written) {
            ast::Expr::Value(value) if matches!(value.value, Value::Placeholder(_)) && self.operand_types.is_none() => {
                self.bind_open_placeholder(value)
            }
            other => self.bind_expr(other),
        }
    }

    /// Binds the value of LIMIT or OFFSET. A placeholder there is an integer, also if it keeps another type elsewhere.
    pub(super) fn bind_limit_value(&mut self, written: &ast::Expr) -> Result<Expr> {
        let mut count = self.bind_compared(written)?;
        if let Expr::Placeholder(placeholder) = &mut count
            && self.context.own_types.contains_key(&placeholder.id)
        {
            placeholder.field = Some(Arc::new(Field::new("", DataType::Int64, true)));
        }
        self.type_placeholders(count)
    }

    fn bind_open_placeholder(&mut self, written: &ValueWithSpan) -> Result<Expr> {
        self.has_placeholders = true;
        self.read_constant(ast::Expr::Value(written.clone()))
    }

    /// Gives placeholders the types of the values that they are compared or combined with.
    pub(super) fn type_placeholders(&self, expr: Expr) -> Result<Expr> {
        if self.has_placeholders { Ok(expr.infer_placeholder_types(&self.get_schema())?.0) } else { Ok(expr) }
    }
}
