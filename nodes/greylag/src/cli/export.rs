//! `greylag export`: prints everything that is declared, as a file for `greylag apply`.

use std::process::ExitCode;

use clap::Args;
use greylag_config::resource_yaml;

use super::{apply::declared, connect::Target, terminal::escape_for_stdout};

#[derive(Debug, Args)]
pub struct ExportArgs {
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: ExportArgs) -> anyhow::Result<ExitCode> {
    let connection = args.target.connect().await?;
    let documents = declared(&connection).await?.iter().map(resource_yaml).collect::<Result<Vec<_>, _>>()?;
    print!("{}", escape_for_stdout(&documents.join("---\n")));
    Ok(ExitCode::SUCCESS)
}
