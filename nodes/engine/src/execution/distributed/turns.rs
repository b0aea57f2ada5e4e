//! Has workers take turns with the stages that do not need all of them. The turns go on from statement to statement, so
//! that small stages do not all fall on the first workers.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use greylag_protocol::NodeId;

/// Among so many workers, the coordinator takes no turns. It plans the statement and gathers its result.
const SPARING_WORKERS_MIN: usize = 4;

/// The default is for `EXPLAIN`, which takes no turns away from statements.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The number of tasks that have been given out in turn.
    pub(super) taken: Arc<AtomicUsize>,
    pub(super) coordinator: Option<NodeId>,
}

impl Turns {
    /// Returns the worker of each task of a stage.
    pub(super) fn take(&self, workers: &[NodeId], tasks: usize) -> Vec<NodeId> {
        let mut workers = workers.to_vec();
        let mut turn = 0;
        if tasks < workers.len() {
            if workers.len() >= SPARING_WORKERS_MIN {
                workers.retain(|worker| Some(*worker) != self.coordinator);
            }
            turn = self.taken.fetch_add(tasks, Ordering::Relaxed) % workers.len();
        }
        workers.into_iter().cycle().skip(turn).take(tasks).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the workers of consecutive stages. The coordinator is the first of the workers.
    fn place(workers: u64, stages: &[usize]) -> Vec<Vec<u64>> {
        let turns = Turns { coordinator: Some(NodeId(1)), ..Turns::default() };
        let workers: Vec<NodeId> = (1..=workers).map(NodeId).collect();
        stages.iter().map(|tasks| turns.take(&workers, *tasks).iter().map(|node| node.0).collect()).collect()
    }

    #[test]
    fn small_stages_go_round_and_spare_the_coordinator_of_many_workers() {
        assert_eq!(place(3, &[1, 3, 2, 1]), [vec![1], vec![1, 2, 3], vec![2, 3], vec![1]]);
        assert_eq!(place(4, &[2, 4, 2, 3]), [vec![2, 3], vec![1, 2, 3, 4], vec![4, 2], vec![3, 4, 2]]);
        assert_eq!(place(2, &[4]), [vec![1, 2, 1, 2]]);
    }
}
