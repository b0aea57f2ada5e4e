//! Converts the columns of a written table to Delta's types, and restores their own types when they are read.
//! Whatever a Delta type cannot express is kept in the column's metadata, which other readers ignore.
//!
//! Stored columns must get their types back. Otherwise an enum would sort as text for a reader of the table, but by its
//! labels for a reader who gets the view's query instead.
//!
//! INVARIANT: a value is stored exactly or fails its run. The only exception is a wide decimal, which may be rounded to
//! [`DIGITS_MIN`] or more significant digits.

use std::{ops::RangeInclusive, sync::Arc};

use arrow::{
    array::{ArrayRef, AsArray, RecordBatch, StringBuilder},
    compute::{cast, max, min},
    datatypes::{DataType, Decimal128Type, Decimal256Type, Field, Int64Type, Schema, SchemaRef},
};
use greylag_connectors_base::conversion::convert;
use greylag_ports::logical_type::{LogicalType, PADDED, Rules};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    decimal::UNCONSTRAINED,
    duration::DAY_MICROS,
    messages::write::{LENGTH_MARK, NUMERIC, TEXT_TYPES, TYPE_MARK, choose_stored_field, find_length_limit},
};

use super::errors::report_encoding_failure;
use crate::{conform::simplify_column, table::Meaning};

/// The dates that Delta can store, from the year 1 to 9999, in days since 1970.
const DAYS: RangeInclusive<i64> = -719_162..=2_932_896;
/// Fewest significant digits that rounding must leave. PostgreSQL gives a quotient at least so many.
const DIGITS_MIN: u32 = 16;

/// Returns the columns with the types in which Delta stores them.
pub(super) fn choose_columns(given: &Schema) -> Result<SchemaRef> {
    let fields = given.fields().iter().map(|field| choose_stored_field(field));
    Ok(Arc::new(Schema::new(fields.collect::<Result<Vec<_>>>()?)))
}

/// Does the same for the columns of `CREATE TABLE`, which keep `NOT NULL` and their longest text.
pub(super) fn declare_columns(given: &Schema) -> Result<SchemaRef> {
    let mut fields = Vec::new();
    for field in given.fields() {
        let mut stored = choose_stored_field(field)?.with_nullable(field.is_nullable());
        let length = field.metadata().get_key_value(LENGTH_MARK);
        stored.metadata_mut().extend(length.map(|(key, value)| (key.clone(), value.clone())));
        fields.push(stored);
    }
    Ok(Arc::new(Schema::new(fields)))
}

/// Returns the columns of any Delta table as statements see them, and the meaning of each.
pub(crate) fn restore_columns(stored: &Schema) -> (SchemaRef, Vec<Meaning>) {
    let (fields, meanings): (Vec<_>, _) = stored.fields().iter().map(|field| restore_column(field)).unzip();
    (Arc::new(Schema::new(fields)), meanings)
}

/// Converts columns to those of a table. Fails with GL3020 or GL3021 if a value breaks what its column declares.
pub(super) fn convert_batch(given: &[ArrayRef], columns: &SchemaRef) -> Result<RecordBatch> {
    let mut converted = Vec::new();
    for (values, column) in given.iter().zip(columns.fields()) {
        let stored = convert_for_storage(values, column)?;
        if !column.is_nullable() && stored.null_count() > 0 {
            return Err(MeshError::new(ErrorCode::NullValue, format!("column `{}` cannot be NULL", column.name())));
        }
        converted.push(fit_lengths(stored, column)?);
    }
    RecordBatch::try_new(columns.clone(), converted).map_err(report_encoding_failure)
}

/// Cuts off the blanks that exceed the length of a column, as SQL does. Any other character there is an error.
fn fit_lengths(values: ArrayRef, column: &Field) -> Result<ArrayRef> {
    let Some((texts, most)) = values.as_string_opt::<i32>().zip(find_length_limit(column)) else { return Ok(values) };
    if texts.iter().flatten().all(|text| text.len() <= most) {
        return Ok(values);
    }
    let mut fitted = StringBuilder::new();
    for text in texts {
        let excess = text.and_then(|text| Some(text.split_at(text.char_indices().nth(most)?.0)));
        if excess.is_some_and(|(_, rest)| rest.bytes().any(|byte| byte != b' ')) {
            let message = format!("a value of column `{}` has more than {most} characters", column.name());
            return Err(MeshError::new(ErrorCode::TextTooLong, message));
        }
        fitted.append_option(excess.map(|(kept, _)| kept).or(text));
    }
    Ok(Arc::new(fitted.finish()))
}

/// Converts a column to the type of `field`. Fails with GL3011 if a value would change, or is a date that Delta lacks.
fn convert_for_storage(column: &ArrayRef, field: &Field) -> Result<ArrayRef> {
    let stored_type = field.data_type();
    if let Ok(stored) = convert(column, stored_type)
        && keeps_values(column, &stored, stored_type)
        && has_storable_dates(&stored, stored_type)
    {
        return Ok(stored);
    }
    let name = field.name();
    let message = if stored_type.is_temporal() {
        format!(
            "a value of column `{name}` does not fit Delta, which has microseconds of the years 1 to 9999 and no \
             `infinity`; cast the column in the query, or leave it out"
        )
    } else {
        format!("a value of column `{name}` does not fit Delta's `{stored_type}`; round or cast it in the query")
    };
    Err(MeshError::new(ErrorCode::ValueOutOfRange, message))
}

fn restore_column(stored: &Field) -> (Field, Meaning) {
    let field = simplify_column(stored);
    let type_name = stored.metadata().get(TYPE_MARK).map(String::as_str);
    let meaning = match field.data_type() {
        DataType::Decimal128(..) if type_name == Some(NUMERIC) => {
            return (field.with_data_type(UNCONSTRAINED), Meaning::Plain);
        }
        DataType::Utf8 => restore_meaning(stored, type_name.filter(|name| TEXT_TYPES.contains(name))),
        DataType::List(item) if item.data_type().is_string() => restore_meaning(stored, None),
        _ => Meaning::Plain,
    };
    (field, meaning)
}

/// Returns the meaning of a column of strings. `text_type` is the name of its type, if that is one of `TEXT_TYPES`.
fn restore_meaning(stored: &Field, text_type: Option<&str>) -> Meaning {
    let logical_type = match LogicalType::read_mark(stored) {
        Some(marked) if marked.name == PADDED && stored.data_type().is_string() => {
            return Meaning::Stored(Some(PADDED.to_owned()), None);
        }
        // An opaque type stays plain text. Only its database has its operators, so it could not even be filtered here.
        Some(marked) if !matches!(marked.rules, Rules::Opaque { .. }) => {
            Some(LogicalType::new(&marked.name, marked.rules.clone()))
        }
        _ => None,
    };
    if text_type.is_none() && logical_type.is_none() {
        return Meaning::Plain;
    }
    Meaning::Stored(text_type.map(str::to_owned), logical_type)
}

/// Returns whether converting the stored values back gives the original ones, apart from permitted rounding.
fn keeps_values(given: &ArrayRef, stored: &ArrayRef, stored_type: &DataType) -> bool {
    let given_type = given.data_type();
    if given_type == stored_type || given_type.is_null() {
        return true;
    }
    let Ok(restored) = convert(stored, given_type) else { return false };
    *restored == **given || is_rounded_precisely(given, stored, &restored)
}

/// Returns whether the values are wide decimals, and each one that has changed keeps enough digits.
fn is_rounded_precisely(given: &ArrayRef, stored: &ArrayRef, restored: &ArrayRef) -> bool {
    let Some(given) = given.as_primitive_opt::<Decimal256Type>() else { return false };
    let Some(restored) = restored.as_primitive_opt::<Decimal256Type>() else { return false };
    let Some(stored) = stored.as_primitive_opt::<Decimal128Type>() else { return false };
    let is_precise = |digits: i128| digits.unsigned_abs() >= 10_u128.pow(DIGITS_MIN - 1);
    let mut values = given.iter().zip(restored).zip(stored);
    values.all(|((given, restored), stored)| given == restored || stored.is_some_and(is_precise))
}

/// Returns whether all dates or timestamps of a column lie within [`DAYS`]. A column of another type passes.
fn has_storable_dates(stored: &ArrayRef, stored_type: &DataType) -> bool {
    if !stored_type.is_temporal() {
        return true;
    }
    let Ok(ticks) = cast(stored, &DataType::Int64) else { return true };
    let ticks = ticks.as_primitive::<Int64Type>();
    let ticks_per_day = if *stored_type == DataType::Date32 { 1 } else { DAY_MICROS };
    let is_storable = |tick: i64| DAYS.contains(&tick.div_euclid(ticks_per_day));
    min(ticks).is_none_or(is_storable) && max(ticks).is_none_or(is_storable)
}
