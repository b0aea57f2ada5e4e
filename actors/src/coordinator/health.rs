//! Whether this coordinator can read each source: it pings every edge on the path that sub-queries take, and the edge
//! pings its source. It moves no edges: `roles::source_health` reports to the leader for that.
//!
//! An edge that reaches its database may still be cut off from a coordinator, or reject it. The edge shares one ping a
//! second among all callers.
//!
//! INVARIANT: an outcome counts only for the version of the source that it was requested for.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::StreamExt;
use greylag_protocol::{ErrorCode, NodeId, Result, SourceName, state::MemberStatus};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

use super::{
    catalog::CatalogHandle,
    circuits::Circuits,
    edges::{nearest, ping_edge},
};
use crate::{NodeCtx, task::TaskGuard};

/// Time between the starts of two pings of one edge.
const INTERVAL: Duration = Duration::from_secs(1);
/// Time limit for one ping.
const PING_MAX: Duration = Duration::from_secs(5);
/// How long a reader waits for the first pings of new edges, and how many of these it sends at once.
const FIRST_WAIT_MAX: Duration = Duration::from_secs(1);
const FIRST_PINGS_MAX: usize = 16;

/// One way to a source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    pub source: SourceName,
    pub version: u64,
    pub edge: NodeId,
}

pub struct SourceHealth {
    ctx: Arc<NodeCtx>,
    catalog: CatalogHandle,
    circuits: Arc<Circuits>,
    outcomes: Mutex<BTreeMap<Route, Result<()>>>,
    /// The sources that have lost an edge together with its route. They recover when a new route answers.
    bereft: Mutex<BTreeSet<SourceName>>,
}

impl SourceHealth {
    pub fn new(ctx: Arc<NodeCtx>, catalog: CatalogHandle, circuits: Arc<Circuits>) -> Arc<Self> {
        Arc::new(Self { ctx, catalog, circuits, outcomes: Mutex::default(), bereft: Mutex::default() })
    }

    /// Pings all live edges until it is dropped. Each has its own task, so that a silent one delays no other.
    pub async fn watch_edges(self: Arc<Self>) {
        let (mut states, mut tasks) = (self.ctx.mesh.watch(), BTreeMap::new());
        loop {
            let routes = self.list_routes();
            tasks.retain(|route, _| routes.contains(route));
            self.forget_other_routes(&routes);
            for route in routes {
                let watch = |route: &Route| self.clone().watch_route(route.clone());
                tasks.entry(route).or_insert_with_key(|route| TaskGuard::query(&self.ctx.environment, watch(route)));
            }
            if states.changed().await.is_err() {
                return;
            }
        }
    }

    /// The outcome of the last ping; `None` before the first.
    pub fn get_outcome(&self, route: &Route) -> Option<Result<()>> {
        self.outcomes.lock().get(route).cloned()
    }

    /// Pings edges that were not running yet, so that a source which has just answered a query is shown as ready.
    pub async fn ping_new_edges(&self) {
        let mut routes = self.list_routes();
        routes.retain(|route| self.get_outcome(route).is_none_or(|outcome| is_starting(&outcome)));
        let pings = futures::stream::iter(routes)
            .for_each_concurrent(FIRST_PINGS_MAX, |route| async move { self.ping_route(&route).await });
        // Slower ones stay pending.
        let _ = timeout(FIRST_WAIT_MAX, pings).await;
    }

    /// Drops the outcomes of routes that have ended, and remembers the sources whose edges were lost with them.
    fn forget_other_routes(&self, routes: &BTreeSet<Route>) {
        let state = self.ctx.mesh.state();
        let ended: Vec<_> = self.outcomes.lock().extract_if(.., |route, _| !routes.contains(route)).collect();
        let mut bereft = self.bereft.lock();
        for (route, outcome) in ended {
            if is_lost(&outcome) {
                bereft.insert(route.source);
            } else if state.member(route.edge).is_some_and(|member| member.status == MemberStatus::Down) {
                // The leader has noticed the loss before a ping could.
                self.note_event("source lost", &route.source, format!("at {}: {}", route.edge, ErrorCode::NoEdge));
                bereft.insert(route.source);
            }
        }
        bereft.retain(|source| state.sources.contains_key(source));
    }

    fn note_event(&self, event: &str, source: &SourceName, detail: String) {
        self.ctx.events.note(self.ctx.environment.clock.unix_ms(), event, source, detail);
    }

    fn list_routes(&self) -> BTreeSet<Route> {
        let mut routes = BTreeSet::new();
        for (name, source) in &self.ctx.mesh.state().sources {
            let route = |edge| Route { source: name.clone(), version: source.version, edge };
            routes.extend(nearest(&self.ctx, name).into_iter().map(route));
        }
        routes
    }

    async fn watch_route(self: Arc<Self>, route: Route) {
        loop {
            let next = Instant::now() + INTERVAL;
            self.ping_route(&route).await;
            sleep_until(next).await;
        }
    }

    async fn ping_route(&self, route: &Route) {
        let (source, edge) = (&route.source, route.edge);
        let outcome = ping_edge(&self.ctx, source, edge, PING_MAX).await;
        let before = self.outcomes.lock().insert(route.clone(), outcome.clone());
        let was_lost = before.as_ref().is_some_and(is_lost);
        let is_first_answer = outcome.is_ok() && !matches!(before, Some(Ok(())));
        let replaces_lost_route = is_first_answer && self.bereft.lock().remove(source);
        match &outcome {
            Ok(()) if was_lost || replaces_lost_route => {
                self.note_event("source recovered", source, format!("at {edge}"));
                self.circuits.answered(source, edge);
                self.catalog.retry_read(source);
            }
            Ok(()) => self.circuits.close_idle(source, edge, Instant::now()),
            Err(error) if !was_lost && !is_starting(&outcome) => {
                self.note_event("source lost", source, format!("at {edge}: {}", error.code));
            }
            Err(_) => {}
        }
    }
}

fn is_lost(outcome: &Result<()>) -> bool {
    outcome.is_err() && !is_starting(outcome)
}

/// Whether the node holds the edge role, but does not run it yet.
fn is_starting(outcome: &Result<()>) -> bool {
    outcome.as_ref().is_err_and(|error| matches!(error.code, ErrorCode::NoEdge | ErrorCode::ShuttingDown))
}
