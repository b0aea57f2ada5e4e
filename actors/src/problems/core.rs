//! Decides which problems follow from the signs that a node has, and which of them make it unfit for clients.
//!
//! INVARIANT: only a fault of this node or of the whole mesh is an obstacle. A fault of a source, a resource or another
//! member never is, because a balancer would then take away nodes that can still answer.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use greylag_cluster::{
    health::{Health, HealthProblem},
    placement::list_weaknesses,
};
use greylag_protocol::{
    NodeId,
    duration::DAY_MS,
    problem::{Lifetime, NodeSigns},
    state::{ControlState, Member, MemberStatus, PromiseStatus, ResourceId, Role, RoleCount},
};

use super::{
    finding::{Audience, Finding},
    kinds::Kind,
    sources::{SourceCondition, SourceStatus},
};

/// How long a node that has no links to a majority may lack a leader. No election can help such a node, so this only
/// covers links that are made again at once.
pub const UNLINKED_GRACE: Duration = Duration::from_secs(2);
/// A certificate is near its end in the last quarter of its life, but no earlier than this before the end. Nodes renew
/// theirs with a third of it left.
const CERTIFICATE_WARNING_MS_MAX: u64 = 30 * DAY_MS;
const HOUR_MS: u64 = DAY_MS / 24;

/// Everything that a node knows when the list is made.
#[derive(Debug, Clone)]
pub struct Signs {
    pub me: NodeId,
    pub now_unix_ms: u64,
    pub state: Arc<ControlState>,
    pub voters: BTreeSet<NodeId>,
    /// The members that this node has no link to, each with the reason.
    pub missing_links: BTreeMap<NodeId, String>,
    /// How long this node has been waiting for a majority to confirm a leader.
    pub leaderless: Duration,
    /// The longest time that an ordinary change of the leader takes.
    pub election_grace: Duration,
    pub is_stopping: bool,
    pub runs_coordinator: bool,
    pub authority: Option<Lifetime>,
    /// What this node, and the others that were asked, report about themselves.
    pub nodes: BTreeMap<NodeId, NodeSigns>,
    /// The health of the members, as far as it is known.
    pub health: BTreeMap<NodeId, Health>,
    pub sources: Vec<SourceCondition>,
    pub governance: GovernanceReview,
}

/// The result of reviewing policies, tags and shared views.
#[derive(Debug, Clone)]
pub enum GovernanceReview {
    /// The review has found these resources at fault, each with a line that says why.
    Flaws(Vec<(ResourceId, String)>),
    /// The review has no result, for this reason.
    Unfinished(String),
}

impl Default for GovernanceReview {
    fn default() -> Self {
        Self::Flaws(Vec::new())
    }
}

impl Signs {
    /// Counts the voters that this node has a link to, and itself if it votes.
    pub fn count_reached_voters(&self) -> usize {
        self.voters.iter().filter(|voter| !self.missing_links.contains_key(voter)).count()
    }

    pub fn reaches_majority(&self) -> bool {
        self.count_reached_voters() * 2 > self.voters.len()
    }

    /// Whether a majority has confirmed a leader so recently that no more than an election can be going on.
    pub fn has_leader(&self) -> bool {
        self.leaderless < if self.reaches_majority() { self.election_grace } else { UNLINKED_GRACE }
    }

    /// Lists the other members that this node should have a link to.
    pub fn list_peers(&self) -> Vec<&Member> {
        let Some(me) = self.state.member(self.me) else { return Vec::new() };
        self.state.members.values().filter(|other| should_link(me, other)).collect()
    }

    fn is_edge_only(&self) -> bool {
        self.state.member(self.me).is_some_and(Member::is_edge_only)
    }

    /// Names a node for people. A restricted edge does not know the names of other members.
    fn name_node(&self, node: NodeId) -> String {
        match self.state.member(node) {
            Some(member) if !member.name.is_empty() => format!("node {} ({node})", member.name),
            _ => format!("node {node}"),
        }
    }
}

/// Whether two members should have a direct link. Two that only dial out never have one, nor do two restricted edges.
fn should_link(one: &Member, other: &Member) -> bool {
    let both_dial_out = one.outbound_only && other.outbound_only;
    let both_are_edges = one.is_edge_only() && other.is_edge_only();
    one.id != other.id && !both_dial_out && !both_are_edges
}

/// Lists all problems, the most urgent first.
pub fn list_findings(signs: &Signs) -> Vec<Finding> {
    let mut findings = judge_service(signs);
    findings.extend(judge_members(signs));
    findings.extend(judge_relayed_links(signs));
    findings.extend(judge_identities(signs));
    findings.extend(judge_certificates(signs));
    findings.extend(judge_spread(signs));
    findings.extend(judge_releases(&signs.state));
    findings.extend(signs.sources.iter().filter_map(judge_source));
    findings.extend(judge_schedules(&signs.state));
    findings.extend(judge_contracts(signs));
    findings.extend(judge_governance(&signs.governance));
    findings.sort_by_key(|finding| finding.kind);
    findings
}

/// Lists the obstacles among [`list_findings`], without the cost of finding the other problems.
pub fn list_obstacles(signs: &Signs) -> Vec<String> {
    judge_service(signs).into_iter().filter_map(|finding| finding.obstacle).collect()
}

/// Finds the problems that keep nodes from running statements. Only these can be obstacles.
fn judge_service(signs: &Signs) -> Vec<Finding> {
    let mut findings = judge_leader(signs);
    findings.extend(judge_roles(signs));
    findings.extend(judge_audit(signs));
    findings.extend(judge_draining(signs));
    findings.extend(judge_coordinator(signs));
    findings
}

fn judge_leader(signs: &Signs) -> Vec<Finding> {
    if signs.has_leader() {
        return Vec::new();
    }
    let me = signs.me;
    let reach = format!("{me} reaches {} of {} voters", signs.count_reached_voters(), signs.voters.len());
    if signs.reaches_majority() {
        let message = format!("no leader has replied, although {reach}");
        let remedy = "An election takes seconds. If this lasts, check the voters' disks and logs.";
        let finding = Finding::new(Kind::NoLeader, me, &message, remedy);
        return vec![finding.with_obstacle("no leader of the mesh is confirmed")];
    }
    let mut findings = Vec::new();
    let is_isolated = signs.list_peers().iter().all(|peer| signs.missing_links.contains_key(&peer.id));
    if is_isolated {
        let message = format!("{} is isolated: it has no link to any other member", signs.name_node(me));
        let remedy = "If the others are running, check this node's network, firewall, clock and `seeds`.";
        let finding = Finding::new(Kind::Isolated, me, &message, remedy);
        findings.push(finding.with_obstacle("the node has no link to any other member"));
    }
    // The owner of an isolated edge knows nothing about the voters, and could not recover them.
    if !(is_isolated && signs.is_edge_only()) {
        let message = format!("no majority: {reach}, and {} are needed for any change", signs.voters.len() / 2 + 1);
        let remedy = "Start the missing voters, or correct the network, the clocks or `seeds`. If they are lost for \
                      good, stop all nodes and run `greylag node recover` at one voter (docs/operations.md).";
        let finding = Finding::new(Kind::NoMajority, me, &message, remedy);
        findings.push(finding.with_obstacle("no leader of the mesh is known: too few voters can be reached"));
    }
    findings
}

/// Finds the roles without a live holder. Edges are judged with their sources.
fn judge_roles(signs: &Signs) -> Vec<Finding> {
    // A restricted edge is not told who holds these roles.
    if signs.is_edge_only() {
        return Vec::new();
    }
    let state = &signs.state;
    let mut findings = Vec::new();
    for role in [Role::Coordinator, Role::Planner, Role::Policy, Role::Worker] {
        let is_needed = matches!(role, Role::Planner | Role::Policy);
        let is_wanted = state.desired.get(&role).is_some_and(|desired| desired.count != RoleCount::AtMost(0));
        if !(is_needed || is_wanted) || !state.live_holders(&role).is_empty() {
            continue;
        }
        let message = format!("no live node holds the role {role}");
        let remedy = "Start or undrain a node whose join token allows this role, or add one.";
        let finding = Finding::new(Kind::RoleVacant, &role, &message, remedy);
        findings.push(if is_needed {
            finding.with_obstacle(format!("no node holds the role {role}"))
        } else {
            finding
        });
    }
    findings
}

fn judge_audit(signs: &Signs) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (&node, reported) in &signs.nodes {
        let Some(error) = &reported.audit_error else { continue };
        let message = format!("{} refuses statements, because it cannot write its audit log", signs.name_node(node));
        let remedy = "Check the disk and the folder of its audit log (docs/audit.md).";
        let finding = Finding::new(Kind::AuditUnavailable, node, &message, remedy).with_detail(Some(error));
        findings.push(if node == signs.me {
            finding.with_obstacle("the audit log cannot be written")
        } else {
            finding
        });
    }
    findings
}

fn judge_draining(signs: &Signs) -> Vec<Finding> {
    let mut findings = Vec::new();
    for &node in &signs.state.draining {
        let message = format!("{} is draining", signs.name_node(node));
        let remedy = format!("`greylag node undrain {node}` gives it roles again.");
        let finding = Finding::new(Kind::NodeDraining, node, &message, &remedy);
        findings.push(if node == signs.me { finding.with_obstacle("the node is draining") } else { finding });
    }
    findings
}

/// Finds out why this node has no coordinator for its clients, unless it drains.
fn judge_coordinator(signs: &Signs) -> Option<Finding> {
    let me = signs.me;
    let name = signs.name_node(me);
    let remedy = "Clients connect to other nodes.";
    if signs.is_stopping {
        let finding = Finding::new(Kind::NodeStopping, me, &format!("{name} is stopping"), remedy);
        return Some(finding.with_obstacle("the node is stopping"));
    }
    let holds_role = signs.state.holds(me, &Role::Coordinator);
    if (holds_role && signs.runs_coordinator) || signs.state.draining.contains(&me) {
        return None;
    }
    let reason = if holds_role { "is starting its coordinator" } else { "does not hold the role coordinator" };
    let finding = Finding::new(Kind::NoCoordinator, me, &format!("{name} {reason}"), remedy);
    Some(finding.with_obstacle(format!("the node {reason}")))
}

fn judge_members(signs: &Signs) -> Vec<Finding> {
    let peers: BTreeSet<NodeId> = signs.list_peers().iter().map(|peer| peer.id).collect();
    let relayed_ends: BTreeSet<NodeId> = list_relayed_pairs(signs).into_keys().flatten().collect();
    let mut findings = Vec::new();
    for member in signs.state.members.values() {
        let link_error = if peers.contains(&member.id) { signs.missing_links.get(&member.id) } else { None };
        // The health of both ends of a relayed link is `unreachable`, but that link is a problem of its own.
        let is_relayed = link_error.is_none() && relayed_ends.contains(&member.id);
        let health = signs.health.get(&member.id).filter(|health| match health.problem {
            HealthProblem::Ok => false,
            HealthProblem::Unreachable => !is_relayed,
            _ => true,
        });
        findings.extend(judge_member(signs, member, health, link_error.map(String::as_str)));
    }
    findings
}

/// Finds the gravest problem of one member, given its bad health and the reason why a link to it is missing.
fn judge_member(signs: &Signs, member: &Member, health: Option<&Health>, link_error: Option<&str>) -> Option<Finding> {
    let node = member.id;
    let check_network = "Check that it runs, and that UDP passes in both directions between it and the other members.";
    let (kind, condition, remedy) = match health.map(|health| health.problem) {
        Some(HealthProblem::Stalled) => {
            (Kind::NodeStalled, "has stalled", "Check its machine for a lack of memory or processor time.")
        }
        Some(HealthProblem::DiskFull) => {
            (Kind::DiskFull, "has a full disk", "Free space on the disk of its `data_dir`.")
        }
        Some(HealthProblem::OneWay) => (Kind::NodeUnreachable, "is cut off in one direction", check_network),
        _ if member.status == MemberStatus::Down && node != signs.me => {
            (Kind::NodeDown, "is down", "Start it or repair its network. `greylag node remove` gives it up for good.")
        }
        Some(HealthProblem::SlowDisk) => {
            (Kind::SlowDisk, "has a slow disk", "Move other work away from the disk of its `data_dir`.")
        }
        Some(_) => (Kind::NodeUnreachable, "is unreachable", check_network),
        None if link_error.is_some() => (Kind::NodeUnreachable, "is unreachable", check_network),
        None => return None,
    };
    let mut message = format!("{} {condition}", signs.name_node(node));
    if let Some(explanation) = health.and_then(|health| health.detail.as_ref()) {
        message = format!("{message}: {explanation}");
    }
    Some(Finding::new(kind, node, &message, remedy).with_detail(link_error))
}

/// Lists the pairs of members that reach each other only through others, each with these relays. Both ends may report
/// the same pair.
fn list_relayed_pairs(signs: &Signs) -> BTreeMap<[NodeId; 2], &[NodeId]> {
    let mut pairs = BTreeMap::new();
    for (&node, reported) in &signs.nodes {
        for (&peer, relays) in &reported.relayed {
            let ends = signs.state.member(node).zip(signs.state.member(peer));
            if ends.is_some_and(|(one, other)| should_link(one, other)) {
                pairs.entry([node.min(peer), node.max(peer)]).or_insert(relays.as_slice());
            }
        }
    }
    pairs
}

fn judge_relayed_links(signs: &Signs) -> Vec<Finding> {
    let mut findings = Vec::new();
    for ([first, second], relays) in list_relayed_pairs(signs) {
        let relays: Vec<String> = relays.iter().map(ToString::to_string).collect();
        let ends = format!("{} and {}", signs.name_node(first), signs.name_node(second));
        let message = format!("{ends} reach each other only through {}", relays.join(", "));
        let remedy = "Statements work, but their rows take a detour. Let UDP pass between the two nodes, and check \
                      their `advertise` addresses.";
        findings.push(Finding::new(Kind::LinkRelayed, second, &message, remedy));
    }
    findings
}

/// Finds the members that run twice. Several nodes may have seen the same member.
fn judge_identities(signs: &Signs) -> Vec<Finding> {
    let duplicates: BTreeMap<_, _> = signs.nodes.values().flat_map(|reported| &reported.duplicates).collect();
    let mut findings = Vec::new();
    for (&node, addresses) in duplicates.into_iter().filter(|(node, _)| signs.state.member(**node).is_some()) {
        let message = format!("two processes have the identity of {}", signs.name_node(node));
        let remedy = "Stop the one whose data directory is a copy, empty that directory, and let it join with a token \
                      of its own.";
        let detail = format!("they run at {}", addresses.join(" and "));
        findings.push(Finding::new(Kind::DuplicateIdentity, node, &message, remedy).with_detail(Some(&detail)));
    }
    findings
}

fn judge_certificates(signs: &Signs) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut judge = |lifetime: Option<Lifetime>, subject: &str, certificate: &str, remedy: &str| {
        if let Some((kind, end)) = lifetime.and_then(|lifetime| judge_lifetime(lifetime, signs.now_unix_ms)) {
            findings.push(Finding::new(kind, subject, &format!("{certificate} {end}"), remedy));
        }
    };
    let rotate = "Run `greylag ca rotate`.";
    judge(signs.authority, "ca", "the certificate of the mesh's authority", rotate);
    for (&node, reported) in &signs.nodes {
        let subject = node.to_string();
        let name = signs.name_node(node);
        let renew = "The node fails to renew it. Check its clock, its disk and its links to the voters.";
        judge(reported.node_certificate, &subject, &format!("the certificate of {name}"), renew);
        let replace = "Replace the files of `gateway.certificate` and `gateway.key`. The node needs no restart.";
        judge(reported.gateway_certificate, &subject, &format!("the gateway certificate of {name}"), replace);
    }
    findings
}

/// Returns the kind of problem, and the words that complete a sentence about the certificate.
fn judge_lifetime(lifetime: Lifetime, now_unix_ms: u64) -> Option<(Kind, String)> {
    let left_ms = lifetime.ends_unix_ms.saturating_sub(now_unix_ms);
    if left_ms == 0 {
        return Some((Kind::CertificateExpired, "has expired".to_owned()));
    }
    let life_ms = lifetime.ends_unix_ms.saturating_sub(lifetime.issued_unix_ms);
    if left_ms >= CERTIFICATE_WARNING_MS_MAX.min(life_ms / 4) {
        return None;
    }
    let unit_ms = if left_ms > DAY_MS { DAY_MS } else { HOUR_MS };
    let unit = if unit_ms == DAY_MS { "day" } else { "hour" };
    let count = left_ms.div_ceil(unit_ms);
    let plural = if count == 1 { "" } else { "s" };
    Some((Kind::CertificateEnding, format!("ends within {count} {unit}{plural}")))
}

/// Finds the sites and zones whose loss would stop something.
fn judge_spread(signs: &Signs) -> Vec<Finding> {
    // A restricted edge is not told the labels of other members.
    if signs.is_edge_only() {
        return Vec::new();
    }
    let mut findings = Vec::new();
    for weakness in list_weaknesses(&signs.state) {
        let finding = Finding::new(Kind::WeakSpread, &weakness.domain, &weakness.consequence, &weakness.remedy);
        findings.push(finding.shown_to(Audience::Administrators));
    }
    findings
}

fn judge_releases(state: &ControlState) -> Option<Finding> {
    let releases = state.members.keys().filter_map(|node| state.releases.get(node));
    let names: BTreeSet<&str> = releases.map(|release| release.name.as_str()).collect();
    if names.len() < 2 {
        return None;
    }
    let message = format!("nodes run different releases: {}", Vec::from_iter(names).join(", "));
    Some(Finding::new(Kind::MixedReleases, "mesh", &message, "Finish the upgrade (docs/upgrades.md)."))
}

fn judge_source(source: &SourceCondition) -> Option<Finding> {
    let check_source = "Check that the source runs, and that its edges have its address and valid credentials.";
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
fn judge_schedules(state: &ControlState) -> Vec<Finding> {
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

fn judge_contracts(signs: &Signs) -> Vec<Finding> {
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
                Some(check) => format!("the contract of {table} {verdict}: check {check}"),
                None => format!("the contract of {table} {verdict}: {}", promise.kind.as_str()),
            };
            let audience = Audience::Table { name: table.clone(), resource: ResourceId::Contract(table.clone()) };
            let finding = Finding::new(kind, table, &message, remedy).with_detail(promise.detail.as_deref());
            findings.push(finding.shown_to(audience));
        }
    }
    findings
}

fn judge_governance(review: &GovernanceReview) -> Vec<Finding> {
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
