//! `greylag simulate`: becomes `greylag-simulate`. That program replaces libc's entropy and clocks, so its code must
//! never be in a binary that runs real nodes.

use std::{
    ffi::OsString,
    os::unix::process::CommandExt,
    process::{Command, ExitCode},
};

use anyhow::bail;
use clap::Args;

const PROGRAM: &str = "greylag-simulate";

#[derive(Debug, Args)]
#[command(disable_help_flag = true, disable_version_flag = true)]
pub struct SimulateArgs {
    /// See `greylag simulate --help`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    options: Vec<OsString>,
}

pub fn run(args: &SimulateArgs) -> anyhow::Result<ExitCode> {
    let beside = Some(std::env::current_exe()?.with_file_name(PROGRAM)).filter(|path| path.is_file());
    let error = Command::new(beside.unwrap_or_else(|| PROGRAM.into())).args(&args.options).exec();
    bail!(
        "`{PROGRAM}` cannot be started: {error}\n  hint: it is in the tarball, the Debian package and the crate \
         `greylag-simulations`; install it beside `greylag` or on the PATH"
    )
}
