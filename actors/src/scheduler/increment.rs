//! Decides which stored rows of a materialized view stay in a refresh, and which rows its query has to return for that.

use arrow::{
    datatypes::{DataType, Field, Schema},
    temporal_conversions::timestamp_us_to_datetime,
};
use greylag_ports::logical_type::{LogicalType, Rules};
use greylag_protocol::{
    MeshError, Result,
    duration::DAY_MS,
    messages::write::{Merge, Staging, check_storable},
    name::quote_identifier,
    schema::WireSchema,
    state::{ControlState, Extent, LookBack, Materialization, OpenRun, Publication, StoredVersion},
};

use super::definition::Definition;
use crate::{policy::port::is_same_input, ports::planner::Growth};

/// The earliest time that SQL can name without an era, 0001-01-01, in days since 1970.
const FIRST_DAY: i64 = -719_162;
const DAY_MICROS: i64 = DAY_MS as i64 * 1_000;

/// The columns by which a new row replaces a stored one.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Key {
    positions: Vec<usize>,
    /// Whether only the view's declaration says that they are unique.
    is_declared: bool,
}

/// Checks that a view's columns can be stored, and returns the position of the column that `INCREMENTAL BY` names.
///
/// Fails with GL3006 for a type that Delta lacks, and with GL6002 for a repeated name or a setting that does not fit.
pub fn find_growing(columns: &Schema, how: &Materialization) -> Result<Option<usize>> {
    check_storable(columns, &how.partition_by)?;
    let Some(name) = &how.incremental_by else {
        return if how.look_back.is_some() { refuse("LOOK BACK needs INCREMENTAL BY") } else { Ok(None) };
    };
    let Some((position, field)) = columns.column_with_name(name).filter(|(_, field)| can_grow(field.data_type()))
    else {
        return refuse(format!(
            "INCREMENTAL BY `{name}`: the view has no integer, date or timestamp column of this name"
        ));
    };
    match (how.look_back, field.data_type().is_integer()) {
        (Some(LookBack::Milliseconds(_)), true) => refuse(format!("LOOK BACK takes a number for the integer `{name}`")),
        (Some(LookBack::Count(1..)), false) => refuse(format!("LOOK BACK takes a time such as `1 hour` for `{name}`")),
        _ => Ok(Some(position)),
    }
}

/// Returns the view's declared key, or else one that its query implies. An incremental view passes the position of its
/// growing column and what is known of that. Fails with GL6002 if no key makes its increments right.
pub fn choose_key(columns: &Schema, how: &Materialization, increments: Option<(usize, &Growth)>) -> Result<Key> {
    let mut declared = Vec::new();
    for name in &how.unique_key {
        match columns.column_with_name(name) {
            Some((position, _)) if declared.contains(&position) => {
                return refuse(format!("UNIQUE KEY names `{name}` twice"));
            }
            Some((position, field)) if can_identify(field) => declared.push(position),
            Some(_) => {
                return refuse(format!("UNIQUE KEY `{name}`: equal values of its type can differ; cast it to text"));
            }
            None => return refuse(format!("UNIQUE KEY `{name}`: the view has no column of this name")),
        }
    }
    let Some((growing, growth)) = increments else {
        return Ok(Key { is_declared: !declared.is_empty(), positions: declared });
    };
    let name = columns.field(growing).name();
    let is_usable = |key: &&Vec<usize>| !key.is_empty() && key.iter().all(|at| can_identify(columns.field(*at)));
    let key = if !declared.is_empty() {
        Key { positions: declared, is_declared: true }
    } else if growth.keys.iter().any(|key| key.contains(&growing)) {
        // A row whose key has the growing column never moves to another value of that column.
        Key::default()
    } else {
        Key { positions: growth.keys.iter().find(is_usable).cloned().unwrap_or_default(), is_declared: false }
    };
    let moves_rows = !key.positions.is_empty() && !key.positions.contains(&growing);
    if growth.needs_key && !moves_rows {
        return refuse(format!(
            "INCREMENTAL BY `{name}`: it is the maximum of a group, so the view needs the group's columns as its key"
        ));
    }
    if growth.has_window && moves_rows {
        return refuse(format!(
            "INCREMENTAL BY `{name}`: a row that its key replaces would change the window functions of old rows; if \
             rows never change, declare a UNIQUE KEY that includes `{name}`"
        ));
    }
    Ok(key)
}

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
/// same tables. The latest version is another one if somebody else has written to the table.
fn can_extend(definition: &Definition<'_>, stored: &StoredVersion, published: &Publication) -> bool {
    let mut inputs = published.inputs.iter().zip(&definition.inputs);
    stored.name == published.stored.name
        && stored.fingerprint == definition.fingerprint
        && published.basis == definition.basis
        && inputs.all(|(earlier, later)| is_same_input(earlier, later))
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

fn can_grow(data_type: &DataType) -> bool {
    data_type.is_integer() || matches!(data_type, DataType::Date32 | DataType::Timestamp(..))
}

/// Whether two values of a column are equal only if they are stored alike.
fn can_identify(field: &Field) -> bool {
    let data_type = field.data_type();
    let compares_loosely = LogicalType::read_mark(field).is_some_and(|logical_type| {
        !matches!(
            logical_type.rules,
            Rules::Uuid
                | Rules::MariaDbUuid
                | Rules::Enum(_)
                | Rules::MySqlEnum(_)
                | Rules::Opaque { is_canonical: true }
        )
    });
    !(data_type.is_floating()
        || data_type.is_nested()
        || matches!(data_type, DataType::Interval(_))
        || compares_loosely)
}

fn refuse<T>(message: impl Into<String>) -> Result<T> {
    Err(MeshError::invalid_resource(message.into()))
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
