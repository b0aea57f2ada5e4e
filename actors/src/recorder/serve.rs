//! Answers requests for this node's history and audit chain, and sends such requests to any member.

use std::{sync::Arc, time::Duration};

use greylag_cluster::{Incoming, transport::answer};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    frame::StreamTag,
    level::Level,
    messages::history::{Cursor, HistoryKind, HistoryPage, HistoryReply, HistoryRequest, Selection},
};
use tokio::{
    sync::{Mutex, mpsc},
    task::JoinSet,
};

use super::use_journal;
use crate::{
    NodeCtx,
    history::{PAGE_BYTES, block::BlockWriter},
};

/// Time limit of one request.
const REQUEST_MAX: Duration = Duration::from_secs(5);
/// Requests of other nodes that are answered at a time; further ones wait.
const ANSWERING_MAX: usize = 16;

/// Runs until the node stops.
pub async fn accept_streams(ctx: Arc<NodeCtx>, streams: Arc<Mutex<mpsc::Receiver<Incoming>>>) -> Result<()> {
    let (mut streams, mut answering) = (streams.lock().await, JoinSet::new());
    while let Some(incoming) = streams.recv().await {
        while answering.try_join_next().is_some() {}
        if answering.len() >= ANSWERING_MAX {
            answering.join_next().await;
        }
        let ctx = ctx.clone();
        answering.spawn(async move { answer(incoming, REQUEST_MAX, |request| handle_request(&ctx, request)).await });
    }
    ctx.stopping.cancelled().await;
    Ok(())
}

/// GL4018 for another node, while it may not know such requests.
pub async fn ask_node(ctx: &NodeCtx, node: NodeId, request: HistoryRequest) -> Result<HistoryReply> {
    if node == ctx.node {
        return handle_request(ctx, request).await;
    }
    let (needed, level) = (Level::CONSOLE, ctx.mesh.state().find_level_of(node));
    if level < needed {
        let message =
            format!("reading the records of {node} needs protocol level {needed}, but it is at level {level}");
        return Err(MeshError::new(ErrorCode::LevelTooLow, message));
    }
    ctx.mesh.call(node, StreamTag::History, &request, REQUEST_MAX).await?
}

pub fn reject_reply(node: NodeId) -> MeshError {
    MeshError::malformed_frame("unexpected reply to a request for records").at_node(node)
}

async fn handle_request(ctx: &NodeCtx, request: HistoryRequest) -> Result<HistoryReply> {
    match request {
        HistoryRequest::ListAuditFiles => ctx.audit.list_files().await.map(HistoryReply::AuditFiles),
        HistoryRequest::ReadAuditFile { from, bytes } => {
            ctx.audit.read_piece(from, bytes).await.map(HistoryReply::AuditBytes)
        }
        HistoryRequest::ReadPage { kind, selection, from } => {
            let page = match kind {
                HistoryKind::Audit => read_chain(ctx, selection, from).await?,
                _ => read_journal(ctx, kind, selection, from).await?,
            };
            Ok(HistoryReply::Page(HistoryPage { started_unix_ms: ctx.history.started_unix_ms, ..page }))
        }
    }
}

async fn read_journal(
    ctx: &NodeCtx,
    kind: HistoryKind,
    Selection { span, .. }: Selection,
    from: Option<Cursor>,
) -> Result<HistoryPage> {
    // Before the flush, so that what ends in between is in one of the two.
    let open = if from.is_none() { ctx.history.live.list_open(kind) } else { Vec::new() };
    let now_unix_ms = ctx.environment.clock.unix_ms();
    use_journal(ctx, move |journal| {
        let mut running = BlockWriter::default();
        for record in open.iter().filter(|record| span.contains(record.get_time())) {
            if running.count_bytes() < PAGE_BYTES {
                running.add_line(record.get_time(), |out| record.write_json(out))?;
            }
        }
        if from.is_none() && journal.is_on() {
            // A full disk can still be read. The writing task reports it.
            let _ = journal.flush(now_unix_ms);
        }
        let page = if journal.is_on() { journal.read_page(kind, span, from.as_ref())? } else { HistoryPage::default() };
        Ok(HistoryPage { running: running.finish()?, ..page })
    })
    .await
}

async fn read_chain(ctx: &NodeCtx, selection: Selection, from: Option<Cursor>) -> Result<HistoryPage> {
    let (lines, next) = ctx.audit.search(selection, from).await?;
    use_journal(ctx, move |_| {
        let mut writer = BlockWriter::default();
        for (at_unix_ms, line) in lines {
            writer.add_line(at_unix_ms, |out| std::io::Write::write_all(out, &line))?;
        }
        Ok(HistoryPage { blocks: writer.finish()?, next, ..HistoryPage::default() })
    })
    .await
}
