//! `pg_catalog` and `information_schema`, which PostgreSQL's clients read: one database whose schemas are those of the
//! sources. The default schema of a source has the source's name, others are `source.schema`.
//!
//! All tables of PostgreSQL 15 that clients read exist, with its columns ([`postgres_catalog`]). Those about things that the
//! mesh does not have, such as triggers, are empty.
//!
//! INVARIANT: a row is only about tables that the reader may know of, and without columns hidden from it.

mod contents;
mod foreign_keys;
mod information;
mod objects;
mod values;

use arrow::{array::RecordBatch, datatypes::IntervalMonthDayNano};
use greylag_ports::postgres_catalog;
pub use greylag_ports::postgres_catalog::{TIME_ZONES, is_empty, schema_of, schemas};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    statement::Session,
    text::{
        self,
        calendar::{Moment, SECOND_NANOS},
        zone::Zone,
    },
};

use self::objects::Objects;
use super::known::KnownTable;

/// Rows of one of these tables.
pub fn rows(name: &str, known: &[KnownTable], session: &Session) -> Result<RecordBatch> {
    let (schema, table) = name.split_once('.').ok_or_else(|| unknown_table(name))?;
    let objects = Objects::of(if is_empty(name) { &[] } else { known });
    let mut rows = match schema {
        "information_schema" => information::rows(table, &objects),
        _ => contents::rows(table, &objects, session),
    };
    rows.extend(foreign_keys::list_rows(table, &objects));
    build_batch(name, &rows)
}

/// Each zone as it is at this instant.
pub fn list_time_zones(unix_ms: u64) -> Result<RecordBatch> {
    let now = Moment { day: (unix_ms / 86_400_000) as i64, nanos: (unix_ms % 86_400_000) as i64 * 1_000_000 };
    let rows = Zone::list_named().map(|zone| {
        let offset = IntervalMonthDayNano::new(0, 0, i64::from(zone.find_offset(now)) * SECOND_NANOS);
        values::row! {
            name: zone.write_label(), abbrev: zone.abbreviate(now), utc_offset: text::interval(offset),
            is_dst: zone.is_summer_time(now),
        }
    });
    build_batch(TIME_ZONES, &rows.collect::<Vec<_>>())
}

fn build_batch(name: &str, rows: &[values::Row]) -> Result<RecordBatch> {
    let table = postgres_catalog::find_table(name).ok_or_else(|| unknown_table(name))?;
    values::batch(name, table, rows)
}

fn unknown_table(name: &str) -> MeshError {
    MeshError::new(ErrorCode::UnknownTable, format!("unknown table `{name}`"))
}
