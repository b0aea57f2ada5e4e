//! Makes the rows of `system.files` from what the edges of file sources report.
//!
//! INVARIANT: only administrators get rows, because paths contain the values of partitions.

use std::{sync::Arc, time::Duration};

use arrow::array::RecordBatch;
use futures::future::join_all;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, SourceName,
    level::Level,
    principal::Principal,
    schema::Dialect,
    versions::{FileRow, FileStatus},
};

use crate::{
    NodeCtx,
    coordinator::{Coordinator, edges},
    system_catalog::sources::{FILES, FilesRow},
};

/// The longest wait for the list of one source.
const LIST_MAX: Duration = Duration::from_secs(120);

pub async fn list_files(coordinator: &Coordinator, reader: &Principal) -> Result<RecordBatch> {
    if !reader.is_admin() {
        return FILES.build_batch([]);
    }
    let view = coordinator.catalog.view();
    let file_sources = view.catalog.sources.values().filter(|schema| schema.dialect == Dialect::DataFusion);
    let lists = join_all(file_sources.map(|schema| list_source(coordinator, &schema.source))).await;
    FILES.build_batch(lists.into_iter().flatten())
}

/// Lists the files of one source. If its edge cannot list them, one row has the reason.
async fn list_source(coordinator: &Coordinator, source: &SourceName) -> Vec<FilesRow> {
    match ask_edge(&coordinator.ctx, source).await {
        Ok(files) => files.into_iter().map(|file| describe_file(source, file)).collect(),
        Err(error) => vec![FilesRow {
            source: source.to_string(),
            table_name: None,
            path: None,
            status: FileStatus::Failed.as_str(),
            format: None,
            bytes: None,
            guessed: None,
            reason: Some(error.to_string()),
        }],
    }
}

fn describe_file(source: &SourceName, file: FileRow) -> FilesRow {
    FilesRow {
        source: source.to_string(),
        table_name: file.table,
        path: if file.path.is_empty() { None } else { Some(file.path) },
        status: file.status.as_str(),
        format: file.format,
        bytes: file.bytes,
        guessed: file.guessed,
        reason: file.reason,
    }
}

/// Asks the nearest edge that knows the request.
async fn ask_edge(ctx: &Arc<NodeCtx>, source: &SourceName) -> Result<Vec<FileRow>> {
    edges::await_link(ctx, source).await;
    let state = ctx.mesh.state();
    let knows_request = |edge: &NodeId| *edge == ctx.node || state.find_level_of(*edge) >= Level::VERSIONS;
    let Some(edge) = edges::nearest(ctx, source).into_iter().find(knows_request) else {
        return Err(MeshError::new(ErrorCode::NoEdge, format!("no live edge at protocol level {}", Level::VERSIONS)));
    };
    edges::list_files(ctx, source, edge, LIST_MAX).await
}
