//! `greylag node`: runs a node until it is stopped, or changes the membership of the mesh.

use std::{io::Read, path::PathBuf, process::ExitCode};

use anyhow::Context;
use clap::{Args, Subcommand};
use greylag_config::{Loaded, NodeConfig, Origin};
use greylag_server::{
    USUAL,
    admin_token::ADMIN_TOKEN_FILE,
    assembly::Greylag,
    connect::{describe_console, format_target, list_commands, quoted},
    descriptors,
    exposure::{expose, is_self_signed},
};
use tokio::signal::unix::{Signal, SignalKind, signal};
use toml::Value;

use super::{
    init::parse_host,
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
    /// Open Flight SQL, PostgreSQL and HTTP to the network, with TLS, for clients that use these names. Without
    /// `gateway.certificate`, a self-signed one is kept in the data directory
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
    expose: Vec<String>,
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

    fn load(&self) -> anyhow::Result<Loaded> {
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

    /// The option `--config`, if the file alone tells other commands how to reach the node over TLS.
    fn format_config_option(&self, loaded: &Loaded) -> Option<String> {
        let file = self.config.as_ref()?;
        let is_in_file = |key: &&str| matches!(loaded.origins.get(*key), Some(Origin::File(_)));
        let is_complete = ["flight.listen", "gateway.certificate", "data_dir"].iter().all(is_in_file);
        is_complete.then(|| format!("--config {}", quoted(&file.to_string_lossy())))
    }
}

/// The signals that stop a node.
struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl StopSignals {
    fn listen() -> std::io::Result<Self> {
        Ok(Self { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    /// Waits for the next one, and returns the exit code of a start that it interrupts.
    async fn receive(&mut self) -> ExitCode {
        tokio::select! {
            _ = self.interrupt.recv() => ExitCode::from(130),
            _ = self.terminate.recv() => ExitCode::SUCCESS,
        }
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
    let mut stops = StopSignals::listen()?;
    let mut hangups = signal(SignalKind::hangup())?;
    let config_option = args.format_config_option(&loaded);
    let mut config = NodeConfig { commit: super::COMMIT.map(str::to_owned), ..loaded.config };
    if !args.expose.is_empty() {
        expose(&mut config, &args.expose)?;
    }
    let name = &config.name;
    tracing::info!(name, release = %config.release(), listen = %config.listen, seeds = config.seeds.len(), "starting");
    let mut abandoned = std::pin::pin!(abandoned(args.until_stdin_closes));
    descriptors::allow_most();
    let started = tokio::select! {
        started = Greylag::start(config.clone()) => started?,
        () = &mut abandoned => return Ok(ExitCode::SUCCESS),
        code = stops.receive() => return Ok(code),
    };
    print_membership(&started, &config, args.hide_token).await;
    print_gateways(&started, &config, config_option.or_else(|| format_target(&config)).as_deref());

    let serving = async {
        loop {
            tokio::select! {
                _ = stops.receive() => break,
                _ = hangups.recv() => started.reload_certificates().await,
            }
        }
        tokio::select! {
            () = started.finish_work() => {}
            _ = stops.receive() => tracing::info!("a second signal ends what still runs"),
        }
    };
    let ended = tokio::select! {
        () = serving => None,
        () = &mut abandoned => None,
        // The node was removed or its disk has failed: it could not serve any request.
        error = started.mesh.stopped() => Some(error),
    };
    tracing::info!("stopping");
    started.stop().await;
    ended.map_or(Ok(ExitCode::SUCCESS), |error| Err(error.into()))
}

async fn print_membership(started: &Greylag, config: &NodeConfig, hides_token: bool) {
    let node = started.mesh.node();
    print_line!("node {node} of mesh {} is up", started.mesh.id());
    if started.mesh.describe().await.leader.is_none() {
        print_line!("it has not reached a leader yet and keeps trying; `greylag status` at a voter tells why");
    }
    let state = started.mesh.state();
    if let Some(namesake) = state.members.values().find(|member| member.id != node && member.name == config.name) {
        print_message!(
            "greylag: warning: {} is called `{}` too; give one of them another `name`",
            namesake.id,
            config.name
        );
    }
    let token_file = config.data_dir.join(ADMIN_TOKEN_FILE);
    if started.bootstrap.is_some() && hides_token {
        print_line!("this node has created a new mesh. The administrator's token is in `{}`", token_file.display());
    } else if let Some(token) = &started.bootstrap {
        print_line!("this node has created a new mesh. The administrator's token, shown only once:\n{token}");
        print_line!("the token is also stored in `{}`; the node renews it there", token_file.display());
    }
}

/// `target` has the options with which `greylag` reaches the node.
fn print_gateways(started: &Greylag, config: &NodeConfig, target: Option<&str>) {
    let commands = list_commands(config, &config.data_dir.join(ADMIN_TOKEN_FILE), target);
    if !commands.is_empty() && !started.serves_clients() {
        print_line!("this node's join token does not allow it to run statements: clients must connect to other nodes");
        return;
    }
    let listens = [config.flight.listen, config.postgres.listen, config.http.listen];
    let is_exposed = listens.iter().flatten().any(|address| !address.ip().is_loopback());
    if let Some(certificate) = &config.gateway.certificate
        && is_exposed
        && is_self_signed(certificate)
    {
        print_line!(
            "the node is open to the network, with TLS. Clients need a token, and a copy of `{}` to trust",
            certificate.display()
        );
    }
    for (section, server, command) in &commands {
        if started.serves(section) {
            print_line!("{server}; to connect: {command}");
        }
    }
    if let Some((url, _)) = describe_console(config)
        && started.serves("http")
    {
        let sign_in = target.map(|target| format!("; to sign in: greylag console {target}"));
        print_line!("console at {url}{}", sign_in.unwrap_or_default());
    }
}
