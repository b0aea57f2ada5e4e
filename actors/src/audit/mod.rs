//! A node's audit chain at run time: a queue of records, the task that writes them, and the heads of all nodes' chains
//! in the replicated log.
//!
//! Owns: the files of the chain, the records that wait to be written, and the list of running statements beside them.
//! Calls: the disk, through [`AuditPlace`]; the replicated log, to commit heads.
//! Called by: the coordinator of its node, for each statement and each administrator call.
//! Lost on restart: nothing if only the task restarts. With the process, records that still waited.
//! Recovered on restart: the chain, from its files, with a record of each statement that was running.
//!
//! The caller decides what a record contains; `governance::audit` defines what a chain proves. Every statement is
//! admitted first, which reserves room for its record: a statement that has begun can be recorded even while the disk
//! fails. During that time no new statements are admitted.
//!
//! The head of this node's chain is committed every `heads_ms` if anything but heads was written. The heads of other
//! nodes are written into the chain whenever they have changed. Idle nodes therefore stop writing.
//!
//! INVARIANT: nothing is admitted that could not be recorded, and no record is skipped: it is written, or the caller
//! that requested durability gets an error. (audit_test.rs)

mod copy;
mod drive;
mod heads;
mod port;
mod queue;
mod rows;
mod subject;
mod under_way;
mod writer;

use std::{collections::VecDeque, sync::Arc};

use greylag_config::{Audit as AuditConfig, AuditMode};
use greylag_governance::audit::{AuditLog, AuditRecord, Running};
use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, state::AuditHead};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::{
    limits::bounds::{Bound, Taken},
    metrics,
};

pub(crate) use self::{copy::PIECE_BYTES_MAX, drive::drive, port::HeadLog, port::MeshHeads, rows::describe_record};
use self::{
    heads::Told,
    queue::{Queue, Waiting},
};

pub(crate) use self::subject::AuditSubject;
pub use self::{
    port::{AuditPlace, FolderPlace, MemoryPlace},
    queue::WAITING_RECORDS_MAX,
    under_way::UnderWay,
};

/// Written records kept in memory for `system.audit`.
pub const RECENT_RECORDS_MAX: usize = 500;

/// Configuration and location of a node's chain.
#[derive(Clone)]
pub struct AuditParts {
    pub config: AuditConfig,
    pub place: Arc<dyn AuditPlace>,
}

impl AuditParts {
    /// With the default configuration, in a folder that outlives the node.
    pub fn in_memory(place: MemoryPlace) -> Self {
        Self { config: AuditConfig::default(), place: Arc::new(place) }
    }

    /// Records nothing.
    pub fn off() -> Self {
        let config = AuditConfig { mode: AuditMode::Off, ..AuditConfig::default() };
        Self { config, place: Arc::new(MemoryPlace::default()) }
    }
}

/// A durable record of this node's chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recorded {
    pub sequence: u64,
    pub record: Arc<AuditRecord>,
}

/// One per node.
pub struct Audit {
    config: AuditConfig,
    place: Arc<dyn AuditPlace>,
    log: Arc<dyn HeadLog>,
    /// `None` until the chain is open. Locked during writes, so never lock it in async code.
    chain: Mutex<Option<AuditLog>>,
    /// The file of running statements. The same holds for its lock, which is taken after `chain`.
    running: Mutex<Option<Running>>,
    notes: Mutex<under_way::Notes>,
    queue: Mutex<Queue>,
    recent: Mutex<VecDeque<Recorded>>,
    reported: Mutex<Told>,
    waiting: Arc<Bound>,
    /// Notified when something waits to be written.
    wake: Notify,
}

/// Reserved room for the record of one statement or administrator call. It must be used, whatever the outcome.
#[must_use = "an admitted statement or call must be recorded"]
pub struct Admission {
    /// `None` if auditing is off or the admission was used.
    kept: Option<(Arc<Audit>, Taken)>,
}

impl Audit {
    pub(crate) fn new(parts: &AuditParts, log: Arc<dyn HeadLog>, waiting: Arc<Bound>) -> Self {
        Self {
            config: parts.config.clone(),
            place: parts.place.clone(),
            log,
            chain: Mutex::default(),
            running: Mutex::default(),
            notes: Mutex::default(),
            queue: Mutex::default(),
            recent: Mutex::default(),
            reported: Mutex::default(),
            waiting,
            wake: Notify::new(),
        }
    }

    pub fn mode(&self) -> AuditMode {
        self.config.mode
    }

    /// Must be called before any other work on a statement or call. Fails with GL5006 or GL5008 while the log cannot be
    /// written or too many records wait, and with GL5005 once the node stops.
    pub fn admit(self: &Arc<Self>) -> Result<Admission> {
        if self.mode() == AuditMode::Off {
            return Ok(Admission { kept: None });
        }
        let room = self.reserve().inspect_err(|_| metrics::audit_refused())?;
        Ok(Admission { kept: Some((self.clone(), room)) })
    }

    /// Admits and records in one step, for events that need a single record.
    pub fn record(self: &Arc<Self>, record: AuditRecord) -> Result<()> {
        self.admit()?.record(record);
        Ok(())
    }

    /// Like [`Self::record`], but waits until the record is durable. After an error the record is dropped.
    pub async fn record_durably(self: &Arc<Self>, record: AuditRecord) -> Result<()> {
        let Some((_, room)) = self.admit()?.kept.take() else { return Ok(()) };
        self.durably(record, Some(room)).await
    }

    /// Records written since the node started, oldest first; at most [`RECENT_RECORDS_MAX`].
    pub fn recent(&self) -> Vec<Recorded> {
        self.recent.lock().iter().cloned().collect()
    }

    /// The last durable record. `None` while the chain is not open.
    pub fn head(&self) -> Option<AuditHead> {
        self.reported.lock().head
    }

    /// The error with which admissions are currently rejected.
    pub fn trouble(&self) -> Option<MeshError> {
        self.queue.lock().trouble().cloned()
    }

    fn node(&self) -> NodeId {
        self.log.chain().node
    }

    /// Why [`Self::admit`] refuses statements at the moment.
    pub fn obstacle(&self) -> Option<MeshError> {
        let is_on = self.mode() != AuditMode::Off;
        is_on.then(|| self.queue.lock().trouble().cloned())?
    }

    fn reserve(&self) -> Result<Taken> {
        let queue = self.queue.lock();
        if queue.is_closed() {
            return Err(MeshError::new(ErrorCode::ShuttingDown, "the audit log is closed").at_node(self.node()));
        }
        if let Some(trouble) = queue.trouble() {
            self.waiting.refuse();
            return Err(trouble.clone());
        }
        self.waiting.try_taken().ok_or_else(|| {
            let message = format!("{} audit records are already waiting to be written", self.waiting.max());
            MeshError::new(ErrorCode::AuditUnavailable, message).at_node(self.node())
        })
    }

    fn push(&self, waiting: Waiting) {
        match self.queue.lock().push(waiting) {
            None => self.wake.notify_one(),
            // Dropping the sender reports this to a waiting caller.
            Some(Waiting { record, .. }) => {
                tracing::error!(kind = record.kind(), "an audit record arrived after the log was closed and is lost");
            }
        }
    }

    async fn durably(&self, record: AuditRecord, room: Option<Taken>) -> Result<()> {
        let (done, written) = oneshot::channel();
        self.push(Waiting { record, done: Some(done), _room: room });
        written.await.unwrap_or_else(|_| {
            Err(MeshError::new(ErrorCode::ShuttingDown, "the node stopped before the record was written")
                .at_node(self.node()))
        })
    }
}

impl std::fmt::Debug for Audit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Audit").field("mode", &self.config.mode).field("head", &self.head()).finish_non_exhaustive()
    }
}

impl Admission {
    /// Queues the record. It is written as soon as the disk allows.
    pub fn record(mut self, record: AuditRecord) {
        if let Some((audit, room)) = self.kept.take() {
            audit.push(Waiting { record, done: None, _room: Some(room) });
        }
    }

    /// Writes an additional record, besides the one that room was reserved for, and waits until it is durable: used
    /// before the first row is sent. After an error the record is dropped.
    pub async fn record_durably(&self, record: AuditRecord) -> Result<()> {
        match &self.kept {
            Some((audit, _)) => audit.durably(record, None).await,
            None => Ok(()),
        }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        if self.kept.is_some() {
            tracing::error!("an admitted statement or call ended without an audit record");
        }
    }
}

#[cfg(test)]
mod audit_test;
