//! The worker's actor. It keeps the list of the runs that have tasks here; these compute on threads of their own.

use std::{collections::BTreeMap, sync::Arc};

use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, state::Role};
use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    NodeCtx, RoleMessage,
    exchange::{Admitted, FetchCall, LocalWorker, Outputs},
    limits::bounds::Bound,
    observation,
    ports::worker::RunId,
    rpc::RoleGuard,
};

/// Most streams of other nodes that wait for the threads of their run. Further ones wait to be passed on.
const CALLS_WAITING_MAX: usize = 64;

pub struct WorkerActor;

pub struct State {
    ctx: Arc<NodeCtx>,
    /// Ends all runs with the actor.
    _stop: DropGuard,
    _guards: [RoleGuard; 3],
}

impl Actor for WorkerActor {
    type Msg = RoleMessage;
    type State = State;
    type Arguments = Arc<NodeCtx>;

    async fn pre_start(&self, myself: ActorRef<RoleMessage>, ctx: Arc<NodeCtx>) -> Result<State, ActorProcessingErr> {
        let stop = CancellationToken::new();
        let places = ctx.bounds.open("limits.worker_statements_max", "", ctx.limits.worker_statements_max.into());
        let worker = Arc::new(Worker { ctx: ctx.clone(), stop: stop.clone(), places, runs: Runs::default() });
        let own = ctx.directory.offer(Role::Worker, worker.clone());
        let offered = ctx.directory.offer::<dyn LocalWorker>(Role::Worker, worker);
        let entered = ctx.directory.enter(Role::Worker, myself);
        Ok(State { ctx, _stop: stop.drop_guard(), _guards: [own, offered, entered] })
    }

    async fn handle(
        &self,
        _myself: ActorRef<RoleMessage>,
        message: RoleMessage,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        observation::serve_call(&state.ctx, message, "a worker takes its work from stage streams");
        Ok(())
    }
}

pub struct Worker {
    ctx: Arc<NodeCtx>,
    stop: CancellationToken,
    places: Arc<Bound>,
    runs: Runs,
}

type Runs = Arc<Mutex<BTreeMap<RunId, Listing>>>;

/// What other nodes can reach of a run.
#[derive(Clone)]
pub struct Listing {
    /// Those that may fetch its rows.
    nodes: Arc<[NodeId]>,
    /// Takes the streams for streamed rows to the threads of the run.
    pub calls: mpsc::Sender<FetchCall>,
    pub kept: Arc<dyn Outputs>,
    /// Fires when the run has ended here.
    pub ended: CancellationToken,
}

/// Keeps a run in the list.
struct Listed {
    runs: Runs,
    run: RunId,
}

impl Drop for Listed {
    fn drop(&mut self) {
        if let Some(listing) = self.runs.lock().remove(&self.run) {
            listing.ended.cancel();
        }
    }
}

impl Worker {
    /// Where a node's requests for the rows of a run go. GL4016 if it has no part in the run, or if that has ended.
    pub fn find_run(&self, run: RunId, peer: NodeId) -> Result<Listing> {
        let runs = self.runs.lock();
        let listing = runs.get(&run).filter(|listing| listing.nodes.contains(&peer));
        let refuse = || MeshError::new(ErrorCode::NotAllowed, format!("{peer} has no part in such a run"));
        listing.cloned().ok_or_else(refuse)
    }
}

impl LocalWorker for Worker {
    fn admit_run(&self, run: RunId, nodes: Vec<NodeId>, kept: Arc<dyn Outputs>) -> Result<Admitted> {
        self.ctx.work.check_not_stopping()?;
        let busy = self.ctx.work.begin(Role::Worker)?;
        let full = || MeshError::new(ErrorCode::QueueFull, "the worker is at `limits.worker_statements_max`");
        let place = self.places.try_taken().ok_or_else(full)?;
        let (sender, calls) = mpsc::channel(CALLS_WAITING_MAX);
        let mut runs = self.runs.lock();
        if runs.contains_key(&run) {
            return Err(MeshError::new(ErrorCode::NotAllowed, "the run has begun here already"));
        }
        runs.insert(run, Listing { nodes: nodes.into(), calls: sender, kept, ended: self.stop.child_token() });
        let listed = Listed { runs: self.runs.clone(), run };
        Ok(Admitted { calls, stopped: self.stop.clone(), _held: Box::new((listed, place, busy)) })
    }
}
