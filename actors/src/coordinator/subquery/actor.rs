//! The sub-query's actor: passes what has happened to [`SubqueryCore`](super::core::SubqueryCore) and does what it
//! returns. Whatever happens to the actor, the replay buffer gets an end.

use std::collections::VecDeque;

use greylag_protocol::{ErrorCode, MeshError, NodeId, Result};
use ractor::{Actor, ActorId, ActorProcessingErr, ActorRef, SupervisionEvent};
use ractor_cluster::RactorMessage;
use rand::Rng;
use tokio::time::{Duration, Instant, sleep, timeout};

use super::{
    Subquery,
    arguments::AttemptOptions,
    attempt::{AttemptActor, AttemptMessage, AttemptState},
    core::{Effect, Event},
    edges,
};
use crate::{
    coordinator::{
        edges::{find_restart_grace, some_edge},
        lost,
    },
    supervision::tree::{ActorState, TreeEntry},
    task::TaskGuard,
};

/// Starts an actor for a sub-query, which begins with these effects. It is supervised by the query's.
pub async fn spawn(subquery: Subquery, effects: Vec<Effect>) -> Result<()> {
    let gone = || MeshError::new(ErrorCode::Cancelled, "the statement has ended");
    let supervisor = subquery.run.facts().supervisor.clone().ok_or_else(gone)?;
    let spawned = Actor::spawn_linked(None, SubqueryActor, (subquery, effects), supervisor).await;
    spawned.map(|_| ()).map_err(|error| MeshError::internal(format!("a sub-query's actor did not start: {error}")))
}

pub struct SubqueryActor;

#[derive(RactorMessage)]
pub enum SubqueryMessage {
    Perform(Vec<Effect>),
    Happened(Event),
}

pub struct SubqueryState {
    subquery: Subquery,
    /// The attempt's number, and its actor.
    attempt: Option<(u32, ActorRef<AttemptMessage>)>,
    timer: Option<TaskGuard>,
    row: TreeEntry,
}

impl Drop for SubqueryState {
    fn drop(&mut self) {
        let Subquery { core, plan, buffer, run, .. } = &self.subquery;
        if !core.is_over() {
            buffer.fail(lost(&run.facts().ctx).of_source(plan.source.clone()));
        }
    }
}

impl Actor for SubqueryActor {
    type Msg = SubqueryMessage;
    type State = SubqueryState;
    type Arguments = (Subquery, Vec<Effect>);

    async fn pre_start(
        &self,
        myself: ActorRef<SubqueryMessage>,
        (subquery, effects): Self::Arguments,
    ) -> Result<SubqueryState, ActorProcessingErr> {
        let facts = subquery.run.facts();
        let row = facts.ctx.tree().register(&subquery.name(), &format!("query/{}", facts.query));
        row.set(ActorState::Running);
        // There is one actor for a sub-query.
        let _ = subquery.actor.set(myself.clone());
        // A reader that went before that has told nobody.
        if subquery.buffer.is_closed() {
            myself.cast(SubqueryMessage::Happened(Event::Abandoned { complete: false }))?;
        }
        myself.cast(SubqueryMessage::Perform(effects))?;
        Ok(SubqueryState { subquery, attempt: None, timer: None, row })
    }

    async fn handle(
        &self,
        myself: ActorRef<SubqueryMessage>,
        message: SubqueryMessage,
        state: &mut SubqueryState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            SubqueryMessage::Perform(effects) => state.perform_all(&myself, effects).await,
            SubqueryMessage::Happened(event) => state.happened(&myself, event).await,
        }
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<SubqueryMessage>,
        event: SupervisionEvent,
        state: &mut SubqueryState,
    ) -> Result<(), ActorProcessingErr> {
        let (cell, last) = match event {
            SupervisionEvent::ActorFailed(cell, _) => {
                state.row.failed("an attempt's actor failed");
                (cell, None)
            }
            // An attempt's outcome is the last it knew.
            SupervisionEvent::ActorTerminated(cell, last, _) => {
                (cell, last.and_then(|mut last| last.take::<AttemptState>().ok()))
            }
            _ => return Ok(()),
        };
        if let Some(attempt) = state.ended(&cell.get_id()) {
            let event = last.and_then(AttemptState::into_event).unwrap_or_else(|| Event::Failed {
                attempt,
                error: MeshError::internal("an attempt's actor was lost"),
            });
            state.happened(&myself, event).await;
        }
        Ok(())
    }
}

impl SubqueryState {
    /// The number of the attempt whose actor has ended, if it is the current one.
    fn ended(&mut self, attempt: &ActorId) -> Option<u32> {
        let (number, _) = self.attempt.take_if(|(_, actor)| actor.get_id() == *attempt)?;
        Some(number)
    }

    async fn happened(&mut self, myself: &ActorRef<SubqueryMessage>, event: Event) {
        let effects = self.subquery.core.on(event);
        self.perform_all(myself, effects).await;
    }

    async fn perform_all(&mut self, myself: &ActorRef<SubqueryMessage>, effects: Vec<Effect>) {
        let mut todo = VecDeque::from(effects);
        while let Some(effect) = todo.pop_front() {
            let more = self.perform(myself, effect).await;
            todo.extend(more);
        }
        if self.subquery.core.is_over() {
            self.row.set(ActorState::Stopped);
            myself.stop(None);
        }
    }

    async fn perform(&mut self, myself: &ActorRef<SubqueryMessage>, effect: Effect) -> Vec<Effect> {
        let subquery = &mut self.subquery;
        let facts = subquery.run.facts();
        match effect {
            Effect::Fence { attempt } => {
                let found = subquery.buffer.fence(attempt);
                let jitter = subquery.jitter.random();
                let edges = subquery.edges();
                return subquery.core.on(Event::Fenced { attempt, found, edges, jitter });
            }
            Effect::CancelAttempt { attempt } => {
                if let Some((_, actor)) = self.attempt.take_if(|(number, _)| *number == attempt) {
                    actor.stop(None);
                }
            }
            Effect::SpendRestart => {
                let granted = facts.budget.spend();
                return subquery.core.on(Event::Budget { granted });
            }
            Effect::Wait { attempt, ms: 0, .. } => {
                let edges = subquery.edges();
                return subquery.core.on(Event::Waited { attempt, edges });
            }
            Effect::Wait { attempt, ms, or_edge } => self.wait(myself, attempt, Duration::from_millis(ms), or_edge),
            Effect::StartAttempt { attempt, edge, rule, resume, reattach } => {
                if !facts.circuits.may_ask(&subquery.plan.source, edge, Instant::now()) {
                    let rule = reattach.map_or(rule, |(_, instead)| instead);
                    let edges = subquery.edges();
                    return subquery.core.on(Event::Held { attempt, rule, resume, edges });
                }
                subquery.buffer.resume(attempt);
                let options = AttemptOptions { rule, resume, reattach, key_position: subquery.buffer.key_position() };
                return self.start(myself, (attempt, edge), options).await;
            }
            Effect::Finish => {}
            Effect::Fail(error) => {
                // First the run, so that it knows the reason before the plan reports it in its own words.
                subquery.run.subquery_failed(&error);
                self.row.failed(&error.code.to_string());
                subquery.buffer.fail(error);
            }
            Effect::RestartQuery { cause, edge } => {
                tracing::info!(query = %facts.query, code = %cause.code, "rows were lost after the plan had used them");
                subquery.run.subquery_lost(cause, edge);
            }
        }
        Vec::new()
    }

    fn wait(&mut self, myself: &ActorRef<SubqueryMessage>, attempt: u32, pause: Duration, or_edge: bool) {
        let (run, plan, snapshot) =
            (self.subquery.run.clone(), self.subquery.plan.clone(), self.subquery.snapshot.clone());
        let me = myself.clone();
        self.timer = Some(TaskGuard::control(async move {
            if or_edge {
                let pause = pause.max(find_restart_grace(&run.facts().ctx, &plan.source));
                // Which of the two it was does not matter.
                let _ = timeout(pause, some_edge(&run.facts().ctx, &plan.source)).await;
            } else {
                sleep(pause).await;
            }
            let edges = edges(run.facts(), &plan, snapshot.as_ref());
            let _ = me.cast(SubqueryMessage::Happened(Event::Waited { attempt, edges }));
        }));
    }

    async fn start(
        &mut self,
        myself: &ActorRef<SubqueryMessage>,
        (attempt, edge): (u32, NodeId),
        options: AttemptOptions,
    ) -> Vec<Effect> {
        let arguments = self.subquery.attempt(attempt, edge, options);
        match Actor::spawn_linked(None, AttemptActor, arguments, myself.get_cell()).await {
            Ok((actor, _)) => {
                self.attempt = Some((attempt, actor));
                Vec::new()
            }
            Err(error) => {
                let error = MeshError::new(ErrorCode::Internal, format!("an attempt did not start: {error}"));
                self.subquery.core.on(Event::Failed { attempt, error })
            }
        }
    }
}
