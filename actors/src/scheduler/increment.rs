//! Decides which stored rows of a materialized view stay in a refresh, and which rows its query has to return for that.

use arrow::{datatypes::DataType, temporal_conversions::timestamp_us_to_datetime};
use greylag_protocol::{
    duration::DAY_MS,
    messages::write::{Merge, Staging},
    name::quote_identifier,
    schema::WireSchema,
    state::{ControlState, Extent, LookBack, OpenRun, Publication, StoredVersion},
};

use super::definition::Definition;

/// The earliest time that SQL can name without an era, 0001-01-01, in days since 1970.
const FIRST_DAY: i64 = -719_162;
const DAY_MICROS: i64 = DAY_MS as i64 * 1_000;

/// Describes the write of a run. `can_merge` says whether the edge knows more than to replace rows from a value on.
pub(super) fn plan_staging(
    state: &ControlState,
    definition: &Definition<'_>,
    stored: &StoredVersion,
    published: Option<&Publication>,
    run: OpenRun,
    can_merge: bool,
) -> Staging {
    let watermark = published
        .filter(|published| run.extent != Extent::Whole && can_extend(definition, stored, published))
        .and_then(|published| if can_merge { published.stored.watermark } else { stored.watermark });
    let keeps_below = watermark.zip(definition.growing).and_then(|(watermark, growing)| {
        find_threshold(definition.columns.field(growing).data_type(), watermark, definition.how.look_back)
    });
    let mut merge = Merge::default();
    merge.key.clone_from(&definition.key.positions);
    merge.checks_key = definition.key.is_declared;
    merge.partition_by.clone_from(&definition.how.partition_by);
    merge.watermark = keeps_below.and(watermark);
    // An API takes the lower bound as a parameter only if that is the whole condition.
    merge.has_nulls = !definition.inputs.iter().any(|input| is_api(state, &input.table.source));
    Staging {
        run: run.id,
        base: stored.number,
        fingerprint: definition.fingerprint.clone(),
        columns: WireSchema(definition.columns.clone()),
        growing: definition.growing,
        keeps_below,
        merge: can_merge.then_some(merge),
    }
}

/// Writes the statement that returns the rows to be staged.
pub(super) fn write_query(definition: &Definition<'_>, staging: &Staging) -> String {
    let sql = &definition.sql;
    let Some((growing, threshold)) = staging.growing.zip(staging.keeps_below) else { return sql.clone() };
    let column = definition.columns.field(growing);
    let name = quote_identifier(column.name());
    let bound = format!("{name} >= {}", write_literal(column.data_type(), threshold));
    if staging.merge.as_ref().is_some_and(|merge| merge.has_nulls) {
        format!("{sql} WHERE {bound} OR {name} IS NULL")
    } else {
        format!("{sql} WHERE {bound}")
    }
}

/// An increment is added only to the published version, and only if the present definition has computed that from the
/// same tables.
fn can_extend(definition: &Definition<'_>, stored: &StoredVersion, published: &Publication) -> bool {
    is_published(stored, published) && definition.has_computed(published)
}

/// Returns whether the table's latest version is the published one, and is whole. It has another name if somebody else
/// has written to the table, and no fingerprint if it has lost a file.
pub(super) fn is_published(stored: &StoredVersion, published: &Publication) -> bool {
    stored.name == published.stored.name && stored.fingerprint == published.stored.fingerprint
}

/// Returns the value from which rows are computed again, or `None` if it lies before all values of its type. Values are
/// numbers, days or microseconds, depending on that type.
fn find_threshold(data_type: &DataType, watermark: i64, look_back: Option<LookBack>) -> Option<i64> {
    let distance = match (look_back, data_type) {
        (Some(LookBack::Milliseconds(ms)), DataType::Date32) => ms.div_ceil(DAY_MS),
        (Some(LookBack::Milliseconds(ms)), _) => ms.checked_mul(1_000)?,
        (Some(LookBack::Count(count)), _) => count,
        _ => 0,
    };
    let first = match data_type {
        DataType::Date32 => FIRST_DAY,
        DataType::Timestamp(..) => FIRST_DAY * DAY_MICROS,
        _ => i64::MIN + 1,
    };
    watermark.checked_sub_unsigned(distance).filter(|threshold| *threshold >= first)
}

fn write_literal(data_type: &DataType, value: i64) -> String {
    let time = || timestamp_us_to_datetime(value).unwrap_or_default();
    match data_type {
        DataType::Date32 => format!("DATE '1970-01-01' + {value}"),
        // The session has the view's zone.
        DataType::Timestamp(_, Some(_)) => format!("TIMESTAMPTZ '{}+00'", time()),
        DataType::Timestamp(_, None) => format!("TIMESTAMP '{}'", time()),
        _ => value.to_string(),
    }
}

fn is_api(state: &ControlState, source: &str) -> bool {
    state.sources.values().any(|known| known.spec.name.as_str() == source && known.spec.kind == "rest")
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::TimeUnit;

    use super::*;

    #[test]
    fn a_look_back_is_counted_in_the_unit_of_its_column_and_never_overflows() {
        let timestamp = DataType::Timestamp(TimeUnit::Microsecond, None);
        let hour = Some(LookBack::Milliseconds(3_600_000));
        assert_eq!(find_threshold(&timestamp, 0, hour), Some(-3_600_000_000));
        assert_eq!(find_threshold(&DataType::Date32, 10, hour), Some(9));
        assert_eq!(find_threshold(&DataType::Int32, 10, Some(LookBack::Count(25))), Some(-15));
        assert_eq!(find_threshold(&DataType::Int32, 10, None), Some(10));
        assert_eq!(find_threshold(&DataType::Int64, -2, Some(LookBack::Count(u64::MAX))), None);
        assert_eq!(find_threshold(&timestamp, 0, Some(LookBack::Milliseconds(u64::MAX))), None);
    }
}
