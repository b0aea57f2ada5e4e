//! `greylag node`: runs a node until it is stopped, or changes the membership of the mesh.

use std::{io::Read, path::PathBuf, process::ExitCode};

use anyhow::Context;
use clap::{Args, Subcommand};
use greylag_config::NodeConfig;
use greylag_server::{
    USUAL,
    admin_token::ADMIN_TOKEN_FILE,
    assembly::Greylag,
    connect::{connect_commands, describe_console},
    descriptors,
};
use tokio::signal::unix::{SignalKind, signal};
use toml::Value;

use super::{
    local_node::read_environment,
    members::Change,
    recover::{self, RecoverArgs},
    terminal::{print_line, print_message},
};

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct NodeArgs {
    /// Configuration file (TOML); `greylag init` writes one, and `greylag init --reference` explains every key
    #[arg(long, env = "GREYLAG_CONFIG")]
    config: Option<PathBuf>,
    /// Run a single-node mesh on loopback, with all servers for clients at their usual ports
    #[arg(long)]
    dev: bool,
    /// Directory for the node's identity and log
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// Set any configuration key: `--set limits.queue_statements_max=10`
    #[arg(long = "set", value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Stop when standard input closes, so that nodes end with the program that started them
    #[arg(long)]
    until_stdin_closes: bool,
    /// Do not print the first administrator token, for output that ends up in a log. It is in the data directory
    #[arg(long)]
    hide_token: bool,
    /// Print every key that is not at its default and where it comes from, then exit
    #[arg(long)]
    explain: bool,
    #[command(subcommand)]
    command: Option<NodeCommand>,
}

#[derive(Debug, Subcommand)]
enum NodeCommand {
    #[command(flatten)]
    Change(Change),
    /// Recover a mesh whose majority is lost for good, from the data directory of one stopped voter. All other nodes
    /// must join again
    Recover(RecoverArgs),
}

impl NodeArgs {
    pub fn runs_a_node(&self) -> bool {
        self.command.is_none() && !self.explain
    }

    fn load(&self) -> anyhow::Result<greylag_config::Loaded> {
        let mut flags = Vec::new();
        if self.dev {
            flags.push(("dev".to_owned(), Value::Boolean(true)));
            let usual =
                USUAL.iter().map(|(section, address)| ((*section).to_owned(), Value::String((*address).into())));
            flags.extend(usual);
        }
        if let Some(dir) = &self.data_dir {
            flags.push(("data_dir".to_owned(), Value::String(dir.to_string_lossy().into_owned())));
        }
        for pair in &self.set {
            let (key, value) = pair.split_once('=').with_context(|| format!("`--set {pair}` is not KEY=VALUE"))?;
            flags.push((key.to_owned(), greylag_config::parse_value(key, value)));
        }
        Ok(greylag_config::load(self.config.as_deref(), read_environment(), &flags)?)
    }
}

/// Returns when standard input closes, if `watched`. The pipe closes however the parent process ends.
async fn abandoned(watched: bool) {
    if !watched {
        return std::future::pending().await;
    }
    let (gone, wait) = tokio::sync::oneshot::channel::<()>();
    // Uses its own thread: the read cannot be interrupted, and the runtime must not wait for it.
    std::thread::spawn(move || {
        let _gone = gone;
        let mut ignored = [0; 64];
        let mut input = std::io::stdin().lock();
        while matches!(input.read(&mut ignored), Ok(read) if read > 0) {}
    });
    let _ = wait.await;
}

pub async fn run(args: NodeArgs) -> anyhow::Result<ExitCode> {
    match &args.command {
        Some(NodeCommand::Change(change)) => return change.carry_out().await,
        Some(NodeCommand::Recover(args)) => return recover::run(args).await,
        None => {}
    }
    let loaded = args.load()?;
    for warning in &loaded.warnings {
        print_message!("greylag: ignoring a variable: {warning}");
    }
    for warning in &loaded.deprecations {
        print_message!("greylag: warning: {warning}");
    }
    if args.explain {
        for (key, origin) in &loaded.origins {
            print_line!("{key}  {origin:?}");
        }
        return Ok(ExitCode::SUCCESS);
    }
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let config = NodeConfig { commit: super::COMMIT.map(str::to_owned), ..loaded.config };
    let (name, token_file) = (config.name.clone(), config.data_dir.join(ADMIN_TOKEN_FILE));
    let (connect, console) = (connect_commands(&config, &token_file), describe_console(&config));
    tracing::info!(name, release = %config.release(), listen = %config.listen, seeds = config.seeds.len(), "starting");
    let mut abandoned = std::pin::pin!(abandoned(args.until_stdin_closes));
    descriptors::allow_most();
    let started = tokio::select! {
        started = Greylag::start(config) => started?,
        () = &mut abandoned => return Ok(ExitCode::SUCCESS),
        _ = interrupt.recv() => return Ok(ExitCode::from(130)),
        _ = terminate.recv() => return Ok(ExitCode::SUCCESS),
    };
    print_line!("node {} of mesh {} is up", started.mesh.node(), started.mesh.id());
    if started.mesh.describe().await.leader.is_none() {
        print_line!("it has not reached a leader yet and keeps trying; `greylag status` at a voter tells why");
    }
    if started.bootstrap.is_some() && args.hide_token {
        print_line!("this node has created a new mesh. The administrator's token is in `{}`", token_file.display());
    } else if let Some(token) = &started.bootstrap {
        print_line!("this node has created a new mesh. The administrator's token, shown only once:\n{token}");
        print_line!("the token is also stored in `{}`; the node renews it there", token_file.display());
    }
    if !connect.is_empty() && !started.serves_clients() {
        print_line!("this node's join token does not allow it to run statements: clients must connect to other nodes");
    } else {
        for (section, server, command) in &connect {
            if started.serves(section) {
                print_line!("{server}; to connect: {command}");
            }
        }
        if let Some((url, command)) = console.filter(|_| started.serves("http")) {
            print_line!(
                "console at {url}{}",
                command.map(|command| format!("; to sign in: {command}")).unwrap_or_default()
            );
        }
    }
    let ended = tokio::select! {
        _ = interrupt.recv() => None,
        _ = terminate.recv() => None,
        () = &mut abandoned => None,
        // The node was removed or its disk has failed: it could not serve any request.
        error = started.mesh.stopped() => Some(error),
    };
    tracing::info!("stopping");
    started.stop().await;
    ended.map_or(Ok(ExitCode::SUCCESS), |error| Err(error.into()))
}
