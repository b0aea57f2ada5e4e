//! The planner's actor. It offers a handle for the coordinator of its node; planning itself runs on the caller's
//! threads.

use std::sync::Arc;

use async_trait::async_trait;
use greylag_macros::outline_futures;
use greylag_protocol::{ErrorCode, MeshError, QueryId, Result, messages::control::TableName, state::Role};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::cache::{Known, PLAN_BYTES_MAX, PlanCache, PlanKey};
use crate::{
    NodeCtx, RoleMessage, observation,
    ports::planner::{Cores, ExecutablePlan, GenericPlan, Grant, PlanRequest, Planner},
    rpc::RoleGuard,
};

pub struct PlannerActor;

pub struct State {
    ctx: Arc<NodeCtx>,
    /// Ends the plans being made when the actor ends, before the fields below are dropped.
    _stop: DropGuard,
    _guards: [RoleGuard; 2],
}

impl Actor for PlannerActor {
    type Msg = RoleMessage;
    type State = State;
    type Arguments = Arc<NodeCtx>;

    async fn pre_start(&self, myself: ActorRef<RoleMessage>, ctx: Arc<NodeCtx>) -> Result<State, ActorProcessingErr> {
        let stop = CancellationToken::new();
        let service: Arc<dyn Planner> = Arc::new(PlannerService {
            ctx: ctx.clone(),
            stop: stop.clone(),
            plans: PlanCache::default(),
            generic: PlanCache::default(),
        });
        let offered = ctx.directory.offer(Role::Planner, service);
        let entered = ctx.directory.enter(Role::Planner, myself);
        Ok(State { ctx, _stop: stop.drop_guard(), _guards: [offered, entered] })
    }

    async fn handle(
        &self,
        _myself: ActorRef<RoleMessage>,
        message: RoleMessage,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        observation::serve_call(&state.ctx, message, "a planner serves its own node only");
        Ok(())
    }
}

/// What the coordinator holds. Statements have passed its admission, which bounds how many are planned at once: a
/// second queue here would let a few that are planned for long hold up the others.
struct PlannerService {
    ctx: Arc<NodeCtx>,
    stop: CancellationToken,
    plans: PlanCache<Arc<dyn ExecutablePlan>>,
    /// By the shape of their statements. `None` for a shape that has none.
    generic: PlanCache<Option<Arc<dyn GenericPlan>>>,
}

#[async_trait]
#[outline_futures]
impl Planner for PlannerService {
    async fn plan(
        &self,
        query: QueryId,
        request: PlanRequest,
        cores: Cores,
    ) -> Result<Option<Arc<dyn ExecutablePlan>>> {
        covered(query, &request.grant, &request.statement.tables(&request.catalog)?)?;
        tokio::select! {
            biased;
            planned = self.planned(&request, cores) => planned,
            () = self.stop.cancelled() => {
                let stopped = MeshError::peer_unreachable("the planner has stopped");
                Err(stopped.at_node(self.ctx.node))
            }
        }
    }
}

impl PlannerService {
    /// Returns the plan of an equal statement, that of one with other values, or a new one.
    async fn planned(&self, request: &PlanRequest, cores: Cores) -> Result<Option<Arc<dyn ExecutablePlan>>> {
        // A key has neither the queries of nested views, nor the rights of their owners.
        if !request.catalog.views.is_empty() {
            return if cores == Cores::Shared { Ok(None) } else { self.ctx.engine.plan(request).await.map(Some) };
        }
        let key = PlanKey::of(request, self.ctx.mesh.state().governance.decided_since);
        let is_repeated = match self.plans.get(&key) {
            Known::Plan(plan) => return Ok(Some(plan)),
            Known::Text => true,
            Known::Nothing => false,
        };
        let shape = key.generic(request);
        let known = self.generic.get(&shape);
        if let Known::Plan(Some(generic)) = &known
            && generic.cores() <= cores
            && let Some(plan) = generic.plan(request).await
        {
            self.keep(key, is_repeated, &plan);
            return Ok(Some(plan));
        }
        if cores == Cores::Shared {
            return Ok(None);
        }
        let plan = self.ctx.engine.plan(request).await?;
        if plan.is_reusable() {
            match known {
                Known::Nothing => self.generic.note(shape),
                Known::Text if plan.bytes() <= PLAN_BYTES_MAX => {
                    let generic = self.ctx.engine.generic(request, &*plan).await;
                    self.generic.put(shape, generic, plan.bytes());
                }
                _ => {}
            }
            self.keep(key, is_repeated, &plan);
        }
        Ok(Some(plan))
    }

    fn keep(&self, key: PlanKey, is_repeated: bool, plan: &Arc<dyn ExecutablePlan>) {
        match is_repeated {
            true => self.plans.put(key, plan.clone(), plan.bytes()),
            false => self.plans.note(key),
        }
    }
}

/// INVARIANT: nothing is planned without the decision about it, and no table that the decision was not about.
fn covered(query: QueryId, grant: &Grant, tables: &[TableName]) -> Result<()> {
    if grant.query() != query {
        return Err(MeshError::new(ErrorCode::NoDecision, "the grant is for another statement"));
    }
    match tables.iter().find(|table| !grant.covers(table)) {
        Some(table) => Err(MeshError::new(ErrorCode::NoDecision, format!("no decision covers `{table}`"))),
        None => Ok(()),
    }
}
