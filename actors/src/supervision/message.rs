//! The messages of a supervisor: requests of its handle, and reports of its own tasks.

use greylag_protocol::Result;
use ractor::{ActorCell, RpcReplyPort};
use ractor_cluster::RactorMessage;

use super::{core::ChildId, spec::ChildSpec};

#[derive(RactorMessage)]
pub(super) enum Message {
    /// Replies without waiting for the start.
    Add {
        spec: ChildSpec,
        reply: RpcReplyPort<Result<()>>,
    },
    /// Replies when the child has ended.
    Remove {
        name: String,
        reply: RpcReplyPort<bool>,
    },
    Children {
        reply: RpcReplyPort<Vec<String>>,
    },
    StartEnded {
        child: ChildId,
        outcome: Result<ActorCell>,
    },
    Waited {
        child: ChildId,
        turn: u64,
    },
    Overdue {
        child: ChildId,
        turn: u64,
    },
}
