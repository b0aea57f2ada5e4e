//! Converts the columns of a materialized view to Delta's types, and gives them their own back when they are read. What
//! Delta's types do not say is in the columns' metadata, which other readers ignore.
//!
//! INVARIANT: a value is stored exactly or fails its run. Only a wide decimal may be rounded, to [`DIGITS_MIN`] or more.

use std::{ops::RangeInclusive, sync::Arc};

use arrow::{
    array::{ArrayRef, AsArray},
    compute::{cast, max, min},
    datatypes::{DataType, Decimal128Type, Decimal256Type, Field, Int64Type, Schema, SchemaRef},
};
use greylag_connectors_base::conversion::convert;
use greylag_ports::logical_type::{LogicalType, Rules};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    decimal::UNCONSTRAINED,
    duration::DAY_MICROS,
    messages::write::{NUMERIC, TEXT_TYPES, TYPE_MARK, choose_stored_field},
};

use crate::{conform::simplify_column, table::Meaning};

/// From the year 1 to 9999.
const DAYS: RangeInclusive<i64> = -719_162..=2_932_896;
/// Significant digits that rounding has to leave: the fewest that PostgreSQL gives to a quotient.
const DIGITS_MIN: u32 = 16;

pub(super) fn choose_columns(given: &Schema) -> Result<SchemaRef> {
    let fields = given.fields().iter().map(|field| choose_stored_field(field));
    Ok(Arc::new(Schema::new(fields.collect::<Result<Vec<_>>>()?)))
}

/// The columns of any Delta table as statements see them.
pub(crate) fn restore_columns(stored: &Schema) -> (SchemaRef, Vec<Meaning>) {
    let (fields, meanings): (Vec<_>, _) = stored.fields().iter().map(|field| restore_column(field)).unzip();
    (Arc::new(Schema::new(fields)), meanings)
}

fn restore_column(stored: &Field) -> (Field, Meaning) {
    let (field, name) = (simplify_column(stored), stored.metadata().get(TYPE_MARK).map(String::as_str));
    let name = match field.data_type() {
        DataType::Decimal128(..) if name == Some(NUMERIC) => {
            return (field.with_data_type(UNCONSTRAINED), Meaning::Plain);
        }
        DataType::Utf8 => name.filter(|name| TEXT_TYPES.contains(name)),
        DataType::List(item) if item.data_type().is_string() => None,
        _ => return (field, Meaning::Plain),
    };
    // The operators of its database are not here, and without them an opaque type could not even be filtered.
    let logical = LogicalType::read_mark(stored).filter(|of| !matches!(of.rules, Rules::Opaque { .. }));
    let logical = logical.map(|of| LogicalType::new(&of.name, of.rules.clone()));
    let is_plain = name.is_none() && logical.is_none();
    (field, if is_plain { Meaning::Plain } else { Meaning::Stored(name.map(str::to_owned), logical) })
}

/// GL3011 if a value would change, or is a date that Delta does not have.
pub(super) fn convert_for_storage(column: &ArrayRef, field: &Field) -> Result<ArrayRef> {
    let (from, to) = (column.data_type(), field.data_type());
    let is_kept = |stored: &ArrayRef| {
        let is_alike = |back: ArrayRef| *back == **column || is_rounded(column, stored, &back) == Some(true);
        from == to || from.is_null() || convert(stored, from).is_ok_and(is_alike)
    };
    let is_in_range = |stored: &ArrayRef| {
        let Some(Ok(ticks)) = to.is_temporal().then(|| cast(stored, &DataType::Int64)) else { return true };
        let (ticks, day) = (ticks.as_primitive::<Int64Type>(), if *to == DataType::Date32 { 1 } else { DAY_MICROS });
        [min(ticks), max(ticks)].into_iter().flatten().all(|tick| DAYS.contains(&tick.div_euclid(day)))
    };
    convert(column, to).ok().filter(is_kept).filter(is_in_range).ok_or_else(|| {
        let message =
            format!("a value of column `{}` does not fit Delta's `{to}`; round or cast it in the view", field.name());
        MeshError::new(ErrorCode::ValueOutOfRange, message)
    })
}

/// Whether each value that has changed keeps enough digits. `None` if they are no wide decimals.
fn is_rounded(given: &ArrayRef, stored: &ArrayRef, back: &ArrayRef) -> Option<bool> {
    let pairs = given.as_primitive_opt::<Decimal256Type>()?.iter().zip(back.as_primitive_opt::<Decimal256Type>()?);
    let is_precise = |digits: i128| digits.unsigned_abs() >= 10_u128.pow(DIGITS_MIN - 1);
    let mut values = pairs.zip(stored.as_primitive_opt::<Decimal128Type>()?);
    Some(values.all(|((given, back), stored)| given == back || stored.is_some_and(is_precise)))
}
