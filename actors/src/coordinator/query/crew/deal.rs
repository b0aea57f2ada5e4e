//! Divides the kept inputs of a join among its tasks, once their sizes are known. It is pure.
//!
//! A shuffle gives each task of the join one **slot**: some partitions of every task before it. A **piece** is the part of
//! one slot that one such producer has written. Any task may join a piece of the probe side, if it also reads that slot
//! of the build sides. So the plan stays as it is, and only what its tasks read changes:
//!
//! - A build side that has turned out small is broadcast. Each task reads all of it, and the whole output of one producer
//!   of the probe side, on the node that has that output.
//! - The pieces of a slot with a frequent key are spread over several tasks.
//!
//! INVARIANT: each piece of the probe side that has rows goes to exactly one task.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::NodeId;

use crate::{
    exchange::Share,
    ports::worker::{FreeJoin, TaskId},
};

/// Reading a piece costs at least as much as reading so many bytes.
const PIECE_BYTES_MIN: u64 = 4 << 10;
/// Most compressed bytes of the build sides that every task reads.
const BROADCAST_BYTES_MAX: u64 = 4 << 20;
/// A slot is spread if it has so many times the bytes of the median slot.
const SKEW_FACTOR: u64 = 3;
/// A smaller slot is joined too soon for spreading to matter.
const SKEW_BYTES_MIN: u64 = 1 << 20;

/// The output of one task that the join reads.
#[derive(Debug, Clone)]
pub struct Produced {
    pub task: TaskId,
    /// The node that has it on its disk.
    pub node: Option<NodeId>,
    /// The bytes of each of its partitions.
    pub sizes: Vec<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deal {
    /// What each task of the join reads.
    pub shares: Vec<Share>,
    /// The node on which a task should run, by the number of the task.
    pub near: BTreeMap<u32, NodeId>,
    /// A sentence for `EXPLAIN ANALYZE`.
    pub reason: String,
}

#[derive(Debug, Clone, Copy)]
struct Piece {
    producer: TaskId,
    slot: u32,
    bytes: u64,
}

/// The pieces that have rows.
struct Inputs<'a> {
    produced: &'a [Produced],
    tasks: u32,
    probe: Vec<Piece>,
    builds: Vec<Piece>,
}

/// Returns `None` if the `tasks` of the join should read their own slots. `produced` has all tasks of its shuffles.
pub fn deal_inputs(join: &FreeJoin, produced: &[Produced], tasks: u32, workers: usize) -> Option<Deal> {
    let pieces = produced.iter().flat_map(|output| {
        let slots = output.sizes.chunks(join.partitions.max(1) as usize).zip(0..tasks);
        slots.map(|(sizes, slot)| Piece { producer: output.task, slot, bytes: sizes.iter().sum() })
    });
    let (probe, builds) = pieces.filter(|piece| piece.bytes > 0).partition(|piece| piece.producer.stage == join.probe);
    let inputs = Inputs { produced, tasks, probe, builds };
    if join.is_forced {
        let reason = "its inputs were divided anew, because distribution is forced".to_owned();
        return Some(inputs.write_deal(|piece| (piece.producer.task + piece.slot) % tasks, reason));
    }
    inputs.broadcast_builds(join.probe, workers).or_else(|| inputs.spread_slots())
}

impl Inputs<'_> {
    fn broadcast_builds(&self, probe_stage: u32, workers: usize) -> Option<Deal> {
        let build_bytes: u64 = self.builds.iter().map(|piece| piece.bytes.max(PIECE_BYTES_MIN)).sum();
        let probe_bytes: u64 = self.probe.iter().map(|piece| piece.bytes).sum();
        // The copies have to cost less than half of what the probe side would on the network.
        if build_bytes > BROADCAST_BYTES_MAX || build_bytes * u64::from(self.tasks) * 2 >= probe_bytes {
            return None;
        }
        let producers = self.produced.iter().filter(|output| output.task.stage == probe_stage);
        let near: BTreeMap<u32, NodeId> =
            producers.map(|output| Some((output.task.task, output.node?))).collect::<Option<_>>()?;
        let mut held: BTreeMap<NodeId, u64> = BTreeMap::new();
        for piece in &self.probe {
            *held.entry(*near.get(&piece.producer.task)?).or_default() += piece.bytes;
        }
        // A node that has half again its share of the probe side would be slower alone than all are with a shuffle.
        let is_even = held.values().all(|bytes| bytes * 2 * workers as u64 <= probe_bytes * 3);
        if !is_even || near.len() > self.tasks as usize {
            return None;
        }
        let reason = "its build side turned out small, and was broadcast".to_owned();
        Some(Deal { near, ..self.write_deal(|piece| piece.producer.task, reason) })
    }

    fn spread_slots(&self) -> Option<Deal> {
        let probe = self.sum_slots(&self.probe);
        let builds = self.sum_slots(&self.builds);
        let mut sorted = probe.clone();
        sorted.sort_unstable();
        let usual_max = (sorted.get(sorted.len().saturating_sub(1) / 2)? * SKEW_FACTOR).max(SKEW_BYTES_MIN);
        let is_heavy = |slot: usize| probe[slot] > usual_max;

        // Each task begins with its own build slot, and with its own probe slot unless that is heavy.
        let own_bytes = |slot: usize| builds[slot] + if is_heavy(slot) { 0 } else { probe[slot] };
        let mut loads: Vec<u64> = (0..probe.len()).map(own_bytes).collect();
        let mut built: BTreeSet<(u32, u32)> = (0..self.tasks).map(|task| (task, task)).collect();
        let mut moved = BTreeMap::new();
        let mut heavy: Vec<&Piece> = self.probe.iter().filter(|piece| is_heavy(piece.slot as usize)).collect();
        heavy.sort_by_key(|piece| std::cmp::Reverse(piece.bytes));
        for piece in heavy {
            let load_with_piece = |task: u32| {
                let build = if built.contains(&(task, piece.slot)) { 0 } else { builds[piece.slot as usize] };
                loads[task as usize] + build + piece.bytes
            };
            let task = (0..self.tasks).min_by_key(|task| (load_with_piece(*task), *task != piece.slot))?;
            loads[task as usize] = load_with_piece(task);
            built.insert((task, piece.slot));
            moved.insert((piece.producer, piece.slot), task);
        }
        if moved.iter().all(|((_, slot), task)| slot == task) {
            return None;
        }
        let helpers: BTreeSet<&u32> = moved.values().collect();
        let reason = format!("the rows of frequent keys were spread over {} tasks", helpers.len());
        Some(self.write_deal(|piece| moved.get(&(piece.producer, piece.slot)).copied().unwrap_or(piece.slot), reason))
    }

    fn sum_slots(&self, pieces: &[Piece]) -> Vec<u64> {
        let mut sums = vec![0; self.tasks as usize];
        pieces.iter().for_each(|piece| sums[piece.slot as usize] += piece.bytes);
        sums
    }

    /// Gives each piece of the probe side to the task that `choose_task` returns, with the build pieces of its slot.
    fn write_deal(&self, choose_task: impl Fn(&Piece) -> u32, reason: String) -> Deal {
        let nothing: BTreeMap<TaskId, Vec<u32>> =
            self.produced.iter().map(|output| (output.task, Vec::new())).collect();
        let mut shares = vec![nothing; self.tasks as usize];
        let mut readers = vec![BTreeSet::new(); self.tasks as usize];
        for piece in &self.probe {
            let task = choose_task(piece) as usize;
            shares[task].entry(piece.producer).or_default().push(piece.slot);
            readers[piece.slot as usize].insert(task);
        }
        for piece in &self.builds {
            for task in &readers[piece.slot as usize] {
                shares[*task].entry(piece.producer).or_default().push(piece.slot);
            }
        }
        let shares = shares.into_iter().map(|slots| Share { slots: slots.into_iter().collect() }).collect();
        Deal { shares, near: BTreeMap::new(), reason }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    const TASKS: u32 = 6;
    const BUILD: u32 = 1;
    const PROBE: u32 = 2;
    const MIB: u64 = 1 << 20;

    /// Makes two stages of six tasks on three nodes. A slot has two partitions, and a partition of keys follows them.
    fn produce(mut bytes: impl FnMut(u32, u32) -> u64) -> Vec<Produced> {
        let tasks = [BUILD, PROBE].into_iter().flat_map(|stage| (0..TASKS).map(move |task| TaskId { stage, task }));
        let output = |task: TaskId| {
            let sizes = (0..TASKS).flat_map(|slot| [bytes(task.stage, slot), 0]).chain([999 * MIB]).collect();
            Produced { task, node: Some(NodeId(u64::from(task.task % 3))), sizes }
        };
        tasks.map(output).collect()
    }

    fn deal(produced: &[Produced], is_forced: bool) -> Option<Deal> {
        let mut join = FreeJoin::default();
        join.probe = PROBE;
        join.builds = vec![BUILD];
        join.partitions = 2;
        join.is_forced = is_forced;
        deal_inputs(&join, produced, TASKS, 3)
    }

    fn list_pieces(share: &Share, stage: u32) -> impl Iterator<Item = (u32, u32)> {
        let producers = share.slots.iter().filter(move |(producer, _)| producer.stage == stage);
        producers.flat_map(|(producer, slots)| slots.iter().map(|slot| (producer.task, *slot)))
    }

    #[test]
    fn even_sides_are_left_alone() {
        assert_eq!(deal(&produce(|_, _| MIB), false), None);
    }

    #[test]
    fn a_small_side_is_broadcast_if_the_other_lies_evenly_on_disks() {
        let mut produced = produce(|stage, _| if stage == BUILD { 100 } else { MIB });
        let dealt = deal(&produced, false).unwrap();
        assert_eq!(dealt.near[&4], NodeId(1));
        assert!(list_pieces(&dealt.shares[4], PROBE).eq((0..TASKS).map(|slot| (4, slot))));
        assert_eq!(list_pieces(&dealt.shares[4], BUILD).count(), 36);
        for node in [Some(NodeId(1)), None] {
            produced.iter_mut().for_each(|output| output.node = node);
            assert_eq!(deal(&produced, false), None);
        }
    }

    #[test]
    fn a_frequent_key_is_spread() {
        let skewed = produce(|stage, slot| if stage == PROBE && slot == 2 { 60 * MIB } else { MIB });
        let dealt = deal(&skewed, false).unwrap();
        assert!(dealt.shares.iter().all(|share| list_pieces(share, PROBE).filter(|(_, slot)| *slot == 2).count() == 1));
        assert!(dealt.reason.contains("over 6 tasks"));
        let even = produce(|_, slot| if slot == 2 { 2 * MIB } else { MIB });
        assert_eq!(deal(&even, false), None);
    }

    #[test]
    fn each_probe_piece_is_read_once_beside_all_build_pieces_of_its_slot() {
        let mut reasons = BTreeSet::new();
        for seed in 0..300 {
            let mut random = StdRng::seed_from_u64(seed);
            let scales = [0, 1 << random.random_range(0..24), MIB];
            let heavy = random.random_range(0..2 * TASKS);
            let produced = produce(|stage, slot| {
                scales[stage as usize] * random.random_range(0..3) * if slot == heavy { 20 } else { 1 }
            });
            let Some(dealt) = deal(&produced, seed % 10 == 0) else { continue };
            reasons.insert(dealt.reason[..12].to_owned());
            let list_all = |stage: u32| {
                let outputs = produced.iter().filter(|output| output.task.stage == stage);
                let pieces = outputs.flat_map(|output| (0..TASKS).map(move |slot| (output, slot)));
                let pieces = pieces.filter(|(output, slot)| output.sizes[*slot as usize * 2] > 0);
                pieces.map(|(output, slot)| (output.task.task, slot)).collect::<Vec<_>>()
            };
            let mut read: Vec<_> = dealt.shares.iter().flat_map(|share| list_pieces(share, PROBE)).collect();
            read.sort_unstable();
            assert_eq!(read, list_all(PROBE), "seed {seed}");
            for share in &dealt.shares {
                let slots: BTreeSet<u32> = list_pieces(share, PROBE).map(|(_, slot)| slot).collect();
                let needed = list_all(BUILD).into_iter().filter(|(_, slot)| slots.contains(slot));
                assert!(list_pieces(share, BUILD).eq(needed), "seed {seed}");
            }
        }
        assert_eq!(reasons.len(), 3, "{reasons:?}");
    }
}
