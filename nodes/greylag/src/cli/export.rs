//! `greylag export`: prints everything that is declared, as a file for `greylag apply` or `greylag simulate`.

use std::process::ExitCode;

use clap::Args;
use greylag_config::resource_yaml;

use super::{
    apply::declared, connect::Target, progress::Progress, terminal::escape_for_stdout, topology::write_topology,
};

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Print a file for `greylag simulate`: also nodes, links and the columns of all tables, but no rows
    #[arg(long)]
    topology: bool,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: ExportArgs) -> anyhow::Result<ExitCode> {
    let connection = args.target.connect().await?;
    let documents = declared(&connection).await?.iter().map(resource_yaml).collect::<Result<Vec<_>, _>>()?;
    let mut text = documents.join("---\n");
    if args.topology {
        text = Progress::start("reading the mesh").show_during(write_topology(&connection, text)).await?;
    }
    print!("{}", escape_for_stdout(&text));
    Ok(ExitCode::SUCCESS)
}
