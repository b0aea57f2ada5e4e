//! Finds the problems of what administrators have declared: sources, materialized views, triggers, contracts, policies
//! and pools.

use greylag_protocol::{
    NodeId,
    state::{ControlState, MemberStatus, PoolTerms, PromiseKind, PromiseStatus, ResourceId, qualify_view},
};

use super::facts::{GovernanceReview, Signs};
use crate::{
    coordinator::edges::count_pool_workers,
    problems::{
        finding::{Audience, Finding},
        kinds::Kind,
        sources::{SourceCondition, SourceStatus},
    },
};

/// The age from which the rows of a view that follows a table are late, beyond its interval.
const LAG_MS_MAX: u64 = 60_000;

pub(super) fn judge_source(signs: &Signs, source: &SourceCondition) -> Option<Finding> {
    let is_cut_off = |edge: &NodeId| {
        let is_down = signs.state.member(*edge).is_some_and(|member| member.status == MemberStatus::Down);
        is_down || signs.missing_links.contains_key(edge)
    };
    let check_source = if source.edges.iter().any(is_cut_off) {
        "Repair the links of its edges first: each needs a path to this node and to the leader."
    } else {
        "Check that the source runs, and that its edges have its address and valid credentials."
    };
    let (kind, cause, remedy) = match source.status {
        SourceStatus::Ready => return None,
        _ if source.edges.is_empty() => {
            let remedy = "Start its edge, or add a node that has the source's labels and may serve it.";
            (Kind::SourceWithoutEdge, "it has no live edge", remedy)
        }
        SourceStatus::Unreachable => (Kind::SourceUnreachable, "it answers through no edge", check_source),
        SourceStatus::Unavailable => (Kind::SourceUnreachable, "its tables have never been read", check_source),
        SourceStatus::Degraded => (Kind::SourceDegraded, "it answers through some edges only", check_source),
        SourceStatus::Stale => (Kind::SourceDegraded, "its tables could not be read again", check_source),
        SourceStatus::Pending => (Kind::SourcePending, "it has not answered yet", "Wait a few seconds."),
    };
    let message = format!("source {} is {}: {cause}", source.name, source.status.as_str());
    let finding = Finding::new(kind, &source.name, &message, remedy).with_detail(source.error.as_deref());
    Some(finding.shown_to(Audience::Source(source.name.clone())))
}

/// Finds the materialized views and triggers whose last run failed. A new run ends the problem only by succeeding.
pub(super) fn judge_schedules(state: &ControlState) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (subject, schedule) in &state.schedules {
        let Some(error) = schedule.last.as_ref().and_then(|run| run.error.as_ref()) else { continue };
        let finding = if let Some(view) = state.find_materialized(subject) {
            let message = format!("the last refresh of the materialized view {} has failed", view.name);
            let remedy = "Correct its query or its inputs, and run `REFRESH MATERIALIZED VIEW`.";
            let audience = Audience::Table { name: subject.clone(), resource: ResourceId::View(view.name.clone()) };
            Finding::new(Kind::ViewFailed, subject, &message, remedy).shown_to(audience)
        } else if let Some((trigger, _)) = state.find_trigger(subject) {
            let message = format!("the last run of the trigger {} has failed", trigger.name);
            let audience = Audience::Managers(ResourceId::Trigger(trigger.name.clone()));
            Finding::new(Kind::TriggerFailed, &trigger.name, &message, "Check its query and its webhook.")
                .shown_to(audience)
        } else {
            continue;
        };
        findings.push(finding.with_detail(Some(&error.to_string())));
    }
    findings
}

/// Finds the views that are behind the tables which they follow, and those whose servers set no limit on WAL.
pub(super) fn judge_followers(signs: &Signs) -> Vec<Finding> {
    let mut findings = Vec::new();
    for follower in signs.state.list_followers() {
        let Some(published) = follower.find_publication(&signs.state) else { continue };
        let name = &follower.view.name;
        let subject = qualify_view(name);
        let resource = ResourceId::View(name.clone());
        let interval_ms =
            follower.view.materialized.as_ref().and_then(|how| how.find_interval_ms()).unwrap_or_default();
        if published.measure_age_ms(signs.now_unix_ms).is_some_and(|age_ms| age_ms > interval_ms + LAG_MS_MAX) {
            let message = format!("the materialized view {name} is behind the table that it follows");
            let remedy = "See its lag, its last copy and its error in system.materialized_views.";
            let audience = Audience::Table { name: subject.clone(), resource: resource.clone() };
            findings.push(Finding::new(Kind::ViewBehind, &subject, &message, remedy).shown_to(audience));
        }
        if published.capture.as_ref().is_some_and(|capture| !capture.is_wal_limited) {
            let message =
                format!("nothing limits the WAL that the slot of {name} holds while the mesh cannot reach it");
            let remedy = "Set `max_slot_wal_keep_size` in its PostgreSQL.";
            findings.push(
                Finding::new(Kind::WalUnlimited, &subject, &message, remedy).shown_to(Audience::Managers(resource)),
            );
        }
    }
    findings
}

pub(super) fn judge_contracts(signs: &Signs) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (table, contract) in &signs.state.contracts {
        for promise in contract.value.list_findings(signs.state.schedules.get(table), signs.now_unix_ms) {
            let (kind, verdict, remedy) = match promise.status {
                PromiseStatus::Breached => (Kind::ContractBreached, "is breached", "Correct the data or the contract."),
                PromiseStatus::Failed => {
                    (Kind::ContractUnchecked, "could not be checked", "Check the table's source and the contract.")
                }
                PromiseStatus::Unchecked | PromiseStatus::Kept | PromiseStatus::Drifted => continue,
            };
            let message = match &promise.name {
                Some(name) => format!("the contract of {table} {verdict}: {} {name}", promise.kind.as_str()),
                None => format!("the contract of {table} {verdict}: {}", promise.kind.as_str()),
            };
            let name = table.clone();
            let resource = ResourceId::Contract(table.clone());
            let audience = match promise.kind {
                PromiseKind::Check | PromiseKind::Metric => Audience::Values { name, resource },
                _ => Audience::Table { name, resource },
            };
            let finding = Finding::new(kind, table, &message, remedy).with_detail(promise.detail.as_deref());
            findings.push(finding.shown_to(audience));
        }
    }
    findings
}

/// Finds the pools that run no statement, and those whose statements compute on the nodes that they were to spare.
pub(super) fn judge_pools(state: &ControlState) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, pool) in &state.pools {
        if pool.value.running_statements_max == Some(0) {
            let message = format!("the pool {name} is paused, so its statements wait until their time limit");
            findings.push(Finding::new(Kind::PoolPaused, name, &message, "Raise its `running_statements_max`."));
        }
        let terms = PoolTerms::find(&state.pools, name).unwrap_or_default();
        if !pool.value.labels.is_empty() && count_pool_workers(state, &terms) == 0 {
            let message =
                format!("the pool {name} has no worker, so its statements run on their clients' coordinators");
            let remedy = "Start a worker that has the pool's labels, or correct these.";
            findings.push(Finding::new(Kind::PoolWithoutWorker, name, &message, remedy));
        }
    }
    findings.into_iter().map(|finding| finding.shown_to(Audience::Administrators)).collect()
}

pub(super) fn judge_governance(review: &GovernanceReview) -> Vec<Finding> {
    let flaws = match review {
        GovernanceReview::Flaws(flaws) => flaws,
        GovernanceReview::Unfinished(reason) => {
            let message = "policies, tags and shared views have not been checked";
            let finding = Finding::new(Kind::GovernanceUnchecked, "mesh", message, "Ask again in a few seconds.");
            return vec![finding.with_detail(Some(reason)).shown_to(Audience::Administrators)];
        }
    };
    let mut findings = Vec::new();
    for (resource, message) in flaws {
        let (kind, name) = resource.split_name();
        let remedy = format!("Correct the {kind} and apply it again, or drop it.");
        findings.push(Finding::new(Kind::GovernanceFlaw, name, message, &remedy).shown_to(Audience::Administrators));
    }
    findings
}
