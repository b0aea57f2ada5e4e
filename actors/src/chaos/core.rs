//! Decides which faults are safe, which one comes next, and when an experiment ends. It applies nothing.
//!
//! INVARIANT: what is not known to work counts as down.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{
    ErrorCode, MeshError, NodeId,
    messages::chaos::{ChaosEnding, ChaosPlan, ChaosProgress, ChaosReport, ChaosSpec, Fault, FaultKind},
    state::Role,
};
use ring::digest::{SHA256, digest};

/// Lines in each list of a plan.
const LISTED_MAX: usize = 50;

/// The mesh at one moment.
#[derive(Debug, Clone)]
pub struct Survey {
    pub driver: NodeId,
    pub has_leader: bool,
    pub nodes: BTreeMap<NodeId, SurveyedNode>,
}

#[derive(Debug, Clone, Default)]
pub struct SurveyedNode {
    pub name: String,
    pub is_selected: bool,
    pub is_voter: bool,
    pub is_restricted: bool,
    /// Neither down nor draining, as the leader has recorded.
    pub is_up: bool,
    pub roles: BTreeSet<Role>,
    /// `None` if it has not replied.
    pub report: Option<ChaosReport>,
}

/// A fault and its node. For a link, that is the end with the lower name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Injection {
    pub node: NodeId,
    pub fault: Fault,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("it does not reply, or has an older release")]
    Silent,
    #[error("its configuration does not set `chaos.allow`")]
    NotAllowed,
    #[error("it is down or has this fault already")]
    Faulty,
    #[error("the experiment is watched and ended over this link")]
    DriverLink,
    #[error("the mesh has no leader")]
    NoLeader,
    #[error("no connected majority of voters would remain")]
    Majority,
    #[error("no other healthy node serves `{0}`")]
    LastHolder(Role),
}

impl Injection {
    /// What each affected node has to do.
    pub fn list_targets(&self) -> Vec<(NodeId, Fault)> {
        let mut targets = vec![(self.node, self.fault.clone())];
        if let Fault::DropLink { peer } = self.fault {
            targets.push((peer, Fault::DropLink { peer: self.node }));
        }
        targets
    }

    fn get_kind(&self) -> FaultKind {
        match self.fault {
            Fault::RestartRole { .. } => FaultKind::RestartRole,
            Fault::DropLink { .. } => FaultKind::DropLink,
            Fault::DelayEdge { .. } => FaultKind::DelayEdge,
        }
    }
}

impl Survey {
    /// Whether a fault may be added to the active ones.
    pub fn check_fault(&self, active: &[Injection], next: &Injection) -> Result<(), Refusal> {
        next.list_targets().iter().try_for_each(|(node, _)| self.check_consent(*node))?;
        if active.contains(next) || !self.is_working(next) {
            return Err(Refusal::Faulty);
        }
        if matches!(next.fault, Fault::DropLink { peer } if [next.node, peer].contains(&self.driver)) {
            return Err(Refusal::DriverLink);
        }
        if !self.has_leader {
            return Err(Refusal::NoLeader);
        }
        self.check_remainder(&[active, std::slice::from_ref(next)].concat(), &self.list_taken_roles(next))
    }

    /// Whether these faults leave a majority, and a healthy holder of each of these roles.
    pub fn check_remainder(&self, faults: &[Injection], taken: &BTreeSet<Role>) -> Result<(), Refusal> {
        let has_fault = |node, fault| faults.contains(&Injection { node, fault });
        let is_dropped = |node, peer| has_fault(node, Fault::DropLink { peer });
        let is_cut = |a: NodeId, b: NodeId| a != b && (!self.is_linked(a, b) || is_dropped(a, b) || is_dropped(b, a));
        let live = || self.nodes.iter().filter(|(_, node)| node.report.is_some());

        // Without one end of each missing link, the other voters all reach each other.
        let voters: Vec<NodeId> = live().filter(|(_, node)| node.is_voter).map(|(id, _)| *id).collect();
        let connected = voters.iter().filter(|a| !voters.iter().any(|b| *a < b && is_cut(**a, *b))).count();
        if connected <= self.nodes.values().filter(|node| node.is_voter).count() / 2 {
            return Err(Refusal::Majority);
        }
        // Any node but a restricted one may lead or coordinate, so a holder has to reach all of them.
        let is_healthy = |id: NodeId, role: &Role| {
            self.is_serving(id, role)
                && !has_fault(id, Fault::RestartRole { role: role.clone() })
                && live().all(|(peer, node)| node.is_restricted || !is_cut(id, *peer))
        };
        let lost = taken.iter().find(|role| !live().any(|(id, node)| node.is_up && is_healthy(*id, role)));
        lost.map_or(Ok(()), |role| Err(Refusal::LastHolder(role.clone())))
    }

    /// Roles that lose a holder. A delayed edge still serves, and statements can do without workers.
    pub fn list_taken_roles(&self, Injection { node, fault }: &Injection) -> BTreeSet<Role> {
        let mut roles = match fault {
            Fault::RestartRole { role } => BTreeSet::from([role.clone()]),
            Fault::DelayEdge { .. } => BTreeSet::new(),
            Fault::DropLink { peer } => [(node, peer), (peer, node)]
                .into_iter()
                .filter_map(|(end, other)| self.nodes.get(end).zip(self.nodes.get(other)))
                .filter(|(_, other)| !other.is_restricted)
                .flat_map(|(end, _)| end.roles.iter().cloned())
                .collect(),
        };
        roles.remove(&Role::Worker);
        roles
    }

    /// Whether the subject of a fault works again. A role may have moved meanwhile.
    pub fn has_recovered(&self, injection: &Injection) -> bool {
        let role = match &injection.fault {
            Fault::DropLink { .. } => return self.has_leader && self.is_working(injection),
            Fault::DelayEdge { .. } => return true,
            Fault::RestartRole { role } => role,
        };
        self.is_working(injection) || self.nodes.get(&injection.node).is_none_or(|node| !node.roles.contains(role))
    }

    /// The safe fault that ranks first for this seed and ordinal. Unlike a draw from a list, a rank does not change
    /// when another candidate is missing. Kinds are ranked first, because links far outnumber edges.
    pub fn choose_fault(&self, spec: &ChaosSpec, ordinal: u64, active: &[Injection]) -> Option<Injection> {
        let rank = |text| digest(&SHA256, format!("{} {ordinal} {text}", spec.seed).as_bytes()).as_ref().to_vec();
        let mut candidates = self.list_candidates(spec);
        candidates.sort_by_cached_key(|next| [format!("{:?}", next.get_kind()), self.describe_fault(next)].map(rank));
        candidates.into_iter().find(|next| self.check_fault(active, next).is_ok())
    }

    pub fn plan_faults(&self, spec: &ChaosSpec) -> ChaosPlan {
        let ordinals = 0..spec.faults_max.min(spec.duration_ms.div_ceil(spec.interval_ms));
        let faults = ordinals.take(LISTED_MAX).map_while(|ordinal| self.choose_fault(spec, ordinal, &[]));
        let refused = self.list_candidates(spec).into_iter().filter_map(|next| {
            let refusal = self.check_fault(&[], &next).err()?;
            Some(format!("{}: {refusal}", self.describe_fault(&next)))
        });
        let selected = self.nodes.iter().filter(|(_, node)| node.is_selected);
        let nodes =
            selected.filter_map(|(id, node)| Some(format!("{}: {}", node.name, self.check_consent(*id).err()?)));
        let excluded = nodes.chain(refused).take(LISTED_MAX).collect();
        ChaosPlan { faults: faults.map(|next| self.describe_fault(&next)).collect(), excluded }
    }

    pub fn describe_fault(&self, Injection { node, fault }: &Injection) -> String {
        let name = |id: &NodeId| self.nodes.get(id).map_or_else(|| id.to_string(), |node| node.name.clone());
        match fault {
            Fault::RestartRole { role } => format!("restart {role} on {}", name(node)),
            Fault::DropLink { peer } => format!("drop the link between {} and {}", name(node), name(peer)),
            Fault::DelayEdge { source, delay_ms } => format!("delay edge/{source} on {} by {delay_ms} ms", name(node)),
        }
    }

    fn check_consent(&self, node: NodeId) -> Result<(), Refusal> {
        self.get_report(node).ok_or(Refusal::Silent)?.allows_faults.then_some(()).ok_or(Refusal::NotAllowed)
    }

    fn list_candidates(&self, spec: &ChaosSpec) -> Vec<Injection> {
        let targets = || self.nodes.iter().filter(|(id, node)| node.is_selected && self.check_consent(**id).is_ok());
        let mut candidates = Vec::new();
        for (id, node) in targets() {
            let mut add = |fault| candidates.push(Injection { node: *id, fault });
            for role in &node.roles {
                add(Fault::RestartRole { role: role.clone() });
                if let Role::Edge(source) = role {
                    add(Fault::DelayEdge { source: source.clone(), delay_ms: spec.delay_ms });
                }
            }
            for (peer, other) in targets() {
                if (&node.name, id) < (&other.name, peer) && !(node.is_restricted && other.is_restricted) {
                    add(Fault::DropLink { peer: *peer });
                }
            }
        }
        candidates.retain(|next| spec.kinds.is_empty() || spec.kinds.contains(&next.get_kind()));
        candidates
    }

    fn is_working(&self, Injection { node, fault }: &Injection) -> bool {
        let is_up = |id: &NodeId| self.nodes.get(id).is_some_and(|node| node.is_up);
        match fault {
            Fault::RestartRole { role } => self.is_serving(*node, role),
            Fault::DropLink { peer } => self.is_linked(*node, *peer) && is_up(node) && is_up(peer),
            Fault::DelayEdge { source, .. } => self.is_serving(*node, &Role::Edge(source.clone())),
        }
    }

    fn is_serving(&self, id: NodeId, role: &Role) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.roles.contains(role))
            && self.get_report(id).is_some_and(|report| report.serving.contains(role))
    }

    fn is_linked(&self, a: NodeId, b: NodeId) -> bool {
        [(a, b), (b, a)].iter().all(|(id, peer)| self.get_report(*id).is_some_and(|of| of.linked.contains(peer)))
    }

    fn get_report(&self, id: NodeId) -> Option<&ChaosReport> {
        self.nodes.get(&id)?.report.as_ref()
    }
}

/// Whether the budget has room for a fault, this long after the last one began.
pub fn is_fault_due(spec: &ChaosSpec, progress: &ChaosProgress, since_last_ms: Option<u64>) -> bool {
    progress.faults < spec.faults_max
        && progress.faults - progress.recovered < spec.concurrent_max
        && since_last_ms.is_none_or(|since| since >= spec.interval_ms)
}

/// The ending that the budget demands.
pub fn find_ending(spec: &ChaosSpec, progress: &ChaosProgress, elapsed_ms: u64) -> Option<ChaosEnding> {
    let ChaosProgress { errors, statements, .. } = progress;
    if *errors > spec.errors_max {
        let limit = spec.errors_max;
        return Some(abort_with(format!(
            "{errors} of {statements} statements failed, over the error limit of {limit}"
        )));
    }
    (elapsed_ms >= spec.duration_ms || progress.recovered >= spec.faults_max).then_some(ChaosEnding::Completed)
}

pub fn abort_with(message: impl Into<String>) -> ChaosEnding {
    ChaosEnding::Failed(MeshError::new(ErrorCode::ChaosAborted, message))
}
