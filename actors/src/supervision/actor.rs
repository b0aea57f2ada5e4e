//! The supervisor actor: starts, stops and waits as the core decides, and reports the results to it. It makes no
//! decisions.
//!
//! INVARIANT: every start is reported exactly once, even if it is cancelled. A child is never started while an earlier
//! start of it may still succeed.

use std::collections::BTreeMap;

use futures::future::join_all;
use greylag_protocol::{ErrorCode, MeshError, Result};
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, RpcReplyPort, SupervisionEvent};
use tokio::time::Instant;

use super::{
    child::{ManagedChild, StartTask, later, start, stop_cell},
    core::{ChildId, Core, Effect, Event},
    home::ActorHome,
    message::Message,
    spec::{Budget, ChildSpec, Restart, SHUTDOWN_DEFAULT, Strategy},
};
use crate::{
    metrics,
    supervision::tree::{ActorState, TreeEntry},
};

/// Most children of one supervisor.
pub(super) const CHILDREN_MAX: usize = 10_000;

pub(super) struct SupervisorActor;

pub(super) struct Arguments {
    pub home: ActorHome,
    pub name: String,
    pub strategy: Strategy,
    pub budget: Budget,
    pub children: Vec<ChildSpec>,
    /// Name of its own supervisor within the node; empty if there is none.
    pub parent: String,
}

pub(super) struct State {
    home: ActorHome,
    name: String,
    strategy: Strategy,
    core: Core,
    managed_children: BTreeMap<ChildId, ManagedChild>,
    next: ChildId,
    cells: BTreeMap<ActorId, ChildId>,
    /// Children that ended before their start was reported. Empty while no child is starting.
    early: BTreeMap<ActorId, Option<String>>,
    began: Instant,
    jitter: u64,
    entry: TreeEntry,
}

impl Actor for SupervisorActor {
    type Msg = Message;
    type State = State;
    type Arguments = Arguments;

    async fn pre_start(&self, me: ActorRef<Message>, args: Arguments) -> Result<State, ActorProcessingErr> {
        for spec in args.children {
            me.cast(Message::Add { spec, reply: RpcReplyPort::from(tokio::sync::oneshot::channel().0) })?;
        }
        let seed = args.name.bytes().fold(args.home.seed, |seed, byte| next_jitter(seed ^ u64::from(byte)));
        let entry = args.home.tree.register(&args.name, &args.parent);
        entry.set(ActorState::Running);
        Ok(State {
            home: args.home,
            name: args.name,
            strategy: args.strategy,
            core: Core::new(args.strategy, args.budget),
            managed_children: BTreeMap::new(),
            next: 0,
            cells: BTreeMap::new(),
            early: BTreeMap::new(),
            began: Instant::now(),
            jitter: seed,
            entry,
        })
    }

    async fn handle(
        &self,
        me: ActorRef<Message>,
        message: Message,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            Message::Add { spec, reply } => state.add(&me, spec, reply),
            Message::Remove { name, reply } => {
                let Some((child, managed)) =
                    state.managed_children.iter_mut().find(|(_, managed)| managed.spec.name == name)
                else {
                    let _ = reply.send(false);
                    return Ok(());
                };
                managed.gone.push(reply);
                let child = *child;
                state.step(&me, Event::Remove { child })
            }
            Message::Children { reply } => {
                let _ = reply.send(state.managed_children.values().map(|managed| managed.spec.name.clone()).collect());
                Ok(())
            }
            Message::StartEnded { child, outcome } => state.start_ended(&me, child, outcome),
            Message::Waited { child, turn } => state.step(&me, Event::Waited { child, turn }),
            Message::Overdue { child, turn } => state.step(&me, Event::Overdue { child, turn }),
        }
    }

    async fn handle_supervisor_evt(
        &self,
        me: ActorRef<Message>,
        event: SupervisionEvent,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let (cell, failure) = match event {
            SupervisionEvent::ActorFailed(cell, error) => (cell, Some(error.to_string())),
            SupervisionEvent::ActorTerminated(cell, _, reason) => {
                (cell, reason.filter(|reason| reason == "killed" || reason == "actor_task_cancelled"))
            }
            _ => return Ok(()),
        };
        match state.cells.remove(&cell.get_id()) {
            Some(child) => state.ended(&me, child, failure),
            None => {
                if state.managed_children.values().any(|managed| managed.starting) {
                    state.early.insert(cell.get_id(), failure);
                }
                Ok(())
            }
        }
    }

    /// No child is restarted any more. All children stop within their time limits; if their order matters, the last
    /// added stops first.
    async fn post_stop(&self, me: ActorRef<Message>, state: &mut State) -> Result<(), ActorProcessingErr> {
        let mut managed_children = std::mem::take(&mut state.managed_children);
        join_all(managed_children.values_mut().filter_map(|managed| managed.start.take()).map(StartTask::call_off))
            .await;
        // Running children whose start was not reported any more.
        let mut strays = me.get_cell().get_children();
        strays.retain(|cell| !state.cells.contains_key(&cell.get_id()));
        strays.sort_by_key(ActorCell::get_id);
        join_all(strays.iter().map(|cell| stop_cell(cell, SHUTDOWN_DEFAULT))).await;
        let stops = managed_children.into_values().rev().map(|managed| async move {
            drop(managed.timer);
            if let Some(cell) = &managed.cell {
                stop_cell(cell, managed.spec.shutdown).await;
            }
            managed.entry.set(ActorState::Stopped);
        });
        match state.strategy {
            Strategy::OneForOne => drop(join_all(stops).await),
            Strategy::RestForOne => {
                for stop in stops {
                    stop.await;
                }
            }
        }
        state.entry.set(ActorState::Stopped);
        Ok(())
    }
}

impl State {
    fn add(
        &mut self,
        me: &ActorRef<Message>,
        spec: ChildSpec,
        reply: RpcReplyPort<Result<()>>,
    ) -> Result<(), ActorProcessingErr> {
        if self.managed_children.len() >= CHILDREN_MAX {
            let full = format!("supervisor `{}` has {CHILDREN_MAX} children already", self.name);
            let _ = reply.send(Err(MeshError::new(ErrorCode::QueueFull, full)));
            return Ok(());
        }
        if self.managed_children.values().any(|managed| managed.spec.name == spec.name) {
            let twice = format!("supervisor `{}` has a child `{}` already", self.name, spec.name);
            let _ = reply.send(Err(MeshError::internal(twice)));
            return Ok(());
        }
        self.next += 1;
        let child = self.next;
        let entry = self.home.tree.register(&spec.name, &self.name);
        let _ = reply.send(Ok(()));
        let restart = spec.restart;
        self.managed_children.insert(child, ManagedChild::new(spec, entry));
        self.step(me, Event::Added { child, restart })
    }

    fn start_ended(
        &mut self,
        me: &ActorRef<Message>,
        child: ChildId,
        outcome: Result<ActorCell>,
    ) -> Result<(), ActorProcessingErr> {
        let Some(managed) = self.managed_children.get_mut(&child) else {
            if let Ok(cell) = outcome {
                cell.kill();
            }
            return Ok(());
        };
        managed.start = None;
        managed.starting = false;
        let cell = match outcome {
            Ok(cell) => cell,
            Err(error) => {
                self.forget_early();
                return self.step(me, Event::StartFailed { child, reason: error.to_string() });
            }
        };
        let id = cell.get_id();
        managed.cell = Some(cell);
        let early = self.early.remove(&id);
        self.forget_early();
        self.cells.insert(id, child);
        self.step(me, Event::Started { child })?;
        match early {
            None => Ok(()),
            Some(failure) => {
                self.cells.remove(&id);
                self.ended(me, child, failure)
            }
        }
    }

    fn forget_early(&mut self) {
        if !self.managed_children.values().any(|managed| managed.starting) {
            self.early.clear();
        }
    }

    fn ended(
        &mut self,
        me: &ActorRef<Message>,
        child: ChildId,
        failure: Option<String>,
    ) -> Result<(), ActorProcessingErr> {
        if let Some(managed) = self.managed_children.get_mut(&child) {
            managed.cell = None;
            managed.timer = None;
        }
        self.step(me, Event::Ended { child, failure })
    }

    fn step(&mut self, me: &ActorRef<Message>, event: Event) -> Result<(), ActorProcessingErr> {
        self.jitter = next_jitter(self.jitter);
        for effect in self.core.step(self.began.elapsed(), self.jitter, event) {
            self.perform(me, effect)?;
        }
        Ok(())
    }

    fn perform(&mut self, me: &ActorRef<Message>, effect: Effect) -> Result<(), ActorProcessingErr> {
        match effect {
            Effect::Start(child) => self.with(child, |managed| {
                managed.starting = true;
                managed.start = Some(start(me, child, &managed.spec));
            }),
            Effect::Stop(child, turn) => self.with(child, |managed| {
                managed.start = None;
                if let Some(cell) = &managed.cell {
                    cell.stop(None);
                }
                managed.timer = Some(later(me, managed.spec.shutdown, Message::Overdue { child, turn }));
            }),
            Effect::Kill(child) => self.with(child, |managed| {
                if let Some(cell) = &managed.cell {
                    cell.kill();
                }
            }),
            Effect::Wait(child, turn, wait) => {
                self.with(child, |managed| managed.timer = Some(later(me, wait, Message::Waited { child, turn })));
            }
            Effect::Show(child, shown) => self.with(child, |managed| managed.entry.set(shown)),
            Effect::Again(child) => {
                metrics::actor_restarted();
                self.with(child, |managed| managed.entry.restarted());
            }
            Effect::Failed(child, reason) => self.failed(child, &reason),
            Effect::Forget(child) => self.forget(child),
            Effect::Melt(reason) => {
                self.entry.failed(&reason);
                tracing::error!(node = %self.home.node, supervisor = self.name, "supervisor gives up");
                return Err(ActorProcessingErr::from(format!("supervisor `{}` gave up: {reason}", self.name)));
            }
        }
        Ok(())
    }

    fn with(&mut self, child: ChildId, change: impl FnOnce(&mut ManagedChild)) {
        if let Some(managed) = self.managed_children.get_mut(&child) {
            change(managed);
        }
    }

    fn failed(&self, child: ChildId, reason: &str) {
        let Some(managed) = self.managed_children.get(&child) else { return };
        managed.entry.failed(reason);
        let (node, name) = (self.home.node, &managed.spec.name);
        // The failure message of a temporary child (a query) may quote the statement.
        if managed.spec.restart == Restart::Temporary {
            tracing::debug!(%node, actor = name, reason, "actor failed");
        } else {
            tracing::warn!(%node, actor = name, reason, "actor failed");
        }
    }

    fn forget(&mut self, child: ChildId) {
        let Some(managed) = self.managed_children.remove(&child) else { return };
        if let Some(cell) = managed.cell {
            self.cells.remove(&cell.get_id());
        }
        for reply in managed.gone {
            let _ = reply.send(true);
        }
    }
}

/// SplitMix64.
fn next_jitter(seed: u64) -> u64 {
    let mut z = seed.wrapping_add(0x9E37_79B9_7F4A_7C15);
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}
