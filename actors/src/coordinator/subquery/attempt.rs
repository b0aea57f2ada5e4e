//! One attempt at an edge. [`perform`] does its work; where the edge is remote, or an earlier attempt has failed, an
//! actor owns the task that does it, reports the outcome and takes the task along when it dies.

use super::{
    arguments::AttemptArguments,
    core::Event,
    receive::{self, Outcome},
};
use crate::{
    disclosure::without_values,
    history::Attempt,
    supervision::tree::{ActorState, TreeEntry},
    task::{TaskGuard, caught},
    trace::{Span, SpanKind},
};
use greylag_protocol::MeshError;

use ractor::{Actor, ActorProcessingErr, ActorRef};
use ractor_cluster::RactorMessage;

pub struct AttemptActor;

#[derive(RactorMessage)]
pub enum AttemptMessage {
    Over(Outcome),
}

pub struct AttemptState {
    attempt: u32,
    outcome: Option<Outcome>,
    _work: TaskGuard,
    row: TreeEntry,
}

/// Runs an attempt to its end. Its row of `system.subqueries` is in the past before anybody acts on the outcome.
pub async fn perform(arguments: &AttemptArguments) -> Outcome {
    let facts = &arguments.facts;
    let entry = facts.history.attempt(describe_attempt(arguments));
    let mut span = begin_span(arguments);
    let parent = span.get_context();
    let outcome = caught("an attempt", async { Ok(receive::run(arguments, &entry, parent).await) }).await;
    if span.is_recorded() {
        span.set_count("db.response.returned_rows", entry.count_rows());
    }
    let outcome = outcome.unwrap_or_else(Outcome::Failed);
    match &outcome {
        Outcome::Ended => entry.done(),
        Outcome::Failed(error) | Outcome::BufferFailed(error) => {
            let (query, source, attempt) = (facts.query, &arguments.plan.source, arguments.id.attempt);
            tracing::info!(%query, %source, attempt, code = %error.code, node = ?error.node, "an attempt has failed");
            let (now, edge) = (facts.ctx.environment.clock.unix_ms(), arguments.edge);
            let detail = format!("attempt {attempt} of query {query} at {edge}: {}", error.code);
            facts.ctx.events.note(now, "attempt failed", source, detail);
            entry.failed(error);
            span.fail(error.code);
        }
        Outcome::Unwanted => {}
    }
    outcome
}

impl Actor for AttemptActor {
    type Msg = AttemptMessage;
    type State = AttemptState;
    type Arguments = AttemptArguments;

    async fn pre_start(
        &self,
        myself: ActorRef<AttemptMessage>,
        arguments: AttemptArguments,
    ) -> Result<AttemptState, ActorProcessingErr> {
        let attempt = arguments.id.attempt;
        let environment = arguments.facts.ctx.environment.clone();
        let name = format!("{}#{attempt}", arguments.parent_name);
        let row = arguments.facts.ctx.tree().register(&name, &arguments.parent_name);
        row.set(ActorState::Running);
        let work = TaskGuard::query(&environment, async move {
            let _ = myself.cast(AttemptMessage::Over(perform(&arguments).await));
        });
        Ok(AttemptState { attempt, outcome: None, _work: work, row })
    }

    async fn handle(
        &self,
        myself: ActorRef<AttemptMessage>,
        message: AttemptMessage,
        state: &mut AttemptState,
    ) -> Result<(), ActorProcessingErr> {
        let AttemptMessage::Over(outcome) = message;
        state.outcome = Some(outcome);
        state.row.set(ActorState::Stopped);
        // The supervisor gets the state with the news of the end: there is no second message that could overtake it.
        myself.stop(None);
        Ok(())
    }
}

impl AttemptState {
    /// What it came to; `None` if it was stopped on the way.
    pub fn into_event(self) -> Option<Event> {
        Some(self.outcome?.into_event(self.attempt))
    }
}

impl Outcome {
    pub fn into_event(self, attempt: u32) -> Event {
        match self {
            Self::Ended => Event::Ended { attempt },
            Self::Failed(error) => Event::Failed { attempt, error },
            Self::BufferFailed(error) => Event::BufferFailed { attempt, error },
            // Whoever has fenced it knows; otherwise this attempt has failed.
            Self::Unwanted => {
                Event::Failed { attempt, error: MeshError::internal("an attempt was refused by the replay buffer") }
            }
        }
    }
}

fn begin_span(AttemptArguments { facts, plan, id, edge, options, .. }: &AttemptArguments) -> Span {
    let mut span = facts.ctx.tracer.begin("subquery", SpanKind::Client, facts.span);
    if span.is_recorded() {
        span.set_text("db.query.text", without_values(&plan.text()));
        span.set_text("greylag.source", &plan.source);
        span.set_text("greylag.edge", edge);
        span.set_text("greylag.rule", options.rule.name());
        span.set_count("greylag.subquery", plan.ordinal.into());
        span.set_count("greylag.attempt", id.attempt.into());
    }
    span
}

fn describe_attempt(AttemptArguments { facts, plan, id, edge, options, .. }: &AttemptArguments) -> Attempt {
    Attempt {
        query: facts.query,
        ordinal: plan.ordinal,
        attempt: id.attempt,
        source: plan.source.to_string(),
        edge: *edge,
        node: facts.ctx.node,
        rule: options.rule.name().to_owned(),
        state: String::new(),
        sql: plan.text(),
        owner: facts.owner.clone(),
        kept_back: facts.kept_back,
        undivided: plan.undivided.clone(),
        started_unix_ms: facts.ctx.environment.clock.unix_ms(),
        elapsed_us: 0,
        rows: 0,
        bytes: 0,
        rows_expected: plan.estimate.map(|estimate| estimate.rows),
        error: None,
    }
}
