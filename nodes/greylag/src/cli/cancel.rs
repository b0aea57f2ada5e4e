//! `greylag cancel QUERY`: ends a running statement, at whichever node it runs.

use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::Args;
use greylag_protocol::QueryId;

use super::{connect::Target, terminal::print_line};

#[derive(Debug, Args)]
pub struct CancelArgs {
    /// Id of the statement, as in `system.queries`
    query: String,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: CancelArgs) -> anyhow::Result<ExitCode> {
    let query = args.query.parse().map(QueryId).with_context(|| format!("`{}` is not a statement's id", args.query))?;
    if !args.target.connect().await?.cancel(query).await? {
        bail!("no statement `{query}` is running: `SELECT query, sql FROM system.queries` lists them");
    }
    print_line!("cancelled");
    Ok(ExitCode::SUCCESS)
}
