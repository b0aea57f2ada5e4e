//! Decides when to read the schema of each source, and from which edge. Pure: it receives the replicated state, replies
//! and the time, and returns what to read next. A schema that has never been read is recalled from other coordinators.
//!
//! INVARIANT: at most one read per source is in progress, and a reply counts only for the version it was requested for.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use greylag_protocol::{Backoff, Epoch, ErrorCode, MeshError, NodeId, Result, SourceName, schema::SourceSchema};

use crate::ports::planner::{Catalog, ParsedStatement, QueryEngine};

/// Waits after all edges of a source have failed.
const RETRY: Backoff = Backoff { min: Duration::from_millis(200), max: Duration::from_secs(10) };

/// A declared source from the replicated state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declared {
    pub name: SourceName,
    pub version: u64,
    /// Live edges, the nearest first.
    pub edges: Vec<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// All declared sources at an epoch.
    State(Epoch, Vec<Declared>),
    Fetched {
        source: SourceName,
        ticket: u64,
        result: Result<Arc<SourceSchema>>,
    },
    /// A statement needs a schema that could not be read so far: try again now.
    Refresh,
    /// Tables of the source have changed: read its schema again now, because a read in progress may return an older
    /// one.
    Renew(SourceName),
    Tick,
}

/// A request to read a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetch {
    pub source: SourceName,
    pub edge: NodeId,
    pub ticket: u64,
}

/// A request to ask other coordinators for a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Recall {
    pub source: SourceName,
    pub version: u64,
    /// How many earlier attempts have found none.
    pub failures: u32,
}

/// The last schema that another coordinator has read.
#[derive(Debug, Clone)]
pub(super) struct Recalled {
    pub schema: Arc<SourceSchema>,
    pub read_at: Epoch,
}

/// The catalog at one moment.
#[derive(Debug, Clone, Default)]
pub struct CatalogView {
    /// Epoch of the replicated state whose sources these are; `None` before any is known.
    pub epoch: Option<Epoch>,
    /// How often a statement has requested another read.
    pub refreshes: u64,
    pub catalog: Arc<Catalog>,
    /// The same catalog with the sources' composite types among their tables.
    pub catalog_with_types: Arc<Catalog>,
    /// Sources with neither a schema nor an error yet. They count as unavailable: any name may be one of their tables.
    pub pending: BTreeSet<SourceName>,
    /// The last error of each source whose last read failed, even if an older schema is still in use.
    pub failures: BTreeMap<SourceName, MeshError>,
    /// Sources whose schemas are being read or recalled.
    pub reading: BTreeSet<SourceName>,
    /// For each schema, the epoch at which its read began.
    pub read_at: BTreeMap<SourceName, Epoch>,
}

impl CatalogView {
    /// The catalog in which the names of this statement are resolved.
    pub fn choose_catalog(&self, statement: &dyn ParsedStatement) -> &Arc<Catalog> {
        if statement.names_row_type() { &self.catalog_with_types } else { &self.catalog }
    }

    /// Chooses the catalog for the text of a query. A text that cannot be parsed names no type.
    pub fn choose_catalog_for_text(&self, engine: &dyn QueryEngine, sql: &str) -> Arc<Catalog> {
        engine.parse(sql).map_or(&self.catalog, |statement| self.choose_catalog(&*statement)).clone()
    }

    /// Forgets the sources without a schema that do not concern a statement, so that it neither waits for them nor
    /// fails because of them.
    pub fn keep_unavailable(mut self: Arc<Self>, concerns: impl Fn(&SourceName) -> bool) -> Arc<Self> {
        if !self.catalog.unavailable.keys().all(&concerns) {
            let view = Arc::make_mut(&mut self);
            view.pending.retain(&concerns);
            for catalog in [&mut view.catalog, &mut view.catalog_with_types] {
                Arc::make_mut(catalog).unavailable.retain(|source, _| concerns(source));
            }
        }
        self
    }

    /// Assumes that a source has this schema, or cannot be read.
    pub fn assume(&mut self, source: &SourceName, schema: Result<SourceSchema>) {
        let with_types = schema.map(Arc::new);
        for (catalog, schema) in
            [(&mut self.catalog, with_types.clone().map(remove_types)), (&mut self.catalog_with_types, with_types)]
        {
            let catalog = Arc::make_mut(catalog);
            catalog.sources.remove(source);
            catalog.unavailable.remove(source);
            match schema {
                Ok(schema) => drop(catalog.sources.insert(source.clone(), schema)),
                Err(error) => drop(catalog.unavailable.insert(source.clone(), error)),
            }
        }
    }

    /// Whether the source is being read for the first time. A new source has no edge until one has been assigned, and
    /// that failure is no read.
    pub(super) fn is_first_read(&self, source: &SourceName) -> bool {
        let had_no_edge = self.catalog.unavailable.get(source).is_some_and(|error| error.code == ErrorCode::NoEdge);
        self.pending.contains(source) || (had_no_edge && self.reading.contains(source))
    }

    /// Whether the schema of every source is known.
    pub fn is_complete(&self) -> bool {
        self.pending.is_empty() && self.catalog.unavailable.is_empty()
    }
}

#[derive(Debug, Default)]
struct Entry {
    version: u64,
    edges: Vec<NodeId>,
    schema: Option<Arc<SourceSchema>>,
    schema_with_types: Option<Arc<SourceSchema>>,
    failure: Option<MeshError>,
    failures: u32,
    reading: Option<u64>,
    /// The epochs at which the latest read, and the read of `schema`, began.
    asked_at: Epoch,
    read_at: Epoch,
    /// Time of the next read; `None` until something changes.
    due_ms: Option<u64>,
    recall: RecallStage,
    recall_failures: u32,
}

/// How far the attempts to recall a schema are. It matters only while the source has a failure and no schema.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum RecallStage {
    #[default]
    Due,
    Asking,
    Paused {
        until_ms: u64,
    },
}

#[derive(Debug)]
pub struct CatalogCore {
    ttl_ms: u64,
    tickets: u64,
    epoch: Option<Epoch>,
    refreshes: u64,
    entries: BTreeMap<SourceName, Entry>,
}

impl CatalogCore {
    pub fn new(ttl_ms: u64) -> Self {
        Self { ttl_ms, tickets: 0, epoch: None, refreshes: 0, entries: BTreeMap::new() }
    }

    pub fn on(&mut self, now_ms: u64, event: Event) -> Vec<Fetch> {
        match event {
            Event::State(epoch, declared) => {
                self.epoch = Some(epoch);
                self.declare(now_ms, declared);
            }
            Event::Fetched { source, ticket, result } => self.fetched(now_ms, &source, ticket, result),
            Event::Refresh => {
                self.refreshes += 1;
                for entry in self.entries.values_mut().filter(|e| e.schema.is_none()) {
                    entry.due_ms = Some(now_ms);
                    if entry.recall != RecallStage::Asking {
                        entry.recall = RecallStage::Due;
                    }
                }
            }
            Event::Renew(source) => {
                self.refreshes += 1;
                if let Some(entry) = self.entries.get_mut(&source) {
                    (entry.reading, entry.due_ms) = (None, Some(now_ms));
                }
            }
            Event::Tick => {}
        }
        self.sweep(now_ms)
    }

    /// Time of the next read or recall of any source.
    pub fn due_ms(&self) -> Option<u64> {
        let reads = self.entries.values().filter(|e| e.reading.is_none()).filter_map(|e| e.due_ms);
        let recalls = self.entries.values().filter_map(|entry| match entry.recall {
            RecallStage::Paused { until_ms } if entry.needs_recall() => Some(until_ms),
            _ => None,
        });
        reads.chain(recalls).min()
    }

    /// Returns the schemas to ask other coordinators for now. Each needs its [`Self::end_recall`].
    pub(super) fn begin_recalls(&mut self, now_ms: u64) -> Vec<Recall> {
        let mut recalls = Vec::new();
        for (name, entry) in &mut self.entries {
            let is_due = match entry.recall {
                RecallStage::Due => true,
                RecallStage::Asking => false,
                RecallStage::Paused { until_ms } => until_ms <= now_ms,
            };
            if is_due && entry.needs_recall() {
                entry.recall = RecallStage::Asking;
                recalls.push(Recall { source: name.clone(), version: entry.version, failures: entry.recall_failures });
            }
        }
        recalls
    }

    /// Takes what the others knew, unless an edge has answered meanwhile. The source keeps its failure, and is read
    /// again as before.
    pub(super) fn end_recall(&mut self, now_ms: u64, recall: &Recall, recalled: Option<Recalled>) {
        let Some(entry) = self.entries.get_mut(&recall.source) else { return };
        if entry.version != recall.version || entry.schema.is_some() {
            return;
        }
        if let Some(Recalled { schema, read_at }) = recalled {
            entry.schema = Some(remove_types(schema.clone()));
            entry.schema_with_types = Some(schema);
            entry.read_at = read_at;
        } else {
            entry.recall_failures = entry.recall_failures.saturating_add(1);
            let pause = RETRY.delay(entry.recall_failures);
            entry.recall = RecallStage::Paused { until_ms: now_ms + pause.as_millis() as u64 };
        }
    }

    /// Whether the schema of the source's current version has been read.
    pub(super) fn has_schema(&self, source: &SourceName) -> bool {
        self.entries.get(source).is_some_and(|entry| entry.schema.is_some())
    }

    pub fn view(&self) -> CatalogView {
        let mut catalog = Catalog::default();
        let mut view = CatalogView { epoch: self.epoch, refreshes: self.refreshes, ..CatalogView::default() };
        for (name, entry) in &self.entries {
            if let Some(failure) = &entry.failure {
                view.failures.insert(name.clone(), failure.clone());
            }
            let is_recalling = entry.needs_recall() && entry.recall == RecallStage::Asking;
            if entry.reading.is_some() || is_recalling {
                view.reading.insert(name.clone());
            }
            match (&entry.schema, &entry.failure) {
                (Some(schema), _) => {
                    catalog.sources.insert(name.clone(), schema.clone());
                    view.read_at.insert(name.clone(), entry.read_at);
                }
                (None, Some(failure)) => {
                    catalog.unavailable.insert(name.clone(), failure.clone());
                }
                (None, None) => {
                    view.pending.insert(name.clone());
                    let reason = MeshError::source_unreachable("it has not listed its tables yet");
                    catalog.unavailable.insert(name.clone(), reason.of_source(name.clone()));
                }
            }
        }
        let with_types = self.entries.values().filter_map(|entry| entry.schema_with_types.clone());
        let sources = with_types.map(|schema| (schema.source.clone(), schema)).collect();
        view.catalog_with_types = Arc::new(Catalog { sources, ..catalog.clone() });
        view.catalog = Arc::new(catalog);
        view
    }

    fn declare(&mut self, now_ms: u64, declared: Vec<Declared>) {
        let names: BTreeSet<&SourceName> = declared.iter().map(|d| &d.name).collect();
        self.entries.retain(|name, _| names.contains(name));
        for source in declared {
            let entry = self.entries.entry(source.name).or_default();
            if entry.version != source.version {
                // A new version may be an entirely different source with the same name.
                *entry =
                    Entry { version: source.version, edges: source.edges, due_ms: Some(now_ms), ..Entry::default() };
            } else if entry.edges != source.edges {
                entry.edges = source.edges;
                entry.due_ms = Some(now_ms);
            }
        }
    }

    fn fetched(&mut self, now_ms: u64, source: &SourceName, ticket: u64, result: Result<Arc<SourceSchema>>) {
        let Some(entry) = self.entries.get_mut(source).filter(|e| e.reading == Some(ticket)) else { return };
        entry.reading = None;
        match result {
            Ok(schema) if schema.source == *source => {
                entry.schema = Some(remove_types(schema.clone()));
                entry.schema_with_types = Some(schema);
                entry.read_at = entry.asked_at;
                entry.failure = None;
                entry.failures = 0;
                entry.due_ms = Some(now_ms + self.ttl_ms);
            }
            Ok(schema) => {
                let message = format!("an edge of `{source}` returned the schema of `{}`", schema.source);
                entry.failed(now_ms, MeshError::internal(message));
            }
            Err(error) => entry.failed(now_ms, error.of_source(source.clone())),
        }
    }

    fn sweep(&mut self, now_ms: u64) -> Vec<Fetch> {
        let mut fetches = Vec::new();
        for (name, entry) in &mut self.entries {
            if entry.reading.is_some() || entry.due_ms.is_none_or(|due| due > now_ms) {
                continue;
            }
            let Some(edge) = entry.edges.get(entry.failures as usize % entry.edges.len().max(1)).copied() else {
                let message = format!("`{name}` has no live edge");
                entry.failure = Some(MeshError::new(ErrorCode::NoEdge, message).of_source(name.clone()));
                entry.due_ms = None;
                continue;
            };
            self.tickets += 1;
            entry.reading = Some(self.tickets);
            entry.asked_at = self.epoch.unwrap_or_default();
            fetches.push(Fetch { source: name.clone(), edge, ticket: self.tickets });
        }
        fetches
    }
}

fn remove_types(mut schema: Arc<SourceSchema>) -> Arc<SourceSchema> {
    if schema.tables.iter().any(|table| table.columns.is_composite_type()) {
        Arc::make_mut(&mut schema).tables.retain(|table| !table.columns.is_composite_type());
    }
    schema
}

impl Entry {
    fn needs_recall(&self) -> bool {
        self.schema.is_none() && self.failure.is_some()
    }

    /// The next edge is tried immediately. After each round of all edges there is a wait.
    fn failed(&mut self, now_ms: u64, error: MeshError) {
        self.failure = Some(error);
        self.failures = self.failures.saturating_add(1);
        let edges = self.edges.len().max(1) as u32;
        let (rounds, over) = (self.failures / edges, self.failures % edges);
        let pause = if over > 0 { Duration::ZERO } else { RETRY.delay(rounds) };
        self.due_ms = Some(now_ms + pause.as_millis() as u64);
    }
}
