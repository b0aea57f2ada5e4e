//! Unites the columns of several files by name and in the wider type.
//!
//! INVARIANT: the united type holds every value. Only a decimal beside doubles is rounded, as in a `UNION`.

use std::{collections::BTreeSet, sync::Arc};

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, FieldRef, Fields};
use greylag_connectors_base::conversion::simplify_field;

/// The names of all files, in the order in which they first occur. Names that differ only in case are one column,
/// unless a file has both.
pub(crate) fn unite_names<'a>(files: impl Iterator<Item = &'a [String]>) -> Vec<String> {
    let mut united: Vec<String> = Vec::new();
    let mut before: &[String] = &[];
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

/// The narrowest type that holds the values of both.
pub(crate) fn unite_types(a: &DataType, b: &DataType) -> Option<DataType> {
    use DataType::{Date32, Date64, FixedSizeList, LargeList, List, Map, Null, Struct, Time32, Time64, Timestamp};
    let is_bytes = |data_type: &DataType| matches!(data_type, DataType::Binary | DataType::LargeBinary);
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
    let width_a = a.primitive_width()?;
    let width_b = b.primitive_width()?;
    if a.is_integer() && b.is_integer() {
        if a.is_signed_integer() == b.is_signed_integer() {
            return Some(if width_a > width_b { a } else { b }.clone());
        }
        let signed_width = |data_type: &DataType, width| if data_type.is_signed_integer() { width } else { 2 * width };
        return Some(match signed_width(a, width_a).max(signed_width(b, width_b)) {
            2 => Int16,
            4 => Int32,
            8 => Int64,
            _ => Decimal128(20, 0),
        });
    }
    // Digits before and after the point.
    let count_digits = |data_type: &DataType, width: usize| match data_type {
        Decimal32(p, s) | Decimal64(p, s) | Decimal128(p, s) | Decimal256(p, s) => (i16::from(*p) - i16::from(*s), *s),
        _ => ((width as i16 * 5 + 1) / 2, 0),
    };
    let (whole_a, scale_a) = count_digits(a, width_a);
    let (whole_b, scale_b) = count_digits(b, width_b);
    let scale = scale_a.max(scale_b);
    match u8::try_from(whole_a.max(whole_b) + i16::from(scale)).ok()? {
        precision if precision <= DECIMAL128_MAX_PRECISION => Some(Decimal128(precision, scale)),
        precision => (precision <= DECIMAL256_MAX_PRECISION).then_some(Decimal256(precision, scale)),
    }
}

/// Whether Arrow's cast does all that `convert` would. One between units of time is not: DataFusion would move it to
/// the other side of a comparison, and cut off the fraction there.
pub(crate) fn is_plain_cast(from: &DataType, to: &DataType) -> bool {
    let may_round = matches!(from, DataType::Int64 | DataType::UInt64) && to.is_floating();
    let changes_unit = matches!((from, to), (DataType::Timestamp(a, _), DataType::Timestamp(b, _)) if a != b);
    !may_round && !changes_unit && !to.is_nested() && !matches!(from, DataType::FixedSizeBinary(_) | DataType::Null)
}

/// The field with the types that tables of files have.
pub(crate) fn simplify_column(field: &Field) -> Field {
    simplify_field(field, &mut |leaf| match leaf {
        DataType::LargeUtf8 => Some(DataType::Utf8),
        DataType::LargeBinary => Some(DataType::Binary),
        DataType::Timestamp(unit, Some(_)) => Some(DataType::Timestamp(*unit, Some("UTC".into()))),
        _ => None,
    })
    .with_nullable(true)
}
