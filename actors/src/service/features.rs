//! Connects the coordinator to the neighbours that it calls, but must not import.

use std::sync::Arc;

use futures::future::BoxFuture;
use greylag_protocol::{
    Result,
    messages::control::{BearerRequest, ControlReply},
    state::ResourceId,
    statement::Session,
};

use crate::{
    ChildSpec, NodeCtx,
    admin::bearer,
    coordinator::{self, Coordinator, Features},
    management::review::ProblemCache,
    ports::planner::SystemTables,
    scheduler,
    system_tables::Tables,
    writes,
};

/// Describes the coordinator's actor with all its neighbours, for the supervisor of roles. A node has at most one.
pub fn coordinator_spec(ctx: &Arc<NodeCtx>) -> ChildSpec {
    coordinator::spec_with(ctx, Arc::new(Neighbours::default()))
}

#[derive(Default)]
struct Neighbours {
    policy_problems: Arc<ProblemCache>,
}

impl Features for Neighbours {
    fn open_system_tables(&self, coordinator: Arc<Coordinator>, session: Session) -> Arc<dyn SystemTables> {
        Arc::new(Tables::new(coordinator, session).with_problem_cache(self.policy_problems.clone()))
    }

    fn keep_schedules(&self, ctx: Arc<NodeCtx>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::select! {
                biased;
                () = scheduler::keep_schedules(ctx.clone()) => {}
                () = scheduler::expire_files(ctx.clone()) => {}
                () = scheduler::keep_slots(ctx.clone()) => {}
                () = writes::keep_tidy(ctx) => {}
            }
        })
    }

    fn list_flaws(&self, coordinator: Arc<Coordinator>) -> BoxFuture<'static, Result<Vec<(ResourceId, String)>>> {
        Box::pin(self.policy_problems.clone().list_flaws(coordinator))
    }

    fn sign_bearer(&self, ctx: &Arc<NodeCtx>, request: &BearerRequest) -> ControlReply {
        bearer::answer(ctx, request)
    }
}
