//! What an administrator does, by the calls that the command line makes. Each is repeated until it succeeds, so callers
//! set the time limit.

use std::rc::Rc;

use greylag_config::NodeConfig;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    duration::DAY,
    level::Level,
    state::Resource,
    statement::{AdminCall, AdminReply, SessionOptions},
};

use super::{
    client::open_session,
    context::{Run, await_condition, limit_time, pause},
};
use crate::{
    invariants::sources_answer::check_whole,
    schedule::FaultKind,
    topology::{NodeSpec, make_administrator},
    world::{machine::Machine, network::make_address},
};

const FOUNDING_TOKEN: &str = "gl1.-.simulation.00112233445566778899aabbccddeeff";
const TOKEN_SECS: u64 = 30 * DAY.as_secs();
/// A restricted worker uses its token again each time that it has been removed for its absence.
const WORKER_TOKEN_USES: u32 = 1_000;
const SEEDS_MAX: usize = 5;
const RETRY_MS: u64 = 200;
/// How long an upgrade waits for the mesh to be whole before it stops the next node.
const UPGRADE_PATIENCE_MS: u64 = 10_000;

/// Asks one node after the other, until the reply is not one to retry.
pub async fn call_admin(run: &Run, call: AdminCall) -> Result<AdminReply> {
    loop {
        if let Some(machine) = run.shuffle_gateways().first() {
            let (session, call) = (open_session(make_administrator(), SessionOptions::default()), call.clone());
            match machine.call(|node| async move { node.statements().admin(&session, call).await }).await {
                Some(Err(error)) if error.is_retryable() || error.code == ErrorCode::Deadline => {
                    tracing::info!(%error, "an administrator's call is repeated");
                }
                Some(reply) => return reply,
                None => {}
            }
        }
        pause(RETRY_MS).await;
    }
}

/// Repeats a call, whatever the reply, until the mesh is as desired.
pub async fn call_until(run: &Run, call: AdminCall, is_done: impl Fn() -> bool) {
    while call_admin(run, call.clone()).await.is_err() && !is_done() {
        pause(RETRY_MS).await;
    }
}

pub async fn declare_resource(run: &Run, resource: Resource) -> Result<()> {
    match call_admin(run, AdminCall::put(resource.clone())).await {
        Ok(_) => run.declared.borrow_mut().push(resource),
        Err(error) if error.code == ErrorCode::LevelTooLow => {
            run.note(format!("{} is left out, because the mesh is not upgraded yet", resource.id()));
        }
        Err(error) => return Err(MeshError { message: format!("{}: {}", resource.id(), error.message), ..error }),
    }
    Ok(())
}

pub async fn start_machines(run: &Run) -> Result<()> {
    let growth = run.plan_growth();
    let founders = growth.as_ref().map_or(&run.job.topology.founders, |growth| &growth.founders);
    for latecomer in growth.iter().flat_map(|growth| &growth.latecomers) {
        run.machines[*latecomer].is_latecomer.set(true);
    }
    for machine in founders.iter().map(|founder| &run.machines[*founder]) {
        let seeds = founders.iter().filter(|_| founders.len() > 1).map(|founder| make_address(*founder).to_string());
        let config = configure_node(run, machine, FOUNDING_TOKEN.into());
        machine.config.replace(Some(NodeConfig { expect: founders.len() as u32, seeds: seeds.collect(), ..config }));
    }
    for machine in run.machines.iter().filter(|m| !founders.contains(&m.index) && !m.is_latecomer.get()) {
        give_token(run, machine).await?;
    }
    Ok(())
}

/// Removes the member that a machine was before it lost its disk, and lets it join again.
pub async fn replace_member(run: &Run, machine: &Machine, former: NodeId) -> Result<()> {
    call_until(run, AdminCall::RemoveNode { node: former }, || run.get_state().removed.contains(&former)).await;
    give_token(run, machine).await
}

pub async fn give_token(run: &Run, machine: &Machine) -> Result<()> {
    let uses = if machine.spec.only_computes() { WORKER_TOKEN_USES } else { 1 };
    let call = AdminCall::CreateJoinToken { uses, ttl_secs: TOKEN_SECS, allowed: machine.spec.allowed.clone() };
    if let AdminReply::Token { token } = call_admin(run, call).await? {
        machine.config.replace(Some(configure_node(run, machine, token)));
    }
    Ok(())
}

fn configure_node(run: &Run, machine: &Machine, token: String) -> NodeConfig {
    let NodeSpec { name, outbound_only, relays, labels, limits, timing, audit, .. } = machine.spec.clone();
    let members = run.machines.iter().filter(|other| other.index != machine.index && !other.is_latecomer.get());
    let seeds = members.filter(|other| other.spec.may_vote());
    // A machine that comes later gets the newer release at once.
    let first_level = if machine.is_latecomer.get() { None } else { find_former_level(run) };
    NodeConfig {
        name,
        outbound_only,
        relay: relays,
        labels,
        limits,
        timing,
        audit,
        listen: make_address(machine.index),
        seeds: seeds.take(SEEDS_MAX).map(|other| make_address(other.index).to_string()).collect(),
        join_token: Some(token),
        level_max: machine.config.borrow().as_ref().map_or(first_level, |config| config.level_max),
        ..NodeConfig::default()
    }
}

/// Returns the protocol level with which the mesh begins, if it is upgraded later.
fn find_former_level(run: &Run) -> Option<Level> {
    let is_upgraded_later = run.job.faults.iter().any(|fault| fault.kind == FaultKind::RollingUpgrade);
    is_upgraded_later.then_some(Level(Level::NEWEST.0 - 1))
}

/// Has a machine join that the mesh has begun without.
pub async fn add_latecomer(run: &Run, machine: &Machine) -> Result<()> {
    give_token(run, machine).await?;
    machine.is_latecomer.set(false);
    Ok(())
}

/// As docs/upgrades.md says. The former release is this one, limited to the former protocol level.
pub async fn upgrade_mesh(run: &Run, order: &[Rc<Machine>]) {
    for machine in order {
        let hold = machine.hold();
        machine.terminate();
        await_condition(|| machine.is_off()).await;
        machine.config.borrow_mut().iter_mut().for_each(|config| config.level_max = None);
        drop(hold);
        limit_time(UPGRADE_PATIENCE_MS, await_condition(|| check_whole(&run.machines).is_ok())).await;
    }
    call_until(run, AdminCall::RaiseLevel { to: Some(Level::NEWEST) }, || false).await;
}
