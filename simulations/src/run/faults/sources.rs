//! A source that stalls, dies or changes.

use std::sync::Arc;

use rand::{Rng, seq::SliceRandom};

use super::Injection;
use crate::{run::context::pause, world::source::SimSource};

/// Changes in one fault. The model computes an answer for each.
const CHANGES: u64 = 3;

impl Injection<'_> {
    pub(super) async fn stall_source(&mut self) {
        let Some(source) = self.draw_source() else { return };
        self.begin_episode(format!("`{}` stalls", source.spec.name), &[]);
        source.health.send_modify(|health| health.stalls += 1);
        self.await_end().await;
        source.health.send_modify(|health| health.stalls -= 1);
    }

    /// It may come back with other rows, as after a failover to a replica.
    pub(super) async fn kill_source(&mut self) {
        let (Some(source), changes) = (self.draw_source(), self.random.random_ratio(1, 3)) else { return };
        let rest = if changes { " and comes back with other rows" } else { "" };
        self.begin_episode(format!("`{}` dies{rest}", source.spec.name), &[]);
        source.begin_outage();
        if changes {
            source.change_table(self.random.random_range(0..source.tables.len()), false);
        }
        self.await_end().await;
        source.health.send_modify(|health| health.outages -= 1);
    }

    pub(super) async fn change_source(&mut self) {
        let Some(source) = self.draw_source() else { return };
        let (table, redefines) = (self.random.random_range(0..source.tables.len()), self.random.random_ratio(1, 3));
        let what = if redefines { "rows and definition" } else { "rows" };
        self.begin_episode(format!("{what} of `{}` change", source.tables[table].name), &[]);
        for _ in 0..CHANGES {
            source.change_table(table, redefines);
            pause(self.fault.for_ms / CHANGES).await;
        }
    }

    /// One that is being read, if there is any.
    fn draw_source(&mut self) -> Option<Arc<SimSource>> {
        let mut sources: Vec<_> = self.run.world.sources.values().filter(|source| !source.tables.is_empty()).collect();
        sources.shuffle(&mut self.random);
        sources.into_iter().max_by_key(|source| source.is_in_use()).cloned()
    }
}
