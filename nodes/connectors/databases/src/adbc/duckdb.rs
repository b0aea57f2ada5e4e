//! What is known of DuckDB: how to open a file safely, what its errors mean, and how it encodes infinity.

use std::{os::unix::fs::MetadataExt, path::Path, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch, make_array},
    datatypes::{DataType, Date32Type, Int64Type},
    error::ArrowError,
};
use greylag_config::AdbcDriver;
use greylag_protocol::{ErrorCode, MeshError, Result, infinity::Infinity};

pub(super) const ENTRYPOINT: &str = "duckdb_adbc_init";
/// The node's configuration may change these. DuckDB would take most of the machine's memory, and spill beside the
/// file.
pub(super) const DEFAULTS: [(&str, &str); 5] = [
    ("enable_external_access", "false"),
    ("autoinstall_known_extensions", "false"),
    ("autoload_known_extensions", "false"),
    ("memory_limit", "1GiB"),
    ("temp_directory", ""),
];
pub(super) const FORCED: [(&str, &str); 2] = [("access_mode", "READ_ONLY"), ("lock_configuration", "true")];
/// These options forbid setting others, so they are set last.
pub(super) const SET_LAST: [&str; 2] = ["enable_external_access", "lock_configuration"];

/// Device and inode.
pub(super) type FileIdentity = (u64, u64);

pub(super) fn is_driver(config: &AdbcDriver) -> bool {
    let is_named = || config.library.file_name().is_some_and(|name| name.to_string_lossy().contains("duckdb"));
    config.entrypoint.as_deref().map_or_else(is_named, |entrypoint| entrypoint == ENTRYPOINT)
}

pub(super) fn identify_file(path: &Path) -> Result<FileIdentity> {
    let missing = |error| MeshError::source_unreachable(format!("`{}` cannot be read: {error}", path.display()));
    path.metadata().map(|file| (file.dev(), file.ino())).map_err(missing)
}

pub(super) fn classify_opening(message: &str) -> ErrorCode {
    if message.contains("Could not set lock") { ErrorCode::SourceBusy } else { ErrorCode::SourceRefused }
}

pub(super) fn is_about_text(message: &str) -> bool {
    let kind = message.split_once(" Error: ").map_or("", |(kind, _)| kind);
    ["Parser", "Binder", "Catalog", "Permission", "Out of Memory"].iter().any(|known| kind.ends_with(known))
}

/// DuckDB's infinities are the largest number and its negative.
pub(super) fn convert_infinity(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    RecordBatch::try_new(batch.schema(), batch.columns().iter().map(convert_column).collect::<Result<_, _>>()?)
}

fn convert_column(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let data_type = column.data_type();
    match (data_type, Infinity::BOTH.map(|end| end.encode(data_type))) {
        (DataType::Date32, _) => {
            let days = column.as_primitive::<Date32Type>();
            Ok(Arc::new(days.unary::<_, Date32Type>(|day| if day == -i32::MAX { i32::MIN } else { day })))
        }
        (_, [Some(past), Some(future)]) => {
            let convert = |ticks| if ticks == -i64::MAX { past } else { future.min(ticks) };
            let ticks = arrow::compute::cast(column, &DataType::Int64)?;
            arrow::compute::cast(&ticks.as_primitive::<Int64Type>().unary::<_, Int64Type>(convert), data_type)
        }
        _ if data_type.is_nested() => {
            let data = column.to_data();
            let children =
                data.child_data().iter().map(|child| Ok(convert_column(&make_array(child.clone()))?.to_data()));
            let children = children.collect::<Result<_, ArrowError>>()?;
            data.into_builder().child_data(children).build().map(make_array)
        }
        _ => Ok(column.clone()),
    }
}
