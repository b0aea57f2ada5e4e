//! `greylag chaos`: starts an experiment, and shows its progress. The mesh chooses the faults and enforces all limits.

use std::{
    hash::{BuildHasher, RandomState},
    process::ExitCode,
    time::Duration,
};

use anyhow::bail;
use clap::{Args, ValueEnum};
use greylag_client::Connection;
use greylag_protocol::{
    ErrorCode, MeshError,
    messages::chaos::{ChaosEnding, ChaosProgress, ChaosSpec, FaultKind},
    statement::{AdminCall, AdminReply},
};
use indicatif::ProgressBar;
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    time::{Instant, sleep, timeout},
};

use super::{connect::Target, terminal::print_line};

const POLL_PAUSE: Duration = Duration::from_millis(250);
/// By then the mesh has ended the experiment anyway.
const REPLY_MAX: Duration = Duration::from_secs(10);
/// As shells report Ctrl-C.
const EXIT_STOPPED: u8 = 130;

#[derive(Debug, Args)]
pub struct ChaosArgs {
    /// Chooses the faults; random if absent
    #[arg(long)]
    seed: Option<u64>,
    /// Kinds of fault, separated by commas; all if absent
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND")]
    only: Vec<Kind>,
    /// Names or ids of the nodes that get faults, separated by commas; all with `chaos.allow` if absent
    #[arg(long, value_delimiter = ',')]
    nodes: Vec<String>,
    /// Time after which the experiment ends, such as 90s, 10m or 2h
    #[arg(long, default_value = "1m", value_parser = parse_ms)]
    duration: u64,
    /// Number of faults after which it ends
    #[arg(long, default_value_t = 1_000)]
    faults: u64,
    /// Faults at a time
    #[arg(long, default_value_t = 1)]
    concurrent: u64,
    /// Least time between the starts of two faults
    #[arg(long, default_value = "5s", value_parser = parse_ms)]
    interval: u64,
    /// How long a link stays down, or an edge slow
    #[arg(long, default_value = "3s", value_parser = parse_ms)]
    hold: u64,
    /// What a slow edge adds to each sub-query
    #[arg(long, default_value = "500ms", value_parser = parse_ms)]
    delay: u64,
    /// The experiment is aborted when the mesh has failed more statements than this
    #[arg(long, default_value_t = 10)]
    error_limit: u64,
    /// Show the faults and what the guards exclude, and inject nothing
    #[arg(long)]
    dry_run: bool,
    /// Stop the running experiment, whoever has started it
    #[arg(long, conflicts_with = "dry_run")]
    stop: bool,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Kind {
    RestartRole,
    DropLink,
    DelayEdge,
}

pub async fn run(args: ChaosArgs) -> anyhow::Result<ExitCode> {
    let (connection, spec) = (args.target.connect().await?, make_spec(&args));
    if args.stop {
        match connection.admin(&AdminCall::StopChaos { id: None }).await? {
            AdminReply::ChaosStopped(true) => print_line!("the experiment is stopped"),
            _ => print_line!("no experiment is running"),
        }
    } else if args.dry_run {
        print_plan(&connection, spec).await?;
    } else {
        return run_experiment(&connection, spec).await;
    }
    Ok(ExitCode::SUCCESS)
}

fn make_spec(args: &ChaosArgs) -> ChaosSpec {
    let kinds = args.only.iter().map(|kind| match kind {
        Kind::RestartRole => FaultKind::RestartRole,
        Kind::DropLink => FaultKind::DropLink,
        Kind::DelayEdge => FaultKind::DelayEdge,
    });
    ChaosSpec {
        // Short enough to be typed again.
        seed: args.seed.unwrap_or_else(|| RandomState::new().hash_one(0) % 1_000_000),
        kinds: kinds.collect(),
        nodes: args.nodes.clone(),
        duration_ms: args.duration,
        faults_max: args.faults,
        concurrent_max: args.concurrent,
        interval_ms: args.interval,
        hold_ms: args.hold,
        delay_ms: args.delay,
        errors_max: args.error_limit,
    }
}

async fn print_plan(connection: &Connection, spec: ChaosSpec) -> anyhow::Result<()> {
    let AdminReply::ChaosPlan(plan) = connection.admin(&AdminCall::PlanChaos(spec.clone())).await? else {
        bail!("unexpected reply to a dry run")
    };
    print_line!("{spec}");
    for (number, fault) in (1..).zip(&plan.faults) {
        print_line!("  fault {number}: {fault}");
    }
    for excluded in &plan.excluded {
        print_line!("  excluded: {excluded}");
    }
    print_line!("dry run: {}", if plan.faults.is_empty() { "no fault is possible" } else { "nothing was injected" });
    Ok(())
}

async fn run_experiment(connection: &Connection, spec: ChaosSpec) -> anyhow::Result<ExitCode> {
    let mut progress = read_progress(connection.admin(&AdminCall::StartChaos(spec.clone())).await?)?;
    let interrupts = signal(SignalKind::interrupt())?;
    print_line!("{spec}");
    let ending = follow_experiment(connection, &mut progress, interrupts).await;
    let ChaosProgress { faults, recovered, recovery_ms_max, statements, errors, .. } = progress;
    let slowest = if recovered > 0 { format!(", the slowest within {recovery_ms_max} ms") } else { String::new() };
    print_line!("faults: {faults} injected, {recovered} recovered{slowest}");
    match statements {
        0 => print_line!("statements: none; run a workload meanwhile to see what clients notice"),
        _ => print_line!("statements: {statements} ended, {errors} failed by the mesh"),
    }
    match ending? {
        ChaosEnding::Failed(error) => Err(error.into()),
        ending => {
            print_line!("{ending}");
            Ok(if ending == ChaosEnding::Completed { ExitCode::SUCCESS } else { EXIT_STOPPED.into() })
        }
    }
}

async fn follow_experiment(
    connection: &Connection,
    progress: &mut ChaosProgress,
    mut interrupts: Signal,
) -> anyhow::Result<ChaosEnding> {
    let (id, started, spinner) = (progress.id, Instant::now(), ProgressBar::new_spinner());
    let (mut seen, mut is_stopping) = (0, false);
    loop {
        tokio::select! {
            () = sleep(POLL_PAUSE) => {}
            _ = interrupts.recv() => {
                if std::mem::replace(&mut is_stopping, true) {
                    return Ok(ChaosEnding::Stopped);
                }
                call_driver(connection, &AdminCall::StopChaos { id: Some(id) }).await?;
            }
        }
        *progress = read_progress(call_driver(connection, &AdminCall::PollChaos { id, seen }).await?)?;
        for event in &progress.events {
            spinner.suspend(|| print_line!("{:>7.1} s  {}", event.at_ms as f64 / 1e3, event.text));
            seen += 1;
        }
        if let Some(ending) = progress.ending.take() {
            return Ok(ending);
        }
        let (secs, ChaosProgress { statements, errors, .. }) = (started.elapsed().as_secs(), &*progress);
        let next = if is_stopping { "waiting for recovery, Ctrl-C leaves" } else { "Ctrl-C stops" };
        spinner.set_message(format!("{secs} s, {statements} statements, {errors} failed; {next}"));
        spinner.tick();
    }
}

async fn call_driver(connection: &Connection, call: &AdminCall) -> Result<AdminReply, MeshError> {
    let cause = match timeout(REPLY_MAX, connection.admin(call)).await {
        Ok(Ok(reply)) => return Ok(reply),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no reply within {} s", REPLY_MAX.as_secs()),
    };
    Err(MeshError::new(ErrorCode::ChaosAborted, format!("lost contact with the experiment: {cause}")))
}

fn read_progress(reply: AdminReply) -> anyhow::Result<ChaosProgress> {
    let AdminReply::Chaos(progress) = reply else { bail!("unexpected reply about an experiment") };
    Ok(progress)
}

fn parse_ms(text: &str) -> Result<u64, &'static str> {
    [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000)]
        .into_iter()
        .find_map(|(unit, ms)| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(ms))
        .ok_or("expected a whole number and a unit, such as 500ms, 30s, 10m or 2h")
}
