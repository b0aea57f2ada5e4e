//! Size estimates for choosing between equivalent plans. They never affect results.

use arrow::datatypes::{DataType, Fields};

use super::remote_plan::RemotePlan;

/// Assumed bytes of a text or binary value.
const VARIABLE_BYTES: usize = 24;
/// Assumed groups per row, without statistics.
const GROUPS: f64 = 0.1;
/// Assumed fraction of groups that a condition on them keeps: most ask for the few with the most or the least.
pub(crate) const HAVING_SELECTIVITY: f64 = 0.05;
/// Assumed fraction of rows that a semi-join keeps, without statistics.
pub(crate) const SEMI_SELECTIVITY: f64 = 0.5;

/// Bytes of one value.
pub(crate) fn width(data_type: &DataType) -> usize {
    match data_type {
        DataType::Boolean => 1,
        // The texts themselves stay in the pages that they were read from.
        DataType::Utf8View | DataType::BinaryView => size_of::<u128>(),
        other => other.primitive_width().unwrap_or(VARIABLE_BYTES),
    }
}

/// Bytes of a row with these columns.
pub(crate) fn estimate_row_bytes(fields: &Fields) -> usize {
    fields.iter().map(|field| width(field.data_type())).sum()
}

/// Rows of an inner join in which each row of `many` matches at most one of `one`.
pub(crate) fn joined_rows(many: &RemotePlan, one: &RemotePlan) -> Option<f64> {
    let kept = match (one.rows, one.rows_whole) {
        (Some(rows), Some(whole)) if whole > 0.0 => (rows / whole).min(1.0),
        _ => 1.0,
    };
    many.rows.map(|rows| (rows * kept).max(1.0))
}

/// Whether joining at the source transfers fewer bytes than sending both sides.
pub(crate) fn join_pays(many: &RemotePlan, one: &RemotePlan) -> bool {
    let (Some(left), Some(right), Some(joined)) = (many.rows, one.rows, joined_rows(many, one)) else {
        // Without estimates, assume that it does if the `one` side is filtered.
        return !one.pushed.is_empty() || !one.semi.is_empty();
    };
    let (left_bytes, right_bytes) = (many.row_bytes() as f64, one.row_bytes() as f64);
    joined * (left_bytes + right_bytes) <= left * left_bytes + right * right_bytes
}

/// Estimated groups for keys with these numbers of distinct values.
pub(crate) fn groups(rows: Option<f64>, distinct: &[Option<u64>]) -> Option<f64> {
    if distinct.is_empty() {
        return Some(1.0);
    }
    let product: Option<f64> = distinct.iter().map(|d| d.map(|d| d.max(1) as f64)).product();
    match (rows, product) {
        (Some(rows), Some(product)) => Some(product.min(rows)),
        (Some(rows), None) => Some((rows * GROUPS).max(1.0)),
        (None, product) => product,
    }
}
