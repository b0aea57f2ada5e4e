//! `greylag export`: prints everything that is declared, as a file for `greylag apply` or `greylag simulate`.

use std::process::ExitCode;

use clap::Args;
use greylag_server::resources::{list_resources, write_resources};

use super::{connect::Target, progress::Progress, terminal::escape_for_stdout, topology::write_topology};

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
    let mut text = write_resources(&list_resources(connection.client()).await?)?;
    if args.topology {
        text = Progress::start("reading the mesh").show_during(write_topology(&connection, text)).await?;
    }
    print!("{}", escape_for_stdout(&text));
    Ok(ExitCode::SUCCESS)
}
