//! The arguments of a function call, row by row, and helpers that build the result column. A constant is stored once,
//! whatever the number of rows.

use std::sync::Arc;

use arrow::{
    array::{
        Array, ArrayRef, AsArray, Decimal128Array, Float64Array, Int64Array, IntervalMonthDayNanoArray, StringArray,
        StringBuilder,
    },
    datatypes::{
        DataType, Decimal128Type, Decimal256Type, Field, FieldRef, Float64Type, Int64Type, IntervalMonthDayNano,
        IntervalMonthDayNanoType, i256,
    },
    error::ArrowError,
};
use datafusion::{
    common::{Result, config::ConfigOptions, internal_err},
    functions::datetime::to_local_time,
    logical_expr::{ColumnarValue, ScalarFunctionArgs},
};

use super::{calendar::Moment, moment_at, text_at};

/// Time zones in which the stored value of a timestamp is the local time.
pub(super) const UTC: [&str; 4] = ["UTC", "+00:00", "Z", "Etc/UTC"];

/// The arguments of one batch.
pub(crate) struct Arguments {
    values: Vec<Value>,
    config: Arc<ConfigOptions>,
    /// Rows to compute: 1 if all arguments are constants.
    pub(super) rows: usize,
}

struct Value {
    array: ArrayRef,
    constant: bool,
    field: FieldRef,
}

impl Arguments {
    pub(super) fn new(args: ScalarFunctionArgs, constant: bool) -> Result<Self> {
        let rows = if constant { 1 } else { args.number_rows };
        let fields = args.arg_fields.iter().map(Arc::clone);
        let values = args.args.iter().zip(fields).map(|(arg, field)| {
            let arg = local(arg, &args)?;
            let constant = matches!(arg, ColumnarValue::Scalar(_));
            let array = match arg {
                ColumnarValue::Array(array) => array,
                ColumnarValue::Scalar(scalar) => scalar.to_array()?,
            };
            Ok(Value { array, constant, field })
        });
        Ok(Self { values: values.collect::<Result<_>>()?, config: Arc::clone(&args.config_options), rows })
    }

    pub(super) fn config(&self) -> Arc<ConfigOptions> {
        Arc::clone(&self.config)
    }

    pub(super) fn len(&self) -> usize {
        self.values.len()
    }

    pub(super) fn field(&self, arg: usize) -> Option<&Field> {
        self.values.get(arg).map(|value| value.field.as_ref())
    }

    /// An argument as a column; a constant has one row.
    pub(super) fn column(&self, arg: usize) -> Result<&ArrayRef> {
        match self.values.get(arg) {
            Some(value) => Ok(&value.array),
            None => internal_err!("a function has no argument {arg}"),
        }
    }

    /// An argument's column and the index of the row in it. `None` for NULL and for a missing argument.
    pub(super) fn place(&self, arg: usize, row: usize) -> Option<(&ArrayRef, usize)> {
        let value = self.values.get(arg)?;
        let row = if value.constant { 0 } else { row };
        (!value.array.is_null(row) && *value.array.data_type() != DataType::Null).then_some((&value.array, row))
    }

    pub(super) fn text(&self, arg: usize, row: usize) -> Option<&str> {
        let (array, row) = self.place(arg, row)?;
        text_at(array, row)
    }

    pub(super) fn integer(&self, arg: usize, row: usize) -> Option<i64> {
        let (array, row) = self.place(arg, row)?;
        Some(array.as_primitive_opt::<Int64Type>()?.value(row))
    }

    pub(super) fn double(&self, arg: usize, row: usize) -> Option<f64> {
        let (array, row) = self.place(arg, row)?;
        Some(array.as_primitive_opt::<Float64Type>()?.value(row))
    }

    /// The unscaled value of a decimal, and its scale. A wide one is shortened first.
    pub(super) fn decimal(&self, arg: usize, row: usize) -> Option<(i128, i8)> {
        let (array, row) = self.place(arg, row)?;
        if let Some(wide) = array.as_primitive_opt::<Decimal256Type>() {
            return Some(shorten_decimal(wide.value(row), wide.scale()));
        }
        let DataType::Decimal128(_, scale) = array.data_type() else { return None };
        Some((array.as_primitive_opt::<Decimal128Type>()?.value(row), *scale))
    }

    /// A date, a timestamp of any unit, or a time, which counts as one on day 0.
    pub(super) fn moment(&self, arg: usize, row: usize) -> Option<Moment> {
        let (array, row) = self.place(arg, row)?;
        moment_at(array, row)
    }

    pub(super) fn interval(&self, arg: usize, row: usize) -> Option<IntervalMonthDayNano> {
        let (array, row) = self.place(arg, row)?;
        Some(array.as_primitive_opt::<IntervalMonthDayNanoType>()?.value(row))
    }

    /// A column with the result of `value` for each row; `None` is NULL.
    pub(super) fn each<T, A>(&self, value: impl Fn(usize) -> Option<Result<T>>) -> Result<ArrayRef>
    where
        A: Array + FromIterator<Option<T>> + 'static,
    {
        let values = (0..self.rows).map(|row| value(row).transpose());
        Ok(Arc::new(values.collect::<Result<A>>()?))
    }

    pub(super) fn integers(&self, value: impl Fn(usize) -> Option<Result<i64>>) -> Result<ArrayRef> {
        self.each::<i64, Int64Array>(value)
    }

    pub(super) fn doubles(&self, value: impl Fn(usize) -> Option<Result<f64>>) -> Result<ArrayRef> {
        self.each::<f64, Float64Array>(value)
    }

    pub(super) fn intervals(&self, value: impl Fn(usize) -> Option<Result<IntervalMonthDayNano>>) -> Result<ArrayRef> {
        self.each::<IntervalMonthDayNano, IntervalMonthDayNanoArray>(value)
    }

    pub(super) fn decimals(
        &self,
        (precision, scale): (u8, i8),
        value: impl Fn(usize) -> Option<Result<i128>>,
    ) -> Result<ArrayRef> {
        let values: Decimal128Array = (0..self.rows).map(|row| value(row).transpose()).collect::<Result<_>>()?;
        let values = values.with_precision_and_scale(precision, scale)?;
        values.validate_decimal_precision(precision)?;
        Ok(Arc::new(values))
    }

    pub(super) fn texts(&self, value: impl Fn(usize) -> Option<Result<String>>) -> Result<ArrayRef> {
        let mut texts = StringBuilder::with_capacity(self.rows, 0);
        let mut bytes = 0_usize;
        for row in 0..self.rows {
            match value(row).transpose()? {
                None => texts.append_null(),
                Some(text) => {
                    bytes = bytes.saturating_add(text.len());
                    if i32::try_from(bytes).is_err() {
                        return Err(ArrowError::OffsetOverflowError(bytes).into());
                    }
                    texts.append_value(text);
                }
            }
        }
        let texts: StringArray = texts.finish();
        Ok(Arc::new(texts))
    }
}

/// Converts a timestamp to local time in its time zone.
fn local(arg: &ColumnarValue, args: &ScalarFunctionArgs) -> Result<ColumnarValue> {
    let DataType::Timestamp(unit, Some(zone)) = arg.data_type() else { return Ok(arg.clone()) };
    if UTC.contains(&zone.as_ref()) {
        return Ok(arg.clone());
    }
    let field = |data_type| Arc::new(Field::new("time", data_type, true));
    to_local_time().invoke_with_args(ScalarFunctionArgs {
        args: vec![arg.clone()],
        arg_fields: vec![field(arg.data_type())],
        number_rows: args.number_rows,
        return_field: field(DataType::Timestamp(unit, None)),
        config_options: Arc::clone(&args.config_options),
    })
}

/// Drops trailing zeros and decimal places beyond 28 digits, which leaves room to compute, and all digits beyond 38.
fn shorten_decimal(mut digits: i256, mut scale: i8) -> (i128, i8) {
    loop {
        match digits.to_i128() {
            Some(short) if scale <= 0 || short % 10 != 0 && short.unsigned_abs() < 10_u128.pow(28) => {
                return (short, scale);
            }
            _ => (digits, scale) = (digits / i256::from_i128(10), scale.saturating_sub(1)),
        }
    }
}
