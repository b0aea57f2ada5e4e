//! `chaos`: seven node processes in network namespaces of their own, PostgreSQL and MariaDB behind edges, clients that
//! know the correct answers, and a nemesis whose schedule is a function of the seed.
//!
//! Exit codes: 0 if all guarantees held, 1 if one did not, 2 if the run could not be set up, 77 if this machine cannot
//! run it.

mod diagnosis;
mod heal;
mod linear;
#[cfg(test)]
mod linear_test;
mod nemesis;
mod net;
mod node;
mod registers;
mod report;
mod request;
mod rolling;
mod scenario;
mod schedule;
mod servers;
mod stage;
mod watch;
mod workload;

use std::{
    fs::File,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Context;
use clap::Parser;
use nix::sched::{CloneFlags, setns};
use serde::Serialize;

use nemesis::Nemesis;
use net::{Network, Place};
use registers::Recorder;
use report::{Counts, Ledger, say};
use scenario::Scenario;
use schedule::{KINDS, NODES, Schedule};
use stage::{Cast, Stage};
use workload::{Clients, Questions};

/// Exit code that test runners treat as "skipped".
const SKIPPED: u8 = 77;
/// Exit code of a run that could not be set up.
const NOT_SET_UP: u8 = 2;
/// Programs that a run needs.
const PROGRAMS: [&str; 8] = ["ip", "nft", "nsenter", "setpriv", "mount", "psql", "mariadb", "mariadb-install-db"];
/// Threads for clients, nemesis and watch.
const THREADS: usize = 4;

#[derive(Debug, Parser)]
#[command(about = "Runs seven nodes and two databases under injected faults, and checks every answer")]
struct Arguments {
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Minutes during which faults are injected
    #[arg(long, default_value_t = 3)]
    minutes: u64,
    /// Inject only faults of this kind
    #[arg(long, value_parser = KINDS)]
    only: Option<String>,
    /// Play this scenario instead of random faults
    #[arg(long, conflicts_with_all = ["seed", "minutes", "only", "schedule"])]
    scenario: Option<Scenario>,
    /// Print the schedule and stop
    #[arg(long)]
    schedule: bool,
    /// Check whether this machine can run the test, and stop
    #[arg(long)]
    check: bool,
    /// Recover under full load, and fail on errors that a busy machine can cause; for a machine that runs nothing else
    #[arg(long)]
    strict: bool,
    /// Keep the run's folder with all logs, even if the run succeeds
    #[arg(long)]
    keep: bool,
    /// The `greylag` binary to test; by default that of this build
    #[arg(long)]
    binary: Option<PathBuf>,
}

/// The summary, printed as one line of JSON at the end.
#[derive(Serialize)]
struct Outcome {
    seed: u64,
    minutes: u64,
    #[serde(flatten)]
    counts: Counts,
    /// Time from the end of the last fault until the mesh had recovered at every gateway.
    healed_ms: Option<u64>,
    /// Whether the history of every register is linearizable.
    linearizable: bool,
    skipped: Vec<&'static str>,
    /// Each kind of offence, for people.
    #[serde(skip)]
    offences: Vec<String>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let schedule = Schedule::new(arguments.seed, arguments.minutes, arguments.only.as_deref());
    if arguments.schedule {
        schedule.events.iter().for_each(|event| println!("{event}"));
        return ExitCode::SUCCESS;
    }
    if let Some(why) = impossible() {
        eprintln!("chaos: skipped: {why}");
        return ExitCode::from(SKIPPED);
    }
    if arguments.check {
        return ExitCode::SUCCESS;
    }
    match prepare_and_run(&arguments, &schedule) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("chaos: {error:#}");
            ExitCode::from(NOT_SET_UP)
        }
    }
}

/// Why this machine cannot run the test.
fn impossible() -> Option<String> {
    if std::fs::metadata("/proc/self").map_or(true, |own| own.uid() != 0) {
        return Some("network namespaces need root".into());
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = |program: &&str| std::env::split_paths(&path).any(|folder| folder.join(program).is_file());
    if let Some(missing) = PROGRAMS.into_iter().find(|program| !found(program)) {
        return Some(format!("`{missing}` is not installed"));
    }
    net::clean_up_after_the_dead();
    Network::try_one().err().map(|error| format!("no network namespaces: {error:#}"))
}

fn prepare_and_run(arguments: &Arguments, schedule: &Schedule) -> anyhow::Result<ExitCode> {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let binary = match &arguments.binary {
        Some(binary) => binary.clone(),
        None => std::env::current_exe()?.with_file_name("greylag"),
    };
    anyhow::ensure!(binary.is_file(), "{} is not built", binary.display());
    let dir = std::env::temp_dir().join(format!("greylag-chaos.{}", std::process::id()));
    std::fs::create_dir_all(&dir)?;
    let network = Network::new()?;
    // Before any thread is started, so that all threads are in the clients' namespace.
    setns(File::open(network.file(Place::Clients))?, CloneFlags::CLONE_NEWNET).context("the clients' namespace")?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(THREADS).enable_all().build()?;
    let playing = async {
        match arguments.scenario {
            Some(scenario) => scenario.play(network, &dir, &binary, arguments.strict).await,
            None => judge_outcome(arguments, &run(arguments, schedule, network, &dir, &binary).await?),
        }
    };
    let ran = runtime.block_on(async {
        tokio::select! {
            ran = playing => ran.map(Some),
            _ = tokio::signal::ctrl_c() => Ok(None),
        }
    });
    // Ends the remaining tasks. The last of them drops the stage.
    runtime.shutdown_timeout(Duration::from_secs(30));
    let Some(held) = ran? else {
        eprintln!("chaos: stopped");
        std::fs::remove_dir_all(&dir)?;
        return Ok(ExitCode::from(130));
    };
    if held && !arguments.keep {
        std::fs::remove_dir_all(&dir)?;
    } else {
        eprintln!("chaos: the logs of all nodes are in {}", dir.display());
    }
    Ok(if held { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints the outcome, and returns whether all guarantees have held.
fn judge_outcome(arguments: &Arguments, outcome: &Outcome) -> anyhow::Result<bool> {
    println!("{}", serde_json::to_string(outcome)?);
    let prompt = outcome.counts.is_prompt();
    let held = outcome.counts.is_safe()
        && (prompt || !arguments.strict)
        && outcome.healed_ms.is_some()
        && outcome.linearizable;
    outcome.offences.iter().for_each(|offence| eprintln!("chaos: {offence}"));
    if !held {
        let only = arguments.only.as_ref().map(|kind| format!(" --only {kind}")).unwrap_or_default();
        let only = if arguments.strict { format!("{only} --strict") } else { only };
        eprintln!(
            "chaos: FAILED; to repeat: tests/chaos/run --seed {} --minutes {}{only}",
            outcome.seed, outcome.minutes
        );
    }
    Ok(held)
}

async fn run(
    arguments: &Arguments,
    schedule: &Schedule,
    network: Network,
    dir: &Path,
    binary: &Path,
) -> anyhow::Result<Outcome> {
    std::fs::write(dir.join("schedule.json"), serde_json::to_string_pretty(schedule)?)?;
    for event in &schedule.events {
        say(&format!("plan: {event}"));
    }
    let ledger = Arc::new(Ledger::default());
    let questions = Arc::new(Questions::prepare().await?);
    let stage = Arc::new(Stage::set(network, dir, binary, Cast::WHOLE).await?);
    heal::verify_statements(&stage, &questions, &ledger).await;
    anyhow::ensure!(
        ledger.counts().is_safe() && ledger.counts().is_prompt(),
        "answers are wrong before any fault was injected"
    );
    say(&format!("{} answers are correct; starting the nemesis", ledger.counts().right));

    let clients = Clients::start(&questions, &ledger, &stage, arguments.seed, arguments.strict);
    let recorder = Recorder::start(request::Gateways::new(&stage.token, ledger.clone()), arguments.seed);
    let watch = tokio::spawn(watch::watch(stage.clone(), ledger.clone()));
    let machine = tokio::spawn(watch::machine(ledger.clone()));
    let revive = tokio::spawn(nemesis::revive(stage.clone(), ledger.clone()));
    let progress = tokio::spawn(progress(ledger.clone()));
    Nemesis::new(stage.clone(), ledger.clone()).run(schedule).await;
    let ended = Instant::now();
    say("the nemesis has ended");
    let healed = heal::whole(&stage).await;
    let healed_ms = match &healed {
        Ok(_) => {
            say(&format!("recovered after {} ms", ended.elapsed().as_millis()));
            Some(u64::try_from(ended.elapsed().as_millis())?)
        }
        Err(error) => {
            say(&format!("NOT RECOVERED: {error:#}"));
            None
        }
    };
    clients.stop().await;
    let checked = recorder.stop(NODES).await.check();
    say(&checked.to_string());
    checked.broken.iter().chain(&checked.undecided).for_each(|story| say(story));
    let linearizable = checked.broken.is_empty() && checked.undecided.is_empty() && checked.operations > 0;
    if healed_ms.is_some() {
        say("running every statement at every gateway");
        heal::verify_gateways(&stage, &questions, &ledger).await;
    }
    for task in [watch, machine, revive, progress] {
        task.abort();
        let _ = task.await;
    }
    let mut skipped = Vec::new();
    if !node::has_clock() {
        skipped.push("clock: libfaketime is not installed");
    }
    Ok(Outcome {
        seed: arguments.seed,
        minutes: arguments.minutes,
        counts: ledger.counts(),
        healed_ms,
        linearizable,
        skipped,
        offences: ledger.offences(),
    })
}

async fn progress(ledger: Arc<Ledger>) {
    loop {
        tokio::time::sleep(Duration::from_secs(15)).await;
        let counts = ledger.counts();
        let retryable: u64 = counts.retryable.values().sum();
        say(&format!(
            "{} statements: {} correct, {retryable} retryable errors, {} past their deadline, {} wrong, {} hanging",
            counts.statements, counts.right, counts.deadlines, counts.wrong, counts.hangs
        ));
    }
}
