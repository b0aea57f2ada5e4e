//! Casts to and from logical types. The SQL planner sees a cast to text, whose field is named after the type.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::{Cast, Expr, TryCast, cast, lit},
    sql::{
        planner::IdentNormalizer,
        sqlparser::ast::{self, ArrayElemTypeDef},
    },
};
use greylag_protocol::{decimal::UNCONSTRAINED, postgres, schema::LOGICAL_TYPE_MARK};

use super::{
    functions::{Operation, find_element},
    meanings::{Meaning, find_text, is_list},
    operands::{Scope, read_untyped},
    texts::describe_type,
};
use crate::{
    catalog::logical_type::{LogicalType, Rules, TypeOperations},
    error::{external, unsupported},
    functions::scalar_function,
};

/// Begins the name of the field of a cast to a logical type.
const PREFIX: &str = "logical ";
/// The name of the field of a cast around an exempt condition.
const EXEMPT: &str = "exempt";

/// The field of a cast to a type that may be a logical one.
pub(crate) fn plan_type(sql_type: &ast::DataType) -> Option<FieldRef> {
    let name = match sql_type {
        ast::DataType::Uuid => "uuid".to_owned(),
        ast::DataType::JSONB => "jsonb".to_owned(),
        ast::DataType::Custom(name, modifiers) if modifiers.is_empty() => {
            IdentNormalizer::default().normalize(name.0.last()?.as_ident()?.clone())
        }
        ast::DataType::Array(ArrayElemTypeDef::SquareBracket(element, None)) => {
            let element = plan_type(element)?;
            let item = Field::clone(&element).with_name(Field::LIST_FIELD_DEFAULT_NAME);
            return Some(Arc::new(Field::new_list(element.name(), item, true)));
        }
        _ => return None,
    };
    let field = Field::new(format!("{PREFIX}{name}"), DataType::Utf8, true);
    Some(Arc::new(postgres::marked(&field, Some(&name)).unwrap_or(field)))
}

/// The field of a cast to the type of a source's column.
pub(crate) fn plan_column_type(column: &Field, logical_type: &LogicalType) -> FieldRef {
    let mut field = column.clone().with_name(format!("{PREFIX}{}", logical_type.name));
    field.metadata_mut().insert(LOGICAL_TYPE_MARK.into(), logical_type.write_mark());
    Arc::new(field)
}

/// Keeps the rule away from a policy's condition, which compares texts as Cedar does.
pub(crate) fn exempt_condition(condition: Expr) -> Expr {
    Expr::Cast(Cast::new_from_field(Box::new(condition), Arc::new(Field::new(EXEMPT, DataType::Boolean, true))))
}

/// Takes the mark of [`exempt_condition`] off, and returns whether there was one.
pub(super) fn unwrap_exempt(expr: &mut Expr) -> bool {
    let Expr::Cast(cast) = expr else { return false };
    let is_exempt = cast.field.name() == EXEMPT;
    if is_exempt {
        *expr = std::mem::take(&mut *cast.expr);
    }
    is_exempt
}

pub(super) fn rewrite_cast(expr: &mut Expr, from: &Meaning, scope: &Scope<'_>) -> Result<Meaning> {
    let read = if matches!(expr, Expr::TryCast(_)) { Operation::TryRead } else { Operation::Read };
    let (Expr::Cast(Cast { expr: value, field }) | Expr::TryCast(TryCast { expr: value, field })) = expr else {
        return Ok(Meaning::Plain);
    };
    let Some(name) = field.name().strip_prefix(PREFIX) else {
        match from.logical_type() {
            // MySQL would return the position of the label.
            Some(of) if of.decays_to_text() && field.data_type().is_numeric() => {
                return Err(of.refuse_operation("a cast to a number"));
            }
            // A number of JSON may have a fraction, which is rounded.
            Some(of) if of.rules == Rules::Jsonb && field.data_type().is_integer() && read == Operation::Read => {
                **value = cast(std::mem::take(value), UNCONSTRAINED);
            }
            Some(of) if field.data_type().is_string() && !is_list(value, &scope.schema) => convert_to_text(of, value),
            _ if holds_bits(from) => convert_bits(value, field.data_type())?,
            _ => {}
        }
        return Ok(match Meaning::of_field(field) {
            Meaning::Plain if lacks_elements(value, field.data_type()) => Meaning::Untyped,
            Meaning::Plain => describe_type(field.name()),
            meaning => meaning,
        });
    };
    let Some(to) = LogicalType::read_mark(field).or_else(|| find_type(name, scope)) else {
        return Err(external(unsupported(format_args!("a cast to the type `{name}`"))));
    };
    Arc::make_mut(field).metadata_mut().remove(LOGICAL_TYPE_MARK);
    match (from, &to.rules) {
        (Meaning::Typed(of), _) if of.name == to.name => return Ok(from.clone()),
        (_, Rules::CaseInsensitive { .. }) => {}
        // It stays a literal, which only the source can read.
        (Meaning::Untyped, Rules::Opaque { .. }) => return Ok(Meaning::Untyped),
        (Meaning::Typed(_), Rules::Network { prints_mask: true }) | (_, Rules::Opaque { .. }) => {
            return Err(to.refuse_operation("a cast from another type"));
        }
        _ if field.data_type().is_list() => read.wrap(&to, expr),
        (Meaning::Untyped, _) if read == Operation::Read => read_untyped(&to, value)?,
        _ => read.wrap(&to, value),
    }
    Ok(Meaning::Typed(to))
}

fn holds_bits(meaning: &Meaning) -> bool {
    match meaning {
        Meaning::Typed(array) => matches!(describe_type(&array.name), Meaning::Bits),
        other => matches!(other, Meaning::Bits),
    }
}

/// Reads a bit string that is cast to an integer as a binary number.
fn convert_bits(bits: &mut Expr, to: &DataType) -> Result<()> {
    if find_element(to).is_some_and(DataType::is_integer) {
        return Err(external(unsupported("a cast of an array of bit strings to integers")));
    }
    if to.is_integer() {
        let width = if *to == DataType::Int64 { 64_i64 } else { 32 };
        *bits = scalar_function("bits_as_integer")?.call(vec![std::mem::take(bits), lit(width)]);
    }
    Ok(())
}

/// Whether NULL or `'{}'` becomes an array of texts, as beside an array of JSON. It then fits arrays of every logical type.
fn lacks_elements(value: &Expr, to: &DataType) -> bool {
    let is_empty = || value.as_literal().is_some_and(ScalarValue::is_null) || find_text(value) == Some("{}");
    find_element(to).is_some_and(DataType::is_string) && is_empty()
}

/// A built-in type, or that of a column in sight: the catalog has none of the sources' scalar types.
fn find_type(name: &str, scope: &Scope<'_>) -> Option<Arc<LogicalType>> {
    let of_column = || {
        let mut types = scope.walk_outward().flat_map(|scope| &scope.meanings).filter_map(Meaning::logical_type);
        types.find(|of| of.name.rsplit('.').next().is_some_and(|own| own.trim_matches('"') == name)).cloned()
    };
    let named = |rules| Arc::new(LogicalType::new(name, rules));
    let citext = || (name == "citext").then(|| named(Rules::CaseInsensitive { only_ascii: false }));
    Rules::find_builtin(name).map(named).or_else(of_column).or_else(citext)
}

/// An `inet` that is cast to text always has its mask. All other values stay as they are printed.
pub(super) fn convert_to_text(of: &LogicalType, value: &mut Expr) {
    if of.name == "inet" {
        Operation::Read.wrap(&Arc::new(LogicalType::new("cidr", Rules::Network { prints_mask: true })), value);
    }
}
