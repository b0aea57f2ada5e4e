//! `greylag drop KIND NAME`: deletes what `greylag apply` has declared.

use std::process::ExitCode;

use anyhow::bail;
use clap::Args;
use greylag_protocol::{
    state::ResourceId,
    statement::{AdminCall, AdminReply},
};

use super::{connect::Target, terminal::print_line};

#[derive(Debug, Args)]
pub struct DropArgs {
    #[arg(value_parser = ResourceId::NAMED_KINDS)]
    kind: String,
    /// Name of the resource; for a quota `ORGANISATION/PERIOD` or `ORGANISATION/AGENT/PERIOD`
    name: String,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: DropArgs) -> anyhow::Result<ExitCode> {
    let id = ResourceId::named(&args.kind, &args.name)?;
    match args.target.connect().await?.admin(&AdminCall::DeleteResource { id }).await? {
        AdminReply::Applied { changed: false, .. } => {
            bail!("there is no {} `{}`", args.kind, args.name)
        }
        _ => print_line!("dropped"),
    }
    Ok(ExitCode::SUCCESS)
}
