//! Decimal columns of databases that may have more than 38 digits.

use std::sync::Arc;

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field};

/// PostgreSQL's `numeric` without a precision. Its values have no common scale, so they are printed without trailing
/// zeros. With 38 digits on each side of the point, it holds every `Decimal128`.
pub const UNCONSTRAINED: DataType = DataType::Decimal256(76, 38);

/// The key in a field's metadata whose value is the scale of its narrow type.
const NARROW_SCALE: &str = "greylag.narrow_scale";

/// Notes the scale that a wide decimal column, or a list of them, has with 38 digits.
pub fn mark_wide(field: Field, narrow_scale: i8) -> Field {
    field.with_metadata([(NARROW_SCALE.to_owned(), narrow_scale.to_string())].into())
}

/// The type of such a column with 38 digits. Policies know it by this type, whatever the source's options are.
pub fn find_narrow_type(field: &Field) -> Option<DataType> {
    let narrow = DataType::Decimal128(DECIMAL128_MAX_PRECISION, field.metadata().get(NARROW_SCALE)?.parse().ok()?);
    Some(match field.data_type() {
        DataType::List(item) => DataType::List(Arc::new(Field::clone(item).with_data_type(narrow))),
        _ => narrow,
    })
}
