//! The query's actor: runs the [`pipeline`](super::pipeline) until it is done, the query is ended from outside or its
//! time is up, and supervises the actors of its sub-queries. It is linked below the coordinator.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use greylag_protocol::{ErrorCode, MeshError, Result, statement::RunningStatement};
use ractor::{Actor, ActorProcessingErr, ActorRef, SupervisionEvent};
use ractor_cluster::RactorMessage;

use super::{
    described::Described,
    pipeline, quota,
    request::StatementRequest,
    state::{Announced, Ending, Query, caller_gone},
};
use crate::{
    coordinator::{Coordinator, lost, replay_buffer::idle::idle},
    supervision::tree::{ActorState, TreeEntry},
    task::{TaskGuard, caught},
};

/// Starts a statement and waits for its plan. Dropping the future, or the rows, ends the statement.
pub async fn start(
    coordinator: &Arc<Coordinator>,
    request: StatementRequest,
    described: Option<Described>,
) -> Result<(Arc<Query>, RunningStatement)> {
    let (query, announced) = Query::open(coordinator, request, described);
    let id = query.id;
    let digests = query.runs.digests.clone();
    let mut waiting = Waiting(Some(Arc::downgrade(&query)));
    let actor = Actor::spawn_linked(None, QueryActor, query.clone(), coordinator.cell.clone()).await;
    actor.map_err(|error| {
        MeshError::new(ErrorCode::ShuttingDown, format!("the statement could not be started: {error}"))
    })?;
    let Announced { schema, rows } = announced.await.unwrap_or_else(|_| Err(lost(&coordinator.ctx)))?;
    waiting.0 = None;
    Ok((query, RunningStatement { query: id, schema, batches: Box::pin(rows), digests, correction: None }))
}

/// Ends a statement whose caller no longer waits for its plan.
struct Waiting(Option<Weak<Query>>);

impl Drop for Waiting {
    fn drop(&mut self) {
        if let Some(query) = self.0.take().and_then(|query| query.upgrade()) {
            query.end(Ending::Cancelled(caller_gone()));
        }
    }
}

struct QueryActor;

#[derive(RactorMessage)]
enum QueryMessage {
    Run,
}

struct QueryState {
    query: Arc<Query>,
    row: TreeEntry,
    /// The pipeline. It is not awaited here, so that ended sub-queries are let go while the statement runs.
    _work: Option<TaskGuard>,
}

impl Drop for QueryState {
    fn drop(&mut self) {
        // Nothing happens if it has ended by itself.
        self.query.finish(Ending::Failed(lost(self.query.ctx())));
        self.row.set(ActorState::Stopped);
    }
}

impl Actor for QueryActor {
    type Msg = QueryMessage;
    type State = QueryState;
    type Arguments = Arc<Query>;

    async fn pre_start(
        &self,
        myself: ActorRef<QueryMessage>,
        query: Arc<Query>,
    ) -> Result<QueryState, ActorProcessingErr> {
        let row = query.ctx().tree().register(&format!("query/{}", query.id), "coordinator");
        row.set(ActorState::Running);
        // There is one actor for a query.
        let _ = query.runs.supervisor.set(myself.get_cell());
        myself.cast(QueryMessage::Run)?;
        Ok(QueryState { query, row, _work: None })
    }

    async fn handle(
        &self,
        myself: ActorRef<QueryMessage>,
        QueryMessage::Run: QueryMessage,
        state: &mut QueryState,
    ) -> Result<(), ActorProcessingErr> {
        let query = state.query.clone();
        state._work = Some(TaskGuard::control(async move {
            // After a panic the actor's end is the statement's.
            let _ = caught("a statement", async {
                live(&query).await;
                Ok(())
            })
            .await;
            myself.stop(None);
        }));
        Ok(())
    }

    /// The end of a sub-query's actor reaches the plan through its replay buffer.
    async fn handle_supervisor_evt(
        &self,
        _myself: ActorRef<QueryMessage>,
        event: SupervisionEvent,
        state: &mut QueryState,
    ) -> Result<(), ActorProcessingErr> {
        if let SupervisionEvent::ActorFailed(..) = event {
            tracing::error!(query = %state.query.id, "a sub-query's actor failed");
        }
        Ok(())
    }
}

/// Runs a statement, and waits until its reader has all rows.
async fn live(query: &Arc<Query>) {
    let idle_max = Duration::from_millis(query.ctx().timing.result_idle_ms);
    let outcome = tokio::select! {
        biased;
        outcome = query.until_ended(pipeline::run(query.clone())) => outcome,
        error = idle(&query.output, idle_max) => Err(Ending::Failed(error)),
        error = quota::pay_while_running(query) => Err(Ending::Failed(error)),
    };
    let ending = outcome.err().unwrap_or(Ending::Done);
    quota::pay_after_interruption(query, &ending).await;
    query.finish(ending);
    // Rows that wait for a reader who takes none hold what others need.
    tokio::select! {
        biased;
        () = query.reader_gone() => {}
        error = idle(&query.output, idle_max) => query.output.fail(error),
    }
}
