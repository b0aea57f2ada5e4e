//! `greylag policy`: lists policies, tests them on cases without a mesh, and explains access decisions of a mesh.

mod test;
mod why;

use std::process::ExitCode;

use anyhow::bail;
use clap::{Args, Subcommand};
use greylag_protocol::{
    state::{Resource, ResourceId},
    statement::{AdminCall, AdminReply},
};

use super::{
    connect::Target,
    render::{self, Format},
    terminal::print_line,
};

#[derive(Debug, Args)]
pub struct PolicyArgs {
    #[command(subcommand)]
    command: PolicyCommand,
}

#[derive(Debug, Subcommand)]
enum PolicyCommand {
    /// List all policies
    List {
        #[arg(long, value_enum, default_value = "table")]
        format: Format,
        #[command(flatten)]
        target: Target,
    },
    /// Print a policy's text
    Show {
        id: String,
        #[command(flatten)]
        target: Target,
    },
    /// Delete a policy
    Drop {
        id: String,
        #[command(flatten)]
        target: Target,
    },
    /// Test policies on the cases in a file; the exit code is 1 if one fails. Needs no mesh
    Test(test::TestArgs),
    /// Explain how the policies would decide on a statement of any principal, without running it
    Why(Box<why::WhyArgs>),
}

/// Columns of the list. Texts of policies have several lines, so only `show` prints them.
const LISTED: &str =
    "SELECT id, version, effect, mode, mask, tables, changed_by, changed, problem FROM system.policies ORDER BY id";

pub async fn run(args: PolicyArgs) -> anyhow::Result<ExitCode> {
    match args.command {
        PolicyCommand::List { format, target } => {
            let connection = target.connect().await?;
            let (schema, batches) = connection.stream(LISTED).await?;
            render::write(format, schema, batches, &mut std::io::stdout()).await?;
        }
        PolicyCommand::Show { id, target } => {
            let of = ResourceId::Policy(id.clone());
            match target.connect().await?.admin(&AdminCall::ShowResource { of }).await? {
                AdminReply::Resource(Some(Resource::Policy { text, .. })) => print_line!("{text}"),
                AdminReply::Resource(None) => bail!("there is no policy `{id}`"),
                other => bail!("unexpected reply: {other:?}"),
            }
        }
        PolicyCommand::Drop { id, target } => {
            target.connect().await?.admin(&AdminCall::DeleteResource { id: ResourceId::Policy(id) }).await?;
            print_line!("dropped");
        }
        PolicyCommand::Test(args) => return test::run(&args),
        PolicyCommand::Why(args) => why::run(*args).await?,
    }
    Ok(ExitCode::SUCCESS)
}
