//! Metrics of a node for monitoring. All metric names are defined here. Without a recorder, which the binary installs
//! if configured, all functions do nothing.
//!
//! This module measures nothing itself: other modules call its functions.
//!
//! INVARIANT: every label has a bounded number of values. Names chosen by callers get a value of their own only up to a
//! limit. `docs/metrics.md` has a line for each metric (checked by a test).

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use greylag_protocol::{
    ErrorCode,
    level::Level,
    messages::control::{BoundRow, PoolRow},
    problem::Severity,
    state::{ControlState, Finding, PromiseKind, PromiseStatus},
};
use metrics::{Counter, Label, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};
use parking_lot::Mutex;

const STATEMENTS: &str = "greylag_statements_total";
const LATENCY: &str = "greylag_statement_seconds";
const AGENT_ERRORS: &str = "greylag_agent_errors_total";
const STEP: &str = "greylag_step_seconds";
const ROWS: &str = "greylag_returned_rows_total";
const BYTES: &str = "greylag_returned_bytes_total";
const STAGE_BYTES: &str = "greylag_stage_bytes_total";
const REPEATED_TASKS: &str = "greylag_repeated_tasks_total";
const CACHE: &str = "greylag_cache_lookups_total";
const RUNS: &str = "greylag_scheduled_runs_total";
const PROMISES: &str = "greylag_contract_promises";
const CONTRACT_VALUES: &str = "greylag_contract_value";
const CONTRACT_GOALS: &str = "greylag_contract_goal_met";
const FOLLOW_LAG: &str = "greylag_follow_lag_seconds";
const FOLLOW_WAL: &str = "greylag_follow_wal_bytes";
const ATTEMPTS: &str = "greylag_subquery_attempts_total";
const RESTARTS: &str = "greylag_restarts_total";
const WAITING: &str = "greylag_waiting_statements";
const POOL_STATEMENTS: &str = "greylag_pool_statements";
const POOL_REQUESTS: &str = "greylag_pool_requests_total";
const POOL_MEMORY: &str = "greylag_pool_memory_bytes";
const POOL_CPU: &str = "greylag_pool_cpu_milliseconds_total";
const DECISIONS: &str = "greylag_decisions_total";
const REFUSALS: &str = "greylag_quota_refusals_total";
const AUDIT: &str = "greylag_audit_records_total";
const CREDITS: &str = "greylag_used_microcredits_total";
const BOUND_USED: &str = "greylag_bound_used";
const BOUND_MAX: &str = "greylag_bound_max";
const BOUND_REFUSED: &str = "greylag_bound_refused";
const PROBLEMS: &str = "greylag_problems";
const READY: &str = "greylag_ready";
const HAS_LEADER: &str = "greylag_has_leader";
const IS_LEADER: &str = "greylag_is_leader";
const MAJORITY: &str = "greylag_reaches_majority";
const VOTERS: &str = "greylag_voters";
const MEMBERS: &str = "greylag_members";
const LINKS: &str = "greylag_links";
const SOURCE_STATUS: &str = "greylag_source_status";
const CERTIFICATE_END: &str = "greylag_certificate_end_timestamp_seconds";
const BUILD: &str = "greylag_build_info";
const LEVEL: &str = "greylag_protocol_level";
const RESIDENT: &str = "greylag_process_resident_bytes";
const THREADS: &str = "greylag_process_threads";
const DESCRIPTORS: &str = "greylag_process_descriptors";
const DESCRIPTORS_MAX: &str = "greylag_process_descriptors_max";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// Name, kind, labels and description of a metric.
#[derive(Debug, Clone, Copy)]
pub struct Metric {
    pub name: &'static str,
    pub kind: Kind,
    pub labels: &'static [&'static str],
    pub what: &'static str,
}

const fn metric(name: &'static str, kind: Kind, labels: &'static [&'static str], what: &'static str) -> Metric {
    Metric { name, kind, labels, what }
}

use Kind::{Counter as Sum, Gauge, Histogram};

/// All metrics.
pub const METRICS: [Metric; 45] = [
    metric(STATEMENTS, Sum, &["gateway", "outcome", "code", "door"], "finished statements; `door` is deprecated"),
    metric(LATENCY, Histogram, &["gateway", "outcome"], "time of a whole statement, from its arrival to its last row"),
    metric(AGENT_ERRORS, Sum, &["organisation", "agent", "code"], "failed statements of agents"),
    metric(STEP, Histogram, &["step"], "time a statement spent in each step"),
    metric(ROWS, Sum, &[], "rows returned to clients"),
    metric(BYTES, Sum, &[], "bytes of the rows returned to clients, as batches in memory"),
    metric(STAGE_BYTES, Sum, &["direction"], "bytes of rows between stages, `sent` to or `received` from other nodes"),
    metric(REPEATED_TASKS, Sum, &["cause"], "tasks of this coordinator's statements that were started again"),
    metric(CACHE, Sum, &["outcome"], "statements that could be cached, by the tier that had their result, or `miss`"),
    metric(RUNS, Sum, &["code"], "refreshes and checks that this node has ended; `code` is empty unless they failed"),
    metric(PROMISES, Gauge, &["kind", "status"], "promises of all contracts of the mesh, as in system.contracts"),
    metric(CONTRACT_VALUES, Gauge, &["metric"], "the last value of a contract's metric, or NaN if it has none"),
    metric(CONTRACT_GOALS, Gauge, &["metric"], "1 if that value meets its goal, 0 if not, and NaN without a verdict"),
    metric(FOLLOW_LAG, Gauge, &[], "the greatest age of the rows of a view that follows a table"),
    metric(FOLLOW_WAL, Gauge, &[], "the most WAL that the slot of such a view has held in its last refresh"),
    metric(ATTEMPTS, Sum, &["source", "rule", "outcome"], "finished sub-query attempts"),
    metric(RESTARTS, Sum, &["of"], "restarts of actors and of whole queries"),
    metric(WAITING, Gauge, &[], "statements waiting in the admission queue"),
    metric(
        POOL_STATEMENTS,
        Gauge,
        &["pool", "state"],
        "this node's statements that are `running` or `queued` in a pool",
    ),
    metric(POOL_REQUESTS, Sum, &["pool", "outcome"], "this node's statements that a pool has `admitted` or `rejected`"),
    metric(POOL_MEMORY, Gauge, &["pool"], "memory that the statements of a pool hold on this node"),
    metric(POOL_CPU, Sum, &["pool"], "processor time that this node has charged to a pool"),
    metric(DECISIONS, Sum, &["verdict", "cached"], "policy decisions made by this node"),
    metric(REFUSALS, Sum, &[], "statements rejected or stopped because a quota was spent"),
    metric(AUDIT, Sum, &["outcome"], "audit records written, and statements rejected because theirs could not be"),
    metric(CREDITS, Sum, &["organisation", "agent"], "cost of statements, in millionths of a credit"),
    metric(BOUND_USED, Gauge, &["name", "of"], "current use of a limit, as in system.bounds"),
    metric(BOUND_MAX, Gauge, &["name", "of"], "the limit"),
    metric(BOUND_REFUSED, Gauge, &["name", "of"], "requests rejected because of the limit since the node started"),
    metric(PROBLEMS, Gauge, &["kind", "severity"], "problems that this node sees, as in system.problems"),
    metric(READY, Gauge, &[], "1 if the node is fit for clients, as /health/ready says"),
    metric(HAS_LEADER, Gauge, &[], "1 if a majority has lately confirmed a leader to this node"),
    metric(IS_LEADER, Gauge, &[], "1 if this node is that leader"),
    metric(MAJORITY, Gauge, &[], "1 if this node has links to a majority of the voters, counting itself"),
    metric(VOTERS, Gauge, &[], "voters of the mesh"),
    metric(MEMBERS, Gauge, &["status"], "members of the mesh that are `up`, `down` or `draining`"),
    metric(LINKS, Gauge, &["state"], "links of this node that are `connected`, `relayed` or `lost`"),
    metric(SOURCE_STATUS, Gauge, &["source", "status"], "1 for the status that a source has in system.sources"),
    metric(
        CERTIFICATE_END,
        Gauge,
        &["certificate"],
        "Unix time at which the `node`, `ca` or `gateway` certificate ends",
    ),
    metric(BUILD, Gauge, &["release"], "always 1; the label has the release of this node"),
    metric(LEVEL, Gauge, &[], "protocol level of the mesh"),
    metric(RESIDENT, Gauge, &[], "memory of the process; only on Linux"),
    metric(THREADS, Gauge, &[], "threads of the process; only on Linux"),
    metric(DESCRIPTORS, Gauge, &[], "open file descriptors of the process; only on Linux"),
    metric(DESCRIPTORS_MAX, Gauge, &[], "limit of these descriptors"),
];

/// Upper bounds of the buckets of histograms, in seconds: a cached decision takes microseconds, a statement up to
/// minutes.
pub const SECONDS_BUCKETS: [f64; 15] =
    [0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.1, 0.25, 1.0, 5.0, 30.0, 300.0];

/// The limit whose use is the number of queued statements.
const QUEUE_BOUND: &str = "limits.queue_statements_max";
/// Most limits with their own labels; further ones are not exported.
const BOUNDS_MAX: usize = 4_096;
/// Most pools with their own label, those that have been dropped included.
const POOLS_MAX: usize = 1_024;
/// Most sources with their own label.
const SOURCES_MAX: usize = 256;
/// Most pairs of a source and a status that are exported.
const SOURCE_STATUSES_MAX: usize = 4_096;
/// Label value for all further names.
pub const OTHER: &str = "other";

/// Registers the descriptions with the recorder.
pub fn describe() {
    for metric in METRICS {
        match metric.kind {
            Sum => describe_counter!(metric.name, metric.what),
            Gauge => describe_gauge!(metric.name, metric.what),
            Histogram => describe_histogram!(metric.name, metric.what),
        }
    }
}

/// Result of a statement or attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Done,
    Failed,
    Cancelled,
}

impl Outcome {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// Counts a finished statement; `code` is set if it failed.
pub fn statement(gateway: &str, outcome: Outcome, code: Option<ErrorCode>) {
    let code = code.map(|code| code.to_string()).unwrap_or_default();
    let mut labels = vec![
        Label::new("gateway", gateway.to_owned()),
        Label::new("outcome", outcome.as_str()),
        Label::new("code", code),
    ];
    crate::deprecated::add_labels(STATEMENTS, &mut labels);
    counter!(STATEMENTS, labels).increment(1);
}

pub fn record_latency(gateway: &str, outcome: Outcome, time: Duration) {
    histogram!(LATENCY, "gateway" => gateway.to_owned(), "outcome" => outcome.as_str()).record(time);
}

pub fn count_agent_error(organisation: &str, agent: &str, code: ErrorCode) {
    static AGENTS: Known = Known::new(METERED_MAX);
    let is_known = AGENTS.admits(&format!("{organisation}\0{agent}"));
    let [organisation, agent] = if is_known { [organisation, agent] } else { [OTHER; 2] }.map(str::to_owned);
    counter!(AGENT_ERRORS, "organisation" => organisation, "agent" => agent, "code" => code.to_string()).increment(1);
}

pub fn count_run(failure: Option<ErrorCode>) {
    counter!(RUNS, "code" => failure.map(|code| code.to_string()).unwrap_or_default()).increment(1);
}

/// Most names of contracts' metrics that a process publishes.
const CONTRACT_METRICS_MAX: usize = 4_096;

/// Names of tables are left out: the endpoint authenticates nobody.
pub fn report_promises(state: &ControlState, now_unix_ms: u64) {
    let all =
        state.contracts.iter().flat_map(|(name, of)| of.value.list_findings(state.schedules.get(name), now_unix_ms));
    let all: Vec<Finding> = all.collect();
    for kind in [PromiseKind::Columns, PromiseKind::Check, PromiseKind::Freshness, PromiseKind::Metric] {
        for status in PromiseStatus::ALL {
            let count = all.iter().filter(|found| found.kind == kind && found.status == status).count();
            gauge!(PROMISES, "kind" => kind.as_str(), "status" => status.as_str()).set(count as f64);
        }
    }
    report_contract_values(&all);
}

/// A gauge cannot be removed, so that of a deleted metric becomes NaN.
fn report_contract_values(findings: &[Finding]) {
    static NAMES: Known = Known::new(CONTRACT_METRICS_MAX);
    let metrics = findings.iter().filter(|finding| finding.kind == PromiseKind::Metric);
    let metrics: BTreeMap<&String, &Finding> =
        metrics.filter_map(|finding| Some((finding.name.as_ref()?, finding))).collect();
    for name in metrics.keys() {
        NAMES.admits(name);
    }
    for name in NAMES.names.lock().iter() {
        let finding = metrics.get(name);
        let is_met = match finding.map(|finding| finding.status) {
            Some(PromiseStatus::Kept) => 1.0,
            Some(PromiseStatus::Breached) => 0.0,
            _ => f64::NAN,
        };
        let value = finding.and_then(|finding| finding.get_value()).unwrap_or(f64::NAN);
        gauge!(CONTRACT_VALUES, "metric" => name.clone()).set(value);
        gauge!(CONTRACT_GOALS, "metric" => name.clone()).set(is_met);
    }
}

pub fn report_followers(state: &ControlState, now_unix_ms: u64) {
    let published = || state.list_followers().filter_map(|follower| follower.find_publication(state));
    let lag_ms = published().filter_map(|publication| publication.measure_age_ms(now_unix_ms)).max();
    let wal_bytes = published().filter_map(|publication| Some(publication.capture.as_ref()?.wal_bytes)).max();
    gauge!(FOLLOW_LAG).set(Duration::from_millis(lag_ms.unwrap_or_default()).as_secs_f64());
    gauge!(FOLLOW_WAL).set(wal_bytes.unwrap_or_default() as f64);
}

pub(crate) fn report_problems(kind: &'static str, severity: Severity, count: usize) {
    gauge!(PROBLEMS, "kind" => kind, "severity" => severity.as_str()).set(count as f64);
}

/// How a node stands in its mesh.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Standing {
    pub is_ready: bool,
    pub has_leader: bool,
    pub is_leader: bool,
    pub reaches_majority: bool,
    pub voters: usize,
    pub level: Level,
}

pub(crate) fn report_standing(standing: Standing) {
    gauge!(READY).set(u8::from(standing.is_ready));
    gauge!(HAS_LEADER).set(u8::from(standing.has_leader));
    gauge!(IS_LEADER).set(u8::from(standing.is_leader));
    gauge!(MAJORITY).set(u8::from(standing.reaches_majority));
    gauge!(VOTERS).set(standing.voters as f64);
    gauge!(LEVEL).set(standing.level.0);
}

pub(crate) fn report_members(status: &'static str, count: usize) {
    gauge!(MEMBERS, "status" => status).set(count as f64);
}

pub(crate) fn report_links(state: &'static str, count: usize) {
    gauge!(LINKS, "state" => state).set(count as f64);
}

/// Reports these pairs of a source and its status as 1, and all earlier pairs as 0.
pub(crate) fn report_sources(statuses: &[(&str, &str)]) {
    static SHOWN: Known = Known::new(SOURCE_STATUSES_MAX);
    for (source, status) in SHOWN.without(statuses.iter().copied()) {
        gauge!(SOURCE_STATUS, "source" => source, "status" => status).set(0);
    }
    for &(source, status) in statuses {
        if SHOWN.admits(&format!("{source}\0{status}")) {
            gauge!(SOURCE_STATUS, "source" => source.to_owned(), "status" => status.to_owned()).set(1);
        }
    }
}

pub(crate) fn report_certificate_end(certificate: &'static str, unix_ms: u64) {
    gauge!(CERTIFICATE_END, "certificate" => certificate).set((unix_ms / 1_000) as f64);
}

pub fn report_release(release: &str) {
    gauge!(BUILD, "release" => release.to_owned()).set(1);
}

/// What the process uses of its machine. A value is `None` where the system does not tell it.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct ProcessGauges {
    pub resident_bytes: Option<u64>,
    pub threads: Option<u64>,
    pub descriptors: Option<u64>,
    pub descriptors_max: Option<u64>,
}

pub fn report_process(process: ProcessGauges) {
    for (name, value) in [
        (RESIDENT, process.resident_bytes),
        (THREADS, process.threads),
        (DESCRIPTORS, process.descriptors),
        (DESCRIPTORS_MAX, process.descriptors_max),
    ] {
        if let Some(value) = value {
            gauge!(name).set(value as f64);
        }
    }
}

pub fn count_cache_lookup(outcome: &'static str) {
    counter!(CACHE, "outcome" => outcome).increment(1);
}

/// Records the time a statement spent in a step.
pub fn step(name: &'static str, time: Duration) {
    histogram!(STEP, "step" => name).record(time);
}

/// Counts rows returned to a client.
pub fn returned(rows: u64, bytes: u64) {
    counter!(ROWS).increment(rows);
    counter!(BYTES).increment(bytes);
}

pub fn count_stage_bytes(direction: &'static str, bytes: usize) {
    counter!(STAGE_BYTES, "direction" => direction).increment(bytes as u64);
}

pub fn count_repeated_task(cause: &str) {
    counter!(REPEATED_TASKS, "cause" => cause.to_owned()).increment(1);
}

/// Counts a finished sub-query attempt. `rule` is the one under which it was started.
pub fn attempt(source: &str, rule: &str, outcome: Outcome) {
    static SOURCES: Known = Known::new(SOURCES_MAX);
    let source = if SOURCES.admits(source) { source.to_owned() } else { OTHER.to_owned() };
    counter!(ATTEMPTS, "source" => source, "rule" => rule.to_owned(), "outcome" => outcome.as_str()).increment(1);
}

/// Counts a restart of an actor by its supervisor.
pub fn actor_restarted() {
    counter!(RESTARTS, "of" => "actor").increment(1);
}

/// Counts a restart of a query that had lost rows.
pub fn query_restarted() {
    counter!(RESTARTS, "of" => "query").increment(1);
}

/// Counts a decision of a policy actor on this node.
pub fn decision(permitted: bool, cached: bool) {
    let (verdict, cached) = (if permitted { "permit" } else { "deny" }, if cached { "yes" } else { "no" });
    counter!(DECISIONS, "verdict" => verdict, "cached" => cached).increment(1);
}

/// Counts a statement that a quota rejected or stopped.
pub fn quota_refused() {
    counter!(REFUSALS).increment(1);
}

/// Counts a written audit record.
pub fn audit_written() {
    counter!(AUDIT, "outcome" => "written").increment(1);
}

/// Counts a statement that was rejected because its audit record could not be written.
pub fn audit_refused() {
    counter!(AUDIT, "outcome" => "refused").increment(1);
}

/// Counts the credits used by one organisation and agent.
pub struct Credits(Counter);

/// Pairs of organisation and agent with their own counters. Their rows in `system.usage`, and one for all others, fit
/// into one control message.
pub const METERED_MAX: usize = 199;

/// Pairs of names with their own labels, shared by all nodes of this process.
static PAIRS: Known = Known::new(METERED_MAX);

impl Credits {
    pub(crate) fn of(organisation: &str, agent: Option<&str>) -> Self {
        let agent = agent.unwrap_or_default();
        if !PAIRS.admits(&format!("{organisation}\0{agent}")) {
            return Self::of_the_rest();
        }
        Self(counter!(CREDITS, "organisation" => organisation.to_owned(), "agent" => agent.to_owned()))
    }

    pub(crate) fn of_the_rest() -> Self {
        Self(counter!(CREDITS, "organisation" => OTHER, "agent" => OTHER))
    }

    pub(crate) fn add(&self, microcredits: u64) {
        self.0.increment(microcredits);
    }
}

impl std::fmt::Debug for Credits {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credits")
    }
}

/// Sets the gauges. Called shortly before they are read.
pub fn bounds(rows: &[BoundRow]) {
    static SHOWN: Known = Known::new(BOUNDS_MAX);
    let gone = SHOWN.without(rows.iter().map(|row| (row.name.as_str(), row.of.as_str())));
    for (name, of) in gone {
        let labels = [("name", name), ("of", of)];
        [BOUND_USED, BOUND_MAX, BOUND_REFUSED].iter().for_each(|name| gauge!(*name, &labels).set(0));
    }
    for row in rows.iter().filter(|row| SHOWN.admits(&format!("{}\0{}", row.name, row.of))) {
        let labels = [("name", row.name.clone()), ("of", row.of.clone())];
        gauge!(BOUND_USED, &labels).set(row.used as f64);
        gauge!(BOUND_MAX, &labels).set(row.max as f64);
        gauge!(BOUND_REFUSED, &labels).set(row.refused as f64);
    }
    let waiting = rows.iter().filter(|row| row.name == QUEUE_BOUND).map(|row| row.used).sum::<u64>();
    gauge!(WAITING).set(waiting as f64);
}

/// Sets the metrics of pools. Called shortly before they are read.
pub fn report_pools(rows: &[PoolRow]) {
    static SHOWN: Known = Known::new(POOLS_MAX);
    let set_gauges = |pool: &str, row: &PoolRow| {
        gauge!(POOL_STATEMENTS, "pool" => pool.to_owned(), "state" => "running").set(row.running as f64);
        gauge!(POOL_STATEMENTS, "pool" => pool.to_owned(), "state" => "queued").set(row.queued as f64);
        gauge!(POOL_MEMORY, "pool" => pool.to_owned()).set(row.memory_bytes as f64);
    };
    for (dropped, _) in SHOWN.without(rows.iter().map(|row| (row.pool.as_str(), ""))) {
        set_gauges(&dropped, &PoolRow::default());
    }
    for row in rows.iter().filter(|row| SHOWN.admits(&format!("{}\0", row.pool))) {
        set_gauges(&row.pool, row);
        counter!(POOL_REQUESTS, "pool" => row.pool.clone(), "outcome" => "admitted").absolute(row.admitted);
        counter!(POOL_REQUESTS, "pool" => row.pool.clone(), "outcome" => "rejected").absolute(row.rejected);
        counter!(POOL_CPU, "pool" => row.pool.clone()).absolute(row.cpu_ms);
    }
}

/// The first `max` names that were seen.
struct Known {
    max: usize,
    names: Mutex<BTreeSet<String>>,
}

impl Known {
    const fn new(max: usize) -> Self {
        Self { max, names: Mutex::new(BTreeSet::new()) }
    }

    /// Admitted pairs that are not in `these`.
    fn without<'a>(&self, these: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<(String, String)> {
        let these: BTreeSet<(&str, &str)> = these.collect();
        let names = self.names.lock();
        let pairs = names.iter().filter_map(|name| name.split_once('\0')).filter(|pair| !these.contains(pair));
        pairs.map(|(name, of)| (name.to_owned(), of.to_owned())).collect()
    }

    fn admits(&self, name: &str) -> bool {
        let mut names = self.names.lock();
        names.contains(name) || (names.len() < self.max && names.insert(name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use greylag_protocol::state::{Contract, Versioned};

    use super::*;

    const PAGE: &str = include_str!("../../docs/metrics.md");

    fn line(metric: &Metric) -> String {
        let kind = match metric.kind {
            Sum => "counter",
            Gauge => "gauge",
            Histogram => "histogram",
        };
        let labels: Vec<String> = metric.labels.iter().map(|label| format!("`{label}`")).collect();
        format!("| `{}` | {kind} | {} | {} |", metric.name, labels.join(", "), metric.what)
    }

    #[test]
    fn the_page_lists_each_metric_and_no_other() {
        let listed: Vec<&str> = PAGE.lines().filter(|line| line.starts_with("| `greylag_")).collect();
        let expected: Vec<String> = METRICS.iter().map(line).collect();
        assert_eq!(listed, expected);
    }

    #[test]
    fn names_end_with_their_unit_and_counters_with_total() {
        for metric in METRICS {
            assert_eq!(metric.kind == Sum, metric.name.ends_with("_total"), "{}", metric.name);
            let is_reading = ["_timestamp_seconds", "_lag_seconds"].iter().any(|end| metric.name.ends_with(end));
            let is_duration = metric.name.ends_with("_seconds") && !is_reading;
            assert_eq!(metric.kind == Histogram, is_duration, "{}", metric.name);
        }
        assert!(SECONDS_BUCKETS.is_sorted());
    }

    fn row(name: &str, of: &str, used: u64) -> BoundRow {
        let (name, of) = (name.to_owned(), of.to_owned());
        BoundRow { node: greylag_protocol::NodeId(1), name, of, max: 9, used, peak: used, refused: 2 }
    }

    #[test]
    fn everything_is_shown_under_its_name_and_labels() {
        let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
        metrics::with_local_recorder(&recorder, || {
            describe();
            statement("flight", Outcome::Failed, Some(ErrorCode::QuotaExceeded));
            step("planning", Duration::from_millis(3));
            record_latency("mcp", Outcome::Done, Duration::from_millis(5));
            (0..=METERED_MAX).for_each(|n| count_agent_error("clinic", &n.to_string(), ErrorCode::Denied));
            returned(7, 4_096);
            count_stage_bytes("sent", 9);
            count_repeated_task("worker_lost");
            count_cache_lookup("disk");
            count_run(None);
            report_pools(&[PoolRow::default()]);
            report_followers(&ControlState::default(), 0);
            let metrics = [("open".to_owned(), Default::default())].into();
            let value = Contract { freshness_ms: Some(1), metrics, ..Contract::default() };
            let contracts = [("t".to_owned(), Versioned { version: 1, value })].into();
            report_promises(&ControlState { contracts, ..ControlState::default() }, 0);
            attempt("orders", "R3", Outcome::Done);
            [actor_restarted, query_restarted, quota_refused, audit_written, audit_refused]
                .iter()
                .for_each(|tell| tell());
            decision(true, false);
            report_problems("node_down", Severity::Warning, 2);
            report_standing(Standing { has_leader: true, ..Standing::default() });
            report_members("up", 3);
            report_links("lost", 1);
            report_sources(&[("orders", "ready")]);
            report_sources(&[("orders", "unreachable")]);
            report_certificate_end("node", 7_999);
            report_release("0.2.0 \"x\"");
            let one = Some(1);
            report_process(ProcessGauges { resident_bytes: one, threads: one, descriptors: one, descriptors_max: one });
            Credits::of("measured clinic", Some("a")).add(30);
            Credits::of_the_rest().add(4);
            bounds(&[row(QUEUE_BOUND, "", 3), row("limits.measured", "orders", 5)]);
            bounds(&[row(QUEUE_BOUND, "", 4)]);
        });
        let page = recorder.handle().render();
        for metric in METRICS {
            assert!(page.contains(&format!("# TYPE {} ", metric.name)), "{}", metric.name);
            let shown = page.lines().find(|line| line.starts_with(metric.name)).unwrap_or_default();
            assert!(metric.labels.iter().all(|label| shown.contains(&format!("{label}=\""))), "{shown}");
        }
        assert!(page.contains(r#"greylag_agent_errors_total{organisation="other",agent="other",code="GL2003"}"#));
        for line in [
            r#"greylag_statements_total{gateway="flight",outcome="failed",code="GL5007",door="flight"} 1"#,
            "greylag_returned_bytes_total 4096",
            r#"greylag_contract_promises{kind="freshness",status="unchecked"} 1"#,
            r#"greylag_subquery_attempts_total{source="orders",rule="R3",outcome="done"} 1"#,
            r#"greylag_decisions_total{verdict="permit",cached="no"} 1"#,
            r#"greylag_used_microcredits_total{organisation="measured clinic",agent="a"} 30"#,
            r#"greylag_used_microcredits_total{organisation="other",agent="other"} 4"#,
            r#"greylag_agent_errors_total{organisation="clinic",agent="0",code="GL2003"} 1"#,
            "greylag_waiting_statements 4",
            r#"greylag_problems{kind="node_down",severity="warning"} 2"#,
            "greylag_has_leader 1",
            "greylag_ready 0",
            r#"greylag_source_status{source="orders",status="ready"} 0"#,
            r#"greylag_source_status{source="orders",status="unreachable"} 1"#,
            r#"greylag_certificate_end_timestamp_seconds{certificate="node"} 7"#,
            r#"greylag_build_info{release="0.2.0 \"x\""} 1"#,
            r#"greylag_bound_used{name="limits.queue_statements_max",of=""} 4"#,
            r#"greylag_bound_used{name="limits.measured",of="orders"} 0"#,
        ] {
            assert!(page.lines().any(|shown| shown == line), "{line} is not in\n{page}");
        }
    }

    #[test]
    fn only_so_many_names_are_told_apart() {
        let known = Known::new(2);
        assert_eq!(["a", "b", "c", "a", "b"].map(|name| known.admits(name)), [true, true, false, true, true]);
    }
}
