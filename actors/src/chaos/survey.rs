//! Requests to all members: surveys, dry runs and stops. Nothing here begins a fault.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{join, join_all};
use greylag_protocol::{
    ErrorCode, NodeId, Result,
    admin::{MemberOverview, parse_node_id},
    messages::chaos::{ChaosPlan, ChaosReply, ChaosReport, ChaosRequest, ChaosSpec},
    state::{Member, MemberStatus},
};
use uuid::Uuid;

use super::{
    core::{Survey, SurveyedNode},
    target::{ask_node, check_level},
};
use crate::NodeCtx;

pub async fn plan_experiment(ctx: &NodeCtx, spec: &ChaosSpec) -> Result<ChaosPlan> {
    let selected = resolve_spec(ctx, spec).await?;
    Ok(survey_mesh(ctx, &selected, None).await?.plan_faults(spec))
}

/// Stops this or any experiment, wherever it is driven. False if no node knows it.
pub async fn stop_experiment(ctx: &NodeCtx, id: Option<Uuid>) -> bool {
    let replies = ask_all(ctx, ChaosRequest::Stop { id }).await;
    replies.values().any(|reply| matches!(reply, Ok(ChaosReply::Done { had_lease: true })))
}

/// Checks a request, and returns the nodes that it selects.
pub async fn resolve_spec(ctx: &NodeCtx, spec: &ChaosSpec) -> Result<BTreeSet<NodeId>> {
    spec.check_limits()?;
    ctx.mesh.catch_up().await?;
    check_level(ctx, ctx.node)?;
    let mesh = ctx.mesh.describe().await;
    let all: BTreeSet<NodeId> = mesh.members.iter().map(|member| member.id).collect();
    if spec.nodes.is_empty() {
        return Ok(all);
    }
    let find =
        |name: &String| parse_node_id(name).filter(|id| all.contains(id)).map_or_else(|| mesh.find_member(name), Ok);
    spec.nodes.iter().map(find).collect()
}

/// Also renews the leases of this experiment. GL4021 if another one has any.
pub async fn survey_mesh(ctx: &NodeCtx, selected: &BTreeSet<NodeId>, lease: Option<Uuid>) -> Result<Survey> {
    let (mesh, mut replies) = join(ctx.mesh.describe(), ask_all(ctx, ChaosRequest::Report { lease })).await;
    let (state, mut nodes) = (ctx.mesh.state(), BTreeMap::new());
    for MemberOverview { id, name, voter, status, .. } in mesh.members {
        let node = SurveyedNode {
            name,
            is_selected: selected.contains(&id),
            is_voter: voter,
            is_restricted: state.member(id).is_some_and(Member::is_restricted),
            is_up: status == MemberStatus::Up,
            roles: state.roles_of(id).into_iter().collect(),
            report: replies.remove(&id).map_or(Ok(None), read_report)?,
        };
        nodes.insert(id, node);
    }
    Ok(Survey { driver: ctx.node, has_leader: mesh.leader.is_some(), nodes })
}

/// Takes the lease of the first voter that replies. Two drivers that began with all leases at once could both lose.
pub async fn take_first_lease(ctx: &NodeCtx, id: Uuid) -> Result<()> {
    for member in ctx.mesh.state().members.values() {
        if member.voter
            && read_report(ask_node(ctx, member.id, ChaosRequest::Report { lease: Some(id) }).await)?.is_some()
        {
            break;
        }
    }
    Ok(())
}

pub async fn ask_all(ctx: &NodeCtx, request: ChaosRequest) -> BTreeMap<NodeId, Result<ChaosReply>> {
    let nodes: Vec<NodeId> = ctx.mesh.state().members.keys().copied().collect();
    let replies = join_all(nodes.clone().into_iter().map(|node| ask_node(ctx, node, request.clone()))).await;
    nodes.into_iter().zip(replies).collect()
}

fn read_report(reply: Result<ChaosReply>) -> Result<Option<ChaosReport>> {
    match reply {
        Ok(ChaosReply::Report(report)) => Ok(Some(report)),
        Err(error) if error.code == ErrorCode::ChaosRunning => Err(error),
        _ => Ok(None),
    }
}
