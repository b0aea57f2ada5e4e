//! DataFusion functions whose results differ from PostgreSQL's. Each keeps its name, signature and types; only its
//! implementation is replaced.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Int64Array, StringArray},
    buffer::NullBuffer,
    compute::{cast, kernels::cmp::eq, nullif},
    datatypes::{DataType, FieldRef, Float32Type, Float64Type, Int64Type},
};
use datafusion::{
    common::{Result, ScalarValue},
    functions::{core, math},
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
        interval_arithmetic::Interval,
        sort_properties::{ExprProperties, SortProperties},
    },
};

use super::{
    arguments::{Arguments, UTC},
    call::{failed, out_of_range, unsupported},
    dates, template, text_at,
    ticks::Ticks,
    units::{Unit, unit},
};
use crate::floats::round_to_even;

type Call = fn(&ScalarUDF, ScalarFunctionArgs) -> Result<ColumnarValue>;

/// Characters per line of Base64.
const LINE: usize = 76;

/// Names of functions, and their replacements.
const CALLS: [(&str, Call); 26] = [
    ("acos", defined),
    ("acosh", defined),
    ("array_length", counted_elements),
    ("asin", defined),
    ("atanh", not_nan),
    ("chr", character),
    ("cos", defined),
    ("cot", not_nan),
    ("date_trunc", truncated),
    ("degrees", defined),
    ("encode", encoded),
    ("exp", defined),
    ("get_field", take_field),
    ("ln", defined),
    ("log", logarithm),
    ("log10", defined),
    ("log2", defined),
    ("lpad", pad),
    ("power", defined),
    ("round", half_to_even),
    ("rpad", pad),
    ("sin", defined),
    ("sqrt", defined),
    ("tan", defined),
    ("to_date", read),
    ("to_timestamp", read),
];

/// The functions that replace DataFusion's.
pub(super) fn functions(known: &[Arc<ScalarUDF>]) -> Vec<Arc<ScalarUDF>> {
    let overrides = CALLS.iter().filter_map(|(name, call)| {
        let inner = known.iter().find(|function| function.name() == *name)?;
        Some(Arc::new(function(inner, *call)))
    });
    overrides.collect()
}

/// Returns the replacement of `get_field`. DataFusion's planner would call its own.
pub(crate) fn make_get_field() -> ScalarUDF {
    function(&core::get_field(), take_field)
}

fn function(inner: &Arc<ScalarUDF>, call: Call) -> ScalarUDF {
    ScalarUDF::new_from_impl(Override { inner: Arc::clone(inner), call })
}

#[derive(Debug)]
struct Override {
    inner: Arc<ScalarUDF>,
    call: Call,
}

impl PartialEq for Override {
    fn eq(&self, other: &Self) -> bool {
        self.inner == other.inner
    }
}

impl Eq for Override {}

impl Hash for Override {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.inner.hash(state);
    }
}

impl ScalarUDFImpl for Override {
    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        (self.call)(&self.inner, args)
    }

    fn name(&self) -> &str {
        self.inner.name()
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        self.inner.schema_name(args)
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        self.inner.return_field_from_args(args)
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(types)
    }

    fn is_strict(&self) -> bool {
        self.inner.is_strict()
    }

    fn evaluate_bounds(&self, inputs: &[&Interval]) -> Result<Interval> {
        self.inner.evaluate_bounds(inputs)
    }

    fn output_ordering(&self, inputs: &[ExprProperties]) -> Result<SortProperties> {
        self.inner.output_ordering(inputs)
    }
}

/// A field is NULL wherever a struct above it is. Arrow may keep any value there, even that of another row.
fn take_field(inner: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let Some((root, names)) = args.args.split_first() else { return inner.invoke_with_args(args) };
    let mut parent = ColumnarValue::values_to_arrays(std::slice::from_ref(root))?.pop();
    let mut nulls: Option<NullBuffer> = None;
    for name in names {
        let Some(row) = parent.as_ref().and_then(|values| values.as_struct_opt()) else { break };
        let ColumnarValue::Scalar(name) = name else { break };
        nulls = NullBuffer::union(nulls.as_ref(), row.nulls());
        parent = name.try_as_str().flatten().and_then(|name| row.column_by_name(name)).cloned();
    }
    match (inner.invoke_with_args(args)?, nulls) {
        (ColumnarValue::Array(field), Some(nulls)) => {
            Ok(ColumnarValue::Array(nullif(&field, &BooleanArray::new(!nulls.inner(), None))?))
        }
        (field, _) => Ok(field),
    }
}

/// Fails if finite arguments do not give a finite result.
fn defined(inner: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    checked(inner, args, f64::is_finite)
}

/// Fails if arguments other than NaN give NaN. Infinity is allowed.
fn not_nan(inner: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    checked(inner, args, |value| !value.is_nan())
}

fn checked(inner: &ScalarUDF, args: ScalarFunctionArgs, good: impl Fn(f64) -> bool) -> Result<ColumnarValue> {
    let given = args.args.clone();
    let result = inner.invoke_with_args(args)?;
    let rows = match &result {
        ColumnarValue::Scalar(_) => 1,
        ColumnarValue::Array(array) => match array.as_primitive_opt::<Float64Type>() {
            Some(doubles) if doubles.values().iter().fold(true, |are_good, value| are_good & good(*value)) => 0,
            _ => array.len(),
        },
    };
    for row in 0..rows {
        let Some(value) = double(&result, row).filter(|value| !good(*value)) else { continue };
        let any = |test: fn(f64) -> bool| given.iter().any(|arg| double(arg, row).is_some_and(test));
        if value.is_nan() && !any(f64::is_nan) {
            return failed("a function is not defined for one of its arguments");
        }
        if value.is_infinite() && !any(|given| !given.is_finite()) {
            return out_of_range();
        }
    }
    Ok(result)
}

fn double(value: &ColumnarValue, row: usize) -> Option<f64> {
    match value {
        ColumnarValue::Scalar(scalar) => scalar_double(scalar),
        ColumnarValue::Array(array) => array_double(array, row),
    }
}

fn scalar_double(scalar: &ScalarValue) -> Option<f64> {
    match scalar {
        ScalarValue::Float64(value) => *value,
        ScalarValue::Float32(value) => value.map(f64::from),
        _ => None,
    }
}

fn array_double(array: &ArrayRef, row: usize) -> Option<f64> {
    if array.is_null(row) {
        return None;
    }
    match array.data_type() {
        DataType::Float64 => Some(array.as_primitive::<Float64Type>().value(row)),
        DataType::Float32 => Some(array.as_primitive::<Float32Type>().value(row).into()),
        _ => None,
    }
}

/// The default base is 10, and powers of 10 give exact results.
fn logarithm(inner: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    match args.args.as_slice() {
        [ColumnarValue::Scalar(ScalarValue::Float64(Some(_)))] | [ColumnarValue::Array(_)]
            if args.args.iter().all(|arg| arg.data_type() == DataType::Float64) =>
        {
            defined(&math::log10(), args)
        }
        _ => defined(inner, args),
    }
}

/// Rounds ties of doubles to even; those of decimals go away from zero, as in DataFusion.
fn half_to_even(inner: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    Ok(match args.args.as_slice() {
        [ColumnarValue::Scalar(ScalarValue::Float64(Some(value)))] => {
            ColumnarValue::Scalar(ScalarValue::Float64(Some(value.round_ties_even())))
        }
        [ColumnarValue::Scalar(ScalarValue::Float32(Some(value)))] => {
            ColumnarValue::Scalar(ScalarValue::Float32(Some(value.round_ties_even())))
        }
        [ColumnarValue::Array(array)] if *array.data_type() == DataType::Float64 => {
            let rounded = array.as_primitive::<Float64Type>().unary::<_, Float64Type>(round_to_even);
            ColumnarValue::Array(Arc::new(rounded))
        }
        [ColumnarValue::Array(array)] if *array.data_type() == DataType::Float32 => {
            let rounded = array.as_primitive::<Float32Type>().unary::<_, Float32Type>(f32::round_ties_even);
            ColumnarValue::Array(Arc::new(rounded))
        }
        _ => inner.invoke_with_args(args)?,
    })
}

/// A text cannot contain the character 0.
fn character(inner: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let none = match args.args.first() {
        Some(ColumnarValue::Scalar(ScalarValue::Int64(code))) => *code == Some(0),
        Some(ColumnarValue::Array(array)) => match array.as_primitive_opt::<Int64Type>() {
            Some(codes) => codes.iter().any(|code| code == Some(0)),
            None => false,
        },
        _ => false,
    };
    if none { failed("a text cannot contain the character 0") } else { inner.invoke_with_args(args) }
}

/// Accepts all names of units, and units longer than a year.
fn truncated(inner: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let name = match args.args.first() {
        Some(ColumnarValue::Scalar(name)) => name.try_as_str().flatten().map(str::to_owned),
        _ => None,
    };
    match name.as_deref().and_then(unit) {
        // DataFusion would use nanoseconds, which end in 2262.
        Some((unit, _)) if is_plain(args.return_type()) => {
            let constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
            let to = args.return_type().clone();
            let args = Arguments::new(args, constant)?;
            let binned = match unit {
                Unit::Nanos(nanos) => Ticks::read(&args, 1).and_then(|ticks| ticks.find_bins(nanos.into(), 0)),
                Unit::Week | Unit::Months(_) => Ticks::read(&args, 1).and_then(|ticks| ticks.truncate_days(unit)),
            };
            let truncate = |row| Some(Ok(unit.truncate(args.stored_moment(1, row)?)));
            single(binned.unwrap_or_else(|| dates::moments(&args, &to, truncate))?, constant)
        }
        Some((_, name)) => {
            if let Some(unit) = args.args.first_mut() {
                *unit = ColumnarValue::Scalar(ScalarValue::from(name));
            }
            inner.invoke_with_args(args)
        }
        None => inner.invoke_with_args(args),
    }
}

/// Whether this is a timestamp whose stored value is the local time.
fn is_plain(data_type: &DataType) -> bool {
    match data_type {
        DataType::Timestamp(_, zone) => zone.as_ref().is_none_or(|zone| UTC.contains(&zone.as_ref())),
        _ => false,
    }
}

fn single(array: ArrayRef, constant: bool) -> Result<ColumnarValue> {
    Ok(match constant {
        true => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
        false => ColumnarValue::Array(array),
    })
}

/// Returns NULL for an empty list.
fn counted_elements(inner: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let (constant, rows) = (args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_))), args.number_rows);
    let counts = inner.invoke_with_args(args)?.into_array(if constant { 1 } else { rows })?;
    let zeros = eq(&counts, &ScalarValue::new_zero(counts.data_type())?.to_scalar()?)?;
    single(nullif(&counts, &zeros)?, constant)
}

/// Parses with PostgreSQL's templates. A template of `strptime`, or none, is left to DataFusion.
fn read(inner: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let template = match args.args.as_slice() {
        [_, ColumnarValue::Scalar(template)] => template.try_as_str().flatten().map(str::to_owned),
        _ => None,
    };
    let Some(template) = template.filter(|template| !template::is_strftime(template)) else {
        return inner.invoke_with_args(args);
    };
    let constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
    let to = args.return_type().clone();
    let (args, items) = (Arguments::new(args, constant)?, template::parse(&template));
    let moment = |row| Some(template::read(&items, args.text(0, row)?));
    let read = match to {
        DataType::Date32 => dates::days(&args, |row| Some(moment(row)?.map(|(local, _)| local.day))),
        _ => dates::moments(&args, &to, |row| {
            Some(moment(row)?.map(|(local, zone)| zone.map_or(local, |zone| zone.to_instant(local))))
        }),
    };
    single(read?, constant)
}

/// Pads Base64 and breaks it into lines.
fn encoded(inner: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let base64 = match args.args.get(1) {
        Some(ColumnarValue::Scalar(format)) => {
            format.try_as_str().flatten().is_some_and(|format| format.eq_ignore_ascii_case("base64"))
        }
        _ => return unsupported("`encode` with a format that differs between rows"),
    };
    if !base64 {
        return inner.invoke_with_args(args);
    }
    args.args.truncate(1);
    args.args.push(ColumnarValue::Scalar(ScalarValue::from("base64pad")));
    let result = inner.invoke_with_args(args)?;
    let broken = |text: &str| {
        let mut lines = String::with_capacity(text.len() + text.len() / LINE);
        for (at, character) in text.chars().enumerate() {
            if at > 0 && at.is_multiple_of(LINE) {
                lines.push('\n');
            }
            lines.push(character);
        }
        lines
    };
    Ok(match result {
        ColumnarValue::Scalar(scalar) => {
            let text = scalar.try_as_str().flatten().map(broken);
            ColumnarValue::Scalar(ScalarValue::Utf8(text).cast_to(&scalar.data_type())?)
        }
        ColumnarValue::Array(array) => {
            if array.as_string_opt::<i32>().is_some_and(|texts| texts.offsets().lengths().all(|length| length <= LINE))
            {
                return Ok(ColumnarValue::Array(array));
            }
            let texts = (0..array.len()).map(|row| array.is_valid(row).then(|| text_at(&array, row).map(broken))?);
            ColumnarValue::Array(cast(&texts.collect::<StringArray>(), array.data_type())?)
        }
    })
}

/// `date_trunc` as edges have it.
pub(super) fn date_trunc() -> ScalarUDF {
    function(&datafusion::functions::datetime::date_trunc(), truncated)
}

/// DataFusion panics for a negative length beside a column.
fn pad(inner: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    if let Some(ColumnarValue::Scalar(ScalarValue::Int64(Some(length @ ..0)))) = args.args.get_mut(1) {
        *length = 0;
    }
    if let Some(ColumnarValue::Array(lengths)) = args.args.get_mut(1)
        && let Some(numbers) = lengths.as_primitive_opt::<Int64Type>()
    {
        *lengths = Arc::new(numbers.iter().map(|length| Some(length?.max(0))).collect::<Int64Array>());
    }
    inner.invoke_with_args(args)
}

#[cfg(test)]
mod tests {
    use datafusion::execution::SessionStateDefaults;

    use super::*;

    /// After a rename, DataFusion's implementation would be used without an error.
    #[test]
    fn every_overridden_function_exists() {
        assert_eq!(functions(&SessionStateDefaults::default_scalar_functions()).len(), CALLS.len());
    }
}
