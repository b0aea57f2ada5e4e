//! Maps the errors of DataFusion and other libraries to mesh errors. Messages that may contain a row's value are dropped.

use std::{error::Error, io};

use arrow::error::ArrowError;
use datafusion::error::DataFusionError;
use greylag_connectors_base::errors::{find_cause, list_causes, shortened};
use greylag_protocol::{ErrorCode, MeshError};

use crate::store::translate_store_error;

/// Begins the message for a page that cannot be decoded. The libraries do not say of which file.
pub(crate) const DAMAGED_PAGE: &str = "a page of a Parquet file is damaged";

pub(crate) fn external(error: MeshError) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// Translates the error of a reader that decompresses. The store's own errors are wrapped, so all others mean damage.
pub(crate) fn translate_io_error(name: &str, error: &io::Error) -> MeshError {
    find_cause(error).unwrap_or_else(|| MeshError::source_refused(format!("`{name}` is damaged or cut short: {error}")))
}

pub(crate) fn fault(error: DataFusionError) -> MeshError {
    if let Some(ours) = find_cause(&error) {
        return ours;
    }
    let root = error.find_root();
    match root {
        DataFusionError::External(_) => other(root),
        DataFusionError::ParquetError(_) => MeshError::source_refused(DAMAGED_PAGE),
        DataFusionError::ArrowError(arrow, _) => in_arrow(arrow),
        DataFusionError::IoError(error) => {
            MeshError::source_unreachable(format!("a file cannot be read: {}", error.kind()))
        }
        DataFusionError::ResourcesExhausted(message) => MeshError::new(ErrorCode::Memory, shortened(message)),
        DataFusionError::Execution(_) | DataFusionError::ExecutionJoin(_) => other(root),
        DataFusionError::Internal(message) => MeshError::internal(shortened(message)),
        // These messages contain only names of tables, columns and functions, and parts of the statement.
        said => MeshError::source_refused(shortened(&said.to_string())),
    }
}

fn in_arrow(error: &ArrowError) -> MeshError {
    match error {
        ArrowError::IoError(_, error) => {
            MeshError::source_unreachable(format!("a file cannot be read: {}", error.kind()))
        }
        ArrowError::MemoryError(message) => MeshError::new(ErrorCode::Memory, shortened(message)),
        ArrowError::OffsetOverflowError(bytes) => {
            let message = format!("the text in one batch takes {bytes} bytes; a column holds at most 2 GiB");
            MeshError::new(ErrorCode::Memory, message)
        }
        ArrowError::ParquetError(_) => MeshError::source_refused(DAMAGED_PAGE),
        error => {
            tracing::debug!(%error, "a sub-query over files failed");
            MeshError::new(ErrorCode::Execution, "a value could not be computed")
        }
    }
}

fn other(error: &DataFusionError) -> MeshError {
    tracing::debug!(%error, "a sub-query over files failed");
    match error {
        DataFusionError::ExecutionJoin(_) => MeshError::internal("a task reading files failed unexpectedly"),
        _ => MeshError::new(ErrorCode::Execution, "a value could not be computed"),
    }
}

/// A library's error about a table, unless it only wraps one of the store.
pub(crate) fn translate_lake_error(table: &str, error: &(dyn Error + 'static)) -> MeshError {
    let of_store =
        || list_causes(error).find_map(|cause| cause.downcast_ref()).map(|cause| translate_store_error(table, cause));
    find_cause(error).or_else(of_store).unwrap_or_else(|| {
        MeshError::source_refused(shortened(&format!("`{table}` cannot be read: {error}").replace("\n- ", " ")))
    })
}
