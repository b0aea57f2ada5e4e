//! Requests that every role actor handles in the same way: liveness, the supervision tree of its node, and its limits.
//! Also truncates replies to the size of one control message.

use greylag_protocol::{
    MeshError,
    messages::control::{ActorRow, CONTROL_BYTES_MAX, ControlReply, ControlRequest, OBSERVED_ROWS_MAX},
    problem::NodeSigns,
    wire,
};
use ractor::RpcReplyPort;
use serde::Serialize;

use crate::{NodeCtx, RoleMessage, Wire};

/// Bytes reserved in a control message for everything except the rows.
const ENVELOPE_BYTES: usize = 1 << 10;

/// The first rows that fit into one control message, and whether others had to be left out.
pub fn fitting<T: Serialize>(rows: Vec<T>) -> (Vec<T>, bool) {
    let all = rows.len();
    let mut room = CONTROL_BYTES_MAX - ENVELOPE_BYTES;
    let mut fit = Vec::new();
    for row in rows.into_iter().take(OBSERVED_ROWS_MAX) {
        let Ok(bytes) = wire::encode(&row, room) else { break };
        room -= bytes.len();
        fit.push(row);
    }
    let truncated = fit.len() < all;
    (fit, truncated)
}

/// Handles a request that any role actor can handle.
pub fn answer(ctx: &NodeCtx, request: &ControlRequest) -> Option<ControlReply> {
    match request {
        ControlRequest::Probe => Some(ControlReply::Alive),
        ControlRequest::ObserveActors => {
            let (rows, truncated) = fitting::<ActorRow>(ctx.tree().snapshot());
            Some(ControlReply::Actors { rows, truncated })
        }
        ControlRequest::ObserveBounds => {
            let (rows, truncated) = fitting(ctx.bounds.rows(ctx.node));
            Some(ControlReply::Bounds { rows, truncated })
        }
        ControlRequest::ObserveAudit => {
            let (rows, truncated) = fitting(ctx.audit.rows(ctx.node));
            Some(ControlReply::Audit { rows, truncated })
        }
        ControlRequest::ObservePools => Some(ControlReply::Pools(fitting(ctx.measure_pools()).0)),
        ControlRequest::ObserveSigns => Some(ControlReply::Signs(read_signs(ctx))),
        _ => None,
    }
}

/// Reads the facts about this node that others cannot see.
pub(crate) fn read_signs(ctx: &NodeCtx) -> NodeSigns {
    let mut signs = NodeSigns::default();
    signs.node_certificate = ctx.mesh.find_certificate_lifetime();
    signs.gateway_certificate = ctx.vitals.get_gateway_certificate();
    signs.gateway_certificate_error = ctx.vitals.get_gateway_certificate_error();
    signs.audit_error = ctx.audit.obstacle().map(|error| error.to_string());
    signs.relayed = ctx.mesh.list_relayed_links();
    for (node, addresses) in ctx.mesh.list_duplicates() {
        signs.duplicates.insert(node, addresses.iter().map(ToString::to_string).collect());
    }
    signs
}

/// As [`answer`], and GL1005 with `refusal` for any other request.
pub fn answer_or_refuse(ctx: &NodeCtx, request: &ControlRequest, refusal: &str) -> ControlReply {
    answer(ctx, request).unwrap_or_else(|| ControlReply::Error(MeshError::unsupported(refusal)))
}

/// Handles the mailbox of a role that has no requests of its own.
pub fn serve_call(ctx: &NodeCtx, message: RoleMessage, refusal: &str) {
    let RoleMessage::Call(call, port) = message;
    let request = call.authorize(&ctx.mesh);
    reply(port, request.map_or_else(ControlReply::Error, |request| answer_or_refuse(ctx, &request, refusal)));
}

/// Sends a reply. It is not an error if the caller no longer waits.
pub fn reply(port: RpcReplyPort<Wire<ControlReply>>, reply: ControlReply) {
    if !port.is_closed() {
        let _ = port.send(Wire::ok(reply));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn observations_fit_into_a_message() {
        let (fit, truncated) = fitting(vec!["x".repeat(CONTROL_BYTES_MAX / 64); 150]);
        assert!(truncated && fit.len() > 50, "{}", fit.len());
        assert!(wire::encode(&fit, CONTROL_BYTES_MAX).is_ok());
        let (fit, truncated) = fitting(vec![7u64; 10]);
        assert_eq!((fit.len(), truncated), (10, false));
        let (fit, truncated) = fitting(vec![7u64; OBSERVED_ROWS_MAX + 1]);
        assert_eq!((fit.len(), truncated), (OBSERVED_ROWS_MAX, true));
    }
}
