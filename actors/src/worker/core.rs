//! Decides whether a worker follows an order whose signature holds. It does not authorize the principal: edges check
//! each sub-query against the epoch of its decision. Pure.

use greylag_protocol::{ErrorCode, MeshError, NodeId, Result};

use crate::{exchange::Order, ports::worker::RunId};

/// What the worker's node knows when an order arrives.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    pub node: NodeId,
    /// Of its engine.
    pub build: Option<&'a str>,
    pub signer: NodeId,
    pub signer_coordinates: bool,
    /// The run that the stream's first order has begun.
    pub run: Option<RunId>,
}

pub fn check_order(order: &Order, facts: Facts<'_>) -> Result<()> {
    let (code, message) = if !facts.signer_coordinates {
        (ErrorCode::BadSignature, format!("{} does not hold the coordinator role", facts.signer))
    } else if order.worker != facts.node || facts.run.is_some_and(|run| run != order.run) {
        (ErrorCode::BadSignature, "a stage was signed for another worker or run".to_owned())
    } else if facts.build != Some(&order.build) {
        // Its hashes may differ, and a join would lose rows without an error.
        let own = facts.build.unwrap_or("none");
        (ErrorCode::ProtocolVersion, format!("the worker is of build {own}, the coordinator of build {}", order.build))
    } else {
        return Ok(());
    };
    Err(MeshError::new(code, message))
}

#[cfg(test)]
mod tests {
    use greylag_protocol::QueryId;
    use uuid::Uuid;

    use super::*;
    use crate::{exchange::Content, ports::worker::TaskId};

    #[test]
    fn only_orders_of_a_coordinator_for_this_worker_run_and_build_are_followed() {
        let run = RunId { query: QueryId(Uuid::nil()), run: 1 };
        let content = Content::Task(TaskId { stage: 1, task: 0 });
        let order = Order { run, worker: NodeId(2), build: "a".into(), content };
        let good = Facts { node: NodeId(2), build: Some("a"), signer: NodeId(1), signer_coordinates: true, run: None };
        for (facts, refusal) in [
            (good, None),
            (Facts { run: Some(run), ..good }, None),
            (Facts { run: Some(RunId { run: 2, ..run }), ..good }, Some(ErrorCode::BadSignature)),
            (Facts { node: NodeId(3), ..good }, Some(ErrorCode::BadSignature)),
            (Facts { signer_coordinates: false, ..good }, Some(ErrorCode::BadSignature)),
            (Facts { build: Some("b"), ..good }, Some(ErrorCode::ProtocolVersion)),
            (Facts { build: None, ..good }, Some(ErrorCode::ProtocolVersion)),
        ] {
            assert_eq!(check_order(&order, facts).err().map(|error| error.code), refusal, "{facts:?}");
        }
    }
}
