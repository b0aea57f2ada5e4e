//! Receives the rows that a coordinator of another node stages in a writable source.
//!
//! INVARIANT: the connector sees the end of the rows only after their trailer. Otherwise its work is dropped.

use std::time::Duration;

use futures::{StreamExt, stream};
use greylag_cluster::transport::FrameReader;
use greylag_protocol::{
    Result,
    frame::FrameKind,
    ipc::{Decoder, encode_schema},
    messages::write::{WriteReply, WriteRequest},
};
use tokio::sync::mpsc;

use crate::ports::edge::LocalEdge;

pub(super) async fn serve_write(
    edge: &dyn LocalEdge,
    request: WriteRequest,
    reader: &mut FrameReader,
    time: Duration,
) -> Result<WriteReply> {
    let Some(columns) = request.step.find_sent_columns() else {
        return edge.write(request, stream::empty().boxed(), time).await;
    };
    let (mut decoder, (sender, receiver)) = (Decoder::new(&encode_schema(columns)?)?, mpsc::channel(1));
    let receiving = async move {
        loop {
            let (kind, payload) = reader.expect_one_of(&[FrameKind::Batch, FrameKind::Trailer]).await?;
            let batch = (kind == FrameKind::Batch).then(|| decoder.batch(payload)).transpose()?;
            if sender.send(batch).await.is_err() || kind == FrameKind::Trailer {
                return Ok(());
            }
        }
    };
    let rows = stream::unfold(receiver, |mut receiver| async {
        match receiver.recv().await {
            Some(batch) => Some((Ok(batch?), receiver)),
            None => std::future::pending().await,
        }
    });
    Ok(futures::future::try_join(edge.write(request, rows.boxed(), time), receiving).await?.0)
}
