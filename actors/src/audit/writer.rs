//! Synchronous disk work: opening the chain, writing waiting records, removing old files.
//!
//! Each operation runs to completion even if its caller is dropped, so a cancelled caller loses nothing.

use std::sync::Arc;

use greylag_governance::audit::{
    AuditLog, AuditRecord, BATCH_RECORDS_MAX, HEADS_MAX, HeadsRecord, Opening, Retention, Rotation,
};
use greylag_protocol::{ErrorCode, MeshError, Result, duration::DAY_MS, state::AuditHead};

use super::{Audit, RECENT_RECORDS_MAX, Recorded};
use crate::metrics;

/// Result of one pass over the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wrote {
    Nothing,
    Some,
    Failed,
}

impl Audit {
    /// Runs blocking work on the node's threads for such work. `None` if it panicked or these threads have ended.
    pub(super) async fn on_disk<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let (audit, (done, outcome)) = (self.clone(), tokio::sync::oneshot::channel());
        let run = move || {
            let _ = done.send(work(&audit));
        };
        self.log.blocking().run(Box::new(run)).await;
        outcome.await.ok()
    }

    /// Opens the chain if it is not open. Admissions are rejected with the same error.
    pub(super) fn open_now(&self) -> Result<()> {
        let mut chain = self.chain.lock();
        if chain.is_some() {
            return Ok(());
        }
        let opened = self.open_log();
        match opened {
            Ok(log) => {
                self.reported.lock().opened(log.head());
                self.load_recent(&log);
                *chain = Some(log);
                if let Err(error) = self.take_up() {
                    tracing::error!(%error, "the file of running statements cannot be read");
                }
                Ok(())
            }
            Err(error) => {
                self.queue.lock().failed(&error);
                Err(error)
            }
        }
    }

    /// Lets `system.audit` show the statements and changes from before this start.
    fn load_recent(&self, log: &AuditLog) {
        match log.read_recent(RECENT_RECORDS_MAX) {
            Ok(mut records) => {
                records.retain(|(_, record)| record.facts().is_some() || matches!(record, AuditRecord::Change(_)));
                *self.recent.lock() = records
                    .into_iter()
                    .map(|(sequence, record)| Recorded { sequence, record: Arc::new(record) })
                    .collect();
            }
            Err(error) => tracing::warn!(%error, "the latest audit records cannot be read"),
        }
    }

    fn open_log(&self) -> Result<AuditLog> {
        let chain = self.log.chain();
        let storage = self.place.storage().map_err(|error| {
            let message = format!("the audit folder cannot be opened: {error}");
            MeshError::new(ErrorCode::AuditUnavailable, message)
        });
        let opening = Opening {
            chain,
            known: self.log.heads().get(&chain.node).copied(),
            rotation: Rotation { bytes_max: self.config.file_bytes_max, age_ms_max: self.config.file_age_ms_max },
            release: env!("CARGO_PKG_VERSION").into(),
            now_unix_ms: self.log.unix_ms(),
        };
        storage.and_then(|storage| AuditLog::open(storage, opening)).map_err(|error| error.at_node(chain.node))
    }

    /// Writes the waiting records, at most one batch.
    pub(super) fn write_now(&self) -> Wrote {
        if self.open_now().is_err() {
            return Wrote::Failed;
        }
        let mut chain = self.chain.lock();
        let Some(log) = chain.as_mut() else { return Wrote::Failed };
        let batch = self.queue.lock().first(BATCH_RECORDS_MAX);
        if batch.is_empty() {
            // The next record will show whether the disk has recovered.
            self.queue.lock().settle();
            drop(chain);
            self.note_now();
            return Wrote::Nothing;
        }
        let count = batch.len();
        match log.append(self.log.unix_ms(), batch) {
            Ok(head) => {
                self.queue.lock().written(count, |records| self.keep(records, head));
                drop(chain);
                self.note_now();
                Wrote::Some
            }
            Err(error) => {
                self.queue.lock().failed(&error.at_node(self.node()));
                Wrote::Failed
            }
        }
    }

    fn keep(&self, records: Vec<AuditRecord>, head: AuditHead) {
        let says_more = records.iter().any(|record| !matches!(record, AuditRecord::Heads(_)));
        self.reported.lock().wrote(head, says_more);
        let mut recent = self.recent.lock();
        // A new file begins with a record of its own, which is not in `records`, so the sequence is counted back from
        // the end.
        let first = head.sequence + 1 - records.len() as u64;
        for (sequence, record) in (first..).zip(records) {
            metrics::audit_written();
            if recent.len() >= RECENT_RECORDS_MAX {
                recent.pop_front();
            }
            recent.push_back(Recorded { sequence, record: Arc::new(record) });
        }
    }

    /// Removes files whose retention has expired. The heads of other chains that they hold are written again first.
    pub(super) fn retire_now(&self) -> Result<usize> {
        let config = &self.config;
        let retention = Retention {
            age_ms_max: config.keep_days.map(|days| u64::from(days) * DAY_MS),
            bytes_max: config.keep_bytes_max,
        };
        let (now, heads) = (self.log.unix_ms(), self.log.heads());
        let anchored = heads.get(&self.node()).map_or(0, |head| head.sequence);
        let mut chain = self.chain.lock();
        let Some(log) = chain.as_mut() else { return Ok(0) };
        // The last file is never removed, so an idle node has to begin another for its records to expire.
        let rotates = retention.age_ms_max.is_some() && log.is_rotation_due(now);
        if !rotates && !log.may_retire(now, anchored, retention) {
            return Ok(0);
        }
        let heads: Vec<AuditHead> = heads.into_values().collect();
        log.append(now, heads_records(now, &heads))?;
        let removed = log.retire(now, anchored, retention)?;
        self.reported.lock().wrote(log.head(), true);
        Ok(removed)
    }

    /// Writes a closing record. `None` if the chain was never open.
    pub(super) fn close_now(&self) -> Result<Option<AuditHead>> {
        let mut chain = self.chain.lock();
        let Some(log) = chain.as_mut() else { return Ok(None) };
        let head = log.close(self.log.unix_ms())?;
        self.reported.lock().wrote(head, true);
        *chain = None;
        Ok(Some(head))
    }
}

pub(super) fn heads_records(now_unix_ms: u64, heads: &[AuditHead]) -> Vec<AuditRecord> {
    let record = |heads: &[AuditHead]| {
        let heads = heads.iter().copied().map(Into::into).collect();
        AuditRecord::Heads(HeadsRecord { at_unix_ms: now_unix_ms, heads })
    };
    heads.chunks(HEADS_MAX).map(record).collect()
}
