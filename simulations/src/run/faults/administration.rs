//! What administrators do to a mesh under load.

use futures::{StreamExt, stream};
use greylag_protocol::{Result, state::Command, statement::AdminCall};

use super::{Injection, name_machines};
use crate::run::{
    context::{await_condition, limit_time, pause},
    judge::{make_reader, write_reader_policy},
    operator::{add_latecomer, call_admin, call_until, declare_resource, upgrade_mesh},
};

/// So many that the log is compacted, and a node that was away needs a snapshot.
const BURST_ENTRIES: usize = 1_100;
const BURST_WIDTH: usize = 100;
const BURST_MS_MAX: u64 = 10_000;

impl Injection<'_> {
    pub(super) async fn drain_node(&mut self) {
        let (run, machine) = (self.run, self.draw_machine());
        let Some(node) = machine.id.get() else { return };
        self.begin_episode(format!("{} is drained", machine.spec.name), &[]);
        let is_replaced = || machine.id.get() != Some(node) || run.get_state().removed.contains(&node);
        if let Err(error) = call_admin(run, AdminCall::DrainNode { node }).await {
            run.note(format!("the mesh refuses the drain: {error}"));
        }
        self.await_end().await;
        call_until(run, AdminCall::UndrainNode { node }, is_replaced).await;
    }

    /// The machines that the mesh has begun without join one after the other.
    pub(super) async fn grow_mesh(&mut self) -> Result<()> {
        let mut latecomers = self.shuffle_machines();
        latecomers.retain(|machine| machine.is_latecomer.get());
        self.begin_episode(format!("the mesh grows by {}", name_machines(&latecomers)), &[]);
        for machine in &latecomers {
            add_latecomer(self.run, machine).await?;
            pause(self.fault.for_ms / latecomers.len() as u64).await;
        }
        Ok(())
    }

    pub(super) async fn upgrade_nodes(&mut self) {
        self.begin_episode("rolling upgrade".into(), &[]);
        upgrade_mesh(self.run, &self.shuffle_machines()).await;
    }

    pub(super) async fn revoke_reader(&mut self) -> Result<()> {
        let (run, number) = (self.run, self.run.revocations.borrow().len());
        let id = make_reader(number).id;
        self.begin_episode(format!("a policy takes all access from `{id}`"), &[]);
        run.revocations.borrow_mut().push(None);
        declare_resource(run, write_reader_policy(run, &id, "forbid", &format!(r#"== Machine::"{id}""#))).await?;
        await_condition(|| run.get_state().governance.policies.contains_key(&id)).await;
        run.revocations.borrow_mut()[number] = Some(run.get_state().governance.decided_since);
        Ok(())
    }

    pub(super) async fn grow_log(&mut self) {
        let absent = [self.draw_machine()];
        let text = format!("{BURST_ENTRIES} changes of the mesh while {} is off", absent[0].spec.name);
        self.begin_episode(text, &absent);
        let _hold = absent[0].hold();
        absent[0].terminate();
        await_condition(|| absent[0].is_off()).await;
        let leader = self.run.find_leader().filter(|leader| leader.is_running()).cloned();
        let Some(machine) = leader.or_else(|| self.run.shuffle_gateways().pop()) else { return };
        let burst = machine.call(|node| {
            stream::repeat(node).take(BURST_ENTRIES).for_each_concurrent(BURST_WIDTH, |node| async move {
                // Committed, and then refused: it leaves the state as it is.
                let _ = node.ctx().mesh.propose(Command::RevokeGrant { id: "none".into() }).await;
            })
        });
        limit_time(BURST_MS_MAX, burst).await;
    }
}
