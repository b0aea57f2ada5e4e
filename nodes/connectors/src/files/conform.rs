//! Unites the columns of several files by name and in the wider type, and converts a file's values to those of its
//! table.
//!
//! INVARIANT: a conversion keeps the value or fails. Only a decimal beside doubles is rounded, as in a `UNION`.

use std::{collections::BTreeSet, sync::Arc};

use arrow::{
    array::{
        Array, ArrayRef, AsArray, IntervalMonthDayNanoArray, ListArray, MapArray, StringArray, StructArray,
        new_null_array,
    },
    compute::{CastOptions, cast_with_options},
    datatypes::{
        DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, FieldRef, Fields, IntervalMonthDayNano,
    },
    error::ArrowError,
};

/// The names of all files, in the order in which they first occur. Names that differ only in case are one column,
/// unless a file has both.
pub(crate) fn unite_names<'a>(files: impl Iterator<Item = &'a [String]>) -> Vec<String> {
    let (mut united, mut before): (Vec<String>, &[String]) = (Vec::new(), &[]);
    for names in files.filter(|names| std::mem::replace(&mut before, names) != *names) {
        for name in names {
            if !united.iter().any(|known| known == name || (is_alike(known, name) && !names.contains(known))) {
                united.push(name.clone());
            }
        }
    }
    united
}

fn is_alike(one: &str, other: &str) -> bool {
    one.chars().flat_map(char::to_lowercase).eq(other.chars().flat_map(char::to_lowercase))
}

/// The position in a file of one of the table's columns.
pub(crate) fn find_column(name: &str, table: &[String], file: &[String]) -> Option<usize> {
    let alike = || file.iter().position(|own| is_alike(own, name) && !table.contains(own));
    file.iter().position(|own| own == name).or_else(alike)
}

/// Pairs of a table's column and its name in a file, where the two differ.
pub(crate) fn list_spellings<'a>(table: &[String], files: impl Iterator<Item = &'a [String]>) -> Vec<[String; 2]> {
    let distinct: BTreeSet<&[String]> = files.filter(|file| *file != table).collect();
    let pairs = distinct
        .into_iter()
        .flat_map(|file| table.iter().filter_map(move |name| Some((name, &file[find_column(name, table, file)?]))));
    pairs.filter(|(name, own)| name != own).map(|(name, own)| [name.clone(), own.clone()]).collect()
}

pub(crate) fn list_names(fields: &Fields) -> Vec<String> {
    fields.iter().map(|field| field.name().clone()).collect()
}

/// The field as it is returned. View and dictionary types become plain ones, since they differ only in layout. `leaf`
/// may replace each type that has no children.
pub(crate) fn simplify_field(field: &Field, leaf: &mut dyn FnMut(&DataType) -> Option<DataType>) -> Field {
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
            other => other.clone(),
        }),
    };
    Field::new(field.name(), data_type, field.is_nullable())
}

/// The narrowest type that holds the values of both.
pub(crate) fn unite_types(a: &DataType, b: &DataType) -> Option<DataType> {
    use DataType::{Date32, Date64, FixedSizeList, LargeList, List, Map, Null, Struct, Time32, Time64, Timestamp};
    let is_bytes = |of: &DataType| matches!(of, DataType::Binary | DataType::LargeBinary);
    Some(match (a, b) {
        _ if a == b => a.clone(),
        (Null, other) | (other, Null) => other.clone(),
        _ if a.is_string() && b.is_string() => DataType::Utf8,
        _ if is_bytes(a) && is_bytes(b) => DataType::Binary,
        _ if a.is_numeric() && b.is_numeric() => unite_numbers(a, b)?,
        (Date32 | Date64, Date32 | Date64) => Date32,
        (Date32 | Date64, wider @ Timestamp(_, None)) | (wider @ Timestamp(_, None), Date32 | Date64) => wider.clone(),
        (Timestamp(a, None), Timestamp(b, None)) => Timestamp(*a.max(b), None),
        (Timestamp(a, Some(one)), Timestamp(b, Some(other))) => {
            Timestamp(*a.max(b), Some(if one == other { one.clone() } else { "UTC".into() }))
        }
        (Time32(one) | Time64(one), Time32(other) | Time64(other)) => if one > other { a } else { b }.clone(),
        (DataType::Duration(a), DataType::Duration(b)) => DataType::Duration(*a.max(b)),
        (List(a) | LargeList(a) | FixedSizeList(a, _), List(b) | LargeList(b) | FixedSizeList(b, _)) => {
            List(Arc::new(unite_fields(a, b)?))
        }
        (Map(a, _), Map(b, _)) => Map(Arc::new(unite_fields(a, b)?), false),
        (Struct(a), Struct(b)) => {
            let optional = |field: &FieldRef| Some(Field::clone(field).with_nullable(true));
            let own = a
                .iter()
                .map(|field| b.find(field.name()).map_or(optional(field), |(_, other)| unite_fields(field, other)));
            Struct(
                own.chain(b.iter().filter(|field| a.find(field.name()).is_none()).map(optional))
                    .collect::<Option<_>>()?,
            )
        }
        _ => return None,
    })
}

fn unite_fields(a: &Field, b: &Field) -> Option<Field> {
    Some(Field::new(a.name(), unite_types(a.data_type(), b.data_type())?, a.is_nullable() || b.is_nullable()))
}

fn unite_numbers(a: &DataType, b: &DataType) -> Option<DataType> {
    use DataType::{Decimal32, Decimal64, Decimal128, Decimal256, Int16, Int32, Int64};
    if a.is_floating() || b.is_floating() {
        return Some(DataType::Float64);
    }
    let (width_a, width_b) = (a.primitive_width()?, b.primitive_width()?);
    if a.is_integer() && b.is_integer() {
        if a.is_signed_integer() == b.is_signed_integer() {
            return Some(if width_a > width_b { a } else { b }.clone());
        }
        let signed_width = |of: &DataType, width| if of.is_signed_integer() { width } else { 2 * width };
        return Some(match signed_width(a, width_a).max(signed_width(b, width_b)) {
            2 => Int16,
            4 => Int32,
            8 => Int64,
            _ => Decimal128(20, 0),
        });
    }
    // Digits before and after the point.
    let count_digits = |of: &DataType, width: usize| match of {
        Decimal32(p, s) | Decimal64(p, s) | Decimal128(p, s) | Decimal256(p, s) => (i16::from(*p) - i16::from(*s), *s),
        _ => ((width as i16 * 5 + 1) / 2, 0),
    };
    let ((whole_a, scale_a), (whole_b, scale_b)) = (count_digits(a, width_a), count_digits(b, width_b));
    let scale = scale_a.max(scale_b);
    match u8::try_from(whole_a.max(whole_b) + i16::from(scale)).ok()? {
        precision if precision <= DECIMAL128_MAX_PRECISION => Some(Decimal128(precision, scale)),
        precision => (precision <= DECIMAL256_MAX_PRECISION).then_some(Decimal256(precision, scale)),
    }
}

/// Whether Arrow's cast does all that [`convert`] would. One between units of time is not: DataFusion would move it to
/// the other side of a comparison, and cut off the fraction there.
pub(crate) fn is_plain_cast(from: &DataType, to: &DataType) -> bool {
    let may_round = matches!(from, DataType::Int64 | DataType::UInt64) && to.is_floating();
    let changes_unit = matches!((from, to), (DataType::Timestamp(a, _), DataType::Timestamp(b, _)) if a != b);
    !may_round && !changes_unit && !to.is_nested() && !matches!(from, DataType::FixedSizeBinary(_) | DataType::Null)
}

/// The values in the type of their table. 16 bytes become the text of a UUID, 12 bytes Parquet's interval.
pub(crate) fn convert(array: &ArrayRef, to: &DataType) -> Result<ArrayRef, ArrowError> {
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
            let columns = fields.iter().map(|field| match own.column_by_name(field.name()) {
                Some(column) => convert(column, field.data_type()),
                None => Ok(new_null_array(field.data_type(), own.len())),
            });
            let (columns, nulls) = (columns.collect::<Result<_, _>>()?, own.nulls().cloned());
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

fn print_uuid(bytes: &[u8]) -> String {
    let digits = format!("{:032x}", bytes.iter().fold(0_u128, |number, byte| number << 8 | u128::from(*byte)));
    [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
}

/// Months, days and milliseconds.
fn parse_interval(bytes: &[u8]) -> IntervalMonthDayNano {
    let read = |at: usize| bytes.as_chunks::<4>().0.get(at).copied().map_or(0, i32::from_le_bytes);
    IntervalMonthDayNano::new(read(0), read(1), i64::from(read(2)) * 1_000_000)
}
