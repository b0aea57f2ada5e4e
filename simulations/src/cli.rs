//! The command line of `greylag simulate`.

use std::{io::Write, path::PathBuf, process::ExitCode};

use anyhow::{Context, ensure};
use clap::{Parser, Subcommand, ValueEnum, value_parser};
use greylag_protocol::MeshError;
use greylag_server::terminal::escape_controls;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::filter::Targets;

use crate::{
    campaign::{Campaign, child},
    report::{Report, write_text},
    scenarios::first_flight,
    schedule::FaultKind,
    topology::load_topology,
    world::{disable_address_randomization, entropy::Guard, rerun_in_a_fixed_place, trace},
};

const SECONDS_DEFAULT: u64 = 60;
/// Exit codes besides 0, and 1 for a broken invariant.
const REFUSED: u8 = 2;
const INTERRUPTED: u8 = 130;

/// Run a mesh under seeded faults, on a simulated network, disk and clock. No real source or port is opened.
#[derive(Debug, Parser)]
#[command(name = "greylag simulate", bin_name = "greylag simulate", version)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
struct Cli {
    /// The mesh to simulate, as `greylag export --topology` writes it [default: five nodes at three sites]
    #[arg(long, value_name = "FILE")]
    topology: Option<PathBuf>,
    /// The seed to run, or the first of --seeds
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// How many seeds to run
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u64).range(1..=100_000))]
    seeds: u64,
    /// Simulated seconds in which faults begin
    #[arg(long, value_name = "N", default_value_t = SECONDS_DEFAULT, value_parser = value_parser!(u64).range(1..=1_800))]
    seconds: u64,
    /// Draw only from these kinds of faults
    #[arg(long, value_name = "KINDS", value_delimiter = ',')]
    faults: Vec<FaultKind>,
    /// Inject only the faults with these numbers; 0 for none
    #[arg(long, value_name = "NUMBERS", value_delimiter = ',')]
    keep: Option<Vec<usize>>,
    /// Add copies of the unrestricted nodes until there are this many
    #[arg(long, value_name = "N")]
    nodes: Option<usize>,
    /// Measure idle traffic, and the times to form and to replace a leader, instead of drawing faults
    #[arg(long, conflicts_with_all = ["faults", "keep", "seconds"])]
    measure: bool,
    /// Folder for report.html and report.json
    #[arg(long, value_name = "DIR", default_value = "greylag-simulation")]
    report: PathBuf,
    /// Stop at the first seed that fails
    #[arg(long)]
    fail_fast: bool,
    /// Do not search for the fewest faults with which the first failed seed still fails
    #[arg(long)]
    no_shrink: bool,
    /// Print the logs of all nodes, with simulated times
    #[arg(long, value_name = "FILTER", num_args = 0..=1, default_missing_value = "greylag=info", conflicts_with = "seeds")]
    log: Option<Targets>,
    /// Seeds that run at the same time [default: one for each core]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=256))]
    jobs: Option<u16>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(name = child::COMMAND, hide = true)]
    RunJob { seed: u64, log: Option<String> },
    #[command(hide = true)]
    FirstFlight {
        #[arg(long)]
        seed: u64,
        #[arg(long)]
        trace: bool,
    },
}

/// Runs this process's command line.
pub fn run() -> ExitCode {
    let _ = rustls::crypto::ring::default_provider().install_default();
    let cli = Cli::parse();
    let ended = match cli.command {
        Some(Command::RunJob { seed, log }) => child::serve_job(seed, log.and_then(|filter| filter.parse().ok())),
        Some(Command::FirstFlight { seed, trace }) => Ok(run_first_flight(seed, trace)),
        None => run_campaign(&cli),
    };
    ended.unwrap_or_else(|error| {
        let hint = error.downcast_ref::<MeshError>().map(|ours| format!("\n  hint: {}", ours.code.hint()));
        eprintln!("{}", escape_controls(&format!("greylag: {error:#}{}", hint.unwrap_or_default())));
        ExitCode::from(REFUSED)
    })
}

fn run_campaign(cli: &Cli) -> anyhow::Result<ExitCode> {
    let campaign = cli.plan_campaign()?;
    let unwritable =
        || format!("the report cannot be written to `{}`; choose a folder with --report", cli.report.display());
    std::fs::create_dir_all(&cli.report).with_context(unwritable)?;
    if let Err(error) = disable_address_randomization() {
        eprintln!("greylag: warning: addresses stay random here ({error}), so a seed may not replay exactly");
    }
    let name = cli.topology.as_ref().map_or("the built-in topology".into(), |file| file.display().to_string());
    let mut report = Report::new(name, &campaign.topology, &campaign.kinds);
    let ended = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        tokio::select! {
            ended = campaign.run_seeds(&mut report) => ended.map(Some),
            _ = interrupt.recv() => Ok(None),
            _ = terminate.recv() => Ok(None),
        }
    })?;
    report.interrupted = ended.is_none();
    // The files are saved also if nobody reads the text, and the text is shown also if the disk is full.
    let _ = writeln!(std::io::stdout(), "{}", escape_controls(&write_text(&report)));
    report.save_files(&cli.report).with_context(unwritable)?;
    eprintln!("{}", escape_controls(&format!("report: {}", cli.report.join("report.html").display())));
    Ok(ExitCode::from(if report.interrupted { INTERRUPTED } else { u8::from(report.failed > 0) }))
}

impl Cli {
    fn plan_campaign(&self) -> anyhow::Result<Campaign> {
        let topology = load_topology(self.topology.as_deref(), self.nodes)?;
        for kind in &self.faults {
            ensure!(
                kind.is_possible(&topology),
                "--faults: the topology has too few nodes or sites for `{}`",
                kind.spell()
            );
        }
        let is_chosen = |kind: &FaultKind| !self.measure && (self.faults.is_empty() || self.faults.contains(kind));
        let kinds =
            FaultKind::value_variants().iter().copied().filter(|kind| is_chosen(kind) && kind.is_possible(&topology));
        Ok(Campaign {
            kinds: kinds.collect(),
            topology,
            seeds: self.seed..=self.seed.saturating_add(self.seeds - 1),
            length_ms: self.seconds * 1_000,
            keep: self.keep.clone(),
            measures: self.measure,
            shrinks: !self.no_shrink && self.keep.is_none() && self.log.is_none(),
            fails_fast: self.fail_fast,
            jobs: self.jobs.map_or_else(|| std::thread::available_parallelism().map_or(1, usize::from), usize::from),
            log: self.log.as_ref().map(ToString::to_string),
            command: self.write_command(),
        })
    }

    /// With the flags that decide what a seed does.
    fn write_command(&self) -> String {
        let kinds: Vec<String> = self.faults.iter().map(|kind| kind.spell()).collect();
        let flags = [
            self.topology.as_ref().map(|file| format!(" --topology {}", quote_word(&file.to_string_lossy()))),
            self.nodes.map(|nodes| format!(" --nodes {nodes}")),
            (self.seconds != SECONDS_DEFAULT).then(|| format!(" --seconds {}", self.seconds)),
            (!kinds.is_empty()).then(|| format!(" --faults {}", kinds.join(","))),
            self.measure.then(|| " --measure".into()),
        ];
        format!("greylag simulate{}", flags.into_iter().flatten().collect::<String>())
    }
}

/// For a POSIX shell.
fn quote_word(word: &str) -> String {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    if is_plain { word.into() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

fn run_first_flight(seed: u64, prints_notes: bool) -> ExitCode {
    if let Err(error) = rerun_in_a_fixed_place() {
        eprintln!("cannot disable address space randomisation on this system: {error}");
        return ExitCode::FAILURE;
    }
    let _entropy = Guard::new(seed);
    let outcome = first_flight(seed);
    if prints_notes || outcome.is_err() {
        for note in trace::notes() {
            eprintln!("{note}");
        }
    }
    let summary = trace::summary();
    match outcome {
        Ok(flight) => {
            println!("{flight:?}");
            println!(
                "seed {seed}: trace {:016x} over {} events, {} bytes",
                summary.hash, summary.events, summary.bytes
            );
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("seed {seed} FAILED: {error:#}");
            eprintln!("reproduce: cargo run --release -p greylag-simulations -- first-flight --seed {seed} --trace");
            ExitCode::FAILURE
        }
    }
}
