//! `greylag bench`: measures this machine and this build. Everything is measured side by side in one run, so that
//! ratios are meaningful on a noisy machine.

mod bare_flight;
mod beside_postgres;
mod cache;
mod contestant;
mod first_runs;
mod functions;
mod gateways;
mod governance;
mod look_ups;
mod peers;
mod peers_args;
mod pools;
mod ratios;
mod smoke;
mod source;
mod spilling;
mod suite;
mod table;
mod tpcds;
mod workers;

use std::process::ExitCode;

use clap::{Args, Subcommand};

use greylag_macros::compile_once;
/// For `tests/e2e/demo.rs` only.
#[doc(hidden)]
pub use ratios::Times;

#[derive(Debug, Args)]
pub struct BenchArgs {
    #[command(subcommand)]
    command: BenchCommand,
}

#[derive(Debug, Subcommand)]
enum BenchCommand {
    /// Time to form a mesh, idle memory, a key look-up compared with the source itself, TPC-H on one node and on three
    Smoke(smoke::SmokeArgs),
    /// Cost of all steps except planning and execution for a small query: with the initial policies only, and with
    /// filters, masks, a quota and a strict audit
    Governance(governance::GovernanceArgs),
    /// Results of three sizes through each gateway, beside PostgreSQL and a bare Flight server, as ratios; memory of
    /// idle connections
    Gateways(gateways::GatewaysArgs),
    /// Hits of the result cache in memory and on disk, as multiples of `SELECT 1`
    Cache(cache::CacheArgs),
    /// Each function and operator that replaces one of DataFusion's, as a multiple of the original's time
    Functions(functions::FunctionsArgs),
    /// The same statements in Greylag, DataFusion, DuckDB and Trino, over the same databases and files, as a Markdown
    /// table of ratios
    Peers(peers_args::PeersArgs),
}

#[compile_once]
pub async fn run(args: BenchArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        BenchCommand::Smoke(args) => smoke::run(args).await,
        BenchCommand::Governance(args) => governance::run(args).await,
        BenchCommand::Gateways(args) => gateways::run(args).await,
        BenchCommand::Cache(args) => cache::run(args).await,
        BenchCommand::Functions(args) => functions::run(args).await,
        BenchCommand::Peers(args) => peers::run(args).await,
    }
}
