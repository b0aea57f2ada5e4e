//! Notices two processes that run with the identity of one member, as those of a cloned machine do. Each process
//! answers beats with a random number of its own. A restart brings a new number; only twins bring former ones back.
//! Pure: time is an argument.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use greylag_protocol::NodeId;
use tokio::time::Instant;

/// Processes that are remembered for each member.
const PROCESSES_MAX: usize = 4;
/// How often a former process must have come back. Once could be a late reply from before a restart.
const RETURNS_MIN: u32 = 2;
/// How long twins are reported after the last sign of them. The one without a link dials every few seconds.
const REPORTED_FOR: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct Twins {
    members: BTreeMap<NodeId, Processes>,
}

#[derive(Debug, Default)]
struct Processes {
    /// The number and the address of each process, the one that has replied last at the end.
    seen: Vec<(u64, SocketAddr)>,
    returns: u32,
    last_return: Option<Instant>,
}

impl Processes {
    fn has_fresh_return(&self, now: Instant) -> bool {
        self.last_return.is_some_and(|at| now.duration_since(at) < REPORTED_FOR)
    }
}

impl Twins {
    /// Records that a process has replied as this member.
    pub(super) fn observe(&mut self, member: NodeId, process: u64, address: SocketAddr, now: Instant) {
        let processes = self.members.entry(member).or_default();
        if let Some(position) = processes.seen.iter().position(|(known, _)| *known == process) {
            processes.seen.remove(position);
            let has_come_back = position < processes.seen.len();
            if has_come_back {
                processes.returns = if processes.has_fresh_return(now) { processes.returns + 1 } else { 1 };
                processes.last_return = Some(now);
            }
        }
        if processes.seen.len() == PROCESSES_MAX {
            processes.seen.remove(0);
        }
        processes.seen.push((process, address));
    }

    /// Lists the members that have twins, each with the addresses of the two processes that have replied last.
    pub(super) fn list(&self, now: Instant) -> BTreeMap<NodeId, [SocketAddr; 2]> {
        let mut twins = BTreeMap::new();
        for (member, processes) in &self.members {
            if processes.returns >= RETURNS_MIN
                && processes.has_fresh_return(now)
                && let [.., (_, one), (_, other)] = processes.seen[..]
            {
                twins.insert(*member, [one.min(other), one.max(other)]);
            }
        }
        twins
    }

    pub(super) fn retain(&mut self, is_member: impl Fn(&NodeId) -> bool) {
        self.members.retain(|member, _| is_member(member));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(process: u64) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, process as u8], 7400))
    }

    #[test]
    fn processes_that_take_turns_are_twins_and_restarts_are_not() {
        let cases: [(&[u64], bool); 6] = [
            (&[1, 1, 1, 1], false),
            (&[1, 2, 3, 4, 5, 6, 7], false),
            (&[1, 2, 1], false),
            (&[1, 2, 1, 2], true),
            (&[9, 1, 1, 2, 2, 1, 1, 2], true),
            (&[3, 2, 1, 3, 2, 1], true),
        ];
        let now = Instant::now();
        for (replies, are_twins) in cases {
            let mut twins = Twins::default();
            for process in replies {
                twins.observe(NodeId(4), *process, address(*process), now);
            }
            let expected = are_twins.then_some([address(1), address(2)]);
            assert_eq!(twins.list(now).get(&NodeId(4)).copied(), expected, "{replies:?}");
            assert!(twins.list(now + REPORTED_FOR).is_empty());
        }
    }
}
