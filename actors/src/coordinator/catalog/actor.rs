//! The catalog actor: passes the replicated state, the time and the edges' replies to [`CatalogCore`], and publishes
//! the resulting catalog.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_protocol::{Result, SourceName, schema::SourceSchema, state::ControlState};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use ractor_cluster::RactorMessage;
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep_until, timeout},
};

use super::{
    core::{CatalogCore, CatalogView, Declared, Event, Fetch, Recall, Recalled},
    recall::recall_schema,
};
use crate::{
    NodeCtx,
    coordinator::edges::{await_link, get_schema, local_edge, nearest},
    supervision::tree::{ActorState, TreeEntry},
    task::{TaskGuard, caught},
};

/// Longest time for reading one schema: enough for many thousand tables over a slow link.
const READ_MAX: Duration = Duration::from_secs(20);

/// The same for folders and lakes, whose edge looks into each file once.
const FILES_READ_MAX: Duration = Duration::from_secs(1_800);

/// This node starts an edge on the same change of state that the catalog learns of it by. Waiting saves a retry.
const EDGE_START_MAX: Duration = Duration::from_millis(200);

/// Whether the tables of a source are folders and lakes.
pub(super) fn has_files(state: &ControlState, source: &SourceName) -> bool {
    state.sources.get(source).is_some_and(|source| ["files", "delta", "iceberg"].contains(&source.spec.kind.as_str()))
}

pub(super) struct CatalogActor;

#[derive(RactorMessage)]
pub(super) enum CatalogMessage {
    StateChanged,
    Fetched {
        source: SourceName,
        ticket: u64,
        result: Result<Arc<SourceSchema>>,
    },
    Recalled(Recall, Option<Recalled>),
    Refresh,
    /// The sender is dropped once the published catalog shows that the source is being read.
    Renew(SourceName, Option<oneshot::Sender<()>>),
    Tick,
}

pub(super) struct State {
    ctx: Arc<NodeCtx>,
    core: CatalogCore,
    /// The state that events were last noted for.
    seen: Arc<ControlState>,
    publish: watch::Sender<Arc<CatalogView>>,
    started: Instant,
    reading: BTreeMap<SourceName, TaskGuard>,
    recalling: BTreeMap<SourceName, TaskGuard>,
    timer: Option<TaskGuard>,
    _watching: TaskGuard,
    _row: TreeEntry,
}

impl Actor for CatalogActor {
    type Msg = CatalogMessage;
    type State = State;
    type Arguments = (Arc<NodeCtx>, watch::Sender<Arc<CatalogView>>);

    async fn pre_start(
        &self,
        myself: ActorRef<CatalogMessage>,
        (ctx, publish): Self::Arguments,
    ) -> Result<State, ActorProcessingErr> {
        let mut states = ctx.mesh.watch();
        let watching = TaskGuard::control(async move {
            while myself.cast(CatalogMessage::StateChanged).is_ok() && states.changed().await.is_ok() {}
        });
        let row = ctx.tree().register("coordinator/catalog", "coordinator");
        row.set(ActorState::Running);
        Ok(State {
            core: CatalogCore::new(ctx.timing.schema_ttl_ms),
            seen: ctx.mesh.state(),
            ctx,
            publish,
            started: Instant::now(),
            reading: BTreeMap::new(),
            recalling: BTreeMap::new(),
            timer: None,
            _watching: watching,
            _row: row,
        })
    }

    async fn handle(
        &self,
        myself: ActorRef<CatalogMessage>,
        message: CatalogMessage,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
        let mut waiting = None;
        let events = match message {
            CatalogMessage::StateChanged => vec![state.declared()],
            CatalogMessage::Fetched { source, ticket, result } => vec![Event::Fetched { source, ticket, result }],
            CatalogMessage::Recalled(recall, recalled) => {
                state.core.end_recall(state.now_ms(), &recall, recalled);
                Vec::new()
            }
            // The state may have changed although the notification has not arrived yet.
            CatalogMessage::Refresh => vec![state.declared(), Event::Refresh],
            CatalogMessage::Renew(source, sender) => {
                waiting = sender;
                vec![Event::Renew(source)]
            }
            CatalogMessage::Tick => vec![Event::Tick],
        };
        for event in events {
            for fetch in state.core.on(state.now_ms(), event) {
                state.read(&myself, fetch);
            }
        }
        for recall in state.core.begin_recalls(state.now_ms()) {
            state.recall(&myself, recall);
        }
        state.wake_when_due(&myself);
        state.publish.send_replace(Arc::new(state.core.view()));
        drop(waiting);
        Ok(())
    }
}

impl State {
    fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    fn declared(&mut self) -> Event {
        let state = self.ctx.mesh.state();
        let before = std::mem::replace(&mut self.seen, state.clone());
        self.ctx.events.compare(&before, &state, self.ctx.environment.clock.unix_ms());
        let of = |(name, source): (&SourceName, &greylag_protocol::state::Source)| Declared {
            name: name.clone(),
            version: source.version,
            edges: nearest(&self.ctx, name),
        };
        Event::State(state.epoch, state.sources.iter().map(of).collect())
    }

    fn read(&mut self, myself: &ActorRef<CatalogMessage>, fetch: Fetch) {
        let (ctx, me) = (self.ctx.clone(), myself.clone());
        let Fetch { source, edge, ticket } = fetch;
        let name = source.clone();
        let is_first_read = !self.core.has_schema(&source);
        let reading = TaskGuard::query(&self.ctx.environment, async move {
            let within = if has_files(&ctx.mesh.state(), &source) { FILES_READ_MAX } else { READ_MAX };
            if edge == ctx.node {
                let mut roles = ctx.directory.watch();
                let started = async { while local_edge(&ctx, &source).is_err() && roles.changed().await.is_ok() {} };
                let _ = timeout(EDGE_START_MAX, started).await;
            } else if is_first_read {
                await_link(&ctx, &source).await;
            }
            let call = get_schema(&ctx, &source, edge, within);
            let result = caught("reading a schema", call).await.map(Arc::new);
            if let Err(error) = &result {
                tracing::debug!(%source, %edge, code = %error.code, "a schema could not be read");
            }
            // The catalog may have stopped meanwhile.
            let _ = me.cast(CatalogMessage::Fetched { source, ticket, result });
        });
        self.reading.insert(name, reading);
    }

    fn recall(&mut self, myself: &ActorRef<CatalogMessage>, recall: Recall) {
        let ctx = self.ctx.clone();
        let me = myself.clone();
        let source = recall.source.clone();
        let recalling = TaskGuard::query(&self.ctx.environment, async move {
            let asking = async { Ok(recall_schema(&ctx, &recall, READ_MAX).await) };
            let recalled = caught("recalling a schema", asking).await.unwrap_or(None);
            // The catalog may have stopped meanwhile.
            let _ = me.cast(CatalogMessage::Recalled(recall, recalled));
        });
        self.recalling.insert(source, recalling);
    }

    fn wake_when_due(&mut self, myself: &ActorRef<CatalogMessage>) {
        self.timer = self.core.due_ms().map(|due| {
            let (at, me) = (self.started + Duration::from_millis(due), myself.clone());
            TaskGuard::control(async move {
                sleep_until(at).await;
                let _ = me.cast(CatalogMessage::Tick);
            })
        });
    }
}
