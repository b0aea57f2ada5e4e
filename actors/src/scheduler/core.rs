//! The kinds of jobs, and the scheduler's decisions: when a run is due, which coordinator claims it, and with which
//! rights and limits it runs. The code is pure: it reads the replicated state and the time, and performs nothing.

use std::{collections::BTreeSet, time::Duration};

use greylag_protocol::{
    ErrorCode, MeshError, NodeId,
    principal::{ADMIN_ROLE, Principal, PrincipalKind, attribute},
    state::{
        Contract, ControlState, EndedRun, Organisation, Outbox, PENDING_MAX, ResourceId, Role, RunCommand,
        SCHEDULER_CREDENTIAL, Schedule, Trigger, View, qualify_view,
    },
};

use crate::coordinator::statements::TIMEOUT_MAX;

/// Shortest interval that a job may declare.
pub const INTERVAL_MS_MIN: u64 = 1_000;
/// The id of the scheduler's principal, and the name of its gateway in `system.queries`.
pub(super) const SCHEDULER: &str = "scheduler";

/// After a copy of a followed table, the next one waits so many times as long as that has taken, up to the limit.
pub(super) const COPY_PAUSE_FACTOR: u64 = 4;
pub(super) const COPY_PAUSE_MS_MAX: u64 = 3_600_000;

/// The due time of a run that should begin immediately.
const AT_ONCE: u64 = 0;
/// Longest wait for the next run after a run has failed with a transient error.
const RETRY_MS: u64 = 60_000;
/// Shortest wait after any failed run of a view that follows a table.
const FOLLOWER_RETRY_MS_MIN: u64 = 5_000;
/// Shortest wait between two attempts to deliver a firing.
const REDELIVERY_MS_MIN: u64 = 1_000;
/// Longest wait between two attempts to deliver a firing.
const REDELIVERY_MS_MAX: u64 = 300_000;
/// Most attempts that one node makes at a refresh or a check that fails with transient errors.
const ATTEMPTS_MAX: u32 = 6;
/// The same for a view that follows a table of a busy database.
const BUSY_FOLLOWER_ATTEMPTS_MAX: u32 = 2;

/// The work that a schedule stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Job<'a> {
    /// Computes the rows of a materialized view, and publishes them if they keep the view's contract.
    Refresh { view: &'a View, contract: Option<&'a Contract> },
    /// Compares a table or a plain view with its contract.
    Check { contract: &'a Contract },
    /// Checks a trigger's condition, and then delivers the firings in its outbox. Delivery is no job of its own: it
    /// shares the trigger's schedule, so that one node at a time sends the firings, in order.
    Trigger { trigger: &'a Trigger, outbox: &'a Outbox },
}

/// A group of jobs that share a limit on concurrent runs. Triggers have their own, so they never wait for a refresh.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pool {
    Tables,
    /// The refreshes of views that follow tables must not wait for long ones of other views either.
    Followers,
    Triggers,
}

/// A run that this node should claim.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Claim {
    pub subject: String,
    pub command: RunCommand,
    due_unix_ms: u64,
}

/// A materialized view that another one reads.
pub(super) struct Upstream<'a> {
    pub subject: &'a str,
    pub schedule: &'a Schedule,
}

impl<'a> Job<'a> {
    /// Returns the job that is declared for a subject, or `None` if its resource has been deleted.
    pub(super) fn find(state: &'a ControlState, subject: &str) -> Option<Self> {
        if let Some((trigger, outbox)) = state.find_trigger(subject) {
            return Some(Self::Trigger { trigger, outbox });
        }
        let contract = state.contracts.get(subject).map(|contract| &contract.value);
        match state.find_materialized(subject) {
            Some(view) => Some(Self::Refresh { view, contract }),
            None => contract.map(|contract| Self::Check { contract }),
        }
    }

    /// Returns when the run after `last` is due, or `None` if no time can make it due.
    fn find_due_time(self, state: &ControlState, schedule: &Schedule, last: &EndedRun) -> Option<u64> {
        match self {
            Self::Refresh { view, .. } => find_refresh_time(state, view, schedule, last),
            Self::Check { contract } => {
                let by_interval = last.began_unix_ms + contract.every_ms;
                find_earliest([Some(by_interval), find_retry_time(last)])
            }
            Self::Trigger { trigger, outbox } => {
                find_earliest([find_condition_time(trigger, outbox, last), find_delivery_time(outbox, last)])
            }
        }
    }

    /// Returns the time limit of each statement of a run. `standard` is the limit of a client's statement.
    pub(super) fn choose_time_limit(self, standard: Duration) -> Duration {
        match self {
            Self::Refresh { .. } | Self::Check { .. } => TIMEOUT_MAX,
            Self::Trigger { .. } => standard,
        }
    }

    /// Returns the principal whose rights the statements of a run have.
    pub(super) fn choose_principal(self, state: &ControlState) -> Principal {
        let owner = match self {
            Self::Refresh { view, .. } => state.find_organisation(&qualify_view(&view.name)),
            Self::Check { contract } => state.find_organisation(&contract.name),
            Self::Trigger { trigger, .. } => match &trigger.principal {
                Some(declared) => return declared.clone(),
                None => state.find_owner(&ResourceId::Trigger(trigger.name.clone())),
            },
        };
        build_scheduler_principal(owner)
    }

    /// Returns the time zone of a run's statements, by its name in Arrow. `None` stands for UTC.
    pub(super) fn choose_zone(self) -> Option<String> {
        match self {
            Self::Refresh { view, .. } => view.materialized.as_ref()?.time_zone.clone(),
            Self::Check { .. } | Self::Trigger { .. } => None,
        }
    }

    /// Returns whether a run makes another attempt after so many have failed, the last one with `error`.
    pub(super) fn tries_again(self, attempts: u32, error: &MeshError) -> bool {
        match self {
            // Views that wait for their slots must leave room in their pool for those that have one.
            Self::Refresh { view, .. } if view.find_follower().is_some() && error.code == ErrorCode::SourceBusy => {
                attempts < BUSY_FOLLOWER_ATTEMPTS_MAX
            }
            Self::Refresh { .. } | Self::Check { .. } => attempts < ATTEMPTS_MAX && is_transient(error),
            // The next run of a trigger repeats whatever has failed.
            Self::Trigger { .. } => false,
        }
    }

    /// Returns whether a breach of the contract fails the run. A check only reports the breach as a finding.
    pub(super) fn fails_on_breach(self) -> bool {
        matches!(self, Self::Refresh { .. })
    }
}

impl Pool {
    /// Returns the pool in which the runs of a subject count.
    pub(super) fn find(state: &ControlState, subject: &str) -> Self {
        match Job::find(state, subject) {
            Some(Job::Trigger { .. }) => Self::Triggers,
            Some(Job::Refresh { view, .. }) if view.find_follower().is_some() => Self::Followers,
            Some(Job::Refresh { .. } | Job::Check { .. }) | None => Self::Tables,
        }
    }

    /// Returns how many runs of this pool one node carries out at a time, for the mesh and for each organisation.
    pub(super) fn get_runs_max(self) -> usize {
        match self {
            Self::Tables => 2,
            Self::Followers | Self::Triggers => 8,
        }
    }
}

/// Lists the runs that a node should claim now, the longest overdue first. The list includes the node's own open runs,
/// because it may have lost them in a restart.
pub(super) fn list_claims(state: &ControlState, node: NodeId, now_unix_ms: u64) -> Vec<Claim> {
    let mut coordinators = state.live_holders(&Role::Coordinator);
    coordinators.retain(|coordinator| !state.draining.contains(coordinator));
    let mut claims = Vec::new();
    for (position, (subject, schedule)) in state.schedules.iter().enumerate() {
        if choose_node(&coordinators, position, schedule) != Some(node) {
            continue;
        }
        let Some(due_unix_ms) = find_overdue_time(state, subject, schedule, now_unix_ms) else { continue };
        let command = RunCommand::Claim {
            after: schedule.last_id,
            claims: schedule.open.map_or(0, |run| run.claims),
            node,
            now_unix_ms,
        };
        claims.push(Claim { subject: subject.clone(), command, due_unix_ms });
    }
    claims.sort_by_key(|claim| claim.due_unix_ms);
    claims
}

/// Returns when the next run of a subject is due, or `None` if only a request or an upstream view can make it due.
/// Missed runs are skipped.
pub fn find_due_time(state: &ControlState, subject: &str, schedule: &Schedule) -> Option<u64> {
    match &schedule.last {
        Some(last) if schedule.requested.is_none() => Job::find(state, subject)?.find_due_time(state, schedule, last),
        _ => Some(AT_ONCE),
    }
}

/// Lists the materialized views that a view reads, either directly or through plain views.
pub(super) fn list_upstream<'a>(state: &'a ControlState, view: &'a View) -> Vec<Upstream<'a>> {
    let mut to_visit = vec![view];
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    while let Some(query) = to_visit.pop().and_then(|reader| reader.query.as_ref()) {
        let reads_views = query.depth > 1;
        if !reads_views {
            continue;
        }
        for other in state.views.values().map(|other| &other.value) {
            if !query.uses(&other.name) || !seen.insert(&other.name) {
                continue;
            }
            if other.materialized.is_none() {
                to_visit.push(other);
            } else if let Some((subject, schedule)) = state.schedules.get_key_value(&qualify_view(&other.name)) {
                found.push(Upstream { subject, schedule });
            }
        }
    }
    found
}

/// Returns whether another attempt may succeed. Running out of memory or disk does not count as transient, because
/// each attempt would read the sources again in vain.
pub(super) fn is_transient(error: &MeshError) -> bool {
    error.is_retryable() && !matches!(error.code, ErrorCode::Memory | ErrorCode::DiskFull)
}

/// Chooses the coordinator for the schedule at this position. An open run stays with its node while that node is
/// available, and all other schedules are spread round-robin.
fn choose_node(coordinators: &[NodeId], position: usize, schedule: &Schedule) -> Option<NodeId> {
    match schedule.open {
        Some(run) if coordinators.contains(&run.node) => Some(run.node),
        _ if coordinators.is_empty() => None,
        _ => coordinators.get(position % coordinators.len()).copied(),
    }
}

/// Returns since when a run has been due, or `None` if no run should be claimed now.
fn find_overdue_time(state: &ControlState, subject: &str, schedule: &Schedule, now_unix_ms: u64) -> Option<u64> {
    if schedule.open.is_some() {
        return Some(AT_ONCE);
    }
    let due_unix_ms = find_due_time(state, subject, schedule)?;
    if due_unix_ms > now_unix_ms || awaits_upstream(state, subject, schedule, now_unix_ms) {
        return None;
    }
    Some(due_unix_ms)
}

/// A refresh is due after the view's interval, and at its times of day. A view that has neither, or has published
/// nothing yet, is also due when an upstream view has published new rows.
fn find_refresh_time(state: &ControlState, view: &View, schedule: &Schedule, last: &EndedRun) -> Option<u64> {
    let how = view.materialized.as_ref()?;
    // A failed run may have copied the whole table, which its database should not have to serve without a pause.
    if let Some(error) = last.error.as_ref().filter(|_| how.following.is_some()) {
        let took_ms = last.ended_unix_ms.saturating_sub(last.began_unix_ms);
        let pause_ms = if is_transient(error) { took_ms } else { took_ms.saturating_mul(COPY_PAUSE_FACTOR) };
        return Some(last.ended_unix_ms + pause_ms.clamp(FOLLOWER_RETRY_MS_MIN, COPY_PAUSE_MS_MAX));
    }
    let by_interval = how.find_interval_ms().map(|every_ms| last.began_unix_ms + every_ms);
    let by_time_of_day = how.find_time_after(last.began_unix_ms);
    let follows_upstream = !how.is_scheduled() || schedule.published.is_none();
    let is_behind = follows_upstream
        && list_upstream(state, view).iter().any(|upstream| has_published_since(upstream.schedule, schedule));
    let by_upstream = is_behind.then_some(last.ended_unix_ms);
    find_earliest([by_upstream, by_interval, by_time_of_day, find_retry_time(last)])
}

/// Returns when a failed refresh or check is repeated, or `None` if repeating it would not help.
fn find_retry_time(last: &EndedRun) -> Option<u64> {
    let error = last.error.as_ref()?;
    // A contract may be declared before its table exists.
    let may_succeed = is_transient(error) || error.code == ErrorCode::UnknownTable;
    may_succeed.then_some(last.ended_unix_ms + RETRY_MS)
}

/// Returns when a trigger's condition is checked next, or `None` while its outbox is full.
fn find_condition_time(trigger: &Trigger, outbox: &Outbox, last: &EndedRun) -> Option<u64> {
    if outbox.pending.len() >= PENDING_MAX {
        return None;
    }
    let due_unix_ms = outbox.checked_unix_ms.saturating_add(trigger.every_ms);
    // A failed check leaves `checked_unix_ms` as it was, and would otherwise be repeated without a pause.
    let check_has_failed = last.error.is_some() && due_unix_ms <= last.began_unix_ms;
    if check_has_failed {
        return Some(last.ended_unix_ms + trigger.every_ms.min(RETRY_MS));
    }
    Some(due_unix_ms)
}

/// Returns when the oldest pending firing is sent again. The pause is as long as the firing has waited already, which
/// gives exponential backoff without a counter.
fn find_delivery_time(outbox: &Outbox, last: &EndedRun) -> Option<u64> {
    let oldest = outbox.pending.first()?;
    let waited_ms = last.ended_unix_ms.saturating_sub(oldest.at_unix_ms);
    Some(last.ended_unix_ms + waited_ms.clamp(REDELIVERY_MS_MIN, REDELIVERY_MS_MAX))
}

fn find_earliest(times: impl IntoIterator<Item = Option<u64>>) -> Option<u64> {
    times.into_iter().flatten().min()
}

/// Returns whether a refresh should wait for an upstream view that is running or due. It does not wait for a view that
/// has failed or already has new rows, so a slow view cannot starve its readers.
fn awaits_upstream(state: &ControlState, subject: &str, schedule: &Schedule, now_unix_ms: u64) -> bool {
    let Some(Job::Refresh { view, .. }) = Job::find(state, subject) else { return false };
    list_upstream(state, view).iter().any(|upstream| {
        let has_failed = upstream.schedule.last.as_ref().is_some_and(|run| run.error.is_some());
        if has_failed || has_published_since(upstream.schedule, schedule) {
            return false;
        }
        upstream.schedule.open.is_some()
            || find_due_time(state, upstream.subject, upstream.schedule).is_some_and(|due| due <= now_unix_ms)
    })
}

/// Returns whether an upstream view has published rows since the last run of its reader began.
fn has_published_since(upstream: &Schedule, reader: &Schedule) -> bool {
    upstream.published.as_ref().is_some_and(|published| published.sequence > reader.sequence)
}

/// Builds the principal of runs that declare none. An organisation writes the statements of its own runs, so they get
/// no more rights than a key that the organisation could create.
fn build_scheduler_principal(owner: Option<&Organisation>) -> Principal {
    let kind = PrincipalKind::Service;
    let Some(Organisation { name, prefix, .. }) = owner else {
        return Principal { id: SCHEDULER.into(), kind, roles: vec![ADMIN_ROLE.into()], attributes: [].into() };
    };
    let attributes = [
        (attribute::ORGANISATION.to_owned(), name.clone()),
        (attribute::CREDENTIAL.to_owned(), SCHEDULER_CREDENTIAL.to_owned()),
    ];
    Principal { id: format!("{prefix}/{SCHEDULER}"), kind, roles: Vec::new(), attributes: attributes.into() }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use arrow::datatypes::Schema;
    use greylag_protocol::state::{
        Condition, Extent, Firing, Materialization, OpenRun, Publication, Versioned, ViewQuery, name_trigger_subject,
    };

    use super::*;

    const TABLE: &str = "shop.public.orders";

    /// Returns a schedule whose last run lasted from 1000 to 1500.
    fn build_schedule() -> Schedule {
        let last = EndedRun { id: 1000, began_unix_ms: 1000, ended_unix_ms: 1500, error: None, findings: Vec::new() };
        Schedule { last: Some(last), ..Schedule::default() }
    }

    fn add_view(state: &mut ControlState, name: &str, reads: &str, materialized: Option<Materialization>) {
        if materialized.is_some() {
            let schedule = Schedule { published: Some(Publication::default()), ..build_schedule() };
            state.schedules.insert(qualify_view(name), schedule);
        }
        let query = Some(ViewQuery {
            text: format!(r#""views"."{reads}""#),
            tables: Vec::new(),
            depth: 2,
            columns: Schema::empty().into(),
        });
        let value = View {
            name: name.into(),
            sharing: None,
            sql: String::new(),
            description: None,
            measures: [].into(),
            query,
            materialized,
        };
        state.views.insert(name.into(), Versioned { version: 1, value });
    }

    fn add_contract(state: &mut ControlState, name: &str) {
        let value = Contract { name: name.into(), every_ms: 600_000, ..Contract::default() };
        state.contracts.insert(name.into(), Versioned { version: 1, value });
        state.schedules.entry(name.into()).or_insert_with(build_schedule);
    }

    /// Adds a trigger whose condition was checked at 1000, and returns its subject.
    fn add_trigger(state: &mut ControlState, name: &str, principal: Option<Principal>) -> String {
        let value = Trigger {
            name: name.into(),
            condition: Condition::Rows { sql: String::new() },
            principal,
            every_ms: 600_000,
            url: String::new(),
            secret: String::new(),
            tls_ca: None,
        };
        let subject = name_trigger_subject(name);
        state.triggers.insert(name.into(), Versioned { version: 1, value });
        state.outboxes.insert(subject.clone(), Outbox { checked_unix_ms: 1000, ..Outbox::default() });
        state.schedules.insert(subject.clone(), build_schedule());
        subject
    }

    /// The view `up` refreshes every ten minutes, and `down` follows it through the plain view `between`.
    fn build_pipeline() -> ControlState {
        let mut state = ControlState::default();
        add_view(&mut state, "up", "", Some(Materialization { every_ms: Some(600_000), ..Materialization::default() }));
        add_view(&mut state, "between", "up", None);
        add_view(&mut state, "down", "between", Some(Materialization::default()));
        state
    }

    fn fail(schedule: &mut Schedule, code: ErrorCode) {
        schedule.last.as_mut().unwrap().error = Some(MeshError::new(code, ""));
    }

    #[test]
    fn a_subject_has_the_job_of_its_resource() {
        let mut state = build_pipeline();
        let [up, between, down] = ["up", "between", "down"].map(qualify_view);
        for name in [up.as_str(), between.as_str(), TABLE] {
            add_contract(&mut state, name);
        }
        let alert = add_trigger(&mut state, "alert", None);
        let view = |name: &str| &state.views[name].value;
        let contract = |name: &str| &state.contracts[name].value;
        let trigger = Job::Trigger { trigger: &state.triggers["alert"].value, outbox: &state.outboxes[&alert] };
        for (subject, job, pool) in [
            (up.as_str(), Some(Job::Refresh { view: view("up"), contract: Some(contract(&up)) }), Pool::Tables),
            (down.as_str(), Some(Job::Refresh { view: view("down"), contract: None }), Pool::Tables),
            (between.as_str(), Some(Job::Check { contract: contract(&between) }), Pool::Tables),
            (TABLE, Some(Job::Check { contract: contract(TABLE) }), Pool::Tables),
            (alert.as_str(), Some(trigger), Pool::Triggers),
            ("shop.public.deleted", None, Pool::Tables),
        ] {
            assert_eq!(Job::find(&state, subject), job, "{subject}");
            assert_eq!(Pool::find(&state, subject), pool, "{subject}");
        }
    }

    #[test]
    fn each_job_has_its_limits_and_its_principal() {
        let mut state = build_pipeline();
        add_contract(&mut state, TABLE);
        let ada = Principal { id: "ada".into(), kind: PrincipalKind::Person, roles: Vec::new(), attributes: [].into() };
        let standard = Duration::from_secs(30);
        let transient = MeshError::new(ErrorCode::NoEdge, "");
        for (subject, time_limit, attempts, fails_on_breach, principal) in [
            (qualify_view("up"), TIMEOUT_MAX, 6, true, SCHEDULER),
            (TABLE.to_owned(), TIMEOUT_MAX, 6, false, SCHEDULER),
            (add_trigger(&mut state, "shared", None), standard, 1, false, SCHEDULER),
            (add_trigger(&mut state, "personal", Some(ada)), standard, 1, false, "ada"),
        ] {
            let job = Job::find(&state, &subject).unwrap();
            assert_eq!(job.choose_time_limit(standard), time_limit, "{subject}");
            assert_eq!((1..100).find(|made| !job.tries_again(*made, &transient)), Some(attempts), "{subject}");
            assert_eq!(job.fails_on_breach(), fails_on_breach, "{subject}");
            assert_eq!(job.choose_principal(&state).id, principal, "{subject}");
            for code in [ErrorCode::Memory, ErrorCode::DiskFull, ErrorCode::Denied] {
                assert!(!job.tries_again(1, &MeshError::new(code, "")), "{subject}: {code}");
            }
        }
    }

    #[test]
    fn a_view_is_due_by_its_interval_or_after_what_it_reads() {
        let [up, down] = ["up", "down"].map(qualify_view);
        // Each case has a change of `up`, the due times of both views, and whether `down` would wait at 2000.
        for (change, due, waits) in [
            ((|_| ()) as fn(&mut Schedule), [Some(601_000), None], false),
            (|up| up.requested = Some(Extent::Whole), [Some(0), None], true),
            (|up| up.published.as_mut().unwrap().sequence = 1, [Some(601_000), Some(1500)], false),
            (|up| fail(up, ErrorCode::NoEdge), [Some(61_500), None], false),
            (|up| fail(up, ErrorCode::ContractBreached), [Some(601_000), None], false),
            (|up| *up = Schedule::default(), [Some(0), None], true),
        ] {
            let mut state = build_pipeline();
            change(state.schedules.get_mut(&up).unwrap());
            assert_eq!([&up, &down].map(|name| find_due_time(&state, name, &state.schedules[name])), due);
            assert_eq!(awaits_upstream(&state, &down, &state.schedules[&down], 2000), waits, "{due:?}");
        }
    }

    #[test]
    fn a_view_that_follows_a_table_pauses_after_a_failure() {
        let mut state = ControlState::default();
        add_view(
            &mut state,
            "copy",
            "",
            Some(Materialization { following: Some(Default::default()), ..Materialization::default() }),
        );
        for (error, took_ms, due) in [
            (None, 500, 2_000),
            (Some(ErrorCode::NoEdge), 500, 6_500),
            (Some(ErrorCode::NoEdge), 10_000, 21_000),
            (Some(ErrorCode::ValueOutOfRange), 10_000, 51_000),
        ] {
            let mut schedule = build_schedule();
            schedule.last.as_mut().unwrap().ended_unix_ms = 1_000 + took_ms;
            error.into_iter().for_each(|code| fail(&mut schedule, code));
            assert_eq!(find_due_time(&state, &qualify_view("copy"), &schedule), Some(due), "{error:?}");
        }
    }

    #[test]
    fn a_check_is_repeated_early_only_if_that_may_help() {
        let mut state = ControlState::default();
        add_contract(&mut state, TABLE);
        for (error, due) in [
            (None, 601_000),
            (Some(ErrorCode::NoEdge), 61_500),
            (Some(ErrorCode::UnknownTable), 61_500),
            (Some(ErrorCode::Memory), 601_000),
            (Some(ErrorCode::Denied), 601_000),
        ] {
            let mut schedule = build_schedule();
            if let Some(code) = error {
                fail(&mut schedule, code);
            }
            assert_eq!(find_due_time(&state, TABLE, &schedule), Some(due), "{error:?}");
        }
    }

    #[test]
    fn a_trigger_is_due_for_its_next_check_or_delivery() {
        // The last run began at 1000, and all pending firings are from 1000.
        for (pending, ended_unix_ms, has_failed, due) in [
            (0, 1500, false, 601_000),
            (1, 1500, true, 2500),
            (1, 9000, true, 17_000),
            (1, 500_000, true, 601_000),
            (PENDING_MAX, 500_000, true, 800_000),
        ] {
            let mut state = ControlState::default();
            let subject = add_trigger(&mut state, "alert", None);
            let firing = Firing { id: String::new(), at_unix_ms: 1000, body: String::new() };
            state.outboxes.get_mut(&subject).unwrap().pending = vec![firing; pending];
            let mut schedule = build_schedule();
            schedule.last.as_mut().unwrap().ended_unix_ms = ended_unix_ms;
            if has_failed {
                fail(&mut schedule, ErrorCode::NoEdge);
            }
            assert_eq!(find_due_time(&state, &subject, &schedule), Some(due));
        }
    }

    #[test]
    fn a_failed_check_of_a_condition_is_repeated_after_a_pause() {
        let mut state = ControlState::default();
        let subject = add_trigger(&mut state, "alert", None);
        // The check was due at 601 000.
        for (error, due) in [(None, 601_000), (Some(MeshError::denied("")), 760_500)] {
            let last = EndedRun { id: 1, began_unix_ms: 700_000, ended_unix_ms: 700_500, error, findings: Vec::new() };
            let schedule = Schedule { last: Some(last), ..Schedule::default() };
            assert_eq!(find_due_time(&state, &subject, &schedule), Some(due));
        }
    }

    #[test]
    fn an_open_run_stays_with_its_node_and_others_are_spread() {
        for (coordinators, position, holder, chosen) in [
            (&[1, 2][..], 0, None, Some(1)),
            (&[1, 2], 3, None, Some(2)),
            (&[1, 2], 0, Some(2), Some(2)),
            (&[1, 2], 0, Some(3), Some(1)),
            (&[], 0, Some(3), None),
        ] {
            let coordinators: Vec<NodeId> = coordinators.iter().copied().map(NodeId).collect();
            let open = holder.map(|node| OpenRun {
                id: 1,
                extent: Extent::AsDeclared,
                began_unix_ms: 0,
                node: NodeId(node),
                claims: 1,
            });
            let schedule = Schedule { open, ..Schedule::default() };
            assert_eq!(choose_node(&coordinators, position, &schedule), chosen.map(NodeId));
        }
    }
}
