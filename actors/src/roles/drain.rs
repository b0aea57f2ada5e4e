//! Tracks what runs on this node in each of its roles. While the node drains, reports the idle roles to the mesh, so
//! that the leader can take them away before the time limit. Only the leader reassigns roles. A node that is told to
//! stop waits here until nothing runs.
//!
//! INVARIANT: in a role that was reported as idle, nothing starts while another node that is not draining holds the
//! role.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use greylag_cluster::Mesh;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    state::{Command, ControlState, Role},
};
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};

/// Wait before a failed report is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The work in progress, by role. Cheap to clone; all clones share one state.
#[derive(Debug, Clone, Default)]
pub struct Work(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    roles: Mutex<Roles>,
    /// Notified when a role has become idle, or the last delivery has ended.
    ended: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct Roles {
    busy: BTreeMap<Role, u64>,
    idle_roles: BTreeSet<Role>,
    deliveries: u64,
    is_stopping: bool,
}

/// Marks a result as on its way to its reader until this is dropped. The work that made it may have ended already.
#[derive(Debug)]
pub(crate) struct Delivering(Work);

impl Drop for Delivering {
    fn drop(&mut self) {
        let shared = &self.0.0;
        let mut roles = shared.roles.lock();
        roles.deliveries -= 1;
        if roles.deliveries == 0 && roles.is_stopping {
            drop(roles);
            shared.ended.send_replace(());
        }
    }
}

/// Marks a role as busy until this is dropped.
#[derive(Debug)]
pub struct Busy {
    work: Work,
    role: Role,
}

impl Drop for Busy {
    fn drop(&mut self) {
        let mut roles = self.work.0.roles.lock();
        let Some(count) = roles.busy.get_mut(&self.role) else { return };
        *count -= 1;
        if *count == 0 {
            roles.busy.remove(&self.role);
            drop(roles);
            self.work.0.ended.send_replace(());
        }
    }
}

impl Work {
    /// Marks a role as busy. GL5005 if the role is idle and handed over.
    pub fn begin(&self, role: Role) -> Result<Busy> {
        let mut roles = self.0.roles.lock();
        if roles.idle_roles.contains(&role) {
            return Err(MeshError::new(
                ErrorCode::ShuttingDown,
                "the node is draining and other nodes have taken over its roles",
            ));
        }
        *roles.busy.entry(role.clone()).or_default() += 1;
        Ok(Busy { work: self.clone(), role })
    }

    /// Keeps a stopping node waiting for a result's reader.
    pub(crate) fn begin_delivery(&self) -> Delivering {
        self.0.roles.lock().deliveries += 1;
        Delivering(self.clone())
    }

    /// Whether the node has been told to stop, and only finishes what has begun.
    pub fn is_stopping(&self) -> bool {
        self.0.roles.lock().is_stopping
    }

    /// GL5005 if the node has been told to stop.
    pub(crate) fn check_not_stopping(&self) -> Result<()> {
        if self.is_stopping() { Err(MeshError::new(ErrorCode::ShuttingDown, "the node is stopping")) } else { Ok(()) }
    }

    /// Marks the node as stopping for good, and returns when no role is busy and no result is on its way.
    pub async fn finish(&self) {
        let mut ended = self.0.ended.subscribe();
        self.0.roles.lock().is_stopping = true;
        while !self.is_idle() && ended.changed().await.is_ok() {}
    }

    fn is_idle(&self) -> bool {
        let roles = self.0.roles.lock();
        roles.busy.is_empty() && roles.deliveries == 0
    }

    /// Marks the idle ones among these roles as closed for new work, reopens all others, and returns the closed ones.
    fn rest(&self, handed_over: BTreeSet<Role>) -> BTreeSet<Role> {
        let mut roles = self.0.roles.lock();
        let is_idle = |role: &Role| match role {
            // A planner works only for the coordinator on its node.
            Role::Planner => !roles.busy.contains_key(&Role::Coordinator) && handed_over.contains(&Role::Coordinator),
            Role::Coordinator | Role::Policy | Role::Edge(_) | Role::Worker => !roles.busy.contains_key(role),
        };
        let idle_roles: BTreeSet<Role> = handed_over.iter().filter(|role| is_idle(role)).cloned().collect();
        roles.idle_roles = idle_roles.clone();
        idle_roles
    }
}

/// Roles that a draining node has to give up and that other nodes already hold.
fn handed_over(state: &ControlState, node: NodeId) -> BTreeSet<Role> {
    if !state.draining.contains(&node) {
        return BTreeSet::new();
    }
    state.roles_of(node).into_iter().filter(|role| state.others_stay(node, role)).collect()
}

/// Runs until the mesh has closed.
pub(crate) async fn watch(mesh: Mesh, work: Work) -> Result<()> {
    let node = mesh.node();
    let mut states = mesh.watch();
    let mut ended = work.0.ended.subscribe();
    loop {
        let state = states.borrow_and_update().clone();
        ended.borrow_and_update();
        let idle_roles = work.rest(handed_over(&state, node));
        let known = state.idle_roles.get(&node).is_some_and(|known| *known == idle_roles)
            || (idle_roles.is_empty() && !state.idle_roles.contains_key(&node));
        if !known && let Err(error) = mesh.propose(Command::ReportIdleRoles { node, roles: idle_roles }).await {
            tracing::debug!(%error, "the idle roles of this node could not be reported");
        }
        let changed = async {
            tokio::select! {
                biased;
                changed = states.changed() => changed,
                // Otherwise nearly every statement would wake this task.
                changed = ended.changed(), if state.draining.contains(&node) => changed,
            }
        };
        let changed = match known {
            true => changed.await,
            // The report has failed or is not yet applied on this node.
            false => timeout(RETRY_PAUSE, changed).await.unwrap_or(Ok(())),
        };
        if changed.is_err() {
            return std::future::pending().await;
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use greylag_protocol::{
        SourceName,
        state::{Member, MemberStatus},
    };

    use super::*;

    fn edge() -> Role {
        Role::Edge(SourceName::new("a").unwrap())
    }

    fn set(roles: &[Role]) -> BTreeSet<Role> {
        roles.iter().cloned().collect()
    }

    #[test]
    fn a_role_rests_when_the_last_thing_in_it_has_ended_and_then_begins_nothing() {
        use Role::{Coordinator, Planner, Policy};
        let work = Work::default();
        let ended = work.0.ended.subscribe();
        let all = || set(&[Coordinator, Planner, Policy, edge()]);
        let (one, other) = (work.begin(edge()).unwrap(), work.begin(edge()).unwrap());
        let statement = work.begin(Coordinator).unwrap();
        assert_eq!(work.rest(all()), set(&[Policy]));
        drop(one);
        assert!(!ended.has_changed().unwrap());
        drop(other);
        assert!(ended.has_changed().unwrap());
        assert_eq!(work.rest(all()), set(&[Policy, edge()]));
        assert_eq!(work.begin(edge()).unwrap_err().code, ErrorCode::ShuttingDown);
        drop(statement);
        assert_eq!(work.rest(all()), all());
        // Roles that no other node holds any more, or that this node keeps, accept work again.
        assert_eq!(work.rest(set(&[Policy])), set(&[Policy]));
        drop((work.begin(edge()).unwrap(), work.begin(Coordinator).unwrap()));
    }

    #[tokio::test]
    async fn a_stopping_node_waits_for_its_roles_and_then_for_their_readers() {
        let work = Work::default();
        let subquery = work.begin(edge()).unwrap();
        let result = work.begin_delivery();
        work.check_not_stopping().unwrap();
        let mut finishing = std::pin::pin!(work.finish());
        assert!(futures::poll!(&mut finishing).is_pending());
        assert_eq!(work.check_not_stopping().unwrap_err().code, ErrorCode::ShuttingDown);
        drop(subquery);
        assert!(futures::poll!(&mut finishing).is_pending());
        drop(result);
        assert!(futures::poll!(&mut finishing).is_ready());
    }

    #[test]
    fn only_what_another_holds_who_is_up_and_stays_is_handed_over() {
        let mut state = ControlState::default();
        let member = |id: u64, status| Member {
            id: NodeId(id),
            uuid: greylag_protocol::NodeUuid(uuid::Uuid::from_u128(id.into())),
            name: String::new(),
            address: String::new(),
            gateway: None,
            labels: BTreeMap::new(),
            outbound_only: false,
            voter: true,
            status,
            status_since_unix_ms: 0,
            public_key: Vec::new(),
            allowed: None,
            certified_by: Vec::new(),
        };
        use MemberStatus::{Down, Draining, Up};
        for (id, status) in [(1, Draining), (2, Draining), (3, Down), (4, Up)] {
            state.members.insert(NodeId(id), member(id, status));
        }
        state.draining = [1, 2].map(NodeId).into();
        let mut held = |holders: &[u64]| {
            state.held.insert(edge(), holders.iter().copied().map(NodeId).collect());
            handed_over(&state, NodeId(1)).contains(&edge())
        };
        assert_eq!([held(&[1]), held(&[1, 2]), held(&[1, 3]), held(&[4])], [false; 4]);
        assert!(held(&[1, 2, 3, 4]));
        state.draining.remove(&NodeId(1));
        assert_eq!(handed_over(&state, NodeId(1)), set(&[]));
    }
}
