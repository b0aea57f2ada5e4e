//! The course of a run: set-up, faults under load, healing, and the last checks.

use std::rc::Rc;

use futures::future::{join_all, try_join_all};
use greylag_config::AuditMode;
use greylag_protocol::{ErrorCode, state::Resource, statement::AdminCall};

use super::{
    client::Habits,
    context::{Abort, Run, await_condition, limit_time, pause},
    faults::inject_fault,
    inserter::Inserter,
    judge::{Judge, READER_ROLE, name_statement, write_reader_policy},
    measure::measure_mesh,
    monitor::{name_nodes, watch_mesh},
    operator::{call_admin, declare_resource, start_machines},
    refresher::Refresher,
    workload::{CLIENTS, run_client, run_prober, run_writer},
};
use crate::{
    findings::{find_missing_relays, find_slow_links, find_weaknesses},
    invariants::{
        Check, acknowledged_changes, audit_chain, decided_rows, nothing_left,
        sources_answer::{check_whole, report_unfinished},
        stays_spread::check_spread,
    },
    model::Model,
    outcome::{Ending, Finding, Violation},
    schedule::Fault,
    topology::Statement,
};

/// Time for a mesh without faults to finish any one step.
const PATIENCE_MS: u64 = 60_000;
/// Longer than any fault lasts; and for each node, what a rolling upgrade may add.
pub(super) const FAULT_MS_MAX: u64 = 120_000;
const NODE_UPGRADE_MS_MAX: u64 = 20_000;
/// Until the mesh has made its last members voters.
const SETTLE_MS: u64 = 500;

pub async fn play_phases(run: &Rc<Run>) -> Result<(), Abort> {
    tokio::task::spawn_local(watch_mesh(run.clone()));
    run.outcome.borrow_mut().findings = find_slow_links(&run.job.topology);
    run.outcome.borrow_mut().findings.extend(find_missing_relays(&run.job.topology));
    let judge = set_up(run).await.map_err(|abort| add_context("during the set-up", abort))?;
    if run.job.measures {
        measure_mesh(&judge).await;
    } else {
        let refresher = Refresher::create_view(run).await;
        let inserter = Inserter::create_tables(run).await;
        run.has_load.set(true);
        let inserts = try_join_all(inserter.iter().map(Inserter::keep_inserting));
        let refreshes = try_join_all(refresher.iter().map(Refresher::keep_refreshing));
        let clients = try_join_all((0..CLIENTS).map(|client| run_client(&judge, client)));
        let load =
            async { tokio::try_join!(clients, run_prober(&judge), run_writer(run), refreshes, inserts).map(drop) };
        let faults = async {
            play_faults(&judge).await?;
            run.has_load.set(false);
            finish_in_time(run, 2 * PATIENCE_MS, "a change of the mesh after healing", std::future::pending()).await
        };
        tokio::select! {
            biased;
            ended = load => ended?,
            ended = faults => ended?,
        }
        if let Some(refresher) = &refresher {
            await_whole(run).await.map_err(|violation| add_context("after healing", violation.into()))?;
            refresher.check_healed(PATIENCE_MS).await.or_else(|abort| blame_audit(run, abort))?;
        }
        if let Some(inserter) = &inserter {
            inserter.check_healed(PATIENCE_MS).await?;
        }
    }
    check_healed(&judge).await.map_err(|abort| add_context("after healing", abort))
}

async fn set_up(run: &Run) -> Result<Judge<'_>, Abort> {
    let faults =
        try_join_all(run.job.faults.iter().filter(|fault| fault.is_early).map(|fault| inject_fault(run, fault)));
    let forming = async { Ok(tokio::try_join!(start_machines(run), faults)?) };
    finish_in_time(run, FAULT_MS_MAX, "forming the mesh", forming).await?;
    await_whole(run).await?;
    run.outcome.borrow_mut().formed_ms = Some(run.now());
    let state = run.get_state();
    run.note(format!("the mesh has formed: {}", name_nodes(&state, &state.members.keys().copied().collect())));

    let readers = write_reader_policy(run, READER_ROLE, "permit", &format!(r#"in Role::"{READER_ROLE}""#));
    let resources = run.job.topology.resources.iter().cloned().chain([readers]);
    let (sources, others): (Vec<_>, Vec<_>) = resources.partition(|resource| matches!(resource, Resource::Source(_)));
    declare_rules_early(run).await?;
    declare_all(run, sources).await?;
    if run.plan_growth().is_none() {
        assess_layout(run).await?;
    }
    declare_all(run, others).await?;

    let model = finish_in_time(run, PATIENCE_MS, "reading the salt of masks", open_model(run)).await?;
    let probes = run.job.topology.list_first_tables().map(|table| Statement::select_from(table, "count(*)")).collect();
    let judge = Judge { run, model, probes, always_failing: Default::default() };
    await_all_sources(&judge).await?;
    try_statements(&judge).await?;
    Ok(judge)
}

/// Records the weaknesses of the whole mesh, once it has spread itself.
async fn assess_layout(run: &Run) -> Check {
    pause(SETTLE_MS).await;
    await_spread(run).await?;
    run.outcome.borrow_mut().findings.extend(find_weaknesses(&run.job.topology, &run.get_state()));
    Ok(())
}

async fn await_spread(run: &Run) -> Check {
    run.await_check(PATIENCE_MS, || check_spread(&run.get_state())).await
}

/// A topology may have only some of the tables that its policies and tags name. The mesh accepts those as long as it
/// does not know the sources. They are declared again later, which checks them and reports any error.
async fn declare_rules_early(run: &Run) -> Result<(), Abort> {
    for rule in run.job.topology.resources.iter().filter(|resource| is_rule(resource)) {
        let declaring = async { Ok(call_admin(run, AdminCall::put(rule.clone())).await.ok()) };
        finish_in_time(run, PATIENCE_MS, &format!("declaring {}", rule.id()), declaring).await?;
    }
    Ok(())
}

fn is_rule(resource: &Resource) -> bool {
    matches!(resource, Resource::Attribute { .. } | Resource::Tag { .. } | Resource::Policy { .. })
}

/// A rule that is refused gets a second try at the end, because it may name a view.
async fn declare_all(run: &Run, resources: Vec<Resource>) -> Result<(), Abort> {
    let declare = async |resource: Resource| {
        let what = format!("declaring {}", resource.id());
        finish_in_time(run, PATIENCE_MS, &what, async { Ok(declare_resource(run, resource).await) }).await
    };
    let mut refused = Vec::new();
    for resource in resources {
        match declare(resource.clone()).await? {
            Err(_) if is_rule(&resource) => refused.push(resource),
            outcome => outcome?,
        }
    }
    for rule in refused {
        declare(rule).await??;
    }
    Ok(await_whole(run).await?)
}

async fn open_model(run: &Run) -> Result<Model, Abort> {
    loop {
        for machine in run.shuffle_gateways() {
            if let Some(Ok(salt)) = machine.call(|node| async move { node.ctx().mesh.mask_salt().await }).await {
                return Ok(Model::new(run.world.sources.clone(), run.get_state(), salt.0.into())?);
            }
        }
        pause(SETTLE_MS).await;
    }
}

/// Runs each statement once without faults, so that a mistake in it is not taken for one of the mesh.
async fn try_statements(judge: &Judge<'_>) -> Result<(), Abort> {
    let (run, now) = (judge.run, judge.run.capture_moment());
    let add_finding =
        |text, remedy: &str| run.outcome.borrow_mut().findings.push(Finding::new(text, remedy.to_owned()));
    for probe in &judge.probes {
        if let Some(Err(error)) = judge.model.list_answers(probe, &now, &now, &[]).await?.pop() {
            let text = format!("one source is not checked, because an administrator gets no {}: {error}", probe.name);
            add_finding(text, "list a table first under `tables` that an administrator may read");
        }
    }
    let try_statement = async |statement: &Statement| {
        let answer = judge.model.list_answers(statement, &now, &now, &[]).await;
        match answer.map_err(|error| name_statement(statement, error))?.pop() {
            Some(Err(error)) if error.code != ErrorCode::Denied => Err(name_statement(statement, error))?,
            _ => {}
        }
        let call = judge.try_statement(statement, Habits::default(), &run.shuffle_gateways()).await;
        let call = call.map_err(|abort| add_context("set `compare: nothing` if this answer may vary", abort))?;
        if let Some(error) = call.error.filter(|_| call.ending == Ending::Failed) {
            let text = format!("`{}` fails even without faults: {error}", call.name);
            add_finding(text, "raise the limit that the error names, or give the statement less to do");
            judge.always_failing.borrow_mut().insert(call.name);
        }
        Ok::<(), Abort>(())
    };
    for statements in run.job.topology.statements.chunks(8) {
        try_join_all(statements.iter().map(&try_statement)).await?;
    }
    Ok(())
}

async fn play_faults(judge: &Judge<'_>) -> Result<(), Abort> {
    let run = judge.run;
    let late = run.job.faults.iter().filter(|fault| !fault.is_early);
    let faults = join_all(late.map(|fault| async move { run.require(play_fault(judge, fault).await) }));
    let limit_ms = run.job.length_ms + FAULT_MS_MAX + NODE_UPGRADE_MS_MAX * run.machines.len() as u64;
    if limit_time(limit_ms, futures::future::join(faults, pause(run.job.length_ms))).await.is_some() {
        return Ok(());
    }
    let open = run.outcome.borrow().faults.iter().find(|episode| episode.ended_ms.is_none()).cloned();
    Err(explain_delay(run, &open.map_or_else(|| "a recovery".into(), |episode| episode.text)).into())
}

async fn play_fault(judge: &Judge<'_>, fault: &Fault) -> Result<(), Abort> {
    let run = judge.run;
    let Some(episode) = inject_fault(run, fault).await? else { return Ok(()) };
    let ended_ms = run.now();
    let is_disturbed = || run.outcome.borrow().faults.iter().any(|other| other.ended_ms.is_none_or(|at| at > ended_ms));
    let recovery = async {
        run.await_check(u64::MAX, || check_whole(&run.machines)).await?;
        judge.await_sources(None, u64::MAX).await
    };
    tokio::select! {
        biased;
        () = await_condition(is_disturbed) => {}
        // If it takes longer, the checks after healing say why.
        recovered = limit_time(PATIENCE_MS, recovery) => {
            run.outcome.borrow_mut().faults[episode].recovery_ms = recovered.transpose()?.map(|()| run.now() - ended_ms);
        }
    }
    Ok(())
}

async fn check_healed(judge: &Judge<'_>) -> Result<(), Abort> {
    let run = judge.run;
    await_whole(run).await?;
    match run.plan_growth() {
        Some(_) => assess_layout(run).await?,
        None => await_spread(run).await?,
    }
    await_all_sources(judge).await?;
    run.await_check(PATIENCE_MS, || nothing_left::check_idle(&run.machines, &run.world.sources)).await?;
    check_audit(run)?;
    for machine in run.machines.iter().filter(|machine| machine.spec.serves_clients()) {
        let (name, audit, life) = (&machine.spec.name, &machine.spec.audit, machine.life.get());
        let state = machine.inspect(|node| node.ctx().mesh.state()).unwrap_or_default();
        acknowledged_changes::check_resources(name, &state, &run.declared.borrow())?;
        let served = run.served.borrow();
        let recorded =
            served.iter().filter(|served| served.machine == machine.index).filter(|served| match audit.mode {
                _ if audit.keep_days.is_some() || audit.keep_bytes_max.is_some() => false,
                AuditMode::Strict => served.life.lost_disks == life.lost_disks,
                AuditMode::Relaxed => served.life == life,
                AuditMode::Off => false,
            });
        decided_rows::check_recorded(name, &machine.audit, recorded.map(|served| served.query))?;
    }
    Ok(())
}

fn check_audit(run: &Run) -> Check {
    audit_chain::check_chains(&run.machines, run.get_state().governance.audit_heads.values().copied().collect())
}

async fn await_whole(run: &Run) -> Check {
    run.await_check(PATIENCE_MS, || check_whole(&run.machines)).await
}

async fn await_all_sources(judge: &Judge<'_>) -> Result<(), Abort> {
    let gateways = judge.run.shuffle_gateways();
    let answered = try_join_all(gateways.iter().map(|machine| judge.await_sources(Some(machine), PATIENCE_MS))).await;
    answered.map(drop).or_else(|abort| blame_audit(judge.run, abort))
}

/// A node whose chain is broken runs no statements, so that is the cause to report.
fn blame_audit(run: &Run, abort: Abort) -> Result<(), Abort> {
    check_audit(run)?;
    Err(abort)
}

async fn finish_in_time<T>(
    run: &Run,
    limit_ms: u64,
    what: &str,
    work: impl Future<Output = Result<T, Abort>>,
) -> Result<T, Abort> {
    limit_time(limit_ms, work).await.unwrap_or_else(|| Err(explain_delay(run, what).into()))
}

fn explain_delay(run: &Run, what: &str) -> Violation {
    let why = check_whole(&run.machines).err().map(|why| format!("; {}", why.message)).unwrap_or_default();
    check_audit(run).err().unwrap_or_else(|| report_unfinished(&format!("{what}{why}")))
}

fn add_context(context: &str, abort: Abort) -> Abort {
    match abort {
        Abort::Violated(violation) => {
            Violation { message: format!("{context}: {}", violation.message), ..violation }.into()
        }
        refused => refused,
    }
}
