//! Converts Arrow's values to Python's, for DB-API. A value outside Python's range is an error, never the nearest one.

use arrow::{
    array::{Array, ArrayRef, AsArray},
    compute::cast,
    datatypes::{DataType, Float64Type, Int64Type, IntervalMonthDayNano, TimeUnit, UInt64Type},
};
use greylag_protocol::{
    ErrorCode, MeshError,
    text::{self, zone::Zone},
};
use pyo3::{
    IntoPyObjectExt,
    exceptions::{PyOverflowError, PyValueError},
    prelude::*,
    types::PyDict,
};

use crate::error::raise_error;

type Value<'py> = PyResult<Bound<'py, PyAny>>;
type Values<'py> = PyResult<Vec<Bound<'py, PyAny>>>;

pub fn convert_array<'py>(py: Python<'py>, array: &ArrayRef) -> Values<'py> {
    use DataType::*;
    let each = |convert: &dyn Fn(usize) -> Value<'py>| convert_rows(py, array, convert);
    let widen = |to| {
        let wide = cast(array, &to).map_err(|error| raise_error(MeshError::internal(error.to_string())))?;
        convert_array(py, &wide)
    };
    match array.data_type() {
        Null => Ok(vec![py.None().into_bound(py); array.len()]),
        Boolean => each(&|row| array.as_boolean().value(row).into_bound_py_any(py)),
        Int64 => each(&|row| array.as_primitive::<Int64Type>().value(row).into_bound_py_any(py)),
        UInt64 => each(&|row| array.as_primitive::<UInt64Type>().value(row).into_bound_py_any(py)),
        Float64 => each(&|row| array.as_primitive::<Float64Type>().value(row).into_bound_py_any(py)),
        Utf8 | LargeUtf8 | Utf8View => each(&|row| text::text_at(array, row).into_bound_py_any(py)),
        LargeBinary => each(&|row| array.as_binary::<i64>().value(row).into_bound_py_any(py)),
        Int8 | Int16 | Int32 | UInt8 | UInt16 | UInt32 => widen(Int64),
        Float16 | Float32 => widen(Float64),
        Binary | BinaryView | FixedSizeBinary(_) => widen(LargeBinary),
        Date64 => widen(Date32),
        List(_) | LargeList(_) | FixedSizeList(..) => {
            each(&|row| convert_array(py, &text::elements(array, row).map_err(raise_error)?)?.into_bound_py_any(py))
        }
        Struct(fields) => {
            let columns = array.as_struct().columns().iter().map(|column| convert_array(py, column));
            let columns = columns.collect::<PyResult<Vec<_>>>()?;
            each(&|row| {
                collect_dict(py, fields.iter().zip(&columns).map(|(field, values)| (field.name(), &values[row])))
            })
        }
        Map(..) => each(&|row| {
            let entries = array.as_map().value(row);
            let pairs = convert_array(py, entries.column(0))?.into_iter().zip(convert_array(py, entries.column(1))?);
            // Lists and dictionaries cannot be keys.
            if entries.column(0).data_type().is_nested() {
                return pairs.collect::<Vec<_>>().into_bound_py_any(py);
            }
            collect_dict(py, pairs)
        }),
        Union(..) => each(&|row| convert_array(py, &array.as_union().value(row))?.pop().into_bound_py_any(py)),
        other if find_digits(other).is_some() => {
            let decimal = py.import("decimal")?.getattr("Decimal")?;
            each(&|row| decimal.call1((text::written(array, row).map_err(raise_error)?,)))
        }
        _ => convert_times(py, array).map_err(|error| {
            if !error.is_instance_of::<PyValueError>(py) && !error.is_instance_of::<PyOverflowError>(py) {
                return error;
            }
            let message = "a date, time or interval is outside Python's range; cast it to text, or read it as Arrow";
            raise_error(MeshError::new(ErrorCode::Execution, message))
        }),
    }
}

fn convert_rows<'py>(py: Python<'py>, array: &ArrayRef, convert: &dyn Fn(usize) -> Value<'py>) -> Values<'py> {
    (0..array.len()).map(|row| if array.is_null(row) { Ok(py.None().into_bound(py)) } else { convert(row) }).collect()
}

fn collect_dict<'py>(
    py: Python<'py>,
    mut pairs: impl Iterator<Item = (impl IntoPyObject<'py>, impl IntoPyObject<'py>)>,
) -> Value<'py> {
    let dict = PyDict::new(py);
    pairs.try_for_each(|(key, value)| dict.set_item(key, value))?;
    Ok(dict.into_any())
}

fn convert_times<'py>(py: Python<'py>, array: &ArrayRef) -> Values<'py> {
    let module = py.import("datetime")?;
    let (date, time, datetime) = (module.getattr("date")?, module.getattr("time")?, module.getattr("datetime")?);
    let (timedelta, timezone) = (module.getattr("timedelta")?, module.getattr("timezone")?);
    let each = |convert: &dyn Fn(usize) -> Value<'py>| convert_rows(py, array, convert);
    let read_moment = |row| text::moment_at(array, row).ok_or_else(|| PyValueError::new_err("not a point in time"));
    match array.data_type() {
        DataType::Date32 => each(&|row| {
            let day = read_moment(row)?.civil();
            date.call1((day.year, day.month, day.day))
        }),
        DataType::Time32(unit) | DataType::Time64(unit) => {
            each(&|row| time.call1(split_time(text::count_nanos(array, row, *unit))))
        }
        DataType::Timestamp(_, label) => {
            let zone = label.as_deref().map(|label| Zone::parse_label(label).unwrap_or(Zone::UTC));
            each(&|row| {
                let instant = read_moment(row)?;
                let local = zone.map_or(instant, |zone| zone.to_local(instant));
                let offset = zone.map(|zone| timezone.call1((timedelta.call1((0, zone.find_offset(instant)))?,)));
                let (day, (hour, minute, second, micros)) = (local.civil(), split_time(local.nanos));
                datetime.call1((day.year, day.month, day.day, hour, minute, second, micros, offset.transpose()?))
            })
        }
        DataType::Duration(unit) => {
            // Nanoseconds would overflow after 292 years.
            let counts = cast(array, &DataType::Int64).map_err(|error| PyValueError::new_err(error.to_string()))?;
            let nanos = match unit {
                TimeUnit::Second => 1_000_000_000,
                TimeUnit::Millisecond => 1_000_000,
                TimeUnit::Microsecond => 1_000,
                TimeUnit::Nanosecond => 1,
            };
            each(&|row| {
                timedelta.call1((0, 0, i128::from(counts.as_primitive::<Int64Type>().value(row)) * nanos / 1000))
            })
        }
        DataType::Interval(unit) => each(&|row| {
            let IntervalMonthDayNano { months, days, nanoseconds } = text::read_interval(array, row, *unit);
            // Python has no months. psycopg counts them in the same way.
            let days = i64::from(months / 12) * 365 + i64::from(months % 12) * 30 + i64::from(days);
            timedelta.call1((days, 0, nanoseconds / 1000))
        }),
        other => {
            let message = format!("a value of the type `{other}` has no Python type; read it as Arrow");
            Err(raise_error(MeshError::unsupported(message)))
        }
    }
}

/// Hour, minute, second and microsecond.
fn split_time(nanos: i64) -> (i64, i64, i64, i64) {
    let seconds = nanos / 1_000_000_000;
    (seconds / 3600, seconds / 60 % 60, seconds % 60, nanos / 1000 % 1_000_000)
}

/// The precision and scale of a decimal.
pub fn find_digits(data_type: &DataType) -> Option<(u8, i8)> {
    use DataType::{Decimal32, Decimal64, Decimal128, Decimal256};
    match *data_type {
        Decimal32(p, s) | Decimal64(p, s) | Decimal128(p, s) | Decimal256(p, s) => Some((p, s)),
        _ => None,
    }
}
