//! Runs a statement at the coordinator that shares a process with its largest source, so that the result crosses the
//! network and the table does not. `send` is the side of the client's coordinator, `serve` that of the other.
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
mod serve;

use greylag_governance::{audit::SourceRead, quota::Usage};
use greylag_protocol::{
    MeshError, QueryId, claims::Claims, frame::FrameKind, messages::control::TableName, obligation::TableObligation,
    principal::Principal, request::Request, schema::WireSchema, statement::SessionOptions,
};
use serde::{Deserialize, Serialize};

pub use self::{
    send::run_elsewhere,
    serve::{accept, run_here},
};
use super::{planning::Prepared, state::Query};

#[derive(Debug, Serialize, Deserialize)]
struct MovedStatement {
    agreed: Agreed,
    principal: Principal,
    gateway: String,
    claims: Claims,
    /// With the time that is left.
    options: SessionOptions,
    /// With the queries of views in their place.
    sql: String,
    /// Schema and batch in Arrow IPC.
    parameters: Option<(Vec<u8>, Vec<u8>)>,
}

impl Request for MovedStatement {
    type Reply = Report;
    const VERSION: u16 = 1;
    const FRAME: FrameKind = FrameKind::Request;
}

/// What both coordinators must have decided and planned alike.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Agreed {
    pub query: QueryId,
    tables: Vec<TableName>,
    obligations: Vec<TableObligation>,
    columns: WireSchema,
    /// The versions that the client's coordinator has pinned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    versions: Vec<(TableName, String)>,
}

impl Agreed {
    fn of(query: &Query, Prepared { grant, plan, .. }: &Prepared) -> Self {
        let versions = query.pins.lock().list_versions();
        let (tables, obligations) = (grant.tables().to_vec(), grant.obligations().to_vec());
        Self { query: grant.query(), tables, obligations, columns: WireSchema(plan.schema()), versions }
    }
}

/// How the run has ended, and what it has used.
#[derive(Debug, Serialize, Deserialize)]
struct Report {
    error: Option<MeshError>,
    usage: Usage,
    sources: Vec<SourceRead>,
}
