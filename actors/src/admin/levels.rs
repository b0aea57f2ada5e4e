//! Administration of upgrades: which releases the members run, and raising the mesh's protocol level.

use greylag_protocol::{
    Result,
    admin::{LevelOverview, MemberRelease},
    level::Level,
    state::{Command, ControlState, Member},
    statement::AdminReply,
};

use crate::NodeCtx;

pub(super) fn describe_levels(state: &ControlState) -> LevelOverview {
    let describe = |member: &Member| MemberRelease {
        id: member.id,
        name: member.name.clone(),
        release: state.releases.get(&member.id).cloned(),
        ceiling: state.find_ceiling(member),
    };
    let members: Vec<_> = state.members.values().map(describe).collect();
    let possible = members.iter().map(|member| member.ceiling).min().unwrap_or(state.level);
    // Edges may be in other hands, so what they report is no reason for an upgrade.
    let trusted = state.members.values().filter(|member| !member.is_edge_only());
    let newest = trusted.map(|member| state.find_ceiling(member)).max().unwrap_or(state.level);
    LevelOverview { level: state.level, possible, newest, members }
}

pub(super) async fn raise_level(ctx: &NodeCtx, to: Option<Level>) -> Result<AdminReply> {
    let to = to.unwrap_or_else(|| describe_levels(&ctx.mesh.state()).newest);
    ctx.mesh.propose(Command::RaiseLevel { to }).await?;
    ctx.mesh.catch_up().await?;
    Ok(AdminReply::Levels(describe_levels(&ctx.mesh.state())))
}
