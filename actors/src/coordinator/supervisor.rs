//! The actor to which a coordinator's statements are linked. It hears of the start and the end of each, so it runs on the
//! threads that they share. The coordinator's own actor runs on the node's threads, which each event would have to wake.

use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, SupervisionEvent};

use crate::NodeCtx;

struct StatementSupervisor;

/// Starts the actor. It ends with `coordinator`, and its statements end with it.
pub(super) async fn spawn(ctx: &NodeCtx, coordinator: ActorCell) -> Result<ActorCell, ActorProcessingErr> {
    let starting = Actor::spawn_linked(None, StatementSupervisor, (), coordinator);
    let (actor, _) = ctx.environment.queries.enter(starting).await?;
    Ok(actor.get_cell())
}

impl Actor for StatementSupervisor {
    type Msg = ();
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<()>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<()>,
        event: SupervisionEvent,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        // The statement's reader has been told by the end of its state.
        if let SupervisionEvent::ActorFailed(..) = event {
            tracing::error!("a statement's actor failed");
        }
        Ok(())
    }
}
