//! `greylag ca`: the mesh's certificate authority.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use greylag_protocol::statement::AdminCall;

use super::{connect::Target, terminal::print_line};

#[derive(Debug, Args)]
pub struct CaArgs {
    #[command(subcommand)]
    command: CaCommand,
}

#[derive(Debug, Subcommand)]
enum CaCommand {
    /// Replace the certificate authority (CA). Members renew their certificates by themselves while queries continue.
    /// After the overlap the former CA is no longer trusted: nodes that were offline all that time must join again, and
    /// older join tokens no longer work
    Rotate {
        /// Least number of seconds for which both CAs are trusted
        #[arg(long, default_value_t = 72 * 3600)]
        overlap_secs: u64,
        #[command(flatten)]
        target: Target,
    },
}

pub async fn run(args: CaArgs) -> anyhow::Result<ExitCode> {
    let CaCommand::Rotate { overlap_secs, target } = args.command;
    target.connect().await?.admin(&AdminCall::RotateAuthority { overlap_secs }).await?;
    print_line!("a new CA signs certificates from now on; the former one stays trusted for at least {overlap_secs} s");
    Ok(ExitCode::SUCCESS)
}
