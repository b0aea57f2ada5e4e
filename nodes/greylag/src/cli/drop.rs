//! `greylag drop KIND NAME`: deletes what `greylag apply` has declared.

use std::process::ExitCode;

use anyhow::bail;
use clap::{Args, ValueEnum};
use greylag_protocol::{
    state::ResourceId,
    statement::{AdminCall, AdminReply},
};

use super::{connect::Target, terminal::print_line};

#[derive(Debug, Args)]
pub struct DropArgs {
    #[arg(value_enum)]
    kind: Kind,
    /// Name of the resource; for a quota `ORGANISATION/PERIOD` or `ORGANISATION/AGENT/PERIOD`
    name: String,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    Source,
    Policy,
    Tag,
    Attribute,
    Quota,
    View,
}

pub async fn run(args: DropArgs) -> anyhow::Result<ExitCode> {
    let kind = args.kind.to_possible_value().map(|kind| kind.get_name().to_owned()).unwrap_or_default();
    let id = ResourceId::named(&kind, &args.name)?;
    match args.target.connect().await?.admin(&AdminCall::DeleteResource { id }).await? {
        AdminReply::Applied { changed: false, .. } => {
            bail!("there is no {kind} `{}`", args.name)
        }
        _ => print_line!("dropped"),
    }
    Ok(ExitCode::SUCCESS)
}
