//! The command line. The node is in [`greylag_server`], and the demo and the benchmarks are in [`greylag_demo`].
//!
//! It is a library so that `tests` can use all three under one name; nothing else may depend on it.

pub mod cli;
pub mod demo;
mod telemetry;

use std::{
    any::Any,
    panic::{self, AssertUnwindSafe},
    process::ExitCode,
};

use clap::Parser;
pub use greylag_demo::{bench, tpch};
use greylag_protocol::MeshError;
pub use greylag_server::{admin_token, assembly, cases};

use crate::cli::terminal::print_message;

/// Exit code of a command whose output pipe was closed: the same as a shell reports after SIGPIPE.
const READER_GONE: u8 = 128 + 13;
/// The panic message of the standard library's `println!` in that case.
const PRINTED_TO_NOBODY: &str = "failed printing to stdout: Broken pipe";
const BROKEN_PIPE: &str = "Broken pipe (os error 32)";

/// Runs this process's command line.
pub fn run() -> ExitCode {
    let command = cli::Cli::parse();
    telemetry::start(command.default_log());
    let tell = panic::take_hook();
    panic::set_hook(Box::new(move |what| {
        if !is_printed_to_nobody(what.payload()) {
            tell(what);
        }
    }));
    // Unwinding drops everything that the command holds, such as the demo's processes.
    match panic::catch_unwind(AssertUnwindSafe(|| command.run())) {
        Ok(Ok(code)) => code,
        Ok(Err(error)) if is_reader_gone(&error) => ExitCode::from(READER_GONE),
        Ok(Err(error)) => {
            print_message!("greylag: {}", cli::describe(&error));
            ExitCode::FAILURE
        }
        Err(payload) if is_printed_to_nobody(&*payload) => ExitCode::from(READER_GONE),
        Err(payload) => panic::resume_unwind(payload),
    }
}

fn is_printed_to_nobody(payload: &(dyn Any + Send)) -> bool {
    payload.downcast_ref::<String>().is_some_and(|text| text.starts_with(PRINTED_TO_NOBODY))
}

/// Only for this process's own output: errors of network connections are `MeshError`s. Writers of formats keep only the
/// text of an error, so the text is compared.
fn is_reader_gone(error: &anyhow::Error) -> bool {
    !error.is::<MeshError>() && format!("{error:#}").contains(BROKEN_PIPE)
}
