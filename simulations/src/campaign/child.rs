//! One process for each run: libraries keep counters and generators in statics, so a second run in the same process
//! would differ. The job goes to its standard input, and it answers in lines of JSON.

use std::{
    fmt,
    io::Write,
    process::{ExitCode, Stdio},
    time::Duration,
};

use anyhow::Context;
use greylag_protocol::Result;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    process::Command,
    time::timeout,
};
use tracing_subscriber::{
    filter::{Targets, filter_fn},
    fmt::{format::Writer, time::FormatTime},
    prelude::*,
};

use crate::{
    invariants::no_panic,
    outcome::{Outcome, Violation},
    run::{Job, run_seed},
    world::{clock::Elapsed, entropy::Guard},
};

/// The hidden command of the child.
pub const COMMAND: &str = "run-job";
/// Real time for one simulated second, after which a run counts as spinning.
const SILENCE_MAX: Duration = Duration::from_secs(600);
/// All nodes plan on this one stack.
const STACK_BYTES: usize = 256 << 20;

#[derive(Serialize, Deserialize)]
enum Line {
    SimulatedMs(u64),
    Ended(Result<Box<Outcome>>),
}

/// With a `log` filter, the nodes' logs go to standard error. Dropping the future kills the process.
pub async fn run_child(job: &Job, log: Option<&str>, report_progress: impl Fn(u64)) -> anyhow::Result<Outcome> {
    let variables = std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"GREYLAG_TEST_"));
    let mut command = Command::new("/proc/self/exe");
    command.arg0("greylag-simulate").args([COMMAND, &job.seed.to_string()]).args(log).env_clear().envs(variables);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log.map_or_else(Stdio::null, |_| Stdio::inherit()));
    // In a group of its own, so that Ctrl-C is not taken for a crash.
    let mut child = command.process_group(0).kill_on_drop(true).spawn().context("a run cannot be started")?;
    child.stdin.take().context("a run has no input")?.write_all(&serde_json::to_vec(job)?).await?;
    let mut lines = BufReader::new(child.stdout.take().context("a run has no output")?).lines();
    let mut simulated_ms = 0;
    let message = loop {
        let Ok(line) = timeout(SILENCE_MAX, lines.next_line()).await else {
            break format!("simulated time has stood still for {} s", SILENCE_MAX.as_secs());
        };
        match line?.and_then(|line| serde_json::from_str(&line).ok()) {
            Some(Line::SimulatedMs(ms)) => simulated_ms = ms,
            Some(Line::Ended(outcome)) => {
                child.wait().await?;
                return Ok(*outcome?);
            }
            None => break format!("the process has ended with {}", child.wait().await?),
        }
        report_progress(simulated_ms);
    };
    let violation = Some(Violation { invariant: no_panic::NAME.into(), message });
    Ok(Outcome { seed: job.seed, simulated_ms, violation, ..Outcome::default() })
}

pub fn serve_job(seed: u64, log: Option<Targets>) -> anyhow::Result<ExitCode> {
    let elapsed = Elapsed::default();
    if let Some(filter) = log {
        install_logger(filter, elapsed.clone());
    }
    // On a thread, the stack's address does not depend on the arguments. hashbrown seeds its hashers with it.
    let simulation = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        let _entropy = Guard::new(seed);
        // The first such map fixes a global seed from a heap address, which logging or another job would move.
        std::hint::black_box(datafusion::common::HashMap::<u8, u8>::new());
        let job = serde_json::from_str(&std::io::read_to_string(std::io::stdin())?)?;
        let outcome = run_seed(job, elapsed, |ms| send_line(&Line::SimulatedMs(ms)));
        send_line(&Line::Ended(
            outcome.map(|outcome| Box::new(Outcome { processor_ms: measure_processor(), ..outcome })),
        ));
        Ok(ExitCode::SUCCESS)
    })?;
    simulation.join().unwrap_or(Ok(ExitCode::FAILURE))
}

/// Disables every span but turmoil's, which names the node. An enabled `#[instrument]` span polls its future deeper in
/// the stack, and hashbrown seeds its hashers with the stack's address: maps would iterate in another order.
fn install_logger(filter: Targets, elapsed: Elapsed) {
    const NODE_SPAN: &str = "turmoil::sim";
    // Printing physical plans has side effects that change the run too.
    let filter = filter.with_target("datafusion::physical_planner", tracing::level_filters::LevelFilter::OFF);
    tracing_subscriber::registry()
        .with(filter.with_target(NODE_SPAN, tracing::Level::INFO))
        .with(filter_fn(|metadata| !metadata.is_span() || metadata.target() == NODE_SPAN))
        .with(tracing_subscriber::fmt::layer().with_ansi(false).with_timer(elapsed).with_writer(std::io::stderr))
        .init();
}

/// Ends the process if its parent is gone.
fn send_line(line: &Line) {
    if writeln!(std::io::stdout(), "{}", serde_json::to_string(line).unwrap_or_default()).is_err() {
        std::process::exit(1);
    }
}

fn measure_processor() -> u64 {
    greylag_server::measure_process().cpu_ms.unwrap_or(0)
}

impl FormatTime for Elapsed {
    fn format_time(&self, out: &mut Writer<'_>) -> fmt::Result {
        write!(out, "{:8.3}", self.get() as f64 / 1e3)
    }
}
