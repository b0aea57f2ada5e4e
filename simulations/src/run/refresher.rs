//! A client that refreshes a materialized view of its own, if the topology has a writable source and a table with a
//! key.

use std::sync::Arc;

use greylag_protocol::{
    name::quote_identifier,
    state::{Schedule, qualify_view},
};
use rand::Rng;

use super::{
    client::{End, Habits, send_statement},
    context::{Abort, Run, limit_time, pause},
};
use crate::{
    invariants::refreshed_once::{check_commits, check_published},
    outcome::{Finding, coverage},
    schedule::derive_generator,
    topology::{Statement, Table},
    world::source::SimSource,
};

const VIEW: &str = "simulation_keys";
const THINK_MS_MAX: u64 = 1_000;

pub struct Refresher<'a> {
    run: &'a Run,
    store: Arc<SimSource>,
    table: &'a Table,
}

impl<'a> Refresher<'a> {
    pub async fn create_view(run: &'a Run) -> Option<Self> {
        let state = run.get_state();
        let store = run.world.sources.values().find(|source| state.is_writable(source.spec.name.as_str()))?.clone();
        let mut tables = run.job.topology.tables.iter().filter(|table| !state.is_writable(&table.name.source));
        let (table, key) = tables.find_map(|table| Some((table, quote_identifier(table.key.as_ref()?))))?;
        let query = format!("SELECT {key}::bigint AS n FROM {}", table.quote_name());
        let sql = format!("CREATE MATERIALIZED VIEW {VIEW} IN \"{}\" INCREMENTAL BY n AS {query}", store.spec.name);
        let refresher = Self { run, store, table };
        for sql in [sql, format!("REFRESH MATERIALIZED VIEW {VIEW}")] {
            if let End::Failed(error) = refresher.send_command(sql).await {
                let text = format!("refreshes are not checked, because one fails even without faults: {error}");
                run.outcome.borrow_mut().findings.push(Finding { text, ..Finding::default() });
                return None;
            }
        }
        Some(refresher)
    }

    pub async fn keep_refreshing(&self) -> Result<(), Abort> {
        let mut random = derive_generator(self.run.job.seed, "refresher");
        while self.run.has_load.get() {
            self.refresh_view(if random.random() { "FULL" } else { "" }).await?;
            pause(random.random_range(1..THINK_MS_MAX)).await;
        }
        Ok(())
    }

    /// Whatever the faults have left open, a further refresh succeeds.
    pub async fn check_healed(&self, limit_ms: u64) -> Result<(), Abort> {
        let before = self.count_commits();
        let refreshing = async {
            while !self.refresh_view("").await? {
                pause(THINK_MS_MAX).await;
            }
            Ok::<(), Abort>(())
        };
        limit_time(limit_ms, refreshing).await.transpose()?;
        Ok(check_published(before, self.find_published())?)
    }

    /// Returns whether it was acknowledged.
    async fn refresh_view(&self, extent: &str) -> Result<bool, Abort> {
        let before = self.count_commits();
        let end = self.send_command(format!("REFRESH MATERIALIZED VIEW {VIEW} {extent}")).await;
        check_commits(&self.store.stored.lock().commits, self.table.rows)?;
        if !matches!(end, End::Complete) {
            return Ok(false);
        }
        // The node that has acknowledged it may be down by now.
        self.run.await_check(super::phases::FAULT_MS_MAX, || check_published(before, self.find_published())).await?;
        self.run.cover(coverage::VIEW_REFRESHED, 1);
        Ok(true)
    }

    async fn send_command(&self, sql: String) -> End {
        let statement = Statement { sql, ..Statement::select_from(self.table, "*") };
        send_statement(self.run, &statement, Habits::default(), &self.run.shuffle_gateways()).await.end
    }

    fn count_commits(&self) -> u64 {
        self.store.stored.lock().commits.len() as u64
    }

    fn find_published(&self) -> u64 {
        let states = self.run.machines.iter().filter_map(|machine| machine.inspect(|node| node.ctx().mesh.state()));
        let find_version = |schedule: &Schedule| Some(schedule.published.as_ref()?.stored.number);
        states.filter_map(|state| find_version(state.schedules.get(&qualify_view(VIEW))?)).max().unwrap_or_default()
    }
}
