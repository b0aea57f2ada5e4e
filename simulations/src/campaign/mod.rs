//! Runs seeds side by side, shows progress, and shrinks the first that fails.

pub mod child;
mod shrink;

use std::{ops::RangeInclusive, time::Duration};

use futures::{StreamExt, stream};
use greylag_server::terminal::escape_controls;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::sync::Semaphore;

use self::{child::run_child, shrink::shrink_list};
use crate::{
    outcome::Outcome,
    report::{Report, describe_run},
    run::Job,
    schedule::{Fault, FaultKind, draw_schedule},
    topology::Topology,
};

/// Seeds are reported in order; this many for each job may finish behind a slow one.
const LOOKAHEAD: usize = 16;

pub struct Campaign {
    pub topology: Topology,
    pub seeds: RangeInclusive<u64>,
    pub length_ms: u64,
    pub kinds: Vec<FaultKind>,
    /// Numbers of the faults to keep of each schedule.
    pub keep: Option<Vec<usize>>,
    pub measures: bool,
    pub shrinks: bool,
    pub fails_fast: bool,
    pub jobs: usize,
    pub log: Option<String>,
    /// The command that replays a run, without seed and kept faults.
    pub command: String,
}

impl Campaign {
    /// The report has what is finished also if the future is dropped.
    pub async fn run_seeds(&self, report: &mut Report) -> anyhow::Result<()> {
        let (bar, slots) = (&self.open_progress()?, &Semaphore::new(self.jobs));
        let mut runs = stream::iter(self.seeds.clone())
            .map(|seed| async move {
                let _slot = slots.acquire().await?;
                self.run_job(&self.plan_job(seed), self.log.as_deref(), "seed", bar).await
            })
            .buffered(self.jobs * LOOKAHEAD);
        let mut first_failed = None;
        while let Some(outcome) = runs.next().await.transpose()? {
            bar.inc(1);
            if bar.is_hidden() || outcome.violation.is_some() || bar.length() == Some(1) {
                bar.suspend(|| eprintln!("{}", escape_controls(&describe_run(&outcome))));
            }
            if outcome.violation.is_some() && first_failed.is_none() {
                first_failed = Some(outcome.clone());
            }
            report.add_run(self.write_command(outcome.seed, self.keep.as_deref()), outcome);
            if self.fails_fast && first_failed.is_some() {
                break;
            }
        }
        drop(runs);
        match first_failed.filter(|_| self.shrinks) {
            Some(failed) => self.shrink_run(&failed, report, bar).await,
            None => Ok(()),
        }
    }

    fn plan_job(&self, seed: u64) -> Job {
        let mut faults = draw_schedule(seed, &self.kinds, self.length_ms);
        faults.retain(|fault| self.keep.as_ref().is_none_or(|keep| keep.contains(&fault.number)));
        Job { topology: self.topology.clone(), seed, length_ms: self.length_ms, faults, measures: self.measures }
    }

    async fn run_job(&self, job: &Job, log: Option<&str>, label: &str, bar: &ProgressBar) -> anyhow::Result<Outcome> {
        run_child(job, log, |ms| bar.set_message(format!("{label} {} at {} s", job.seed, ms / 1_000))).await
    }

    async fn shrink_run(&self, failed: &Outcome, report: &mut Report, bar: &ProgressBar) -> anyhow::Result<()> {
        let job = self.plan_job(failed.seed);
        let name_invariant = |outcome: &Outcome| outcome.violation.clone().map(|violation| violation.invariant);
        let still_fails = async |faults: &[Fault]| {
            let numbers: Vec<usize> = faults.iter().map(|fault| fault.number).collect();
            if bar.is_hidden() {
                eprintln!("shrinking seed {}: trying faults {numbers:?}", job.seed);
            }
            let outcome =
                self.run_job(&Job { faults: faults.to_vec(), ..job.clone() }, None, "shrinking seed", bar).await?;
            let fails = name_invariant(&outcome) == name_invariant(failed);
            if fails {
                report.set_shrunk(self.write_command(job.seed, Some(&numbers)), outcome);
            }
            Ok(fails)
        };
        if failed.faults.is_empty() && !failed.trace.is_empty() {
            return Ok(());
        }
        shrink_list(job.faults.clone(), still_fails).await.map(drop)
    }

    fn write_command(&self, seed: u64, keep: Option<&[usize]>) -> String {
        let keep = match keep {
            None => String::new(),
            Some([]) => " --keep 0".into(),
            Some(numbers) => format!(" --keep {}", numbers.iter().map(usize::to_string).collect::<Vec<_>>().join(",")),
        };
        format!("{} --seed {seed}{keep}", self.command)
    }

    fn open_progress(&self) -> anyhow::Result<ProgressBar> {
        if self.log.is_some() {
            return Ok(ProgressBar::hidden());
        }
        let style = ProgressStyle::with_template("{bar:20} {pos}/{len} seeds, {msg}, {elapsed}; Ctrl-C stops")?;
        let bar =
            ProgressBar::new(self.seeds.end() - self.seeds.start() + 1).with_style(style).with_message("starting");
        bar.enable_steady_tick(Duration::from_millis(200));
        Ok(bar)
    }
}
