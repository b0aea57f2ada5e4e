//! Faults of processes, power, disks and clocks.

use std::{rc::Rc, sync::atomic::Ordering};

use greylag_protocol::{Result, duration::DAY_MS};
use rand::{Rng, seq::IndexedRandom};

use super::{Injection, name_machines};
use crate::{
    run::{
        context::{await_condition, limit_time, pause},
        operator::{give_token, replace_member},
    },
    schedule::list_replaceable,
    world::machine::Machine,
};

/// How long a power cut waits for a write to tear.
const WRITE_WAIT_MS: u64 = 1_000;
/// Longer than a node takes to notice that its certificate is due.
const RENEWAL_MS: u64 = 2_500;

impl Injection<'_> {
    pub(super) async fn crash_nodes(&mut self) {
        let machines = self.draw_machines();
        self.begin_episode(format!("kill -9 at {}", name_machines(&machines)), &machines);
        let _holds: Vec<_> = machines.iter().map(Machine::hold).collect();
        machines.iter().for_each(|machine| machine.kill());
        self.await_end().await;
    }

    pub(super) async fn cut_power(&mut self) {
        let machines = self.draw_machines();
        self.switch_off(format!("power cut at {}", name_machines(&machines)), &machines).await;
    }

    pub(super) async fn lose_site(&mut self) {
        let run = self.run;
        let domains = run.job.topology.list_domains();
        let Some(domain) = domains.choose(&mut self.random) else { return };
        let machines: Vec<_> = domain.nodes.iter().map(|node| run.machines[*node].clone()).collect();
        self.switch_off(format!("{} is lost", domain.name), &machines).await;
    }

    async fn switch_off(&mut self, text: String, machines: &[Rc<Machine>]) {
        self.begin_episode(text, machines);
        let _holds: Vec<_> = machines.iter().map(Machine::hold).collect();
        machines.iter().for_each(|machine| machine.disk.arm_power_cut());
        limit_time(WRITE_WAIT_MS, await_condition(|| machines.iter().any(|machine| machine.is_off()))).await;
        machines.iter().for_each(|machine| machine.disk.power_off());
        self.await_end().await;
    }

    pub(super) async fn lose_disk(&mut self) -> Result<()> {
        // A mesh that has not grown yet may need each of its voters.
        let voters = self.run.get_state().members.values().filter(|member| member.voter).count();
        let mut replaceable = list_replaceable(&self.run.job.topology);
        replaceable.retain(|node| voters >= 3 || !self.run.machines[*node].spec.may_vote());
        let machine = self.shuffle_machines().into_iter().find(|machine| replaceable.contains(&machine.index));
        let Some((former, machine)) = machine.and_then(|machine| Some((machine.id.get()?, machine))) else {
            return Ok(());
        };
        let text = format!("{} loses its disk, is removed and joins again", machine.spec.name);
        let _hold = machine.hold();
        self.switch_off(text, std::slice::from_ref(&machine)).await;
        machine.erase_disk();
        replace_member(self.run, &machine, former).await
    }

    pub(super) async fn fill_disks(&mut self) {
        let machines = self.draw_machines();
        self.begin_episode(format!("full disk at {}", name_machines(&machines)), &[]);
        machines.iter().for_each(|machine| machine.disk.set_full(true));
        self.await_end().await;
        machines.iter().for_each(|machine| machine.disk.set_full(false));
    }

    pub(super) async fn slow_disks(&mut self) {
        let (machines, delay_ms) = (self.draw_machines(), self.draw_amount(50.0, 4_000.0));
        self.begin_episode(format!("the disk takes {delay_ms} ms at {}", name_machines(&machines)), &[]);
        for machine in &machines {
            machine.jitter.disk_delay_ms.fetch_add(delay_ms, Ordering::Relaxed);
        }
        self.await_end().await;
        for machine in &machines {
            machine.jitter.disk_delay_ms.fetch_sub(delay_ms, Ordering::Relaxed);
        }
    }

    pub(super) async fn shift_clock(&mut self) {
        let machine = self.draw_machine();
        let by_ms = self.draw_amount(1_000.0, 10.0 * DAY_MS as f64) as i64 * if self.random.random() { 1 } else { -1 };
        self.begin_episode(format!("the clock of {} is off by {:+} s", machine.spec.name, by_ms / 1_000), &[]);
        machine.clock.jump(by_ms);
        self.await_end().await;
        machine.clock.jump(-by_ms);
    }

    /// All clocks pass a certificate's life in steps, between which the running nodes renew theirs.
    pub(super) async fn expire_certificates(&mut self) -> Result<()> {
        let (machines, all) = (self.draw_machines(), &self.run.machines);
        self.begin_episode(format!("off until the certificate has expired: {}", name_machines(&machines)), &machines);
        let holds: Vec<_> = machines.iter().map(Machine::hold).collect();
        machines.iter().for_each(|machine| machine.terminate());
        await_condition(|| machines.iter().all(|machine| machine.is_off())).await;
        let life_ms = all.iter().map(|machine| machine.spec.timing.certificate_life_ms).max().unwrap_or(0);
        for _ in 0..5 {
            all.iter().for_each(|machine| machine.clock.jump(life_ms as i64 / 4));
            pause(RENEWAL_MS).await;
        }
        drop(holds);
        // The tokens of restricted workers have expired too, and those that were removed meanwhile need new ones.
        for machine in all.iter().filter(|machine| machine.spec.only_computes() && !machine.is_latecomer.get()) {
            give_token(self.run, machine).await?;
        }
        Ok(())
    }
}
