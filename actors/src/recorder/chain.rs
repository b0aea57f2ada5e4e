//! Copies the audit chain of any member.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use greylag_protocol::{
    NodeId, Result,
    messages::history::{Cursor, HistoryReply, HistoryRequest},
    statement::AuditCopy,
};

use super::serve::{ask_node, reject_reply};
use crate::{NodeCtx, audit::PIECE_BYTES_MAX};

/// Each file ends where it ended when the copy began.
pub async fn copy_chain(ctx: Arc<NodeCtx>, node: NodeId) -> Result<AuditCopy> {
    let HistoryReply::AuditFiles(files) = ask_node(&ctx, node, HistoryRequest::ListAuditFiles).await? else {
        return Err(reject_reply(node));
    };
    let name = files.first().map(|(name, _)| name.clone()).unwrap_or_default();
    // It becomes the name of a file at the client, and the node may be a restricted edge.
    if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte)) || name.starts_with('.') {
        return Err(reject_reply(node));
    }
    let length = files.iter().fold(0, |sum: u64, (_, bytes)| sum.saturating_add(*bytes));
    let pieces = files.into_iter().flat_map(|(file, length)| {
        let cut_piece = move |offset| (Cursor { file: file.clone(), offset }, PIECE_BYTES_MAX.min(length - offset));
        (0..length).step_by(PIECE_BYTES_MAX as usize).map(cut_piece)
    });
    let pieces = stream::iter(pieces).map(Ok).and_then(move |(from, bytes)| {
        let ctx = ctx.clone();
        async move {
            match ask_node(&ctx, node, HistoryRequest::ReadAuditFile { from, bytes }).await? {
                HistoryReply::AuditBytes(piece) if piece.len() as u64 == bytes => Ok(piece.into()),
                _ => Err(reject_reply(node)),
            }
        }
    });
    Ok(AuditCopy { name, length, pieces: Box::pin(pieces) })
}
