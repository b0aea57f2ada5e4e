//! Casts to arrays. DataFusion drops the length or precision of their elements, and reads the elements by Arrow's rules.
//!
//! ```text
//! ARRAY['today', x]::timestamp(0)[]
//! ARRAY['today'::timestamp(0), x::timestamp(0)]::timestamp(6)[]
//! ```

use datafusion::sql::sqlparser::ast::{Array, ArrayElemTypeDef, CastKind, DataType, Expr, Ident, Value};
use greylag_protocol::{Result, text::list::elements};

use super::{casts::find_length, times::SECOND_DIGITS};
use crate::{
    error::unsupported,
    sql::ast::{call, cast, literal, make_number, make_text, text},
    trees::take_expr,
};

/// Casts each element of an array that is written out. Call before the operand is visited.
pub(crate) fn cast_elements(expr: &mut Expr) -> Result<()> {
    use DataType::{Bytea, Date, DoublePrecision, Float4, Float8, Interval, Real, Time, Timestamp};
    let Expr::Cast { expr: array, data_type, kind: CastKind::Cast | CastKind::DoubleColon, .. } = expr else {
        return Ok(());
    };
    let Some(element) = find_element(data_type) else { return Ok(()) };
    match element {
        Bytea | Date | Interval { .. } | Time(..) | Timestamp(..) => write_out(array),
        DoublePrecision | Float4 | Float8 | Real => {}
        _ => return Ok(()),
    }
    let rounds = matches!(element, Time(Some(..SECOND_DIGITS), _) | Timestamp(Some(..SECOND_DIGITS), _));
    if matches!(**array, Expr::Array(_)) {
        cast_within(array, element, rounds);
    } else if rounds {
        return Err(unsupported(format_args!("a cast of a computed array to `{element}[]`")));
    }
    if let Timestamp(digits @ (None | Some(..SECOND_DIGITS)), _) = element {
        *digits = Some(SECOND_DIGITS);
    }
    Ok(())
}

/// Turns an array of one dimension in quotes into `ARRAY[..]`.
fn write_out(array: &mut Expr) {
    let Expr::Value(written) = &*array else { return };
    let Some(items) = text(&written.value).and_then(|written| elements(written).ok()) else { return };
    let elem =
        items.into_iter().map(|item| item.map_or_else(|| literal(Value::Null), |item| make_text(&item))).collect();
    *array = Expr::Array(Array { elem, named: true });
}

/// An element that is computed may be an array itself, so it is cast only if it has to be rounded.
fn cast_within(value: &mut Expr, element: &DataType, rounds: bool) {
    match value {
        Expr::Array(array) => array.elem.iter_mut().for_each(|item| cast_within(item, element, rounds)),
        _ if rounds || matches!(value, Expr::Value(_)) => *value = cast(take_expr(value), element.clone()),
        _ => {}
    }
}

/// Cuts the elements of a cast to `varchar(n)[]`. Call after the operand is visited.
pub(crate) fn cut_elements(expr: &mut Expr) {
    let Expr::Cast { data_type, .. } = expr else { return };
    let Some(element) = find_element(data_type) else { return };
    let Some(length) = find_length(element) else { return };
    *element = DataType::Varchar(None);
    if let Some(length) = length.and_then(|length| i64::try_from(length).ok()) {
        *expr = call(Ident::new("cut_elements"), vec![take_expr(expr), make_number(length)]);
    }
}

fn find_element(array: &mut DataType) -> Option<&mut DataType> {
    let DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) = array else { return None };
    if matches!(**element, DataType::Array(_)) { find_element(element) } else { Some(element) }
}
