//! Reads one result, from one gateway after another. [`Search`] chooses them.

use std::{sync::Arc, time::Instant};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use arrow_flight::{
    Ticket,
    decode::{DecodedPayload, FlightDataDecoder},
};
use futures::StreamExt;
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result,
    partial::{get_label, set_label},
};
use tonic::metadata::AsciiMetadataValue;

use super::{FAILOVER_MAX, PAUSE, Search, Shared};
use crate::client::{Client, Redeemed, flight_error, no_schema};

/// Longest resume point, bytes: it goes back in a header.
const RESUME_BYTES_MAX: usize = 1 << 10;

/// A result that is being read.
pub(super) struct Reading {
    pub(super) shared: Arc<Shared>,
    ticket: Ticket,
    /// The session's options when the statement began: it continues with the same.
    cookie: Option<AsciiMetadataValue>,
    /// Known once the first message has arrived.
    schema: Option<SchemaRef>,
    messages: Option<FlightDataDecoder>,
    /// Whether the gateway sends resume points. If not, rows are returned as they arrive and a lost connection ends the
    /// result.
    reported: bool,
    /// Covers the rows that have been returned or are ready. It is not parsed: its form is up to the gateways.
    has: Option<AsciiMetadataValue>,
    /// Parts of a batch that is not complete yet.
    parts: Vec<RecordBatch>,
    ready: std::collections::VecDeque<RecordBatch>,
    has_begun: bool,
    ended: bool,
    /// Servers lost with this statement.
    lost: u32,
    /// Since when, and how often, gateways have begun the statement and ended it without a further row.
    stalled: Option<(Instant, usize)>,
}

impl Reading {
    pub(super) fn new(shared: Arc<Shared>, ticket: Ticket, schema: Option<SchemaRef>) -> Self {
        Self {
            cookie: shared.cookies.held(),
            shared,
            ticket,
            schema,
            messages: None,
            reported: false,
            has: None,
            parts: Vec::new(),
            ready: Default::default(),
            has_begun: false,
            ended: false,
            lost: 0,
            stalled: None,
        }
    }

    /// Redeems the ticket at the first gateway that can continue. Returns its query, and a model's correction.
    pub(super) async fn open(&mut self, mut search: Search) -> Result<(Option<QueryId>, Option<String>)> {
        let (ticket, has, cookie) = (&self.ticket, &self.has, &self.cookie);
        let redeem = |client: Client| async move { client.redeem(ticket, has.clone(), cookie.clone()).await };
        let Redeemed { query, gateways, messages, correction, label } = search.ask(&self.shared, redeem).await?;
        if !std::mem::replace(&mut self.has_begun, true) {
            self.schema = self.schema.take().map(|schema| set_label(schema, label.as_deref()));
        } else if self.schema.as_ref().is_some_and(|schema| get_label(schema) != label.as_deref()) {
            return Err(MeshError::new(ErrorCode::ReplayDiffers, "other sources were missing when it was retried"));
        }
        if self.shared.options.resumable {
            self.shared.learn(gateways.split_ascii_whitespace());
        }
        self.messages = Some(messages);
        self.lost = search.lost;
        self.reported = query.is_some() && self.shared.options.resumable;
        Ok((query, correction))
    }

    pub(super) async fn schema(&mut self) -> Result<SchemaRef> {
        loop {
            match &self.schema {
                Some(schema) => return Ok(schema.clone()),
                None if self.ended => return Err(no_schema()),
                None => self.receive().await?,
            }
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if let Some(batch) = self.ready.pop_front() {
                return Ok(Some(batch));
            }
            if self.ended {
                return Ok(None);
            }
            self.receive().await?;
        }
    }

    /// Takes the next message, from another gateway if this one is lost.
    async fn receive(&mut self) -> Result<()> {
        let Some(messages) = self.messages.as_mut() else {
            return self.open(Search::after(self.lost)).await.map(drop);
        };
        match messages.next().await {
            Some(Ok(message)) => self.take(message.payload, &message.inner.app_metadata),
            Some(Err(error)) => self.lost(flight_error(error)).await,
            None => {
                self.ended = true;
                self.ready.extend(self.parts.drain(..));
                Ok(())
            }
        }
    }

    fn take(&mut self, payload: DecodedPayload, progress: &[u8]) -> Result<()> {
        match payload {
            DecodedPayload::RecordBatch(batch) => self.parts.push(batch),
            DecodedPayload::Schema(schema) => {
                if self.schema.get_or_insert_with(|| schema.clone()).fields() != schema.fields() {
                    let message = "the statement returned different columns when it was retried";
                    return Err(MeshError::new(ErrorCode::ReplayDiffers, message));
                }
            }
            DecodedPayload::None => {}
        }
        if self.reported && !progress.is_empty() {
            let point = AsciiMetadataValue::try_from(progress).ok().filter(|_| progress.len() <= RESUME_BYTES_MAX);
            let wrong = || MeshError::malformed_frame("a resume point must be a short text");
            self.has = Some(point.ok_or_else(wrong)?);
        }
        if !self.reported || !progress.is_empty() {
            self.stalled = self.stalled.filter(|_| self.parts.is_empty());
            self.ready.extend(self.parts.drain(..));
        }
        Ok(())
    }

    /// Handles a broken connection, or an error after which another gateway may continue.
    async fn lost(&mut self, error: MeshError) -> Result<()> {
        if !self.reported {
            return Err(error);
        }
        self.messages = None;
        self.parts.clear();
        let (since, stalls) = self.stalled.get_or_insert((Instant::now(), 0));
        *stalls += 1;
        let rounds = *stalls / self.shared.gateways.lock().len().max(1);
        // Restarts and elections pass, but nobody frees a disk meanwhile.
        if rounds > 1 && since.elapsed() >= FAILOVER_MAX || rounds > 0 && error.code == ErrorCode::DiskFull {
            return Err(error);
        }
        let mut search = Search::after(self.lost);
        search.next(&self.shared, error).await?;
        if rounds > 1 {
            tokio::time::sleep(PAUSE.delay(rounds as u32)).await;
        }
        self.open(search).await.map(|_| ())
    }
}
