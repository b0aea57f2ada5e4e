//! Administration of upgrades: which releases the members run, and raising the mesh's protocol level.

use greylag_protocol::{
    MeshError, Result,
    admin::{LevelOverview, MemberRelease},
    level::Level,
    state::{Command, ControlState, Member},
    statement::{AdminReply, Session},
};

use super::memory_owners::reassign_memories;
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
    // Restricted members may be in other hands, so what they report is no reason for an upgrade.
    let trusted = state.members.values().filter(|member| !member.is_restricted());
    let newest = trusted.map(|member| state.find_ceiling(member)).max().unwrap_or(state.level);
    LevelOverview { level: state.level, possible, newest, members }
}

pub(super) async fn raise_level(ctx: &NodeCtx, session: &Session, to: Option<Level>) -> Result<AdminReply> {
    let before = ctx.mesh.state().level;
    let to = to.unwrap_or_else(|| describe_levels(&ctx.mesh.state()).newest);
    ctx.mesh.propose(Command::RaiseLevel { to }).await?;
    ctx.mesh.catch_up().await?;
    if before < Level::GOVERNANCE
        && to >= Level::GOVERNANCE
        && let Some(issuer) = ctx.identity.get().and_then(|providers| providers.find_only_issuer())
        && let Err(error) = reassign_memories(ctx, session, issuer.to_owned(), Vec::new()).await
    {
        // The error is permanent, because a client that repeated this call would not repeat the migration.
        return Err(MeshError::invalid_resource(format!(
            "the level is raised, but memories have not been given to their issuer ({error}); run `greylag upgrade \
             memories --issuer {issuer}`"
        )));
    }
    Ok(AdminReply::Levels(describe_levels(&ctx.mesh.state())))
}
