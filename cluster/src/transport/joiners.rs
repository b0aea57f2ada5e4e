//! Connections of nodes without a valid certificate: one request, one reply, and short time limits.
//!
//! INVARIANT: a connection without a request never blocks one with a request. Joining nodes wait only for each other,
//! and so do members whose certificate has expired.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    frame::FrameKind,
    level::Level,
    messages::{authority::AuthorityRequest, join::JoinRequest},
    request::Request,
};
use parking_lot::Mutex;
use quinn::Connection;
use tokio::sync::Semaphore;

use super::{
    Joins,
    framed::{FrameReader, FrameWriter},
    refusal,
};
use crate::identity::proof::Channel;

/// Connections that have not sent a request yet. One more closes the oldest: a joining node sends its request at once.
const SILENT_MAX: usize = 64;
/// Join requests processed at once; further ones are rejected with GL5001.
const JOINS_MAX: usize = 32;
/// Renewal requests of members with an expired certificate, processed at once. Further ones wait.
const RENEWALS_MAX: usize = 16;
/// Longest time to receive the request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit of such a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Joiners {
    joins: Arc<dyn Joins>,
    /// The oldest first.
    silent: Mutex<VecDeque<Connection>>,
    joining: Semaphore,
    renewing: Semaphore,
}

impl Joiners {
    pub(super) fn new(joins: Arc<dyn Joins>) -> Self {
        let (joining, renewing) = (Semaphore::new(JOINS_MAX), Semaphore::new(RENEWALS_MAX));
        Self { joins, silent: Mutex::default(), joining, renewing }
    }

    pub(super) async fn serve(&self, connection: &Connection, level: Level) {
        let code = match tokio::time::timeout(CONNECTION_TIMEOUT, self.converse(connection, level)).await {
            Ok(Ok(())) => refusal::CODE_BYE.into(),
            Ok(Err(error)) => {
                tracing::debug!(address = %connection.remote_address(), %error, "a join connection failed");
                refusal::code(error.code)
            }
            Err(_) => refusal::code(ErrorCode::Deadline),
        };
        connection.close(code, b"");
    }

    async fn converse(&self, connection: &Connection, level: Level) -> Result<()> {
        let (mut send, _recv, (kind, frame)) = self.request(connection).await?;
        match kind {
            FrameKind::Join => {
                let request = JoinRequest::decode(&frame)?;
                let busy = || MeshError::new(ErrorCode::QueueFull, "too many nodes are joining at once; try again");
                let turn = self.joining.try_acquire().map_err(|_| busy())?;
                let reply = self.joins.answer(request, Channel::of(connection)?, level).await;
                drop(turn);
                send.send(kind, &reply).await?;
            }
            FrameKind::Authority => {
                let request = AuthorityRequest::decode(&frame)?;
                let turn = self.renewing.acquire().await;
                let reply = self.joins.renew(request).await;
                drop(turn);
                send.send(kind, &reply).await?;
            }
            _ => return Err(MeshError::malformed_frame("unexpected frame on a join connection")),
        }
        send.finish()?;
        send.delivered().await
    }

    /// Receives the only request, and returns it with its stream.
    async fn request(&self, connection: &Connection) -> Result<(FrameWriter, FrameReader, (FrameKind, Bytes))> {
        self.waits(connection);
        let reading = async {
            let (send, recv) = connection.accept_bi().await.map_err(|error| refusal::of_connection(&error))?;
            let mut recv = FrameReader::new(recv);
            let frame = recv.expect_one_of(&[JoinRequest::FRAME, AuthorityRequest::FRAME]).await?;
            Ok((FrameWriter::new(send), recv, frame))
        };
        let late = || MeshError::new(ErrorCode::Deadline, "no request on a join connection in time");
        let request = tokio::time::timeout(REQUEST_TIMEOUT, reading).await.unwrap_or_else(|_| Err(late()));
        self.silent.lock().retain(|other| other.stable_id() != connection.stable_id());
        request
    }

    fn waits(&self, connection: &Connection) {
        let mut silent = self.silent.lock();
        if silent.len() >= SILENT_MAX
            && let Some(oldest) = silent.pop_front()
        {
            oldest.close(refusal::code(ErrorCode::QueueFull), b"too many connections without a request");
        }
        silent.push_back(connection.clone());
    }
}
