//! Partitions, delay and reordering.

use std::{collections::BTreeSet, rc::Rc};

use greylag_protocol::{
    NodeId,
    state::{ControlState, Role},
};
use rand::Rng;

use super::{Injection, name_machines};
use crate::{
    run::context::pause,
    schedule::{FaultKind, NOTICE_MS},
    world::{machine::Machine, network::Disturbance},
};

type Side = Vec<Rc<Machine>>;

impl Injection<'_> {
    pub(super) async fn cut_links(&mut self) {
        let (first, second) = self.draw_sides();
        let (from, to, flap_ms) = (name_side(&first), name_side(&second), self.random.random_range(200..2_500));
        let (text, cut_ms) = match self.fault.kind {
            FaultKind::OneWayPartition => (format!("nothing gets from {from} to {to}"), self.fault.for_ms),
            FaultKind::FlappingPartition => (format!("links between {from} and {to} flap every {flap_ms} ms"), flap_ms),
            _ => (format!("partition between {from} and {to}"), self.fault.for_ms),
        };
        self.begin_episode(text, &[]);
        let pairs = list_pairs(&first, &second, self.fault.kind != FaultKind::OneWayPartition);
        let (cut, until_ms) =
            (Disturbance { pairs, loss: 1.0, ..Disturbance::default() }, self.run.now() + self.fault.for_ms);
        self.disturb_links(cut.clone(), cut_ms).await;
        while self.fault.kind == FaultKind::FlappingPartition && self.run.now() < until_ms {
            pause(flap_ms).await;
            self.disturb_links(cut.clone(), cut_ms).await;
        }
    }

    /// The cut lasts longer than the mesh may take to notice it, so that statements have to succeed meanwhile. Often one
    /// end is the only edge of a source, where no other edge can hide the cut.
    pub(super) async fn cut_one_link(&mut self) {
        let mut ends = self.shuffle_machines();
        if self.random.random() {
            let state = self.run.get_state();
            ends.sort_by_key(|machine| !machine.id.get().is_some_and(|id| is_only_edge(&state, id)));
        }
        ends.truncate(2);
        let (first, second) = ends.split_at(1);
        self.begin_episode(format!("the link between {} and {} is cut", first[0].spec.name, second[0].spec.name), &[]);
        let cut = Disturbance { pairs: list_pairs(first, second, true), loss: 1.0, ..Disturbance::default() };
        self.disturb_links(cut, NOTICE_MS + self.fault.for_ms).await;
    }

    pub(super) async fn delay_datagrams(&mut self) {
        let ((first, second), jitter_ms, percent) =
            (self.draw_sides(), self.draw_amount(10.0, 1_000.0), self.draw_amount(0.5, 30.0));
        let (from, to) = (name_side(&first), name_side(&second));
        self.begin_episode(format!("up to {jitter_ms} ms of delay and {percent} % loss between {from} and {to}"), &[]);
        let (pairs, loss) = (list_pairs(&first, &second, true), percent as f64 / 100.0);
        self.disturb_links(
            Disturbance { pairs, loss, duplication: loss, jitter_us: jitter_ms * 1_000 },
            self.fault.for_ms,
        )
        .await;
    }

    async fn disturb_links(&self, disturbance: Disturbance, for_ms: u64) {
        self.run.world.network.lock().disturbances.insert(self.fault.number, disturbance);
        pause(for_ms).await;
        self.run.world.network.lock().disturbances.remove(&self.fault.number);
    }

    /// Two single machines, or a site, a machine or a random group against all others.
    fn draw_sides(&mut self) -> (Side, Side) {
        let machines = self.shuffle_machines();
        let split = |at: usize, end: usize| (machines[..at].to_vec(), machines[at..end].to_vec());
        let (first, second) = match self.random.random_range(0..4) {
            0 => split(1, 2),
            1 if self.run.job.topology.sites.len() > 1 => {
                machines.iter().cloned().partition(|machine| machine.spec.site == machines[0].spec.site)
            }
            2 => split(1, machines.len()),
            _ => split(self.random.random_range(1..machines.len()), machines.len()),
        };
        if self.random.random() { (first, second) } else { (second, first) }
    }
}

fn is_only_edge(state: &ControlState, node: NodeId) -> bool {
    state.held.iter().any(|(role, holders)| matches!(role, Role::Edge(_)) && *holders == [node].into())
}

fn list_pairs(from: &[Rc<Machine>], to: &[Rc<Machine>], has_both_directions: bool) -> BTreeSet<(usize, usize)> {
    let forth = from.iter().flat_map(|from| to.iter().map(|to| (from.index, to.index)));
    forth.clone().chain(forth.filter(|_| has_both_directions).map(|(from, to)| (to, from))).collect()
}

fn name_side(side: &Side) -> String {
    if side.len() > 1 { format!("({})", name_machines(side)) } else { name_machines(side) }
}
