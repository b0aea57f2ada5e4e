//! Enforces the limits of pools that hold for the whole mesh: running and waiting statements, and processor time. The
//! engine enforces those on memory, and `coordinator::query::pool` chooses a statement's pool.
//!
//! The live coordinator with the lowest id is the **keeper**, which counts for all. So the log is not involved. Every
//! other node has one stream to it, and tells it everything again on a new stream; a keeper therefore stores nothing.
//!
//! | file | what it does |
//! |---|---|
//! | `core` | decides which statements run, wait or are rejected; pure |
//! | `keeper` | serves these decisions to all nodes |
//! | `presence` | decides how long the keeper waits for coordinators that are not connected; pure |
//! | `claims` | has this node's statements that the keeper has to know of |
//! | `link` | connects the claims with the keeper, or with this node's own if that cannot be reached |
//! | `usage` | counts what the statements of each pool use on this node |
//! | `place` | is what a statement holds while it waits and runs |
//!
//! INVARIANT: a place is free again once its statement has ended or its coordinator is lost.

mod claims;
mod core;
#[cfg(test)]
mod core_test;
mod keeper;
mod link;
mod place;
mod presence;
mod usage;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_cluster::{Incoming, Mesh};
use greylag_protocol::{
    Result,
    messages::control::PoolRow,
    state::{Pools, Role},
};
use tokio::{
    sync::{Mutex, mpsc},
    time::sleep,
};

use self::{claims::Claims, keeper::Keeper, usage::Usage};
pub use self::{core::Claim, place::Place, usage::CpuWatch};
use crate::limits::bounds::Bound;

/// How often a node reports processor time, and a keeper looks for statements that may run now.
const TICK: Duration = Duration::from_millis(250);

/// All that one node does for pools. Clones share one state.
#[derive(Clone)]
pub struct NodePools {
    mesh: Mesh,
    keeper: Arc<Keeper>,
    claims: Arc<Claims>,
    usage: Arc<Usage>,
    /// The statements of this node that wait in any pool.
    waiting: Arc<Bound>,
}

impl NodePools {
    pub fn new(mesh: Mesh, waiting: Arc<Bound>) -> Self {
        Self {
            keeper: Arc::new(Keeper::new(mesh.clone())),
            mesh,
            claims: Arc::default(),
            usage: Arc::default(),
            waiting,
        }
    }

    /// Runs until the node stops. `streams` are those of other nodes to this node's keeper.
    pub async fn run(self, streams: Arc<Mutex<mpsc::Receiver<Incoming>>>) -> Result<()> {
        let mut streams = streams.lock().await;
        tokio::join!(self.keeper.accept_streams(&mut streams), self.take_part());
        Ok(())
    }

    /// A mesh without pools pays nothing. One that has had pools may still have statements that wait in them.
    async fn take_part(&self) {
        let own = self.mesh.node();
        let mut states = self.mesh.watch();
        let needed = states.wait_for(|state| {
            !state.pools.is_empty() && state.member(own).is_some_and(|member| member.may_hold(&Role::Coordinator))
        });
        if needed.await.is_err() {
            return std::future::pending().await;
        }
        let ticking = async {
            loop {
                sleep(TICK).await;
                self.usage.read_clocks();
                self.report_cpu();
                self.keeper.tick();
            }
        };
        tokio::join!(link::follow_keepers(&self.mesh, &self.keeper, &self.claims), ticking);
    }

    fn report_cpu(&self) {
        if self.claims.is_connected() {
            self.claims.charge(self.usage.take_unreported());
        }
    }

    /// Charges a pool for what `clock` counts, until the returned guard is dropped.
    pub fn watch_cpu(&self, pool: &str, clock: impl Fn() -> Duration + Send + 'static) -> CpuWatch {
        self.usage.watch_cpu(pool, Box::new(clock))
    }

    /// Lists what each pool uses on this node. `memory` is what the engine has measured.
    pub fn list_rows(&self, memory: &BTreeMap<String, u64>) -> Vec<PoolRow> {
        let state = self.mesh.state();
        // A restricted node knows only the pools that its tasks and sub-queries name.
        let names: Vec<&String> =
            if state.pools.is_empty() { memory.keys().collect() } else { state.pools.keys().collect() };
        self.usage.read_clocks();
        self.usage.forget_dropped(&state.pools);
        names.into_iter().map(|name| self.describe_pool(&state.pools, name, memory)).collect()
    }

    fn describe_pool(&self, pools: &Pools, name: &str, memory: &BTreeMap<String, u64>) -> PoolRow {
        let mut row = self.usage.sum_pool(name);
        row.memory_bytes = memory.get(name).copied().unwrap_or_default();
        row.recent_cpu_ms = self.keeper.measure_recent_cpu(pools, name).as_millis() as u64;
        row
    }
}
