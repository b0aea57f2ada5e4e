//! Unites the columns of several files by name and in the wider type.
//!
//! INVARIANT: the united type holds every value. Only a decimal beside doubles is rounded, as in a `UNION`.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, FieldRef, Fields};
use greylag_connectors_base::{
    conversion::simplify_field,
    names::{fold_case, match_names},
};

/// The time zone of `INT96` while files are united. Writers use that type both for instants and for local times, so it
/// takes the kind of the other files.
pub(crate) const ANY_ZONE: &str = "any";

/// The names of all files, in the order in which they first occur. Names that differ only in case are one column,
/// unless a file has both.
pub(crate) fn unite_names<'a>(files: impl Iterator<Item = &'a [String]>) -> Vec<String> {
    let mut united: Vec<String> = Vec::new();
    let mut spellings: BTreeMap<String, Vec<&String>> = BTreeMap::new();
    let mut before: &[String] = &[];
    for names in files.filter(|names| std::mem::replace(&mut before, names) != *names) {
        let of_file: BTreeSet<&String> = names.iter().collect();
        for name in names {
            let alike = spellings.entry(fold_case(name)).or_default();
            if !alike.iter().any(|known| *known == name || !of_file.contains(known)) {
                alike.push(name);
                united.push(name.clone());
            }
        }
    }
    united
}

/// Pairs of a table's column and its name in a file, where the two differ.
pub(crate) fn list_spellings<'a>(table: &[String], files: impl Iterator<Item = &'a [String]>) -> Vec<[String; 2]> {
    let distinct: BTreeSet<&[String]> = files.filter(|file| *file != table).collect();
    let pairs = distinct.into_iter().flat_map(|file| {
        table.iter().zip(match_names(table, file)).filter_map(move |(name, place)| Some((name, &file[place?])))
    });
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
        (Timestamp(a, zone), Timestamp(b, other)) if zone == other => Timestamp(*a.max(b), zone.clone()),
        (Timestamp(unit, Some(zone)), other) | (other, Timestamp(unit, Some(zone))) if **zone == *ANY_ZONE => {
            let zone = if let Timestamp(_, zone) = other { zone.clone() } else { None };
            unite_types(&Timestamp(*unit, zone), other)?
        }
        (Date32 | Date64, wider @ Timestamp(_, None)) | (wider @ Timestamp(_, None), Date32 | Date64) => wider.clone(),
        (Time32(one) | Time64(one), Time32(other) | Time64(other)) => if one > other { a } else { b }.clone(),
        (DataType::Duration(a), DataType::Duration(b)) => DataType::Duration(*a.max(b)),
        (List(a) | LargeList(a) | FixedSizeList(a, _), List(b) | LargeList(b) | FixedSizeList(b, _)) => {
            List(Arc::new(unite_fields(a, b)?))
        }
        (Map(a, _), Map(b, _)) => Map(Arc::new(unite_fields(a, b)?), false),
        (Struct(a), Struct(b)) => Struct(unite_structs(a, b)?),
        _ => return None,
    })
}

/// The fields of both, matched by name as columns are.
fn unite_structs(a: &Fields, b: &Fields) -> Option<Fields> {
    let optional = |field: &FieldRef| Some(Field::clone(field).with_nullable(true));
    let places = match_names(&list_names(a), &list_names(b));
    let matched: BTreeSet<usize> = places.iter().flatten().copied().collect();
    let own = a.iter().zip(places).map(|(field, place)| match place {
        Some(at) => unite_fields(field, &b[at]),
        None => optional(field),
    });
    let added = b.iter().enumerate().filter(|(at, _)| !matched.contains(at)).map(|(_, field)| optional(field));
    own.chain(added).collect()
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
