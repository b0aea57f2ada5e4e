//! Runs a statement at the coordinator that shares a process with its largest source, so that the result crosses the
//! network and the table does not. `send` is the side of the client's coordinator, and `accept_moved` that of the
//! other. A statement also moves if its coordinator lacks the labels of its pool.
//!
//! Most clients cannot be sent to another node, and only statements that end with groups or a small limit move: the rows
//! of others would cross the network anyway.
//!
//! Only the execution moves. The client's coordinator has admitted, authorized and planned the statement, and it charges
//! and records it. The other one gets a decision and makes a plan of its own, and declines if they differ from these.
//!
//! The stream carries a `Request` frame with a [`MovedStatement`]. The response is an `Error` if it is declined;
//! otherwise a `Schema`, any number of `Batch` frames, and a `Trailer` with a [`Report`].
//!
//! INVARIANT: no row is released before all have arrived. So whatever happens to the other node, the client's
//! coordinator can still run the statement itself.

mod send;

use greylag_governance::{audit::SourceRead, quota::Usage};
use greylag_protocol::{
    MeshError, claims::Claims, frame::FrameKind, principal::Principal, request::Request, statement::SessionOptions,
};
use serde::{Deserialize, Serialize};

pub(super) use self::send::run_elsewhere;
pub use super::agreed::Agreed;
// These items have moved, and programs may still name them here.
#[doc(hidden)]
pub use crate::coordinator::{accept_moved::accept, query::pipeline::run_here};

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::coordinator) struct MovedStatement {
    pub agreed: Agreed,
    pub principal: Principal,
    pub gateway: String,
    pub claims: Claims,
    /// The timeout in these options is the time that is left.
    pub options: SessionOptions,
    /// The text with the queries of views in their place.
    pub sql: String,
    /// Schema and batch in Arrow IPC.
    pub parameters: Option<(Vec<u8>, Vec<u8>)>,
}

impl Request for MovedStatement {
    type Reply = Report;
    const VERSION: u16 = 1;
    const FRAME: FrameKind = FrameKind::Request;
}

/// How the run has ended, and what it has used.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::coordinator) struct Report {
    pub error: Option<MeshError>,
    pub usage: Usage,
    pub sources: Vec<SourceRead>,
}
