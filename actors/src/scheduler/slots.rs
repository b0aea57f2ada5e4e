//! Drops the replication slots that no view needs, and those that hold more WAL than their views allow.
//!
//! One coordinator does this for the whole mesh, apart from the runs: a view whose runs fail is the one whose slot grows.
//! It keeps nothing, so its successor sweeps each database once.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use greylag_protocol::{
    ErrorCode, MeshId, Result, SourceName,
    level::Level,
    messages::capture::CaptureRequest,
    state::{ControlState, Follower, Role},
};
use ring::digest::{SHA256, digest};
use tokio::time::sleep;

use crate::{NodeCtx, coordinator::edges::capture_table};

/// The pause between two sweeps of a database, and the time limit of one.
const SWEEP_EVERY: Duration = Duration::from_secs(5);
/// A slot may be in the making while its view is dropped, so a database is swept so often after its last view.
const LAST_SWEEPS: u32 = 2;

/// Returns the name of a view's slot. It has 43 of the 63 characters that PostgreSQL allows.
pub fn name_slot(mesh: MeshId, follower: Follower<'_>) -> String {
    name_prefix(mesh, &follower.table.source) + &digest_name(&follower.view.name, 8)
}

/// Other meshes, and other sources of this one, may read the same server.
fn name_prefix(mesh: MeshId, source: &str) -> String {
    format!("greylag_{}_", digest_name(&format!("{mesh} {source}"), 9))
}

fn digest_name(name: &str, bytes: usize) -> String {
    hex::encode(&digest(&SHA256, name.as_bytes()).as_ref()[..bytes])
}

/// Runs until the mesh has closed.
pub async fn keep_slots(ctx: Arc<NodeCtx>) {
    let mut states = ctx.mesh.watch();
    let mut sweeps_left: BTreeMap<SourceName, u32> = BTreeMap::new();
    loop {
        let state = states.borrow_and_update().clone();
        let is_in_charge =
            state.level >= Level::WRITES && state.live_holders(&Role::Coordinator).first() == Some(&ctx.node);
        sweeps_left.retain(|source, _| is_in_charge && state.sources.contains_key(source));
        if is_in_charge && state.has_writable_source() {
            for source in state.sources.values().map(|source| &source.spec).filter(|source| source.kind == "postgres") {
                let left = sweeps_left.entry(source.name.clone()).or_insert(1);
                if state.list_followers().any(|follower| follower.table.source == source.name.as_str()) {
                    *left = LAST_SWEEPS + 1;
                }
            }
        }
        let mut sweeps = Vec::new();
        for (source, left) in &mut sweeps_left {
            if *left > 0 {
                sweeps.push(count_sweep(&ctx, &state, source, left));
            }
        }
        if !join_all(sweeps).await.is_empty() {
            sleep(SWEEP_EVERY).await;
        } else if states.changed().await.is_err() {
            return;
        }
    }
}

/// A sweep that has failed does not count.
async fn count_sweep(ctx: &NodeCtx, state: &ControlState, source: &SourceName, left: &mut u32) {
    match sweep_source(ctx, state, source).await {
        Err(error) if error.code != ErrorCode::Unsupported => tracing::debug!(%source, %error, "slots were not swept"),
        _ => *left -= 1,
    }
}

/// Leaves only those slots of the mesh in a source that the views of this state allow.
pub async fn sweep_source(ctx: &NodeCtx, state: &ControlState, source: &SourceName) -> Result<()> {
    let mesh = ctx.mesh.id();
    let followers = state.list_followers().filter(|follower| follower.table.source == source.as_str());
    let wanted =
        followers.map(|follower| (name_slot(mesh, follower), follower.following.get_wal_bytes_max())).collect();
    let request = CaptureRequest::Sweep { prefix: name_prefix(mesh, source.as_str()), wanted };
    capture_table(ctx, source, &request, SWEEP_EVERY).await.map(drop)
}
