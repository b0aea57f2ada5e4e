//! Opens streams to peers, for all purposes. Two of them are here: beats, which check that a peer replies, and Raft
//! calls.

use std::{io, time::Duration};

use greylag_protocol::{MeshError, NodeId, Result, frame::StreamTag, level::Level};
use quinn::{Connection, RecvStream, SendStream};

use super::{links::Links, refusal};
use crate::raft::{RAFT_CALL_BYTES_MAX, RaftLink};

/// Longest wait for the peer's stream credit when opening a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for the reply to a beat.
const BEAT_TIMEOUT: Duration = Duration::from_secs(2);
/// Priority of streams that carry no rows. Streams with rows have 0, so Raft goes first, however many rows wait to be
/// sent.
const CONTROL_PRIORITY: i32 = 1;
/// The first byte of the reply to a beat. From [`Level::RELAYS`] on, the number of the process follows.
const BEAT_ANSWER: u8 = b'!';
const BEAT_ANSWER_BYTES_MAX: usize = 1 + size_of::<u64>();

/// Opens a stream and writes its tag.
pub(super) async fn open(connection: &Connection, tag: StreamTag) -> Result<(SendStream, RecvStream)> {
    let opening = async {
        let (mut send, recv) = connection.open_bi().await.map_err(|error| refusal::of_connection(&error))?;
        prioritise(&send, tag);
        send.write_all(&[tag as u8]).await.map_err(|error| refusal::of_write(&error))?;
        Ok((send, recv))
    };
    tokio::time::timeout(OPEN_TIMEOUT, opening)
        .await
        .unwrap_or_else(|_| Err(MeshError::peer_unreachable("the peer accepts no more streams at the moment")))
}

/// Sets the priority of what is sent on a stream with this tag.
pub(super) fn prioritise(send: &SendStream, tag: StreamTag) {
    let carries_rows = matches!(
        tag,
        StreamTag::Data | StreamTag::Statement | StreamTag::Stage | StreamTag::History | StreamTag::Relay
    );
    if !carries_rows {
        // An error means that the stream has already ended.
        let _ = send.set_priority(CONTROL_PRIORITY);
    }
}

/// Returns this process's reply to a beat on a connection of this level.
pub(super) fn answer_beat(process: u64, level: Level) -> Vec<u8> {
    let mut answer = vec![BEAT_ANSWER];
    if level >= Level::RELAYS {
        answer.extend(process.to_le_bytes());
    }
    answer
}

/// Checks that the peer replies. Returns the number of its process, if its release has one.
pub(super) async fn beat(connection: &Connection) -> Result<Option<u64>> {
    let requesting = async {
        let (mut send, mut recv) = open(connection, StreamTag::Beat).await?;
        send.finish().map_err(|_| MeshError::internal("a stream was finished twice"))?;
        let unexpected = || MeshError::malformed_frame("unexpected reply to a beat");
        match recv.read_to_end(BEAT_ANSWER_BYTES_MAX).await.as_deref() {
            Ok([BEAT_ANSWER]) => Ok(None),
            Ok([BEAT_ANSWER, process @ ..]) => {
                let process = process.try_into().map_err(|_| unexpected())?;
                Ok(Some(u64::from_le_bytes(process)))
            }
            Ok(_) | Err(quinn::ReadToEndError::TooLong) => Err(unexpected()),
            Err(quinn::ReadToEndError::Read(error)) => Err(refusal::of_read(error)),
        }
    };
    tokio::time::timeout(BEAT_TIMEOUT, requesting)
        .await
        .unwrap_or_else(|_| Err(MeshError::peer_unreachable("the peer did not reply in time")))
}

#[async_trait::async_trait]
impl RaftLink for Links {
    async fn call(&self, to: NodeId, request: Vec<u8>, timeout: Duration) -> io::Result<Vec<u8>> {
        let connection = self.connection(to).ok_or(io::ErrorKind::NotConnected)?;
        let requesting = async {
            let (mut send, mut recv) = open(&connection, StreamTag::Raft).await.map_err(io::Error::other)?;
            send.write_all(&request).await?;
            send.finish()?;
            recv.read_to_end(RAFT_CALL_BYTES_MAX).await.map_err(io::Error::other)
        };
        tokio::time::timeout(timeout, requesting).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
    }
}
