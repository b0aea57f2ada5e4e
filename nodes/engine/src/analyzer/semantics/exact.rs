//! Decimal arithmetic with PostgreSQL's precision where users notice it. Intermediate results that exceed 38 digits are
//! computed with 76, and a division is left to `quotient`.

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType};
use datafusion::{
    common::{DFSchema, tree_node::Transformed},
    logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, cast},
    scalar::ScalarValue,
};

use super::quotient::QUOTIENT;
use crate::functions::readable;

/// Fractional digits up to which a product is always exact; above, it is rounded to [`PRODUCT_SCALE`].
const PRODUCT_SCALE_EXACT: i8 = 30;
const PRODUCT_SCALE: i8 = 20;

/// Integer digits and fractional digits.
pub(super) fn digits(data_type: &DataType) -> Option<(i16, i8)> {
    Some(match data_type {
        DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) => {
            (i16::from(*precision) - i16::from(*scale), *scale)
        }
        DataType::Int8 | DataType::UInt8 => (3, 0),
        DataType::Int16 | DataType::UInt16 => (5, 0),
        DataType::Int32 | DataType::UInt32 => (10, 0),
        DataType::Int64 => (19, 0),
        DataType::UInt64 => (20, 0),
        _ => return None,
    })
}

pub(super) fn choose_product_scale(left: i8, right: i8) -> i8 {
    left.checked_add(right).filter(|exact| *exact <= PRODUCT_SCALE_EXACT).unwrap_or(left.max(right).max(PRODUCT_SCALE))
}

fn wide(expr: Expr, scale: i8) -> Expr {
    cast(expr, DataType::Decimal256(DECIMAL256_MAX_PRECISION, scale))
}

/// Casts both sides of a comparison to 76 digits if 38 cannot hold both.
pub(super) fn comparable(sides: &mut [&mut Expr; 2], schema: &DFSchema) -> bool {
    let types = [&sides[0], &sides[1]].map(|side| side.get_type(schema).ok());
    let [Some(left), Some(right)] = types else { return false };
    let (Some(before), Some(after)) = (digits(&left), digits(&right)) else { return false };
    let needed = before.0.max(after.0) + i16::from(before.1.max(after.1));
    if !(left.is_decimal() || right.is_decimal()) || needed <= i16::from(DECIMAL128_MAX_PRECISION) {
        return false;
    }
    let scale = before.1.max(after.1);
    for side in sides {
        **side = wide(std::mem::take(*side), scale);
    }
    true
}

/// The type of the number in a text, if it has digits that the decimal beside it cannot hold.
pub(crate) fn choose_number_type(text: &str, beside: &DataType) -> Option<DataType> {
    let (whole_max, scale_max) = digits(beside).filter(|_| beside.is_decimal())?;
    let plain = readable(text, beside).unwrap_or_else(|| text.trim().to_owned());
    let number = plain.strip_prefix(['-', '+']).unwrap_or(&plain);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let whole = i8::try_from(whole.trim_start_matches('0').len()).ok()?;
    let scale = i8::try_from(fraction.trim_end_matches('0').len()).ok()?;
    let precision = whole.unsigned_abs() + scale.unsigned_abs();
    if i16::from(whole) <= whole_max && scale <= scale_max || precision > DECIMAL256_MAX_PRECISION {
        return None;
    }
    let make_type = if precision > DECIMAL128_MAX_PRECISION { DataType::Decimal256 } else { DataType::Decimal128 };
    Some(make_type(precision.max(1), scale))
}

/// Makes numbers of the text literals that DataFusion would round to the decimal beside them.
pub(super) fn keep_quoted_digits(values: &mut [&mut Expr], schema: &DFSchema) -> bool {
    if !values.iter().any(|value| matches!(value, Expr::Literal(ScalarValue::Utf8(Some(_)), _))) {
        return false;
    }
    let beside = values.iter().find_map(|value| value.get_type(schema).ok().filter(DataType::is_decimal));
    let Some(beside) = beside else { return false };
    let mut changed = false;
    for value in values {
        if let Expr::Literal(ScalarValue::Utf8(Some(text)), _) = &**value
            && let Some(to) = choose_number_type(text, &beside)
            && let Ok(number) = ScalarValue::from(readable(text, &to).as_deref().unwrap_or(text.trim())).cast_to(&to)
        {
            **value = Expr::Literal(number, None);
            changed = true;
        }
    }
    changed
}

/// Corrects a quotient or product with a decimal operand.
pub(super) fn arithmetic(binary: BinaryExpr, schema: &DFSchema) -> Transformed<Expr> {
    let scales = binary.left.get_type(schema).ok().zip(binary.right.get_type(schema).ok()).and_then(|(left, right)| {
        let decimal = matches!(left, DataType::Decimal128(..)) || matches!(right, DataType::Decimal128(..));
        decimal.then_some((digits(&left)?.1, digits(&right)?.1))
    });
    let Some((left, right)) = scales else { return Transformed::no(Expr::BinaryExpr(binary)) };
    match binary.op {
        Operator::Divide => Transformed::yes(QUOTIENT.call(vec![*binary.left, *binary.right])),
        Operator::Multiply if left + right > PRODUCT_SCALE_EXACT => {
            let exact = wide(*binary.left, left) * wide(*binary.right, right);
            let rounded = DataType::Decimal128(DECIMAL128_MAX_PRECISION, choose_product_scale(left, right));
            Transformed::yes(cast(exact, rounded))
        }
        _ => Transformed::no(Expr::BinaryExpr(binary)),
    }
}

/// A product of decimals that keeps its type. DataFusion replaces `price * 0.0` with the factor `0.0`, whose scale
/// differs from the product's, and then finds no row with `price * 0.0 IN (0.00)`.
pub(super) fn product(binary: BinaryExpr, schema: &DFSchema) -> Transformed<Expr> {
    // Both factors are decimals by now. The type of a long chain is computed only where it matters.
    let is_decimal = |side: &Expr| side.get_type(schema).is_ok_and(|data_type| data_type.is_decimal());
    let may_vanish = binary.op == Operator::Multiply
        && [&binary.left, &binary.right].into_iter().any(|side| may_be_zero(side) && is_decimal(side));
    let product = Expr::BinaryExpr(binary);
    match may_vanish.then(|| product.get_type(schema)) {
        Some(Ok(data_type)) => Transformed::yes(cast(product, data_type)),
        _ => Transformed::no(product),
    }
}

/// Whether a factor is zero or may be simplified to zero.
fn may_be_zero(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(value, _) => ScalarValue::new_zero(&value.data_type()).is_ok_and(|zero| zero == *value),
        Expr::Cast(cast) => may_be_zero(&cast.expr),
        expr => matches!(expr, Expr::ScalarFunction(_) | Expr::Case(_)),
    }
}
