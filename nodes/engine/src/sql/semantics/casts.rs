//! Types whose length DataFusion drops, and numbers with an exponent: `CAST(x AS VARCHAR(2))` returns two characters
//! here.

use datafusion::sql::sqlparser::ast::{
    CastKind, CharacterLength, DataType, Expr, Ident, TypedString, Value, ValueWithSpan,
};
use greylag_protocol::Result;

use crate::{
    error::unsupported,
    functions::without_exponent,
    sql::ast::{call, cast, literal},
    trees::take_expr,
};

/// Most digits of a number that is written out.
const DECIMAL_DIGITS: usize = 36;

/// Cuts the result of a cast to its length. An outer cast then tells the analyzer the type of text.
pub(crate) fn correct(expr: &mut Expr) {
    let (Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. })) = expr else { return };
    let is_padded = is_padded(data_type);
    let Some(length) = find_length(data_type) else { return };
    *data_type = DataType::Varchar(None);
    if let Some(length) = length {
        *expr = call(Ident::new("left"), vec![take_expr(expr), literal(Value::Number(length.to_string(), false))]);
    }
    if is_padded {
        // The blanks that pad a `character(n)` are not significant.
        *expr = cast(call(Ident::new("rtrim"), vec![take_expr(expr)]), make_padded_type());
    } else if length.is_some() {
        *expr = cast(take_expr(expr), DataType::Varchar(None));
    }
}

/// Makes `bpchar`, which is PostgreSQL's `character` without a length.
pub(crate) fn make_padded_type() -> DataType {
    DataType::Custom(vec![Ident::new("bpchar")].into(), Vec::new())
}

pub(crate) fn is_padded(data_type: &DataType) -> bool {
    match data_type {
        DataType::Custom(..) => *data_type == make_padded_type(),
        other => matches!(other, DataType::Character(_) | DataType::Char(_)),
    }
}

/// Writes out a number with an exponent: DataFusion gives `1e15` a negative scale, which Arrow's casts handle wrongly.
/// A number too large for a decimal becomes a double.
pub(crate) fn number(expr: &mut Expr) -> Result<()> {
    let Expr::Value(ValueWithSpan { value: Value::Number(text, _), .. }) = &*expr else { return Ok(()) };
    if !text.contains(['e', 'E']) {
        return Ok(());
    }
    *expr = match without_exponent(text).filter(|plain| plain.len() <= DECIMAL_DIGITS) {
        // A decimal point keeps it from being read as an integer.
        Some(plain) if plain.contains('.') => literal(Value::Number(plain, false)),
        Some(plain) => literal(Value::Number(format!("{plain}."), false)),
        None if text.parse::<f64>().is_ok_and(f64::is_infinite) => {
            return Err(unsupported("a number above the range of `double precision`"));
        }
        None => {
            let text = Box::new(literal(Value::SingleQuotedString(text.clone())));
            let data_type = DataType::DoublePrecision;
            Expr::Cast { kind: CastKind::Cast, expr: text, data_type, array: false, format: None }
        }
    };
    Ok(())
}

/// Length of a text type in characters: one for plain CHAR, unlimited for plain VARCHAR.
pub(super) fn find_length(data_type: &DataType) -> Option<Option<u64>> {
    let (length, plain) = match data_type {
        DataType::Character(length) | DataType::Char(length) => (length, Some(1)),
        DataType::CharacterVarying(length)
        | DataType::CharVarying(length)
        | DataType::Varchar(length)
        | DataType::Nvarchar(length) => (length, None),
        _ if is_padded(data_type) => (&None, None),
        _ => return None,
    };
    Some(match length {
        Some(CharacterLength::IntegerLength { length, unit: _ }) => Some(*length),
        Some(CharacterLength::Max) => None,
        None => plain,
    })
}
