//! Converts the Arrow arrays that a source returns to the types of its table.
//!
//! INVARIANT: a conversion keeps the value or fails. Only a decimal that becomes a double is rounded.

use std::sync::Arc;

use arrow::{
    array::{
        Array, ArrayRef, AsArray, IntervalMonthDayNanoArray, ListArray, MapArray, StringArray, StructArray,
        new_null_array,
    },
    compute::{CastOptions, cast_with_options},
    datatypes::{DataType, Field, FieldRef, IntervalMonthDayNano, TimeUnit},
    error::ArrowError,
};

use crate::names::match_names;

/// The field as it is returned. View and dictionary types become plain ones, since they differ only in layout. `leaf`
/// may replace each type that has no children.
pub fn simplify_field(field: &Field, leaf: &mut dyn FnMut(&DataType) -> Option<DataType>) -> Field {
    let mut inner = |field: &FieldRef| Arc::new(simplify_field(field, leaf));
    let data_type = match field.data_type() {
        DataType::Dictionary(_, value) => {
            inner(&Arc::new(Field::new("", DataType::clone(value), true))).data_type().clone()
        }
        DataType::List(item) | DataType::ListView(item) => DataType::List(inner(item)),
        DataType::LargeList(item) | DataType::LargeListView(item) => DataType::LargeList(inner(item)),
        DataType::FixedSizeList(item, size) => DataType::FixedSizeList(inner(item), *size),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        DataType::Map(entries, sorted) => DataType::Map(inner(entries), *sorted),
        other => leaf(other).unwrap_or_else(|| match other {
            DataType::Utf8View => DataType::Utf8,
            DataType::BinaryView => DataType::Binary,
            // SQL has no numbers of 16 bits, and a `real` holds each of them exactly.
            DataType::Float16 => DataType::Float32,
            other => other.clone(),
        }),
    };
    Field::new(field.name(), data_type, field.is_nullable())
}

/// The values in the type of their table. 16 bytes become the text of a UUID, 12 bytes Parquet's interval.
pub fn convert(array: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
    let exact = CastOptions { safe: false, ..CastOptions::default() };
    let cast = |array: &dyn Array, to: &DataType| cast_with_options(array, to, &exact);
    Ok(match (array.data_type(), to) {
        (from, to) if from == to => array.clone(),
        (DataType::Null, to) => new_null_array(to, array.len()),
        (DataType::RunEndEncoded(_, values), to) => convert(&cast(array, values.data_type())?, to)?,
        (DataType::FixedSizeBinary(16), to) if to.is_string() => {
            cast(&array.as_fixed_size_binary().iter().map(|id| id.map(print_uuid)).collect::<StringArray>(), to)?
        }
        (DataType::FixedSizeBinary(12), DataType::Interval(_)) => {
            let values = array.as_fixed_size_binary().iter();
            Arc::new(values.map(|bytes| bytes.map(parse_interval)).collect::<IntervalMonthDayNanoArray>())
        }
        (from @ (DataType::Int64 | DataType::UInt64), to) if to.is_floating() => {
            let rounded = cast(array, to)?;
            if cast(&rounded, from)?.to_data() != array.to_data() {
                return Err(ArrowError::CastError("a whole number has more digits than a double".into()));
            }
            rounded
        }
        (DataType::Struct(_), DataType::Struct(fields)) => {
            let own = array.as_struct();
            let names: Vec<&str> = fields.iter().map(|field| field.name().as_str()).collect();
            let places = match_names(&names, &own.column_names());
            let columns = fields.iter().zip(places).map(|(field, place)| match place {
                Some(at) => convert(own.column(at), field.data_type()),
                None => Ok(new_null_array(field.data_type(), own.len())),
            });
            let columns = columns.collect::<Result<_, _>>()?;
            let nulls = own.nulls().cloned();
            Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls, own.len())?)
        }
        (DataType::List(_), DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _)) => {
            let (_, offsets, values, nulls) = array.as_list::<i32>().clone().into_parts();
            cast(&ListArray::try_new(item.clone(), offsets, convert(&values, item.data_type())?, nulls)?, to)?
        }
        (DataType::LargeList(item) | DataType::FixedSizeList(item, _) | DataType::ListView(item), to) => {
            convert(&cast(array, &DataType::List(item.clone()))?, to)?
        }
        (DataType::Map(..), DataType::Map(entry, sorted)) => convert_map(array.as_map(), entry, *sorted)?,
        _ => cast(array, to)?,
    })
}

/// Writers name keys and values differently, so they go by position.
fn convert_map(map: &MapArray, entry: &FieldRef, sorted: bool) -> Result<ArrayRef, ArrowError> {
    let DataType::Struct(fields) = entry.data_type() else { return Err(ArrowError::CastError("not a map".into())) };
    let columns = map.entries().columns().iter().zip(fields).map(|(column, field)| convert(column, field.data_type()));
    let entries = StructArray::try_new(fields.clone(), columns.collect::<Result<_, _>>()?, None)?;
    Ok(Arc::new(MapArray::try_new(entry.clone(), map.offsets().clone(), entries, map.nulls().cloned(), sorted)?))
}

/// Returns the nanoseconds of one tick of a unit.
pub fn count_tick_nanos(unit: TimeUnit) -> i64 {
    match unit {
        TimeUnit::Second => 1_000_000_000,
        TimeUnit::Millisecond => 1_000_000,
        TimeUnit::Microsecond => 1_000,
        TimeUnit::Nanosecond => 1,
    }
}

fn print_uuid(bytes: &[u8]) -> String {
    let digits = format!("{:032x}", bytes.iter().fold(0_u128, |number, byte| number << 8 | u128::from(*byte)));
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}

/// Months, days and milliseconds.
fn parse_interval(bytes: &[u8]) -> IntervalMonthDayNano {
    let read = |at: usize| bytes.as_chunks::<4>().0.get(at).copied().map_or(0, i32::from_le_bytes);
    IntervalMonthDayNano::new(read(0), read(1), i64::from(read(2)) * 1_000_000)
}
