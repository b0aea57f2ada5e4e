//! `greylag sql --local`: runs the command's statements on an embedded node.
//!
//! INVARIANT: the node is stopped before the process ends, also after an error or a signal that can be caught.

use std::{collections::BTreeMap, process::ExitCode, sync::Arc};

use clap::Args;
use greylag_protocol::{ErrorCode, MeshError};
use greylag_server::embedded::{EmbeddedNode, LocalSources, plan_sources};
use nix::sys::signal::{self as process_signal, SigHandler, Signal};
use tokio::{
    runtime::Handle,
    signal::unix::{self, SignalKind},
};

use super::{local_node::read_environment, progress::Progress, sql::Script, terminal::print_message};

#[derive(Debug, Args)]
pub struct LocalArgs {
    /// Query files, folders, patterns, SQLite files or URLs (postgres://, mysql://, s3://, gs://, az://, abfss://) in
    /// this process, without a server
    #[arg(id = "local", long = "local", value_name = "PATH_OR_URL", num_args = 1..)]
    pub places: Vec<String>,
    /// With --local: an option for all sources, or for one: `--option delimiter=';'`; can be repeated
    #[arg(long = "option", value_name = "[SOURCE.]KEY=VALUE", requires = "local")]
    options: Vec<String>,
}

struct Signals {
    interrupt: unix::Signal,
    terminate: unix::Signal,
    hangup: unix::Signal,
}

impl Signals {
    fn listen() -> std::io::Result<Self> {
        let (interrupt, terminate) = (unix::signal(SignalKind::interrupt())?, unix::signal(SignalKind::terminate())?);
        Ok(Self { interrupt, terminate, hangup: unix::signal(SignalKind::hangup())? })
    }

    /// At the prompt, Ctrl-C ends only the statement.
    async fn await_end(&mut self, at_prompt: bool) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv(), if !at_prompt => Signal::SIGINT,
            _ = self.terminate.recv() => Signal::SIGTERM,
            _ = self.hangup.recv() => Signal::SIGHUP,
        }
    }
}

pub async fn run(args: &LocalArgs, script: Script) -> anyhow::Result<ExitCode> {
    let variables: BTreeMap<String, String> = read_environment().collect();
    let sources = Arc::new(plan_sources(&args.places, &args.options, &std::env::current_dir()?, &variables)?);
    let mut signals = Signals::listen()?;
    let node = EmbeddedNode::start(sources.clone(), variables.into_iter()).await?;
    let ended = run_until_signal(&node, &sources, script, &mut signals).await;
    node.stop().await;
    Ok(ended?.map_or(ExitCode::SUCCESS, raise_again))
}

async fn run_until_signal(
    node: &EmbeddedNode,
    sources: &LocalSources,
    script: Script,
    signals: &mut Signals,
) -> anyhow::Result<Option<Signal>> {
    let opening = Progress::start("opening the sources for").show_during(node.open_sources(&sources.specs));
    let empty = tokio::select! {
        opened = opening => opened.map_err(|error| advise_on_options(error, sources))?,
        signal = signals.await_end(false) => return Ok(Some(signal)),
    };
    empty.iter().for_each(|name| print_message!("greylag: warning: source `{name}` has no tables"));
    let (at_prompt, gateway, runtime) = (script.opens_prompt(), node.gateway.clone(), Handle::current());
    // Standard input and output block, which must delay neither the node nor a signal.
    let running = tokio::task::spawn_blocking(move || runtime.block_on(script.run(&*gateway)));
    tokio::select! {
        ended = running => match ended.map_err(tokio::task::JoinError::try_into_panic) {
            Ok(ended) => ended.map(|()| None),
            Err(Ok(payload)) => std::panic::resume_unwind(payload),
            Err(Err(error)) => Err(error.into()),
        },
        signal = signals.await_end(at_prompt) => Ok(Some(signal)),
    }
}

fn advise_on_options(mut error: anyhow::Error, sources: &LocalSources) -> anyhow::Error {
    if let Some(refusal) = error.downcast_mut::<MeshError>()
        && refusal.code == ErrorCode::InvalidResource
        && sources.specs.len() > 1
    {
        refusal.message.push_str("; `--option SOURCE.KEY=VALUE` sets an option for one source");
    }
    error
}

/// A shell ends its loop, and resets the terminal, only if the signal itself has ended the command.
fn raise_again(signal: Signal) -> ExitCode {
    // SAFETY: the default action runs no code of this process.
    let _ = unsafe { process_signal::signal(signal, SigHandler::SigDfl) };
    let _ = process_signal::raise(signal);
    ExitCode::from(128 + signal as u8)
}
