//! `greylag node recover`: shows what one voter's disk knows of a mesh and, if confirmed, recovers the mesh from it.

use std::process::ExitCode;

use anyhow::ensure;
use clap::Args;
use greylag_cluster::Recovery;

use super::{
    local_node::LocalNode,
    terminal::{print_line, print_message},
};

#[derive(Debug, Args)]
pub struct RecoverArgs {
    #[command(flatten)]
    local: LocalNode,
    /// Carry the recovery out; without this, only show what would be recovered
    #[arg(long)]
    yes: bool,
}

pub async fn run(args: &RecoverArgs) -> anyhow::Result<ExitCode> {
    let dir = args.local.find_data_dir()?;
    print_message!("reading `{}` and checking that no voter runs", dir.display());
    let Some(recovery) = Recovery::prepare(&dir).await? else {
        print_line!("nothing to recover: this node is the only voter of its mesh. Start it");
        return Ok(ExitCode::SUCCESS);
    };
    let (state, (term, index)) = (recovery.state(), recovery.position);
    print_line!("the log of {} ends at term {term}, entry {index}; later changes are lost", recovery.node);
    let (policies, keys) = (state.governance.policies.len(), state.governance.keys.len());
    print_line!("sources: {}, policies: {policies}, API keys: {keys}; all bearer tokens end", state.sources.len());
    for member in state.members.values().filter(|member| member.id != recovery.node) {
        print_line!("{} ({}) must join again", member.name, member.id);
    }
    ensure!(args.yes, "nothing was changed. If the other voters are lost for good, repeat this with --yes");
    let restored = recovery.commit().await?;
    print_line!("mesh `{}` is recovered as {}", restored.mesh, restored.node);
    print_line!("start this node as usual, then each of the others with a new token from `greylag token create`");
    Ok(ExitCode::SUCCESS)
}
