//! Decimals of more than 38 digits. Arrow multiplies and divides them within 256 bits, which `2 * 3` exceeds at a scale
//! of 38, and its doubles are not the nearest ones. Here intermediate results have any size.

use std::sync::{Arc, LazyLock};

use arrow::{
    array::{ArrayRef, AsArray, Decimal256Array},
    compute::{self, try_binary},
    datatypes::{DECIMAL256_MAX_PRECISION, DataType, Decimal256Type, DecimalType, Float64Type, i256},
    error::ArrowError,
};
use datafusion::{
    common::{DFSchema, Result, internal_err},
    logical_expr::{
        ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, cast,
    },
};
use num_bigint::{BigInt, Sign};

use super::{
    exact::{choose_product_scale, digits},
    quotient::{choose_scale, divide_narrow, divide_rounding, raise_ten},
};
use crate::functions::{numbers::is_wide, quotients::shorten_quotient, unary::Unary};

const PRECISION: u8 = DECIMAL256_MAX_PRECISION;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Operation {
    Multiply,
    Divide,
    Remainder,
    WholeQuotient,
}

/// Takes the operands for the call that replaces this operator or function, if one of them is wide. Otherwise makes
/// sure that DataFusion finds a common type for them.
pub(crate) fn plan_wide_operation(name: &str, mut sides: [&mut Expr; 2], schema: &DFSchema) -> Option<Expr> {
    let types = [sides[0].get_type(schema).ok()?, sides[1].get_type(schema).ok()?];
    if !types.iter().any(is_wide) || !types.iter().all(|side| digits(side).is_some()) {
        return None;
    }
    let operation = match name {
        "*" => Operation::Multiply,
        "/" => Operation::Divide,
        "%" | "mod" => Operation::Remainder,
        "div" => Operation::WholeQuotient,
        _ => {
            widen_decimals(&mut sides, &types);
            return None;
        }
    };
    Some(make_function(operation).call(sides.map(std::mem::take).into()))
}

/// Casts decimals that meet a wide one. DataFusion has no common type for `numeric(76, 0)` and `1.5` otherwise.
pub(super) fn widen_decimals(exprs: &mut [&mut Expr], types: &[DataType]) -> bool {
    let (has_wide, mut changed) = (types.iter().any(is_wide), false);
    for (expr, data_type) in exprs.iter_mut().zip(types) {
        if has_wide && let DataType::Decimal128(precision, scale) = data_type {
            **expr = cast(std::mem::take(*expr), DataType::Decimal256(*precision, *scale));
            changed = true;
        }
    }
    changed
}

pub(crate) fn is_wide_arithmetic(function: &ScalarUDF) -> bool {
    function.inner().is::<WideArithmetic>()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct WideArithmetic {
    operation: Operation,
    signature: Signature,
}

impl WideArithmetic {
    /// The scales of both operands and of the result.
    fn derive_scales(&self, types: &[DataType]) -> Result<[i8; 3]> {
        let scales: Option<Vec<i8>> = types.iter().map(|side| Some(digits(side)?.1)).collect();
        let Some(&[left, right]) = scales.as_deref() else { return internal_err!("`{}` takes decimals", self.name()) };
        let result = match self.operation {
            Operation::Multiply => choose_product_scale(left, right),
            Operation::Divide => choose_scale(left, right),
            Operation::Remainder => left.max(right),
            Operation::WholeQuotient => 0,
        };
        Ok([left, right, result])
    }
}

impl ScalarUDFImpl for WideArithmetic {
    fn name(&self) -> &str {
        match self.operation {
            Operation::Multiply => "wide_multiply",
            Operation::Divide => "wide_divide",
            Operation::Remainder => "wide_mod",
            Operation::WholeQuotient => "wide_div",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        Ok(DataType::Decimal256(PRECISION, self.derive_scales(args)?[2]))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let scales = self.derive_scales(&call.args.iter().map(ColumnarValue::data_type).collect::<Vec<_>>())?;
        let operand = |at: usize| -> Result<Decimal256Array> {
            let values = call.args[at].to_array(call.number_rows)?;
            Ok(compute::cast(&values, &DataType::Decimal256(PRECISION, scales[at]))?.as_primitive().clone())
        };
        let [left, right, result] = scales.map(i32::from);
        let (up, down) = match self.operation {
            Operation::Multiply => (raise_ten(result - left - right), raise_ten(left + right - result)),
            Operation::Remainder => (raise_ten(result - left), raise_ten(result - right)),
            _ => (raise_ten(result + right - left), raise_ten(left - right - result)),
        };
        let is_plain_division = self.operation == Operation::Divide && down == raise_ten(0);
        let factor = if is_plain_division { i128::try_from(&up).ok() } else { None };
        let operate = |left: i256, right: i256| {
            if let Some(quotient) = factor.and_then(|factor| divide_narrow(left.to_i128()?, factor, right.to_i128()?)) {
                return Ok(i256::from_i128(quotient));
            }
            let (left, right) = (unpack(left) * &up, unpack(right));
            pack(&match self.operation {
                Operation::Multiply => divide_rounding(left * right, &down),
                _ if right.sign() == Sign::NoSign => return Err(ArrowError::DivideByZero),
                Operation::Divide => divide_rounding(left, &(right * &down)),
                Operation::Remainder => left % (right * &down),
                Operation::WholeQuotient => left / (right * &down),
            })
        };
        let results: Decimal256Array = try_binary(&operand(0)?, &operand(1)?, |left, right| {
            let value = operate(left, right)?;
            Ok(match self.operation {
                Operation::Divide => shorten_quotient((value, scales[2]), &[(left, scales[0]), (right, scales[1])]),
                _ => value,
            })
        })?;
        Ok(ColumnarValue::Array(Arc::new(results.with_data_type(DataType::Decimal256(PRECISION, scales[2])))))
    }
}

fn unpack(number: i256) -> BigInt {
    BigInt::from_signed_bytes_le(&number.to_le_bytes())
}

fn pack(number: &BigInt) -> Result<i256, ArrowError> {
    let mut bytes = number.to_signed_bytes_le();
    bytes.resize(bytes.len().max(size_of::<i256>()), if number.sign() == Sign::Minus { u8::MAX } else { 0 });
    let packed = bytes.try_into().ok().map(i256::from_le_bytes);
    let fitting = packed.filter(|packed| Decimal256Type::is_valid_decimal_precision(*packed, PRECISION));
    fitting.ok_or_else(|| ArrowError::ArithmeticOverflow("a decimal is out of range".into()))
}

pub(super) static DOUBLE: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
    Unary::function(
        "nearest_double",
        |_| DataType::Float64,
        |decimals: &ArrayRef| {
            let decimals = decimals.as_primitive::<Decimal256Type>();
            let exponent = -i32::from(decimals.scale());
            Ok(Arc::new(decimals.unary_opt::<_, Float64Type>(|digits| format!("{digits}e{exponent}").parse().ok())))
        },
    )
});

fn make_function(operation: Operation) -> ScalarUDF {
    ScalarUDF::new_from_impl(WideArithmetic { operation, signature: Signature::any(2, Volatility::Immutable) })
}

pub(crate) fn list_functions() -> Vec<Arc<ScalarUDF>> {
    let operations = [Operation::Multiply, Operation::Divide, Operation::Remainder, Operation::WholeQuotient];
    operations.into_iter().map(make_function).map(Arc::new).chain([Arc::clone(&DOUBLE)]).collect()
}
