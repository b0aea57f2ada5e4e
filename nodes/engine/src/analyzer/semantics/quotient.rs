//! The quotient of two decimals of up to 38 digits, or of one and an integer. It is rounded to at least 16 places, where
//! DataFusion's has four more than the dividend and is truncated. `wide` divides longer decimals.

use std::sync::{Arc, LazyLock};

use arrow::{
    array::{AsArray, Decimal128Array},
    compute::{cast, try_binary},
    datatypes::{DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, DecimalType, Field, FieldRef},
    error::ArrowError,
};
use datafusion::{
    common::{Result, internal_err, utils::take_function_args},
    logical_expr::{
        ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
    },
};
use num_bigint::BigInt;

use crate::functions::sum_avg::QUOTIENT_SCALE;

const PRECISION: u8 = DECIMAL128_MAX_PRECISION;

pub(crate) static QUOTIENT: LazyLock<Arc<ScalarUDF>> =
    LazyLock::new(|| Arc::new(ScalarUDF::new_from_impl(Quotient(Signature::any(2, Volatility::Immutable)))));

#[derive(Debug, PartialEq, Eq, Hash)]
struct Quotient(Signature);

impl ScalarUDFImpl for Quotient {
    fn name(&self) -> &str {
        "decimal_quotient"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        let [dividend, divisor] = take_function_args(self.name(), args)?;
        Ok(DataType::Decimal128(PRECISION, choose_scale(read_scale(dividend)?, read_scale(divisor)?)))
    }

    /// Like the operator, the function is nullable only if an operand is.
    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let is_nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(self.name(), self.return_type(&types)?, is_nullable)))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [dividends, divisors] = take_function_args(self.name(), &call.args)?;
        let dividends = read_decimals(dividends, call.number_rows)?;
        let divisors = read_decimals(divisors, call.number_rows)?;
        let scale = choose_scale(dividends.scale(), divisors.scale());
        let shift = i32::from(scale) + i32::from(divisors.scale()) - i32::from(dividends.scale());
        let factor = u32::try_from(shift).ok().and_then(|shift| 10_i128.checked_pow(shift));
        let quotients: Decimal128Array = try_binary(&dividends, &divisors, |dividend, divisor| {
            match factor.and_then(|factor| divide_narrow(dividend, factor, divisor)) {
                Some(quotient) => check_digits(Some(quotient)),
                None => divide_widely(dividend, shift, divisor),
            }
        })?;
        Ok(ColumnarValue::Array(Arc::new(quotients.with_data_type(DataType::Decimal128(PRECISION, scale)))))
    }
}

pub(super) fn choose_scale(dividend: i8, divisor: i8) -> i8 {
    dividend.max(divisor).max(QUOTIENT_SCALE)
}

fn read_scale(operand: &DataType) -> Result<i8> {
    match operand {
        DataType::Decimal128(_, scale) => Ok(*scale),
        integer if integer.is_integer() => Ok(0),
        other => internal_err!("a quotient of decimals cannot take {other}"),
    }
}

fn read_decimals(operand: &ColumnarValue, rows: usize) -> Result<Decimal128Array> {
    let decimals = match operand.data_type() {
        DataType::Decimal128(..) => operand.to_array(rows)?,
        _ => cast(&operand.to_array(rows)?, &DataType::Decimal128(PRECISION, 0))?,
    };
    Ok(decimals.as_primitive().clone())
}

/// Divides `dividend * factor`, and rounds half away from zero. Returns `None` if that needs more than 128 bits, or if the
/// divisor is zero.
#[inline]
pub(super) fn divide_narrow(dividend: i128, factor: i128, divisor: i128) -> Option<i128> {
    let dividend = dividend.checked_mul(factor)?;
    let half = (divisor / 2).abs();
    dividend.checked_add(if dividend < 0 { -half } else { half })?.checked_div(divisor)
}

/// Divides `dividend * 10^shift` with intermediate results of any size.
#[cold]
fn divide_widely(dividend: i128, shift: i32, divisor: i128) -> Result<i128, ArrowError> {
    if divisor == 0 {
        return Err(ArrowError::DivideByZero);
    }
    let quotient = divide_rounding(dividend * raise_ten(shift), &(divisor * raise_ten(-shift)));
    check_digits(quotient.try_into().ok())
}

/// A negative exponent counts as 0.
pub(super) fn raise_ten(exponent: i32) -> BigInt {
    BigInt::from(10).pow(exponent.max(0).unsigned_abs())
}

/// Rounds half away from zero.
pub(super) fn divide_rounding(dividend: BigInt, divisor: &BigInt) -> BigInt {
    let half = BigInt::from_biguint(dividend.sign(), divisor.magnitude() >> 1_u8);
    (dividend + half) / divisor
}

#[inline]
fn check_digits(quotient: Option<i128>) -> Result<i128, ArrowError> {
    let fitting = quotient.filter(|quotient| Decimal128Type::is_valid_decimal_precision(*quotient, PRECISION));
    fitting.ok_or_else(|| ArrowError::ArithmeticOverflow("a decimal is out of range".into()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn generate_digits() -> impl Strategy<Value = i128> {
        (any::<i128>(), 1..128).prop_map(|(bits, dropped)| bits >> dropped)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20_000))]

        #[test]
        fn both_ways_to_divide_agree(dividend in generate_digits(), divisor in generate_digits(), shift in 0..39_u32) {
            if let Some(quotient) = divide_narrow(dividend, 10_i128.pow(shift), divisor) {
                let expected = divide_widely(dividend, shift.cast_signed(), divisor);
                prop_assert_eq!(check_digits(Some(quotient)).ok(), expected.ok());
            }
        }
    }

    #[test]
    fn ties_are_rounded_away_from_zero() {
        for (dividend, divisor, quotient) in [(5, 2, 3), (-5, 2, -3), (5, -2, -3), (-5, -2, 3), (3, 7, 0), (4, 7, 1)] {
            assert_eq!(divide_narrow(dividend, 1, divisor), Some(quotient), "{dividend} / {divisor}");
        }
    }
}
