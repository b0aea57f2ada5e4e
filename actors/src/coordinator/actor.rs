//! The coordinator's actor: supervises the catalog and the supervisor of statements, and answers other nodes' questions
//! about the statements.

use std::sync::Arc;

use greylag_protocol::{
    JobId,
    messages::control::{ControlReply, ControlRequest},
    principal::Principal,
    state::Role,
};
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort, SupervisionEvent};
use tokio::time::Instant;

use super::{
    Coordinator, Features, catalog::CatalogHandle, jobs::notes::Known, privileges::PrivilegeCache, supervisor,
    watch_revocations,
};
use crate::{
    NodeCtx, RoleMessage, Wire, observation,
    policy::port::{CurrentSchemas, RolePrivileges},
    ports::coordinator::{KnownSchemas, SubqueryHost},
    rpc::RoleGuard,
    task::TaskGuard,
};

pub struct CoordinatorActor {
    pub features: Arc<dyn Features>,
}

pub struct State {
    coordinator: Arc<Coordinator>,
    _revocations: TaskGuard,
    _pings: TaskGuard,
    _schedules: TaskGuard,
    /// Dropped with the actor: gateways find no coordinator then.
    _guards: [RoleGuard; 6],
}

impl Drop for State {
    fn drop(&mut self) {
        self.coordinator.forget_described();
    }
}

impl Actor for CoordinatorActor {
    type Msg = RoleMessage;
    type State = State;
    type Arguments = Arc<NodeCtx>;

    async fn pre_start(&self, myself: ActorRef<RoleMessage>, ctx: Arc<NodeCtx>) -> Result<State, ActorProcessingErr> {
        let catalog = CatalogHandle::spawn(&ctx, myself.get_cell()).await?;
        let statements = supervisor::spawn(&ctx, myself.get_cell()).await?;
        let coordinator = Arc::new(Coordinator::new(ctx.clone(), statements, catalog, self.features.clone()));
        let schemas =
            ctx.directory.offer::<dyn CurrentSchemas>(Role::Coordinator, Arc::new(coordinator.catalog.clone()));
        let known = ctx.directory.offer::<dyn KnownSchemas>(Role::Coordinator, Arc::new(coordinator.catalog.clone()));
        let privileges =
            ctx.directory.offer::<dyn RolePrivileges>(Role::Coordinator, Arc::new(PrivilegeCache::new(&coordinator)));
        let offered = ctx.directory.offer(Role::Coordinator, coordinator.clone());
        let hosting = ctx.directory.offer::<dyn SubqueryHost>(Role::Coordinator, coordinator.clone());
        let entered = ctx.directory.enter(Role::Coordinator, myself);
        let watching = watch_revocations(Arc::downgrade(&coordinator), ctx.clone());
        let pings = TaskGuard::control(coordinator.health.clone().watch_edges());
        Ok(State {
            _schedules: TaskGuard::control(self.features.keep_schedules(ctx)),
            coordinator,
            _pings: pings,
            _revocations: TaskGuard::control(watching),
            _guards: [offered, hosting, schemas, known, privileges, entered],
        })
    }

    async fn handle(
        &self,
        _myself: ActorRef<RoleMessage>,
        message: RoleMessage,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let RoleMessage::Call(call, port) = message;
        let reply = match call.authorize(&state.coordinator.ctx.mesh) {
            Ok(ControlRequest::JobProgress { job, principal, origin }) => {
                state.tell_progress(job, principal, origin, port);
                return Ok(());
            }
            Ok(request) => state.answer(request),
            Err(error) => ControlReply::Error(error),
        };
        observation::reply(port, reply);
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _myself: ActorRef<RoleMessage>,
        event: SupervisionEvent,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        match event {
            SupervisionEvent::ActorFailed(cell, error) if state.coordinator.catalog.is(&cell) => {
                return Err(format!("the catalog has failed: {error}").into());
            }
            SupervisionEvent::ActorTerminated(cell, _, _) if state.coordinator.catalog.is(&cell) => {
                return Err("the catalog has stopped".into());
            }
            SupervisionEvent::ActorFailed(..) | SupervisionEvent::ActorTerminated(..) => {
                return Err("the supervisor of statements has stopped".into());
            }
            _ => {}
        }
        Ok(())
    }
}

impl State {
    /// A policy actor is asked first, for which nobody else waits.
    fn tell_progress(&self, job: JobId, principal: Principal, origin: String, port: RpcReplyPort<Wire<ControlReply>>) {
        let coordinator = self.coordinator.clone();
        let telling = async move {
            let found = coordinator.granted(job, &principal, &origin).await;
            let progress = found.map(|job| job.map(|job| job.progress(coordinator.ctx.node)));
            observation::reply(port, progress.map_or_else(ControlReply::Error, ControlReply::Progress));
        };
        // It ends by itself: each of the questions has a time limit.
        drop(self.coordinator.ctx.environment.queries.spawn(Box::pin(telling)));
    }

    fn answer(&self, request: ControlRequest) -> ControlReply {
        match request {
            ControlRequest::Cancel { query, principal } => match self.coordinator.cancel(query, &principal) {
                Ok(cancelled) => ControlReply::Cancelled(cancelled),
                Err(error) => ControlReply::Error(error),
            },
            ControlRequest::CancelJob { job, principal } => {
                ControlReply::Cancelled(self.coordinator.cancel_job(job, &principal))
            }
            ControlRequest::ObserveQueries { reader } => {
                let (rows, truncated) = observation::fitting(self.coordinator.history.queries(&reader));
                ControlReply::Queries { rows, truncated }
            }
            ControlRequest::ObserveSubqueries { reader } => {
                let (rows, truncated) = observation::fitting(self.coordinator.history.attempts(&reader));
                ControlReply::Subqueries { rows, truncated }
            }
            ControlRequest::ObserveCircuits => {
                let rows = self.coordinator.circuits.rows(self.coordinator.ctx.node, Instant::now());
                let (rows, truncated) = observation::fitting(rows);
                ControlReply::Circuits { rows, truncated }
            }
            ControlRequest::ObserveUsage => {
                let (rows, truncated) = observation::fitting(self.coordinator.ctx.quota.usage());
                ControlReply::Usage { rows, truncated }
            }
            ControlRequest::ObserveEvents => {
                let (rows, truncated) = observation::fitting(self.coordinator.ctx.events.rows());
                ControlReply::Events { rows, truncated }
            }
            ControlRequest::NoteJob { job, note } => {
                let Known { begun, cancelled } = self.coordinator.notes.note(job, note);
                ControlReply::JobNoted { begun, cancelled }
            }
            ControlRequest::ReserveTurns { key, count } => {
                ControlReply::Turns(self.coordinator.rates.reserve_turns(&key, count))
            }
            ControlRequest::IssueBearer(request) => {
                self.coordinator.features.sign_bearer(&self.coordinator.ctx, &request)
            }
            request => observation::answer_or_refuse(&self.coordinator.ctx, &request, "a coordinator decides nothing"),
        }
    }
}
