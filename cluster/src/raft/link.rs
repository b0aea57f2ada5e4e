//! What Raft needs of the connections to peers, which the transport keeps: whether there is one, and calls on it. Each
//! call is one request and one reply, as bytes.

use std::{io, time::Duration};

use greylag_protocol::NodeId;

/// Largest request or reply of a Raft call, bytes: fits the largest snapshot.
pub const RAFT_CALL_BYTES_MAX: usize = 96 << 20;

/// This node's view of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkState {
    Connected,
    /// No connection, being dialled.
    Lost,
}

/// Sends Raft calls to peers. It must reach the node with exactly this id, or fail.
#[async_trait::async_trait]
pub trait RaftLink: Send + Sync + 'static {
    /// Sends `request` to `to` and returns the reply, both at most [`RAFT_CALL_BYTES_MAX`]. Fails with
    /// [`io::ErrorKind::TimedOut`] once `timeout` has passed; any other failure means that the peer is unreachable now,
    /// and openraft backs off before it retries. Dropping the future cancels the call.
    async fn call(&self, to: NodeId, request: Vec<u8>, timeout: Duration) -> io::Result<Vec<u8>>;
}
