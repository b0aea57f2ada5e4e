//! Which faults a seed has, when, and how hard. It first draws the kinds that exist at all (swarm testing): with all of
//! them in every run, the mesh would mostly be down, and rare combinations would never last long enough.

use clap::ValueEnum;
use rand::{Rng, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::topology::Topology;

/// Kinds of faults in one seed.
const KINDS_MAX: usize = 6;
/// About as long as a mesh takes to form.
const FORMING_MS: u64 = 1_000;
/// Time from the beginning or end of a fault, or the start or stop of a node, until statements must succeed. Links time
/// out after 1.5 s, a path through several relays takes 2 s for each further one, and an election about 1 s.
pub const NOTICE_MS: u64 = 6_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    Crash,
    PowerCut,
    LostDisk,
    FullDisk,
    SlowDisk,
    Partition,
    OneWayPartition,
    FlappingPartition,
    LostSite,
    Delay,
    ClockJump,
    ExpiredCertificate,
    SourceStall,
    SourceDeath,
    SourceChange,
    Drain,
    RollingUpgrade,
    PolicyChange,
    LogBurst,
    CutLink,
    Growth,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Fault {
    /// Its position in the seed's whole schedule, from 1.
    pub number: usize,
    pub kind: FaultKind,
    /// It happens while the mesh forms.
    pub is_early: bool,
    /// Since the clients began, or the machines for an early one.
    pub at_ms: u64,
    pub for_ms: u64,
    /// From 0 to 1.
    pub severity: f64,
    /// Draws its targets, so that they stay the same when other faults are left out.
    pub seed: u64,
}

impl FaultKind {
    pub fn spell(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    pub fn is_possible(self, topology: &Topology) -> bool {
        match self {
            Self::Partition | Self::OneWayPartition | Self::FlappingPartition | Self::Delay => topology.nodes.len() > 1,
            Self::CutLink => topology.nodes.len() > 2,
            Self::LostSite => !topology.list_domains().is_empty(),
            Self::Growth => topology.plan_growth().is_some(),
            Self::LostDisk => !list_replaceable(topology).is_empty(),
            _ => true,
        }
    }

    fn may_be_early(self) -> bool {
        use FaultKind::{
            Crash, Delay, FlappingPartition, FullDisk, LostSite, OneWayPartition, Partition, PowerCut, SlowDisk,
        };
        matches!(
            self,
            Crash | PowerCut | LostSite | FullDisk | SlowDisk | Partition | OneWayPartition | FlappingPartition | Delay
        )
    }

    /// A second lost disk could take the majority for good; a mesh grows once, and the others are too long to
    /// repeat.
    fn happens_once(self) -> bool {
        matches!(self, Self::LostDisk | Self::RollingUpgrade | Self::ExpiredCertificate | Self::LogBurst | Self::Growth)
    }
}

/// Nodes whose disk the mesh can lose without a recovery by hand.
pub fn list_replaceable(topology: &Topology) -> Vec<usize> {
    let has_three_voters = topology.nodes.iter().filter(|node| node.may_vote()).count() >= 3;
    (0..topology.nodes.len()).filter(|node| has_three_voters || !topology.nodes[*node].may_vote()).collect()
}

/// Each part of a run has a generator of its own, so that one part's draws do not move another's.
pub fn derive_generator(seed: u64, part: &str) -> ChaCha8Rng {
    ChaCha8Rng::seed_from_u64(xxh3_64_with_seed(part.as_bytes(), seed))
}

pub fn draw_schedule(seed: u64, allowed: &[FaultKind], length_ms: u64) -> Vec<Fault> {
    let mut random = derive_generator(seed, "schedule");
    let count = random.random_range(1..=KINDS_MAX);
    let mut kinds: Vec<FaultKind> = allowed.choose_multiple(&mut random, count).copied().collect();
    let severity = random.random_range(0.1..=1.0);
    let gap_ms_max = random.random_range(4_000..=20_000).min(length_ms);
    let (mut faults, mut at_ms) = (Vec::new(), random.random_range(0..gap_ms_max / 2));
    while let Some(kind) = kinds.choose(&mut random).copied().filter(|_| at_ms < length_ms) {
        // Shorter than the failure detector, around it, and beyond the time after which a voter is replaced.
        let for_ms = match random.random_range(0.0..10.0) {
            roll if roll < severity => random.random_range(31_000..40_000),
            roll if roll < 7.0 => random.random_range(1_500..3_000 + (7_000.0 * severity) as u64),
            _ => random.random_range(50..1_500),
        };
        let is_early = faults.is_empty() && kind.may_be_early() && random.random();
        if is_early {
            at_ms %= FORMING_MS;
        }
        faults.push(Fault { number: faults.len() + 1, kind, is_early, at_ms, for_ms, severity, seed: random.random() });
        kinds.retain(|other| *other != kind || !kind.happens_once());
        at_ms += random.random_range(1..=gap_ms_max);
        if kind == FaultKind::CutLink {
            // The next fault would give the mesh new time to notice, and no statement would be judged.
            at_ms += NOTICE_MS;
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_seed_has_a_few_kinds_and_all_seeds_together_have_all() {
        let (all, mut seen) = (FaultKind::value_variants(), BTreeSet::new());
        for seed in 0..200 {
            let faults = draw_schedule(seed, all, 1_000 + seed * 500);
            let kinds: BTreeSet<_> = faults.iter().map(|fault| fault.kind).collect();
            assert!((1..=KINDS_MAX).contains(&kinds.len()), "{seed}");
            assert!(faults.iter().filter(|fault| fault.kind == FaultKind::LostDisk).count() <= 1);
            assert!(faults.iter().all(|fault| fault.at_ms < 1_000 + seed * 500));
            seen.extend(kinds);
        }
        assert_eq!(seen.len(), all.len());
    }
}
