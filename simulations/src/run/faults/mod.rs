//! Injects one fault and takes it back. Faults overlap, so each undoes only its own part.

mod administration;
mod machines;
mod network;
mod sources;

use std::rc::Rc;

use greylag_protocol::Result;
use rand::{Rng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;

use super::context::{Run, pause};
use crate::{
    outcome::Episode,
    schedule::{Fault, FaultKind, derive_generator},
    world::machine::Machine,
};

struct Injection<'a> {
    run: &'a Run,
    fault: &'a Fault,
    random: ChaCha8Rng,
    episode: Option<usize>,
}

/// Waits for its time. Returns when the fault is over, with the index of its episode; `None` if it found no target.
pub async fn inject_fault(run: &Run, fault: &Fault) -> Result<Option<usize>> {
    pause(fault.at_ms).await;
    let mut injection = Injection { run, fault, random: derive_generator(fault.seed, "fault"), episode: None };
    match fault.kind {
        FaultKind::Crash => injection.crash_nodes().await,
        FaultKind::PowerCut => injection.cut_power().await,
        FaultKind::LostSite => injection.lose_site().await,
        FaultKind::LostDisk => injection.lose_disk().await?,
        FaultKind::FullDisk => injection.fill_disks().await,
        FaultKind::SlowDisk => injection.slow_disks().await,
        FaultKind::ClockJump => injection.shift_clock().await,
        FaultKind::ExpiredCertificate => injection.expire_certificates().await?,
        FaultKind::Partition | FaultKind::OneWayPartition | FaultKind::FlappingPartition => injection.cut_links().await,
        FaultKind::CutLink => injection.cut_one_link().await,
        FaultKind::Growth => injection.grow_mesh().await?,
        FaultKind::Delay => injection.delay_datagrams().await,
        FaultKind::SourceStall => injection.stall_source().await,
        FaultKind::SourceDeath => injection.kill_source().await,
        FaultKind::SourceChange => injection.change_source().await,
        FaultKind::Drain => injection.drain_node().await,
        FaultKind::RollingUpgrade => injection.upgrade_nodes().await,
        FaultKind::PolicyChange => injection.revoke_reader().await?,
        FaultKind::LogBurst => injection.grow_log().await,
    }
    Ok(injection.episode.inspect(|episode| {
        tracing::info!("fault {} ends", fault.number);
        run.outcome.borrow_mut().faults[*episode].ended_ms = Some(run.now());
    }))
}

impl Injection<'_> {
    fn begin_episode(&mut self, text: String, stopped: &[Rc<Machine>]) {
        let (&Fault { number, kind, .. }, episodes) = (self.fault, &mut self.run.outcome.borrow_mut().faults);
        tracing::info!("fault {number} begins: {text}");
        let stopped = stopped.iter().map(|machine| machine.spec.name.clone()).collect();
        self.episode = Some(episodes.len());
        episodes.push(Episode {
            number,
            kind,
            text,
            stopped,
            began_ms: self.run.now(),
            ended_ms: None,
            recovery_ms: None,
        });
    }

    async fn await_end(&self) {
        pause(self.fault.for_ms).await;
    }

    /// All machines in random order. The leader, or one that runs a statement, is first more often than others.
    fn shuffle_machines(&mut self) -> Vec<Rc<Machine>> {
        let mut machines = self.run.machines.clone();
        machines.shuffle(&mut self.random);
        let leader = self.run.find_leader().map(|leader| leader.index);
        match self.random.random_range(0..4) {
            0 => machines.sort_by_key(|machine| Some(machine.index) != leader),
            1 => machines.sort_by_key(|machine| !uses_limit(machine, "limits.running_statements_max")),
            2 => machines.sort_by_key(|machine| !uses_limit(machine, "limits.edge_subqueries_max")),
            _ => {}
        }
        machines
    }

    fn draw_machine(&mut self) -> Rc<Machine> {
        self.shuffle_machines().swap_remove(0)
    }

    /// Mostly one; in a hard seed up to all.
    fn draw_machines(&mut self) -> Vec<Rc<Machine>> {
        let mut machines = self.shuffle_machines();
        let count = self.random.random_range(1..=machines.len());
        machines.truncate(if self.random.random_bool(self.fault.severity / 2.0) { count } else { 1 });
        machines
    }

    /// From `min` to `max` in the hardest seeds, each order of magnitude equally often.
    fn draw_amount(&mut self, min: f64, max: f64) -> u64 {
        (min * (max / min).powf(self.random.random_range(0.0..=self.fault.severity.sqrt()))) as u64
    }
}

fn uses_limit(machine: &Machine, name: &str) -> bool {
    let bounds = machine.inspect(|node| node.ctx().bounds.rows(node.ctx().node)).unwrap_or_default();
    bounds.iter().any(|bound| bound.name == name && bound.used > 0)
}

fn name_machines(machines: &[Rc<Machine>]) -> String {
    let mut names: Vec<&str> = machines.iter().map(|machine| machine.spec.name.as_str()).collect();
    names.sort_unstable();
    names.join(", ")
}
