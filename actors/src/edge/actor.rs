//! The edge's actor: registers its [`SourceService`] on this node and releases everything when it ends.

use std::sync::Arc;

use greylag_protocol::{SourceName, state::Role};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::service::SourceService;
use crate::{NodeCtx, RoleMessage, observation, ports::edge::LocalEdge, rpc::RoleGuard, task::TaskGuard};

pub struct EdgeActor;

pub struct State {
    ctx: Arc<NodeCtx>,
    /// Cancels the sub-queries of this edge when the actor ends, before the fields below are dropped.
    _stop: DropGuard,
    _warming: TaskGuard,
    _guards: [RoleGuard; 2],
}

impl Actor for EdgeActor {
    type Msg = RoleMessage;
    type State = State;
    type Arguments = (Arc<NodeCtx>, SourceName);

    async fn pre_start(
        &self,
        myself: ActorRef<RoleMessage>,
        (ctx, source): Self::Arguments,
    ) -> Result<State, ActorProcessingErr> {
        let stop = CancellationToken::new();
        let role = Role::Edge(source.clone());
        let service = Arc::new(SourceService::new(ctx.clone(), source, stop.clone()));
        let warm = service.clone();
        let warming = TaskGuard::query(&ctx.environment, async move { warm.warm().await });
        let offered = ctx.directory.offer::<dyn LocalEdge>(role.clone(), service);
        let entered = ctx.directory.enter(role, myself);
        Ok(State { ctx, _stop: stop.drop_guard(), _warming: warming, _guards: [offered, entered] })
    }

    async fn handle(
        &self,
        _myself: ActorRef<RoleMessage>,
        message: RoleMessage,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        observation::serve_call(&state.ctx, message, "an edge accepts queries on data streams only");
        Ok(())
    }
}
