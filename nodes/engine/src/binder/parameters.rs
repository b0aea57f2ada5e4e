//! Binds placeholders. One that is compared takes the type of the other side. An operand of a computation keeps the type
//! of its own value: `count(*) / $1` has a fraction if `$1` is a double.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::{
    common::{
        Result, ScalarValue,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Cast, Expr, lit},
    sql::sqlparser::ast::{self, Value, ValueWithSpan},
};
use greylag_protocol::decimal::UNCONSTRAINED;

use super::state::Binder;
use crate::{
    analyzer::{
        declared_types::find_text_type,
        parameters::{Operand, read_number},
    },
    sql::ast::strip_brackets,
    trees::rewriter,
};

impl Binder<'_> {
    pub(super) fn bind_placeholder(&mut self, written: &ValueWithSpan) -> Result<Expr> {
        let mut bound = self.bind_open_placeholder(written)?;
        let Expr::Placeholder(placeholder) = &mut bound else { return Ok(bound) };
        self.context.operands.lock().entry(placeholder.id.clone()).or_insert(Operand::Elsewhere);
        let Some(own) = self.context.own_types.get(&placeholder.id) else { return Ok(bound) };
        if let Some(text_type) = find_text_type(own) {
            return Ok(Expr::Cast(Cast::new_from_field(Box::new(bound), self.read_type(&text_type)?)));
        }
        placeholder.field = Some(Arc::clone(own));
        Ok(bound)
    }

    /// Binds a side of a comparison. A placeholder there always takes the expected type where that loses
    /// nothing, so that a source can use its index, and statements can share a plan.
    pub(super) fn bind_compared(&mut self, written: &ast::Expr) -> Result<Expr> {
        match strip_brackets(written) {
            ast::Expr::Value(value) if is_placeholder(written) && self.operand_types.is_none() => {
                self.bind_open_placeholder(value)
            }
            other => self.bind_expr(other),
        }
    }

    /// Notes the placeholder of `array || $1`, whose value decides whether it is an element or an array.
    pub(super) fn note_joined_array(&self, sides: &[Expr; 2]) {
        if let [array, Expr::Placeholder(placeholder)] | [Expr::Placeholder(placeholder), array] = sides
            && placeholder.field.is_none()
            && let Ok(DataType::List(element)) = self.derive_type(array)
        {
            let array = make_array_field(element.data_type());
            self.context.operands.lock().insert(placeholder.id.clone(), Operand::JoinedWithArray(array));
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

    /// Puts their values in place of placeholders, where a plan can hold only a constant. Without a value, the statement
    /// is only described, and `'1'` stands in.
    pub(super) fn insert_values(&self, expr: Expr, expected: &DataType) -> Result<Expr> {
        let inserted = expr.transform_up(rewriter(&mut |expr| {
            let Expr::Placeholder(placeholder) = expr else { return Ok(Transformed::no(expr)) };
            let position = read_number(&placeholder.id).and_then(|number| number.checked_sub(1));
            let value = match position.and_then(|at| self.context.values?.columns().get(at)) {
                Some(column) if column.len() == 1 => ScalarValue::try_from_array(column, 0)?,
                _ => ScalarValue::from("1"),
            };
            self.context.constants.lock().insert(placeholder.id, expected.clone());
            Ok(Transformed::yes(lit(value)))
        }))?;
        Ok(inserted.data)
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

pub(super) fn is_placeholder(written: &ast::Expr) -> bool {
    matches!(strip_brackets(written), ast::Expr::Value(value) if matches!(value.value, Value::Placeholder(_)))
}

/// Makes the field of a placeholder for an array of such elements. Its decimals may have any digits.
pub(super) fn make_array_field(element: &DataType) -> FieldRef {
    let element = if element.is_decimal() { UNCONSTRAINED } else { element.clone() };
    Arc::new(Field::new("", DataType::new_list(element, true), true))
}
