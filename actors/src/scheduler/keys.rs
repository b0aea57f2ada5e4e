//! Checks the columns of a materialized view, and chooses its growing column and its key.

use arrow::datatypes::{DataType, Field, Schema};
use greylag_ports::logical_type::{LogicalType, Rules};
use greylag_protocol::{
    MeshError, Result,
    messages::write::check_storable,
    state::{LookBack, Materialization},
};

use crate::ports::planner::Growth;

/// The columns by which a new row replaces a stored one.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Key {
    pub(super) positions: Vec<usize>,
    /// Whether only the view's declaration says that they are unique.
    pub(super) is_declared: bool,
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
