//! `greylag completions` and `greylag man`: both are generated from the command line's own definition.

use std::{io::Write, path::PathBuf, process::ExitCode};

use anyhow::Context;
use clap::{Args, Command};
use clap_complete::Shell;

#[derive(Debug, Args)]
pub struct CompletionsArgs {
    shell: Shell,
}

#[derive(Debug, Args)]
pub struct ManArgs {
    /// Folder for the pages, such as ~/.local/share/man/man1
    dir: PathBuf,
}

pub fn print_completions(args: &CompletionsArgs, mut command: Command) -> anyhow::Result<ExitCode> {
    // The generator panics if its writer fails.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "greylag", &mut script);
    std::io::stdout().write_all(&script)?;
    Ok(ExitCode::SUCCESS)
}

pub fn write_pages(args: &ManArgs, command: Command) -> anyhow::Result<ExitCode> {
    // The full version does not fit into a page's footer.
    let command = command.version(env!("CARGO_PKG_VERSION"));
    let written = std::fs::create_dir_all(&args.dir).and_then(|()| clap_mangen::generate_to(command, &args.dir));
    written.with_context(|| format!("`{}` cannot be written", args.dir.display()))?;
    Ok(ExitCode::SUCCESS)
}
