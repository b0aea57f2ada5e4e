//! `system.files`: what the edges of file sources read, skip and guess. Only administrators get rows, since paths
//! contain the values of partitions.

use std::time::Duration;

use arrow::array::RecordBatch;
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    level::Level,
    principal::Principal,
    schema::Dialect,
    versions::{FileRow, FileStatus},
};

use super::{
    cells::{Cell, batch},
    columns::{Column, Kind},
};
use crate::coordinator::{
    Coordinator,
    edges::{list_files, nearest},
};

pub const FILES: &[Column] = &[
    ("source", Kind::Text, false),
    ("table_name", Kind::Text, true),
    ("path", Kind::Text, true),
    ("status", Kind::Text, false),
    ("format", Kind::Text, true),
    ("bytes", Kind::Count, true),
    ("guessed", Kind::Text, true),
    ("reason", Kind::Text, true),
];

/// Longest wait for the list of one source.
const LIST_MAX: Duration = Duration::from_secs(120);

pub async fn gather_files(coordinator: &Coordinator, reader: &Principal) -> Result<RecordBatch> {
    let view = coordinator.catalog.view();
    let sources = view.catalog.sources.values().filter(|s| s.dialect == Dialect::DataFusion && reader.is_admin());
    let lists = sources.map(async |source| (&source.source, ask_edge(coordinator, &source.source).await));
    let mut rows = Vec::new();
    for (source, list) in futures::future::join_all(lists).await {
        let failed = |error: MeshError| {
            let (table, path, format, bytes, guessed) = Default::default();
            let reason = Some(error.to_string());
            vec![FileRow { table, path, status: FileStatus::Failed, format, bytes, guessed, reason }]
        };
        rows.extend(list.unwrap_or_else(failed).into_iter().map(|file| -> Vec<Cell> {
            vec![
                source.to_string().into(),
                file.table.into(),
                Some(file.path).filter(|path| !path.is_empty()).into(),
                file.status.as_str().to_owned().into(),
                file.format.into(),
                file.bytes.into(),
                file.guessed.into(),
                file.reason.into(),
            ]
        }));
    }
    batch("files", rows)
}

async fn ask_edge(coordinator: &Coordinator, source: &SourceName) -> Result<Vec<FileRow>> {
    let (ctx, state) = (&coordinator.ctx, coordinator.ctx.mesh.state());
    let mut edges = nearest(ctx, source).into_iter();
    let edge = edges.find(|edge| *edge == ctx.node || state.find_level_of(*edge) >= Level::VERSIONS);
    let none = || MeshError::new(ErrorCode::NoEdge, format!("no live edge at protocol level {}", Level::VERSIONS));
    list_files(ctx, source, edge.ok_or_else(none)?, LIST_MAX).await
}
