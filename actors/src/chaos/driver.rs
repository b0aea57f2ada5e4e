//! Runs one experiment: surveys the mesh at each tick, and acts on what `core` decides.
//!
//! INVARIANT: the audit record of a fault is durable before the fault begins.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use greylag_config::AuditMode;
use greylag_governance::audit::AuditRecord;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    messages::chaos::{ChaosEnding, ChaosEvent, ChaosProgress, ChaosReply, ChaosRequest, ChaosSpec, Fault},
    state::Role,
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    core::{Injection, Survey, abort_with, find_ending, is_fault_due},
    survey::{ask_all, resolve_spec, survey_mesh, take_first_lease},
    target::ask_node,
};
use crate::{
    NodeCtx,
    audit::{Admission, AuditSubject},
    faults::{Driven, LEASE},
};

/// Pause between two surveys.
const TICK: Duration = Duration::from_millis(250);
/// Time for the mesh to recover from a fault: three times a supervisor's longest back-off.
const RECOVERY_MAX: Duration = Duration::from_secs(30);
/// Experiments whose progress a node keeps for their callers.
const DRIVEN_MAX: usize = 4;
/// Reasons in the error of an experiment that cannot start.
const REASONS_MAX: usize = 4;

/// Makes a record in the caller's name from an action, its subject and its error.
pub type MakeRecord = Box<dyn Fn(AuditSubject, Option<ErrorCode>) -> AuditRecord + Send + Sync>;

struct Driver {
    ctx: Arc<NodeCtx>,
    id: Uuid,
    spec: ChaosSpec,
    selected: BTreeSet<NodeId>,
    make_record: MakeRecord,
    shared: Arc<Mutex<Driven>>,
    started: Instant,
    last_fault: Option<Instant>,
    /// Whether the caller knows that no fault is safe.
    is_waiting: bool,
    /// Faults from which the mesh has not recovered.
    active: Vec<ActiveFault>,
    /// Statements and errors in each node's last report.
    counts: BTreeMap<NodeId, [u64; 2]>,
}

struct ActiveFault {
    number: u64,
    injection: Injection,
    /// As they were at its start: the leader takes roles from a node that it does not reach.
    taken: BTreeSet<Role>,
    ends: Instant,
}

/// Returns once the experiment runs. It ends unless it is polled.
pub async fn start_experiment(ctx: &Arc<NodeCtx>, spec: ChaosSpec, make_record: MakeRecord) -> Result<ChaosProgress> {
    if ctx.audit.mode() == AuditMode::Off {
        let message = "experiments must be audited, but `audit.mode` is `off`: change it, or use another node";
        return Err(MeshError::invalid_config(message).at_node(ctx.node));
    }
    let (selected, last_record, id) = (resolve_spec(ctx, &spec).await?, ctx.audit.admit()?, Uuid::new_v4());
    take_first_lease(ctx, id).await?;
    if let Err(error) = survey_mesh(ctx, &selected, Some(id)).await.and_then(|survey| check_start(&survey, &spec)) {
        ask_all(ctx, ChaosRequest::Release { id }).await;
        return Err(error);
    }
    let (progress, started) = (ChaosProgress { id, ..ChaosProgress::default() }, Instant::now());
    let shared = Arc::new(Mutex::new(Driven { progress: progress.clone(), polled: started }));
    let mut driven = ctx.chaos.driven.lock();
    driven.push_front(shared.clone());
    driven.truncate(DRIVEN_MAX);
    let (ctx, (last_fault, is_waiting, active, counts)) = (ctx.clone(), Default::default());
    let driver =
        Driver { ctx, id, spec, selected, make_record, shared, started, last_fault, is_waiting, active, counts };
    tokio::spawn(driver.run_experiment(last_record));
    Ok(progress)
}

/// Keeps the experiment running, and returns its progress without the first `seen` events.
pub fn poll_experiment(ctx: &NodeCtx, id: Uuid, seen: u64) -> Result<ChaosProgress> {
    let unknown =
        || MeshError::new(ErrorCode::ChaosAborted, "this node drives no such experiment; it may have restarted");
    let driven = ctx.chaos.driven.lock();
    let mut shared =
        driven.iter().map(|shared| shared.lock()).find(|shared| shared.progress.id == id).ok_or_else(unknown)?;
    shared.polled = Instant::now();
    let events = shared.progress.events.iter().skip(seen as usize).cloned().collect();
    Ok(ChaosProgress { events, ending: shared.progress.ending.clone(), ..shared.progress })
}

fn check_start(survey: &Survey, spec: &ChaosSpec) -> Result<()> {
    if survey.choose_fault(spec, 0, &[]).is_some() {
        return Ok(());
    }
    let mut selected = survey.nodes.values().filter(|node| node.is_selected);
    if selected.all(|node| node.report.as_ref().is_some_and(|report| !report.allows_faults)) {
        return Err(MeshError::new(ErrorCode::ChaosNotAllowed, "no selected node allows faults"));
    }
    // From the end, where the guards' reasons are.
    let reasons: Vec<String> = survey.plan_faults(spec).excluded.into_iter().rev().take(REASONS_MAX).collect();
    let message = match reasons.as_slice() {
        [] => "the selected nodes have no role, link or edge for these kinds of fault".to_owned(),
        reasons => format!("no fault is safe: {}", reasons.join("; ")),
    };
    Err(MeshError::new(ErrorCode::ChaosUnsafe, message))
}

impl Driver {
    async fn run_experiment(mut self, last_record: Admission) {
        let stopping = self.ctx.stopping.clone();
        let running = async {
            let ending = self.inject_faults().await.unwrap_or_else(ChaosEnding::Failed);
            self.heal_faults(&ending.to_string()).await;
            let ending = self.await_recovery(ending).await;
            ask_all(&self.ctx, ChaosRequest::Release { id: self.id }).await;
            ending
        };
        let ending = stopping.run_until_cancelled(Box::pin(running)).await;
        let ending = ending.unwrap_or_else(|| abort_with("the node that drives the experiment is shutting down"));
        let progress = &mut self.shared.lock().progress;
        let ChaosProgress { faults, statements, errors, .. } = *progress;
        let what =
            format!("seed {}: {ending}; faults {faults}, statements {statements}, errors {errors}", self.spec.seed);
        let code = if let ChaosEnding::Failed(error) = &ending { Some(error.code) } else { None };
        last_record.record((self.make_record)(AuditSubject::new("end chaos", what), code));
        progress.ending = Some(ending);
    }

    async fn inject_faults(&mut self) -> Result<ChaosEnding> {
        loop {
            let survey = self.observe_mesh().await?;
            if let Some(ending) = self.find_ending(&survey) {
                return Ok(ending);
            }
            let active: Vec<Injection> = self.active.iter().map(|fault| fault.injection.clone()).collect();
            // A real failure may have taken what the guards relied on.
            let mut lasting = self.active.iter().filter(|fault| Instant::now() < fault.ends);
            let refusal = lasting.find_map(|fault| survey.check_remainder(&active, &fault.taken).err());
            let is_due = is_fault_due(&self.spec, &self.shared.lock().progress, self.last_fault.map(measure_ms));
            if let Some(refusal) = refusal {
                self.heal_faults(&refusal.to_string()).await;
            } else if is_due {
                self.inject_next(&survey, &active).await?;
            }
        }
    }

    fn find_ending(&self, survey: &Survey) -> Option<ChaosEnding> {
        let shared = self.shared.lock();
        if survey.nodes.values().flat_map(|node| &node.report).any(|report| report.is_stopped) {
            return Some(ChaosEnding::Stopped);
        }
        if shared.polled.elapsed() >= LEASE {
            return Some(abort_with(format!("the caller was gone for {} s", LEASE.as_secs())));
        }
        find_ending(&self.spec, &shared.progress, measure_ms(self.started))
    }

    async fn inject_next(&mut self, survey: &Survey, active: &[Injection]) -> Result<()> {
        let number = self.shared.lock().progress.faults + 1;
        let Some(injection) = survey.choose_fault(&self.spec, number - 1, active) else {
            if !std::mem::replace(&mut self.is_waiting, true) {
                self.add_event("waiting until another fault is safe".into());
            }
            return Ok(());
        };
        let text = format!("fault {number}: {}", survey.describe_fault(&injection));
        let what = format!("seed {}, {text}", self.spec.seed);
        self.ctx.audit.record_durably((self.make_record)(AuditSubject::new("inject fault", &what), None)).await?;
        let hold_ms = if matches!(injection.fault, Fault::RestartRole { .. }) { 0 } else { self.spec.hold_ms };
        for (node, fault) in injection.list_targets() {
            let reply = ask_node(&self.ctx, node, ChaosRequest::Inject { id: self.id, fault, hold_ms }).await?;
            if reply != (ChaosReply::Done { had_lease: true }) {
                // A stop may have come in between, which the next survey shows.
                self.heal_faults(&format!("{node} has refused fault {number}")).await;
                return Ok(());
            }
        }
        self.ctx.events.note(self.ctx.environment.clock.unix_ms(), "fault injected", injection.node, what);
        self.add_event(text);
        self.shared.lock().progress.faults = number;
        let (now, taken) = (Instant::now(), survey.list_taken_roles(&injection));
        (self.last_fault, self.is_waiting) = (Some(now), false);
        self.active.push(ActiveFault { number, injection, taken, ends: now + Duration::from_millis(hold_ms) });
        Ok(())
    }

    async fn heal_faults(&mut self, reason: &str) {
        ask_all(&self.ctx, ChaosRequest::Heal { id: self.id }).await;
        let now = Instant::now();
        if self.active.iter().any(|fault| now < fault.ends) {
            self.add_event(format!("faults lifted: {reason}"));
        }
        self.active.iter_mut().for_each(|fault| fault.ends = fault.ends.min(now));
    }

    /// The first failure stands. Errors during the recovery count too.
    async fn await_recovery(&mut self, ending: ChaosEnding) -> ChaosEnding {
        let mut failure = None;
        while failure.is_none() && !self.active.is_empty() {
            failure = self.observe_mesh().await.err().map(ChaosEnding::Failed);
        }
        let by_budget = find_ending(&self.spec, &self.shared.lock().progress, 0);
        let mut endings = [Some(ending.clone()), failure, by_budget].into_iter().flatten();
        endings.find(|ending| matches!(ending, ChaosEnding::Failed(_))).unwrap_or(ending)
    }

    /// Waits for the next survey, and notes its errors and recoveries.
    async fn observe_mesh(&mut self) -> Result<Survey> {
        sleep(TICK).await;
        let asked = Instant::now();
        let survey = survey_mesh(&self.ctx, &self.selected, Some(self.id)).await?;
        self.count_statements(&survey);
        let is_over = |fault: &ActiveFault| fault.ends <= asked && survey.has_recovered(&fault.injection);
        while let Some(index) = self.active.iter().position(is_over) {
            let ActiveFault { number, ends, .. } = self.active.remove(index);
            let recovery_ms = measure_ms(ends);
            self.add_event(format!("fault {number}: recovered within {recovery_ms} ms of its end"));
            let progress = &mut self.shared.lock().progress;
            progress.recovered += 1;
            progress.recovery_ms_max = progress.recovery_ms_max.max(recovery_ms);
        }
        let Some(fault) = self.active.iter().find(|fault| fault.ends + RECOVERY_MAX <= asked) else {
            return Ok(survey);
        };
        let message =
            format!("the mesh has not recovered from fault {} within {} s", fault.number, RECOVERY_MAX.as_secs());
        Err(MeshError::new(ErrorCode::ChaosAborted, message))
    }

    fn count_statements(&mut self, survey: &Survey) {
        let progress = &mut self.shared.lock().progress;
        for (id, report) in survey.nodes.iter().filter_map(|(id, node)| Some((*id, node.report.as_ref()?))) {
            let Some([statements, errors]) = self.counts.insert(id, [report.statements, report.errors]) else {
                continue;
            };
            // A node that has restarted counts from zero.
            progress.statements += report.statements.checked_sub(statements).unwrap_or(report.statements);
            progress.errors += report.errors.checked_sub(errors).unwrap_or(report.errors);
        }
    }

    fn add_event(&self, text: String) {
        self.shared.lock().progress.events.push(ChaosEvent { at_ms: measure_ms(self.started), text });
    }
}

fn measure_ms(since: Instant) -> u64 {
    since.elapsed().as_millis() as u64
}
