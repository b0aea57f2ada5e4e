//! The first attempt at an edge of this very node, in the task that reads its rows: a small result costs no other task
//! and no actor. An attempt that goes on after its first batch continues in a task of its own, beside the plan; one
//! that fails is handed to an actor.
//!
//! This path is taken unless the source has failed lately. The task after the first batch lets the source work while
//! the plan computes.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use arrow::array::RecordBatch;
use futures::{FutureExt, Stream, StreamExt, future::BoxFuture};
use greylag_protocol::{NodeId, Result};

use super::{
    Subquery, actor,
    arguments::AttemptOptions,
    attempt,
    core::{Candidate, Effect, Rule},
};
use crate::{
    coordinator::{circuits::Condition, replay_buffer::Released},
    task::TaskGuard,
};

/// Whether nothing speaks against the source at this node.
pub fn is_well(edges: &[Candidate], own: NodeId) -> bool {
    edges.iter().any(|edge| edge.node == own && edge.condition == Condition::default())
}

/// The options of the first attempt, if it is to be made at this node.
pub fn first_attempt(subquery: &Subquery, effects: &[Effect]) -> Option<AttemptOptions> {
    let own = subquery.run.facts().ctx.node;
    let [Effect::Fence { .. }, Effect::StartAttempt { edge, rule: rule @ (Rule::First | Rule::R5), resume, .. }] =
        effects
    else {
        return None;
    };
    (*edge == own).then_some(AttemptOptions { rule: *rule, resume: *resume, reattach: None, key_position: None })
}

/// The rows of such a sub-query.
pub struct LocalRows {
    rows: Released,
    /// The attempt while nobody else drives it.
    attempt: Option<BoxFuture<'static, ()>>,
    /// The attempt once it has a task.
    task: Option<TaskGuard>,
    environment: greylag_cluster::Environment,
}

impl LocalRows {
    pub fn new(subquery: Subquery, options: AttemptOptions, rows: Released) -> Self {
        let environment = subquery.run.facts().ctx.environment.clone();
        let attempt = environment.queries.within(drive(subquery, options).boxed());
        Self { rows, attempt: Some(attempt), task: None, environment }
    }
}

async fn drive(mut subquery: Subquery, options: AttemptOptions) {
    let attempt = subquery.core.attempt();
    subquery.buffer.fence(attempt);
    subquery.buffer.resume(attempt);
    let arguments = subquery.attempt(attempt, subquery.run.facts().ctx.node, options);
    let outcome = attempt::perform(&arguments).await;
    let effects = subquery.core.on(outcome.into_event(attempt));
    if effects == [Effect::Finish] {
        return;
    }
    let (buffer, source) = (subquery.buffer.clone(), subquery.plan.source.clone());
    if let Err(error) = actor::spawn(subquery, effects).await {
        buffer.fail(error.of_source(source));
    }
}

impl Stream for LocalRows {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Poll::Ready(batch) = self.rows.poll_next_unpin(cx) {
                // The source goes on while the plan computes.
                if let Some(attempt) = self.attempt.take() {
                    self.task = Some(TaskGuard::query(&self.environment, attempt));
                }
                return Poll::Ready(batch);
            }
            match self.attempt.as_mut().map(|attempt| attempt.poll_unpin(cx)) {
                Some(Poll::Ready(())) => self.attempt = None,
                Some(Poll::Pending) | None => return Poll::Pending,
            }
        }
    }
}
