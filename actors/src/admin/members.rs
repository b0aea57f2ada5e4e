//! Administration of members: draining nodes and exporting a snapshot of the control state.

use greylag_cluster::state::Archive;
use greylag_protocol::{MeshError, NodeId, Result, state::Command, statement::AdminReply};

use super::done;
use crate::NodeCtx;

/// Bytes of the snapshot per reply.
const SNAPSHOT_PIECE_BYTES: usize = 512 << 10;

pub(super) async fn drain(ctx: &NodeCtx, node: NodeId, draining: bool) -> Result<AdminReply> {
    check(ctx, node)?;
    let now_unix_ms = ctx.environment.clock.unix_ms();
    done(ctx.mesh.propose(Command::SetDraining { node, draining, now_unix_ms }).await?)
}

pub(super) fn check(ctx: &NodeCtx, node: NodeId) -> Result<()> {
    if ctx.mesh.state().member(node).is_none() {
        return Err(MeshError::invalid_resource(format!("node `{node}` is not a member")));
    }
    Ok(())
}

/// Returns a piece of the snapshot. Each call creates the snapshot anew; the digest shows whether it is still the same.
pub(super) async fn save_snapshot(
    ctx: &NodeCtx,
    from: u64,
    pack: fn(&Archive) -> Result<Vec<u8>>,
) -> Result<AdminReply> {
    let bytes = pack(&ctx.mesh.archive().await?)?;
    let piece = bytes.get(from as usize..).unwrap_or_default();
    let piece = &piece[..piece.len().min(SNAPSHOT_PIECE_BYTES)];
    // The last 32 bytes are the digest of everything before them.
    let digest = hex::encode(&bytes[bytes.len().saturating_sub(32)..]);
    Ok(AdminReply::Snapshot { hex: hex::encode(piece), bytes: bytes.len() as u64, digest })
}
