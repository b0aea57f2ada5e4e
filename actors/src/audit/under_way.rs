//! Notes each statement in a file before any work is done for it. If the statement crashes the process, the next
//! process finds it in the file and adds it to the chain. In strict mode the note is durable by then; otherwise a
//! killed process loses nothing, but a power failure may lose the last moment.
//!
//! The notes are kept beside the chain, because a second record of each statement would double it.
//!
//! INVARIANT: every statement that is being parsed, planned or run is open in the file until it has ended.

use std::sync::Arc;

use greylag_config::AuditMode;
use greylag_governance::audit::{Began, Running};
use greylag_protocol::{ErrorCode, MeshError, QueryId, Result};
use tokio::sync::oneshot;

use super::{Audit, queue::Waiting};

/// Entries waiting to be written into the file. Bounded by the number of admitted statements.
#[derive(Default)]
pub(super) struct Notes {
    begin: Vec<(Began, oneshot::Sender<Result<()>>)>,
    ended: Vec<QueryId>,
}

/// A statement that is open in the file until this is dropped.
#[must_use = "the statement counts as ended when it is dropped"]
pub struct UnderWay(Option<(Arc<Audit>, QueryId)>);

impl Drop for UnderWay {
    fn drop(&mut self) {
        if let Some((audit, query)) = self.0.take() {
            audit.notes.lock().ended.push(query);
            // Written together with the statement's audit record, if there is one.
            audit.wake.notify_one();
        }
    }
}

impl Audit {
    /// Notes the start of a statement. In strict mode this fails with GL5006 or GL5008 if the note cannot be made
    /// durable. It blocks for as long as the disk takes.
    pub fn begins(self: &Arc<Self>, began: impl FnOnce() -> Began) -> Result<UnderWay> {
        match self.trouble() {
            _ if self.mode() == AuditMode::Off => return Ok(UnderWay(None)),
            Some(trouble) if self.mode() == AuditMode::Strict => return Err(trouble),
            // Statements that have to be run are not admitted in this state.
            Some(_) => return Ok(UnderWay(None)),
            None => {}
        }
        let (began, (done, mut written)) = (began(), oneshot::channel());
        let under_way = UnderWay(Some((self.clone(), began.facts.query)));
        self.notes.lock().begin.push((began, done));
        self.note_now();
        let lost = || Err(MeshError::new(ErrorCode::ShuttingDown, "the node is shutting down").at_node(self.node()));
        match written.try_recv().unwrap_or_else(|_| lost()) {
            Err(error) if self.mode() == AuditMode::Strict || error.code == ErrorCode::ShuttingDown => Err(error),
            // While the disk fails, the chain decides whether statements are admitted.
            _ => Ok(under_way),
        }
    }

    /// Writes all waiting entries to the file.
    pub(super) fn note_now(&self) {
        if self.running.lock().is_none()
            && let Err(error) = self.take_up()
        {
            tracing::warn!(%error, "the file of running statements cannot be opened");
        }
        let mut file = self.running.lock();
        // The previous holder of the lock may have written these entries too.
        let Notes { begin, ended } = std::mem::take(&mut *self.notes.lock());
        if begin.is_empty() && ended.is_empty() {
            return;
        }
        let (begin, reported): (Vec<_>, Vec<_>) = begin.into_iter().unzip();
        let written = match &mut *file {
            Some(running) => running.write(begin, &ended, self.mode() == AuditMode::Strict),
            None => {
                let message = "the file of running statements is not open";
                Err(MeshError::new(ErrorCode::AuditUnavailable, message))
            }
        };
        if let Err(error) = &written {
            tracing::warn!(%error, "the file of running statements could not be written");
        }
        let written = written.map_err(|error| error.at_node(self.node()));
        // The caller may no longer be waiting.
        reported.into_iter().for_each(|reported| drop(reported.send(written.clone())));
    }

    /// Opens the file and queues an audit record for each statement that was running when the last process died.
    pub(super) fn take_up(&self) -> Result<()> {
        let mut file = self.running.lock();
        if file.is_some() {
            return Ok(());
        }
        let storage = self.place.storage().map_err(|error| {
            MeshError::new(ErrorCode::AuditUnavailable, format!("the audit folder cannot be opened: {error}"))
        })?;
        let (running, left) = Running::open(storage)?;
        *file = Some(running);
        drop(file);
        for record in left {
            let Some(query) = record.facts().map(|facts| facts.query) else { continue };
            tracing::warn!(%query, "a statement was running when this node's last process ended");
            self.push(Waiting { record, done: None, _room: None });
            // The entry stays open until its audit record is written, which happens first.
            self.notes.lock().ended.push(query);
        }
        Ok(())
    }
}
