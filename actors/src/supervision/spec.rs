//! Configuration of a supervisor: its children, how each is started and when it is restarted, and the restart budget.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use greylag_cluster::Environment;
use greylag_protocol::Backoff;
use ractor::{Actor, ActorCell, ActorProcessingErr};

/// When a child is restarted after it has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restart {
    /// Always.
    Permanent,
    /// After a failure (a panic, an error or a kill), but not after a stop.
    Transient,
    /// Never. The child is removed when it ends.
    Temporary,
}

/// Which children are restarted when one has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strategy {
    /// Only the failed child.
    OneForOne,
    /// The failed child and all children added after it.
    RestForOne,
}

/// How many restarts a supervisor allows, and how long it waits before each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Budget {
    /// Most restarts within `window` before the supervisor itself fails; `None` for no limit.
    pub restarts_max: Option<u32>,
    pub window: Duration,
    /// Wait before a restart, shortened by up to half at random.
    pub backoff: Backoff,
}

/// Starts a child linked to the given supervisor, and returns its cell once it runs.
pub type Start = Arc<dyn Fn(ActorCell) -> BoxFuture<'static, Result<ActorCell, ActorProcessingErr>> + Send + Sync>;

/// One child of a supervisor.
#[derive(Clone)]
pub struct ChildSpec {
    /// Name within the node, such as `edge/orders`. Unique among the supervisor's children.
    pub name: String,
    pub restart: Restart,
    pub start: Start,
    /// Time to end after a stop request; then the child is killed.
    pub shutdown: Duration,
}

/// Default of [`ChildSpec::shutdown`].
pub const SHUTDOWN_DEFAULT: Duration = Duration::from_secs(5);

impl ChildSpec {
    /// A permanent child: `make` returns the actor and its arguments for each start. `ractor_name` is the actor's full
    /// name (`ActorHome::name`).
    pub fn of<A, F>(name: impl Into<String>, ractor_name: String, make: F) -> Self
    where
        A: Actor,
        F: Fn() -> (A, A::Arguments) + Send + Sync + 'static,
    {
        let make = Arc::new(make);
        let start: Start = Arc::new(move |supervisor| {
            let (make, ractor_name) = (make.clone(), ractor_name.clone());
            Box::pin(async move {
                let (actor, arguments) = make();
                let (child, _) = Actor::spawn_linked(Some(ractor_name), actor, arguments, supervisor).await?;
                Ok(child.get_cell())
            })
        });
        Self { name: name.into(), restart: Restart::Permanent, start, shutdown: SHUTDOWN_DEFAULT }
    }

    /// Has the child run on the threads that statements share, so that their calls to it wake no other thread.
    pub fn beside_statements(self, environment: &Environment) -> Self {
        let queries = environment.queries.clone();
        let start = self.start;
        Self { start: Arc::new(move |supervisor| Box::pin(queries.enter(start(supervisor)))), ..self }
    }

    pub fn restart(mut self, restart: Restart) -> Self {
        self.restart = restart;
        self
    }

    pub fn shutdown(mut self, shutdown: Duration) -> Self {
        self.shutdown = shutdown;
        self
    }
}

impl std::fmt::Debug for ChildSpec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChildSpec")
            .field("name", &self.name)
            .field("restart", &self.restart)
            .field("shutdown", &self.shutdown)
            .finish_non_exhaustive()
    }
}

impl Budget {
    /// Fails after more than this many restarts within this time.
    pub const fn within(restarts_max: u32, window: Duration) -> Self {
        Self { restarts_max: Some(restarts_max), window, ..Self::endless() }
    }

    /// Restarts without limit, with increasing waits.
    pub const fn endless() -> Self {
        Self {
            restarts_max: None,
            window: Duration::from_secs(60),
            backoff: Backoff { min: Duration::from_millis(50), max: Duration::from_secs(10) },
        }
    }

    pub const fn backoff(mut self, min: Duration, max: Duration) -> Self {
        self.backoff = Backoff { min, max };
        self
    }
}
