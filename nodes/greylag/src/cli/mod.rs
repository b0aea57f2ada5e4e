//! The command line. Each command has its own file; all but `node`, `sql --local`, `audit`, `demo` and `bench` are
//! thin clients of a server.

mod apply;
mod ask;
mod audit;
mod ca;
mod cancel;
mod chaos;
mod connect;
mod console;
pub(crate) mod demo;
mod drop;
mod export;
mod history;
mod init;
mod job;
mod json_floats;
mod key;
mod local_node;
mod manual;
mod mcp;
mod members;
mod node;
mod policy;
mod principal;
mod progress;
mod push;
mod recover;
mod register;
mod render;
mod results;
mod seal;
mod shadow;
mod simulate;
mod snapshot;
mod source;
mod sql;
mod sql_local;
mod status;
pub(crate) mod terminal;
mod token;
mod topology;
mod translate;
mod upgrade;

use std::{process::ExitCode, sync::LazyLock, time::Duration};

use clap::{CommandFactory, Parser, Subcommand};
pub use connect::Target;
pub use greylag_client::Connection;
use greylag_demo::{bench, demo::DemoArgs};
use greylag_protocol::{MeshError, level::Release};
use greylag_server::{BUILD_WARNING, embedded::build_runtime};
pub use greylag_server::{connect::connect_commands, rows::counted_rows};
pub use render::Format;
pub use sql::prompt;

/// Set by the build script, if it knows the commit.
const COMMIT: Option<&str> = option_env!("GREYLAG_COMMIT");
static VERSION: LazyLock<String> = LazyLock::new(|| {
    let warning = BUILD_WARNING.map(|warning| format!("\n{warning}"));
    format!("{}{}", Release::current(COMMIT), warning.unwrap_or_default())
});

/// A finished command waits this long for its threads. Not waiting would detach them just as they end, and glibc can
/// then read a stack that it has freed.
const THREADS_PATIENCE: Duration = Duration::from_millis(250);

/// A federated query mesh: one binary, many nodes.
#[derive(Debug, Parser)]
#[command(name = "greylag", version = VERSION.as_str(), propagate_version = true)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Write the configuration for a single node, a machine of a rack, or an edge
    Init(init::InitArgs),
    /// Run a node, or change the membership of the mesh
    Node(node::NodeArgs),
    /// Run SQL, or open a prompt
    Sql(sql::SqlArgs),
    /// Have the node's model answer a question, and show its SQL
    Ask(ask::AskArgs),
    /// Serve MCP on standard input and output, for an agent on this machine
    Mcp(mcp::McpArgs),
    /// Report how files of Snowflake SQL or PRQL are translated, offline
    Translate(translate::TranslateArgs),
    /// Run a workload here and at another server, and compare the rows
    Shadow(shadow::ShadowArgs),
    /// Check that a source computes what it is sent as the mesh would
    Source(source::SourceArgs),
    /// Open the console in the browser, signed in
    Console(console::ConsoleArgs),
    /// Run SQL in the background: submit, poll, fetch, cancel
    Job(job::JobArgs),
    /// End a running statement
    Cancel(cancel::CancelArgs),
    /// Show nodes, roles and sources
    Status(status::StatusArgs),
    /// Create or change sources, policies, tags, attributes, settings and quotas from files
    Apply(apply::ApplyArgs),
    /// Show how the resources of this machine differ from a server's, and apply them there
    Push(push::PushArgs),
    /// Print all declared resources as a file for `greylag apply`
    Export(export::ExportArgs),
    /// Show who changed a declared resource, when and how
    History(history::HistoryArgs),
    /// Restore a former content of a declared resource
    Rollback(history::RollbackArgs),
    /// Delete declared resources
    Drop(drop::DropArgs),
    /// List policies, test them, and explain access decisions
    Policy(policy::PolicyArgs),
    /// Create, list and revoke API keys
    Key(key::KeyArgs),
    /// Verify, view and export audit logs offline
    Audit(audit::AuditArgs),
    /// Read and change small values that are shared by the whole mesh
    Register(register::RegisterArgs),
    /// Encrypt a password of a source for its edges. The value is typed unseen, or read from standard input
    Seal(seal::SealArgs),
    /// Back up the control state to a file, or restore a lost mesh from it
    Snapshot(snapshot::SnapshotArgs),
    /// Show the releases of the nodes, or complete a rolling upgrade
    Upgrade(upgrade::UpgradeArgs),
    /// Restart roles, drop links and delay edges of a running mesh, within a budget
    Chaos(chaos::ChaosArgs),
    /// Replace the mesh's certificate authority
    Ca(ca::CaArgs),
    /// Create, list and revoke join tokens and bearer tokens
    Token(token::TokenArgs),
    /// Start a three-node mesh on generated data and check its results
    Demo(DemoArgs),
    /// Run a mesh under seeded faults, on a simulated network, disk and clock
    Simulate(simulate::SimulateArgs),
    /// Run benchmarks on this machine
    Bench(bench::BenchArgs),
    /// Print a shell's completions
    Completions(manual::CompletionsArgs),
    /// Write the manual pages
    Man(manual::ManArgs),
}

impl Cli {
    /// Log filter if the environment sets none: nodes log what they do, clients only errors.
    pub fn default_log(&self) -> &'static str {
        match &self.command {
            Command::Node(args) if args.runs_a_node() => "info",
            _ => "error",
        }
    }

    fn runs_nodes(&self) -> bool {
        match &self.command {
            Command::Node(args) => args.runs_a_node(),
            other => matches!(other, Command::Demo(_) | Command::Bench(_)),
        }
    }

    pub fn run(self) -> anyhow::Result<ExitCode> {
        if let Some(warning) = BUILD_WARNING.filter(|_| self.runs_nodes()) {
            terminal::print_message!("greylag: {warning}");
        }
        let runtime = build_runtime()?;
        let code = match self.command {
            Command::Node(args) => runtime.block_on(node::run(args)),
            Command::Init(args) => init::run(&args),
            Command::Push(args) => runtime.block_on(push::run(args)),
            Command::Completions(args) => manual::print_completions(&args, Self::command()),
            Command::Man(args) => manual::write_pages(&args, Self::command()),
            Command::Sql(args) => runtime.block_on(sql::run(args)),
            Command::Ask(args) => runtime.block_on(ask::run(args)),
            Command::Mcp(args) => runtime.block_on(mcp::run(args)),
            Command::Translate(args) => translate::run(&args),
            Command::Shadow(args) => runtime.block_on(shadow::run(args)),
            Command::Source(args) => runtime.block_on(source::run(args)),
            Command::Console(args) => runtime.block_on(console::run(args)),
            Command::Job(args) => runtime.block_on(job::run(args)),
            Command::Status(args) => runtime.block_on(status::run(args)),
            Command::Apply(args) => runtime.block_on(apply::run(args)),
            Command::Export(args) => runtime.block_on(export::run(args)),
            Command::History(args) => runtime.block_on(history::history(args)),
            Command::Rollback(args) => runtime.block_on(history::rollback(args)),
            Command::Cancel(args) => runtime.block_on(cancel::run(args)),
            Command::Drop(args) => runtime.block_on(drop::run(args)),
            Command::Policy(args) => runtime.block_on(policy::run(args)),
            Command::Key(args) => runtime.block_on(key::run(args)),
            Command::Audit(args) => audit::run(args),
            Command::Register(args) => runtime.block_on(register::run(args)),
            Command::Seal(args) => runtime.block_on(seal::run(args)),
            Command::Snapshot(args) => runtime.block_on(snapshot::run(args)),
            Command::Upgrade(args) => runtime.block_on(upgrade::run(args)),
            Command::Chaos(args) => runtime.block_on(chaos::run(args)),
            Command::Ca(args) => runtime.block_on(ca::run(args)),
            Command::Token(args) => runtime.block_on(token::run(args)),
            Command::Demo(args) => runtime.block_on(demo::run(args)),
            Command::Simulate(args) => simulate::run(&args),
            Command::Bench(args) => runtime.block_on(bench::run(args)),
        };
        // Blocking threads, such as a prompt that waits for input, must not keep the process alive.
        runtime.shutdown_timeout(THREADS_PATIENCE);
        code
    }
}

/// An error for display: code, message and, for errors of Greylag, the hint.
pub fn describe(error: &anyhow::Error) -> String {
    match error.downcast_ref::<MeshError>() {
        Some(ours) => format!("{ours}\n  hint: {}", ours.code.hint()),
        None => format!("{error:#}"),
    }
}
