//! Starts and stops role actors so that they match the roles assigned to this node in the replicated state, and
//! restarts an edge when its source's declaration has changed. The leader assigns roles (`cluster::placement`), and the
//! supervisor restarts actors that fail.

use std::{collections::BTreeMap, sync::Arc};

use greylag_cluster::Mesh;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    state::{ControlState, Role},
};
use parking_lot::Mutex;

use crate::supervision::{ActorHome, ChildSpec, SupervisorRef};

/// Name of the supervisor of roles.
pub(crate) const ROLES: &str = "roles";

/// Creates the child specification of each role.
pub(crate) type RoleSpecs = Arc<dyn Fn(&Role) -> ChildSpec + Send + Sync>;

/// The roles a node should run, each with the version of the source declaration (0 for other roles).
type Wanted = BTreeMap<Role, u64>;

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Stop(Role),
    Start(Role, u64),
}

/// Roles assigned to a node. An edge whose source was dropped is not started: the leader will take the role away.
fn desired(state: &ControlState, node: NodeId) -> Wanted {
    let version = |role: &Role| match role {
        Role::Edge(source) => state.sources.get(source).map(|source| source.version),
        Role::Coordinator | Role::Planner | Role::Policy | Role::Worker => Some(0),
    };
    state.roles_of(node).into_iter().filter_map(|role| version(&role).map(|version| (role, version))).collect()
}

/// Stops come before starts, because an edge may hold resources that its successor needs.
fn steps(desired: &Wanted, running: &Wanted) -> Vec<Step> {
    let stale = |(role, version): &(&Role, &u64)| desired.get(*role) != Some(*version);
    let fresh = |(role, version): &(&Role, &u64)| running.get(*role) != Some(*version);
    let stops = running.iter().filter(stale).map(|(role, _)| Step::Stop(role.clone()));
    let starts = desired.iter().filter(fresh).map(|(role, version)| Step::Start(role.clone(), *version));
    stops.chain(starts).collect()
}

/// The role actors outlive this task, so `started` is shared between its restarts.
#[derive(Clone)]
pub(crate) struct Reconciler {
    mesh: Mesh,
    home: ActorHome,
    specs: RoleSpecs,
    started: Arc<Mutex<Wanted>>,
}

impl Reconciler {
    pub(crate) fn new(mesh: Mesh, home: ActorHome, specs: RoleSpecs) -> Self {
        Self { mesh, home, specs, started: Arc::default() }
    }

    /// Runs until the mesh has closed. Fails if the supervisor of roles is not running; both are then restarted in
    /// order.
    pub(crate) async fn run(self) -> Result<()> {
        let mut state = self.mesh.watch();
        loop {
            let desired = desired(&state.borrow_and_update(), self.home.node);
            self.reconcile(&desired).await?;
            if state.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    async fn reconcile(&self, desired: &Wanted) -> Result<()> {
        let gone = || MeshError::new(ErrorCode::ShuttingDown, "the supervisor of roles is not running");
        let roles = SupervisorRef::find(&self.home, ROLES).ok_or_else(gone)?;
        // A restarted supervisor of roles has lost the children of its predecessor.
        let children = roles.children().await?;
        self.started.lock().retain(|role, _| children.contains(&role.to_string()));
        let running = self.started.lock().clone();
        for step in steps(desired, &running) {
            match step {
                Step::Stop(role) => {
                    tracing::info!(node = %self.home.node, %role, "role stops");
                    roles.stop_child(&role.to_string()).await?;
                    self.started.lock().remove(&role);
                }
                Step::Start(role, version) => {
                    tracing::info!(node = %self.home.node, %role, version, "role starts");
                    let mut spec = (self.specs)(&role);
                    spec.name = role.to_string();
                    roles.add_child(spec).await?;
                    self.started.lock().insert(role, version);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use greylag_protocol::{
        SourceName,
        state::{Source, SourceSpec},
    };

    use super::*;

    fn edge(name: &str) -> Role {
        Role::Edge(SourceName::new(name).unwrap())
    }

    fn set(roles: &[(Role, u64)]) -> Wanted {
        roles.iter().cloned().collect()
    }

    #[test]
    fn what_runs_becomes_what_is_wanted() {
        use Role::{Coordinator, Policy};
        use Step::{Start, Stop};
        let cases = [
            (set(&[]), set(&[]), vec![]),
            (set(&[(Policy, 0)]), set(&[]), vec![Start(Policy, 0)]),
            (set(&[]), set(&[(Policy, 0)]), vec![Stop(Policy)]),
            (set(&[(Policy, 0)]), set(&[(Policy, 0)]), vec![]),
            (set(&[(edge("a"), 2)]), set(&[(edge("a"), 1)]), vec![Stop(edge("a")), Start(edge("a"), 2)]),
            (
                set(&[(Coordinator, 0), (edge("a"), 1), (edge("b"), 3)]),
                set(&[(Policy, 0), (edge("a"), 1), (edge("b"), 2)]),
                vec![Stop(Policy), Stop(edge("b")), Start(Coordinator, 0), Start(edge("b"), 3)],
            ),
        ];
        for (desired, running, expected) in cases {
            assert_eq!(steps(&desired, &running), expected, "{desired:?} from {running:?}");
        }
    }

    #[test]
    fn a_node_wants_what_it_holds_and_no_edge_without_its_source() {
        let mut state = ControlState::default();
        for (role, nodes) in [
            (Role::Coordinator, vec![1, 2]),
            (Role::Policy, vec![2]),
            (edge("here"), vec![1]),
            (edge("dropped"), vec![1]),
        ] {
            state.held.insert(role, nodes.into_iter().map(NodeId).collect());
        }
        let spec = SourceSpec {
            name: SourceName::new("here").unwrap(),
            kind: "files".into(),
            options: BTreeMap::new(),
            labels: BTreeMap::new(),
            replicas: 1,
        };
        state.sources.insert(spec.name.clone(), Source { spec, version: 4 });
        assert_eq!(desired(&state, NodeId(1)), set(&[(Role::Coordinator, 0), (edge("here"), 4)]));
        assert_eq!(desired(&state, NodeId(3)), set(&[]));
    }
}
