//! `greylag seal`: reads a credential without showing it, and has the mesh encrypt it for a source's edges.
//!
//! INVARIANT: the value is never an argument, which other users and the shell's history could read.

use std::{
    io::{BufRead, IsTerminal, Read, stdin},
    process::ExitCode,
};

use anyhow::{Context, bail, ensure};
use clap::Args;
use greylag_protocol::{
    ids::SourceName,
    state::{SEALED_BYTES_MAX, SecretText},
    statement::AdminCall,
};
use nix::sys::termios::{LocalFlags, SetArg, tcgetattr, tcsetattr};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::oneshot,
};

use super::{
    connect::Target,
    terminal::{escape_controls, print_line, print_message},
};

/// Terminals silently cut longer lines.
const TYPED_BYTES_MAX: usize = 1_000;

#[derive(Debug, Args)]
pub struct SealArgs {
    /// The name of the source
    source: String,
    /// An option that the source declares as `sealed`
    #[arg(default_value = "password")]
    option: String,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: SealArgs) -> anyhow::Result<ExitCode> {
    let source = SourceName::new(args.source)?;
    let subject = format!("`{}` of `{source}`", args.option);
    let text = if stdin().is_terminal() { read_unseen(&subject).await? } else { read_piped()? };
    let line = text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(&text);
    let call = AdminCall::SealSecret { source, option: args.option, value: SecretText::new(line.to_owned()) };
    args.target.connect().await?.admin(&call).await?;
    print_line!("{subject} is sealed; `greylag status` shows whether its edges can connect");
    Ok(ExitCode::SUCCESS)
}

/// Reads a little more than can be sealed, so that the mesh refuses a longer value and none is cut.
fn read_piped() -> anyhow::Result<String> {
    std::io::read_to_string(stdin().take(2 * SEALED_BYTES_MAX as u64)).context("standard input")
}

/// Reads a line with the terminal's echo switched off. The echo is restored after Ctrl-C too.
async fn read_unseen(subject: &str) -> anyhow::Result<String> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let usual = tcgetattr(stdin())?;
    let mut silent = usual.clone();
    silent.local_flags.remove(LocalFlags::ECHO);
    tcsetattr(stdin(), SetArg::TCSANOW, &silent)?;
    eprint!("{}: ", escape_controls(subject));
    let (sender, typed) = oneshot::channel();
    std::thread::spawn(move || sender.send(stdin().lock().lines().next()));
    let line = tokio::select! {
        line = typed => line.ok().flatten(),
        _ = interrupt.recv() => None,
    };
    // Further lines of a pasted value are discarded, or the shell would run them.
    tcsetattr(stdin(), SetArg::TCSAFLUSH, &usual)?;
    print_message!("");
    // The handler stays installed, so it has to end the program from here on.
    tokio::spawn(async move {
        if interrupt.recv().await.is_some() {
            std::process::exit(130);
        }
    });
    let Some(line) = line.transpose()? else { bail!("nothing was sealed") };
    ensure!(
        line.len() <= TYPED_BYTES_MAX,
        "a value of more than {TYPED_BYTES_MAX} bytes must come from a pipe or a file"
    );
    Ok(line)
}
