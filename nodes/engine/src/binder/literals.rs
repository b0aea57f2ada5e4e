//! Binds literals and casts. A literal in quotes has no type of its own in PostgreSQL, and takes that of its neighbours.

use std::{mem, sync::Arc};

use arrow::datatypes::{DataType, Field, FieldRef, TimeUnit};
use datafusion::{
    common::{DFSchema, Result, ScalarValue, internal_err},
    logical_expr::{Cast, Expr, ExprSchemable, TryCast, cast, lit, type_coercion::binary::comparison_coercion},
    sql::{
        planner::{PlannerContext, SqlToRel},
        sqlparser::ast::{self, ArrayElemTypeDef, CastKind, Interval, Value, ValueWithSpan},
    },
};

use super::{array_literals::read_array, state::Binder};
use crate::{
    analyzer::{
        logical_types::{BITS, PADDED, VARYING},
        semantics::decimal_casts::ANY_SCALE,
    },
    functions::{call::unsupported, read_decimal},
    sql::{ast as syntax, semantics::casts::is_padded},
};

impl Binder<'_> {
    pub(super) fn bind_literal(&mut self, literal: &ValueWithSpan) -> Result<Expr> {
        if let Value::SingleQuotedByteStringLiteral(bits) = &literal.value {
            let field = Arc::new(Field::new(BITS, DataType::Utf8, true));
            return Ok(Expr::Cast(Cast::new_from_field(Box::new(lit(bits)), field)));
        }
        if let Some(text) = syntax::text(&literal.value) {
            return Ok(lit(text));
        }
        if let Value::Number(digits, _) = &literal.value
            && let Ok(number) = digits.parse::<i64>()
        {
            return Ok(lit(number));
        }
        if let Value::Placeholder(_) = literal.value {
            return self.bind_placeholder(literal);
        }
        self.read_constant(ast::Expr::Value(literal.clone()))
    }

    pub(super) fn bind_interval(&mut self, interval: &Interval) -> Result<Expr> {
        self.read_constant(ast::Expr::Interval(interval.clone()))
    }

    /// Has DataFusion read an expression without names.
    pub(super) fn read_constant(&self, constant: ast::Expr) -> Result<Expr> {
        let planner = SqlToRel::new_with_options(self.context, self.context.parser_options());
        planner.sql_to_expr(constant, &DFSchema::empty(), &mut PlannerContext::new())
    }

    pub(super) fn read_type(&self, data_type: &ast::DataType) -> Result<FieldRef> {
        let field = self.plan_type(if is_padded(data_type) { &ast::DataType::Text } else { data_type })?;
        Ok(match name_text_type(data_type) {
            Some(name) => Arc::new(Arc::unwrap_or_clone(field).with_name(name)),
            None => field,
        })
    }

    fn plan_type(&self, data_type: &ast::DataType) -> Result<FieldRef> {
        match self.read_constant(syntax::cast(syntax::literal(Value::Null), data_type.clone()))? {
            Expr::Cast(cast) => Ok(cast.field),
            _ => internal_err!("a cast was not planned as one"),
        }
    }

    pub(super) fn bind_cast(&mut self, value: &ast::Expr, data_type: &ast::DataType, kind: &CastKind) -> Result<Expr> {
        let mut field = self.read_type(data_type)?;
        // Drivers cast the keys of look-ups. Their own types change nothing, and would need a second binding.
        let is_key = field.data_type().is_integer() || *data_type == ast::DataType::Uuid;
        let mut value = if is_key { self.bind_compared(value)? } else { self.bind_expr(value)? };
        let must_succeed = matches!(kind, CastKind::Cast | CastKind::DoubleColon);
        match field.data_type() {
            // A number counts seconds.
            DataType::Timestamp(TimeUnit::Nanosecond, zone) if self.derive_type(&value)? == DataType::Int64 => {
                value = cast(value, DataType::Timestamp(TimeUnit::Second, zone.clone()));
            }
            // Arrow would write the least significant byte first.
            to if find_innermost(to).is_binary() && find_innermost(&self.derive_type(&value)?).is_integer() => {
                return unsupported("a cast of an integer to `bytea`");
            }
            DataType::List(_) => match find_text(&value) {
                Some(text) if text.trim_start().starts_with('[') && text.contains("]=") => {
                    return unsupported("an array with bounds of its own");
                }
                Some(text) if must_succeed => return Ok(read_array(text, &find_vector(field))),
                _ => {
                    if must_succeed && !has_marked_elements(&field) {
                        self.cast_written_elements(&mut value, find_innermost(field.data_type()));
                    }
                    field = match_dimensions(field, &self.derive_type(&value)?);
                }
            },
            DataType::Decimal128(..) if field.name() == ANY_SCALE => {
                if let Some(exact) = find_text(&value).and_then(read_decimal) {
                    return Ok(lit(exact));
                }
            }
            _ => {}
        }
        Ok(match must_succeed {
            true => Expr::Cast(Cast::new_from_field(Box::new(value), field)),
            false => Expr::TryCast(TryCast::new_from_field(Box::new(value), field)),
        })
    }

    /// The type of a value with its marks. DataFusion would give a cast those of its operand.
    fn derive_field(&self, value: &Expr) -> Result<FieldRef> {
        match value {
            Expr::Alias(alias) => self.derive_field(&alias.expr),
            Expr::Cast(cast) => Ok(Arc::clone(&cast.field)),
            other => Ok(other.to_field(&self.get_schema())?.1),
        }
    }

    /// Reads the quoted literals among values of which one is chosen as the type of the others.
    pub(super) fn adopt_literals(&self, values: Vec<&mut Expr>) -> Result<()> {
        self.adopt_if(values, |_| true)
    }

    /// As [`Self::adopt_literals`], for values that are compared. The analyzer reads literals beside the other types.
    pub(super) fn adopt_compared(&self, values: Vec<&mut Expr>) -> Result<()> {
        use DataType::{Binary, Boolean, List};
        self.adopt_if(values, |model| matches!(model, Binary | Boolean | DataType::Interval(_) | List(_)))
    }

    fn adopt_if(&self, values: Vec<&mut Expr>, applies: fn(&DataType) -> bool) -> Result<()> {
        if values.iter().all(|value| find_text(value).is_none()) {
            return Ok(());
        }
        let Some(model) = values.iter().find(|value| !is_untyped(value)) else { return Ok(()) };
        let data_type = self.derive_type(model)?;
        if applies(&data_type) {
            for value in values {
                *value = adopt_type(mem::take(value), &data_type);
            }
        }
        Ok(())
    }

    /// As [`Self::adopt_literals`], for a column of VALUES. There all values also need the same mark, as for `json`.
    pub(super) fn adopt_common_type(&self, values: Vec<&mut Expr>) -> Result<()> {
        let Some(model) = values.iter().find(|value| !is_untyped(value)) else { return Ok(()) };
        let field = self.derive_field(model)?;
        if field.metadata().is_empty() {
            return self.adopt_literals(values);
        }
        for value in values.into_iter().filter(|value| is_untyped(value)) {
            *value = Expr::Cast(Cast::new_from_field(Box::new(mem::take(value)), Arc::clone(&field)));
        }
        Ok(())
    }
}

/// Whether the elements of an array are JSON or the like.
fn has_marked_elements(array: &Field) -> bool {
    matches!(array.data_type(), DataType::List(item) if !item.metadata().is_empty())
}

/// Names the types of text that the analyzer tells apart from `text`. An array has the name of its elements.
fn name_text_type(data_type: &ast::DataType) -> Option<&'static str> {
    match data_type {
        ast::DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => name_text_type(element),
        ast::DataType::Varchar(_) => Some(VARYING),
        other => is_padded(other).then_some(PADDED),
    }
}

/// The type of an array in PostgreSQL says nothing about its dimensions, so a cast keeps those of its value.
fn match_dimensions(field: FieldRef, value: &DataType) -> FieldRef {
    let has_elements = value.is_list() && !find_innermost(value).is_null();
    let field = if has_elements { find_vector(field) } else { field };
    let count_dimensions =
        |outermost: &DataType| std::iter::successors(find_element(outermost), |it| find_element(it)).count();
    let missing = count_dimensions(value).saturating_sub(count_dimensions(field.data_type()));
    let nested = (0..missing).fold(field.data_type().clone(), |element, _| DataType::new_list(element, true));
    Arc::new(Field::clone(&field).with_data_type(nested))
}

/// The innermost dimension of an array.
fn find_vector(array: FieldRef) -> FieldRef {
    match find_element(array.data_type()) {
        Some(inner) if inner.is_list() => find_vector(Arc::new(Field::clone(&array).with_data_type(inner.clone()))),
        _ => array,
    }
}

/// Gives an array of decimals the digits of all numbers in a text.
fn widen_vector(vector: FieldRef, text: &str) -> FieldRef {
    let Some(element) = find_element(vector.data_type()).filter(|element| element.is_decimal()) else { return vector };
    let numbers = text.split(['{', '}', ',', '"']).filter_map(read_decimal);
    let widest = numbers
        .fold(element.clone(), |known, number| comparison_coercion(&known, &number.data_type()).unwrap_or(known));
    Arc::new(Field::new("", DataType::new_list(widest, true), true))
}

/// The type of a list's elements.
pub(super) fn find_element(list: &DataType) -> Option<&DataType> {
    match list {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => Some(item.data_type()),
        _ => None,
    }
}

/// The type of an array's elements in its last dimension, or else the type itself.
pub(super) fn find_innermost(data_type: &DataType) -> &DataType {
    find_element(data_type).map_or(data_type, find_innermost)
}

/// The text of a literal in quotes.
pub(super) fn find_text(expr: &Expr) -> Option<&str> {
    if let Expr::Literal(ScalarValue::Utf8(text), _) = expr { text.as_deref() } else { None }
}

fn is_untyped(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(ScalarValue::Utf8(_) | ScalarValue::Null, _))
}

/// Reads a literal in quotes as a value of this kind of type, with all of its digits. Other expressions stay as they
/// are, and so does a text that is no number beside a number.
pub(super) fn adopt_type(value: Expr, model: &DataType) -> Expr {
    let Some(text) = find_text(&value) else { return value };
    match model {
        DataType::Timestamp(unit, zone) => {
            cast(value, DataType::Timestamp(TimeUnit::Microsecond.max(*unit), zone.clone()))
        }
        DataType::Time32(_) => cast(value, DataType::Time64(TimeUnit::Microsecond)),
        _ if model.is_integer() && text.trim().parse::<i32>().is_ok() => cast(value, DataType::Int32),
        _ if model.is_integer() && text.trim().parse::<i64>().is_ok() => cast(value, DataType::Int64),
        _ if model.is_integer() || model.is_decimal() => read_decimal(text).map_or(value, lit),
        _ if model.is_floating() && text.trim().parse::<f64>().is_ok() => cast(value, model.clone()),
        DataType::List(_) => {
            let vector = find_vector(Arc::new(Field::new("", model.clone(), true)));
            read_array(text, &widen_vector(vector, text))
        }
        DataType::Boolean => cast(value, model.clone()),
        _ if model.is_temporal() || model.is_binary() => cast(value, model.clone()),
        _ => value,
    }
}
