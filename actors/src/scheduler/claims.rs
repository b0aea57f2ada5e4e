//! The scheduler's loop on one coordinator: it claims the runs that are due here, and starts a task for each.
//!
//! INVARIANT: a run's task is stopped as soon as this node sees that the log no longer gives it that run.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_protocol::state::{Command, ControlState, OpenRun, Organisation, ResourceId};
use tokio::time::timeout;

use super::{
    core::{Claim, Pool, list_claims},
    run::carry_out,
};
use crate::{NodeCtx, task::TaskGuard};

/// How often the loop looks for due runs while the state does not change.
const TICK: Duration = Duration::from_millis(250);

/// Claims and starts due runs until the mesh has closed. Dropping the future stops this node's runs, which are then
/// claimed again.
pub async fn keep_schedules(ctx: Arc<NodeCtx>) {
    let mut states = ctx.mesh.watch();
    let mut active = ActiveRuns::default();
    loop {
        let state = states.borrow_and_update().clone();
        let now_unix_ms = ctx.environment.clock.unix_ms();
        active.stop_closed(&state);
        let claims = list_claims(&state, ctx.node, now_unix_ms);
        if let Some(claim) = claims.into_iter().find(|claim| active.can_start(&state, &claim.subject))
            && let Some(run) = claim_run(&ctx, &claim).await
        {
            active.start(&ctx, claim.subject, run);
            continue;
        }
        let mesh_has_closed = if state.schedules.is_empty() {
            states.changed().await.is_err()
        } else {
            timeout(TICK, states.changed()).await.is_ok_and(|changed| changed.is_err())
        };
        if mesh_has_closed {
            return;
        }
    }
}

/// The runs that this node is carrying out, by subject.
#[derive(Default)]
struct ActiveRuns(BTreeMap<String, ActiveRun>);

struct ActiveRun {
    run: OpenRun,
    _task: TaskGuard,
}

impl ActiveRuns {
    /// Stops the runs that have ended, were given up, or were claimed again.
    fn stop_closed(&mut self, state: &ControlState) {
        self.0.retain(|subject, active| {
            state.schedules.get(subject).is_some_and(|schedule| schedule.open == Some(active.run))
        });
    }

    /// Returns whether the subject has no run on this node, and its pool has room for one. Each organisation has
    /// pools of its own, so that its slow runs delay nobody else.
    fn can_start(&self, state: &ControlState, subject: &str) -> bool {
        if self.0.contains_key(subject) {
            return false;
        }
        let pool = Pool::find(state, subject);
        let owner = find_owner(state, subject);
        let running =
            self.0.keys().filter(|other| Pool::find(state, other) == pool && find_owner(state, other) == owner).count();
        running < pool.get_runs_max()
    }

    fn start(&mut self, ctx: &Arc<NodeCtx>, subject: String, run: OpenRun) {
        let task = TaskGuard::query(&ctx.environment, carry_out(ctx.clone(), subject.clone(), run));
        self.0.insert(subject, ActiveRun { run, _task: task });
    }
}

fn find_owner<'a>(state: &'a ControlState, subject: &str) -> Option<&'a Organisation> {
    match state.find_trigger(subject) {
        Some((trigger, _)) => state.find_owner(&ResourceId::Trigger(trigger.name.clone())),
        None => state.find_organisation(subject),
    }
}

/// Proposes a claim, and returns the run if this node has got it. The log ignores a claim that has lost a race, so only
/// the state can tell.
async fn claim_run(ctx: &NodeCtx, claim: &Claim) -> Option<OpenRun> {
    let command = Command::Run { subject: claim.subject.clone(), command: claim.command.clone() };
    ctx.mesh.propose(command).await.ok()?;
    ctx.mesh.catch_up().await.ok()?;
    let open = ctx.mesh.state().schedules.get(&claim.subject)?.open;
    open.filter(|run| run.node == ctx.node)
}
