//! Types whose length DataFusion drops, and numbers with an exponent: `CAST(x AS VARCHAR(2))` returns two characters
//! here.

use datafusion::sql::sqlparser::ast::{
    CastKind, CharacterLength, DataType, Expr, Ident, TypedString, Value, ValueWithSpan,
};
use greylag_protocol::Result;

use crate::{
    error::unsupported,
    functions::without_exponent,
    sql::ast::{call, literal},
};

/// Most digits of a number that is written out.
const DECIMAL_DIGITS: usize = 36;

pub(crate) fn correct(expr: &mut Expr) -> Result<()> {
    let mut padded = false;
    let length = match expr {
        Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
            padded = matches!(data_type, DataType::Character(_) | DataType::Char(_));
            let length = find_length(data_type);
            if length.is_some() {
                *data_type = DataType::Varchar(None);
            }
            length
        }
        _ => None,
    };
    if let Some(Some(length)) = length {
        let whole = std::mem::replace(expr, literal(Value::Null));
        *expr = call(Ident::new("left"), vec![whole, literal(Value::Number(length.to_string(), false))]);
        if padded {
            // The blanks that pad a `character(n)` are not significant.
            *expr = call(Ident::new("rtrim"), vec![std::mem::replace(expr, literal(Value::Null))]);
        }
    }
    Ok(())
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
        _ => return None,
    };
    Some(match length {
        Some(CharacterLength::IntegerLength { length, unit: _ }) => Some(*length),
        Some(CharacterLength::Max) => None,
        None => plain,
    })
}
