//! `greylag demo`: three node processes form a mesh by themselves on generated TPC-H data, spread over several kinds of
//! sources, and run all 22 queries. An edge is killed during queries. Every result is compared row by row with
//! single-process DataFusion over the same data. One source is read through a restricted edge, a fourth process.

mod audit_trail;
mod edge;
mod governance;
mod hostile;
mod kill;
mod mesh;
mod postgres;
mod processes;
mod report;
mod scale;
mod split;
mod tour;

pub use edge::configure_edge;
pub use greylag_server::rows::texts;
pub use mesh::{DemoMesh, PATIENCE, first_integer, list_explained};
pub use processes::{NodeProcess, configurations, free_port};
pub use split::{Databases, Placed, generate, split};

/// For `tests/e2e/demo.rs` only.
#[doc(hidden)]
pub mod internals {
    pub use super::{
        audit_trail::{flip, missing},
        hostile::{
            edge::knows,
            statements::{ATTACKS, chain},
        },
    };
}

use std::{path::PathBuf, process::ExitCode};

use clap::{Args, ValueEnum};
use greylag_client::Connection;
use greylag_macros::compile_once;
use greylag_server::{connect::describe_console, rows::counted_rows};
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};

use crate::tpch::{self, Reference};
use report::Report;

/// Nodes of the demo.
pub const NODES: usize = 3;

#[derive(Debug, Clone, Args)]
pub struct DemoArgs {
    /// Run everything, print one line of JSON and exit; without it the mesh keeps running, with a prompt
    #[arg(long)]
    headless: bool,
    /// Scale of the data: 1.0 is 6 million line items. The default is 0.01, or 0.05 to 0.2 for a tour
    #[arg(long)]
    scale: Option<f64>,
    /// Run another scenario
    #[arg(long, value_enum, requires = "headless")]
    tour: Option<Tour>,
    /// Also put tables into this PostgreSQL database
    #[arg(long, value_name = "URL")]
    postgres: Option<String>,
    /// Also put tables into this MySQL or MariaDB database
    #[arg(long, value_name = "URL")]
    mysql: Option<String>,
    /// Folder for the data and the nodes' files; a temporary one by default
    #[arg(long)]
    dir: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Tour {
    /// Kill edges, the leader, a coordinator and a database while clients read; one line of JSON for each
    Chaos,
    /// Run one query as three principals who get three different correct results; one line of JSON for each step
    Governance,
    /// Attack the mesh with hostile clients and a hostile node; one line of JSON for each attack
    Hostile,
    /// Run a join on three workers, and kill one of them in the middle; one line of JSON for each run
    Scale,
}

/// Default scale of the data.
const SCALE: f64 = 0.01;
const SCALE_TOUR: f64 = 0.05;
const SCALE_WORKERS: f64 = 0.2;

/// The demo's results, printed as its last line.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Outcome {
    pub nodes: usize,
    pub formed_ms: u64,
    pub queries: usize,
    pub equal: usize,
    pub killed: &'static str,
    pub recovered_ms: u64,
    pub lost: usize,
    pub doubled: usize,
}

impl Outcome {
    /// Whether every check of the demo passed.
    pub fn held(&self) -> bool {
        self.nodes == NODES
            && self.queries == tpch::queries().len()
            && self.equal == self.queries
            && self.killed == "edge"
            && self.lost == 0
            && self.doubled == 0
    }
}

/// Runs the demo. Unless it is headless, `prompt` then reads statements until the user leaves.
pub async fn run_with_prompt(
    args: DemoArgs,
    prompt: impl AsyncFnOnce(Connection) -> anyhow::Result<()>,
) -> anyhow::Result<ExitCode> {
    let scale = args.scale.unwrap_or(match args.tour {
        Some(Tour::Scale) => SCALE_WORKERS,
        Some(_) => SCALE_TOUR,
        None => SCALE,
    });
    anyhow::ensure!(scale > 0.0 && scale <= 100.0, "`--scale {scale}` must be greater than 0 and at most 100");
    let mut report = Report::new();
    let temporary = tempfile::tempdir()?;
    let dir = args.dir.clone().unwrap_or_else(|| temporary.path().to_owned());
    if let Err(error) = std::fs::create_dir_all(&dir) {
        anyhow::bail!("`--dir {}` cannot be created: {error}", dir.display());
    }
    let databases = Databases { postgres: args.postgres.clone(), mysql: args.mysql.clone() };
    let (mut hung_up, mut terminated) = (signal(SignalKind::hangup())?, signal(SignalKind::terminate())?);
    let played = tokio::select! {
        played = async {
            match args.tour {
                Some(Tour::Governance) => governance::run(&dir, &mut report).await.map(|code| (None, code)),
                Some(Tour::Hostile) => hostile::run(&dir, scale, &mut report).await.map(|code| (None, code)),
                Some(Tour::Chaos) => tour::run(&dir, scale, &mut report).await.map(|code| (None, code)),
                Some(Tour::Scale) => scale::run(&dir, scale, &mut report).await.map(|code| (None, code)),
                None => play(scale, &dir, &databases, &mut report).await.map(|(mesh, edge, code)| (Some((mesh, edge)), code)),
            }
        } => played,
        _ = tokio::signal::ctrl_c() => {
            eprintln!("stopped");
            return Ok(ExitCode::from(130));
        }
        // There may be nobody to read a message. Returning stops the nodes and removes their data.
        _ = hung_up.recv() => return Ok(ExitCode::from(129)),
        _ = terminated.recv() => return Ok(ExitCode::from(143)),
    };
    let (mesh, code) = played?;
    // At the prompt, Ctrl-C cancels the statement.
    if let Some((mut mesh, _edge)) = mesh.filter(|_| !args.headless) {
        tokio::select! {
            stayed = stay(&mut mesh, prompt) => stayed?,
            _ = hung_up.recv() => return Ok(ExitCode::from(129)),
            _ = terminated.recv() => return Ok(ExitCode::from(143)),
        }
    }
    Ok(code)
}

#[compile_once]
async fn play(
    scale: f64,
    dir: &std::path::Path,
    databases: &Databases,
    report: &mut Report,
) -> anyhow::Result<(DemoMesh, NodeProcess, ExitCode)> {
    report.step("generating TPC-H");
    let mut placed = split(dir, databases)?;
    generate(dir, &placed, databases, scale, |source, table| report.detail(&format!("{source}: {table}"))).await?;
    let reference = Reference::new(scale)?;
    report.done();

    report.step("starting three nodes");
    let (mut mesh, formed) = DemoMesh::start(dir, databases).await?;
    report.detail(&format!("formed in {} ms", formed.as_millis()));
    let nodes = mesh.up().await?;
    report.done();

    report.step("adding an edge that may only serve `shop`, and only dials out");
    let edge = mesh.start_edge(&mut placed, "shop").await?;
    mesh.apply(&placed).await?;
    report.done();

    let mut outcome = Outcome { nodes, formed_ms: formed.as_millis().try_into()?, ..Outcome::default() };
    report.step("22 queries against single-process DataFusion");
    for query in tpch::queries() {
        let expected = reference.answer(query.sql).await?;
        let got = mesh.connection(0).await?.query(query.sql).await;
        outcome.queries += 1;
        match got {
            Ok(got) => {
                let found = tpch::difference(&expected, &got)?;
                outcome.equal += usize::from(found.is_none());
                outcome.lost += found.lost;
                outcome.doubled += found.doubled;
                let word = if found.is_none() { "equal" } else { "DIFFERS" };
                report.detail(&format!("q{:02} {word}, {}", query.number, counted_rows(rows(&got) as u64)));
            }
            Err(error) => report.detail(&format!("q{:02} FAILED: {error}", query.number)),
        }
    }
    report.done();

    report.step("killing an edge during queries");
    let killed = kill::run(&mut mesh, &reference, report).await?;
    outcome.killed = "edge";
    outcome.recovered_ms = killed.recovered.as_millis().try_into()?;
    outcome.lost += killed.difference.lost;
    outcome.doubled += killed.difference.doubled;
    report.done();

    println!("{}", serde_json::to_string(&outcome)?);
    let held = outcome.held() && killed.failed == 0;
    Ok((mesh, edge, if held { ExitCode::SUCCESS } else { ExitCode::FAILURE }))
}

/// Keeps the mesh running, with a prompt on the first node's server.
async fn stay(mesh: &mut DemoMesh, prompt: impl AsyncFnOnce(Connection) -> anyhow::Result<()>) -> anyhow::Result<()> {
    mesh.restart_killed().await?;
    println!("\nThree nodes are up. To connect from another terminal, paste one of these:\n");
    for command in mesh.commands() {
        println!("{command}");
    }
    let connection = mesh.failover(0).await?;
    println!("\nThe console is at {}", connection.link_console().await?);
    if let Some((_, Some(command))) = mesh.processes.first().and_then(|first| describe_console(&first.config)) {
        println!("This link signs you in once, within 5 minutes. For another one:\n\n{command}");
    }
    println!();
    prompt(connection).await
}

fn rows(batches: &[arrow::array::RecordBatch]) -> usize {
    batches.iter().map(arrow::array::RecordBatch::num_rows).sum()
}
