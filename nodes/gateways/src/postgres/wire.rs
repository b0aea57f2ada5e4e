//! Messages over a client's connection. Requests have a maximum length, and count towards the memory for requests
//! before they are buffered. Responses are buffered up to a size, and then sent at the client's pace.

use std::{io, time::Duration};

use bytes::{Buf, BytesMut};
use greylag_client::wire::REQUEST_BYTES_MAX;
use greylag_protocol::{ErrorCode, MeshError};
use pgwire::messages::{DecodeContext, Message, PgWireFrontendMessage, startup::PasswordMessageFamily};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

use super::fault::Fault;
use crate::listener::{Charge, Connection};

/// A message's type and length.
const HEAD_BYTES: usize = 5;
/// Responses are sent when this much is buffered.
const OUTPUT_BYTES: usize = 64 << 10;
/// Messages that are read while a statement runs, to notice a client that has left.
const READ_AHEAD_BYTES: usize = 64 << 10;

pub(super) struct Wire {
    connection: Connection,
    input: BytesMut,
    output: BytesMut,
    context: DecodeContext,
}

impl Wire {
    /// After TLS has been negotiated. `input` was read before.
    pub(super) fn new(connection: Connection, input: BytesMut) -> Self {
        let mut context = DecodeContext::default();
        (context.awaiting_frontend_ssl, context.awaiting_frontend_startup) = (false, false);
        Self { connection, input, output: BytesMut::new(), context }
    }

    /// The next message, whose length is charged. `None` if the client has closed the connection. Can be cancelled.
    pub(super) async fn receive(&mut self, charge: &Charge) -> Result<Option<PgWireFrontendMessage>, Fault> {
        while self.input.len() < HEAD_BYTES {
            if self.fill().await? == 0 {
                return Ok(None);
            }
        }
        let bytes = match u32::from_be_bytes([self.input[1], self.input[2], self.input[3], self.input[4]]) as usize {
            bytes if bytes > REQUEST_BYTES_MAX => {
                let message = format!("a message of {bytes} bytes is over the limit of {REQUEST_BYTES_MAX}");
                return Err(Fault::Fatal(MeshError::new(ErrorCode::FrameTooLarge, message)));
            }
            bytes => bytes,
        };
        if self.input.len() <= bytes {
            charge.grow(bytes as u64).map_err(Fault::Fatal)?;
        }
        while self.input.len() <= bytes {
            self.input.reserve(bytes + 1 - self.input.len());
            if self.fill().await? == 0 {
                return Ok(None);
            }
        }
        // The library limits passwords to 10,000 bytes, which a token with many groups exceeds.
        if self.input[0] == b'p' && bytes >= HEAD_BYTES {
            let body = self.input.split_to(bytes + 1).split_off(HEAD_BYTES);
            return Ok(Some(PgWireFrontendMessage::PasswordMessageFamily(PasswordMessageFamily::Raw(body))));
        }
        PgWireFrontendMessage::decode(&mut self.input, &self.context).map_err(|error| {
            let message = format!("a message cannot be read: {error}");
            Fault::Fatal(MeshError::malformed_frame(message))
        })
    }

    async fn fill(&mut self) -> io::Result<usize> {
        self.connection.read_buf(&mut self.input).await
    }

    /// Returns when the client has closed the connection, and buffers what it sends before. Can be cancelled.
    pub(super) async fn gone(&mut self) -> io::Error {
        while self.input.len() < READ_AHEAD_BYTES {
            match self.fill().await {
                Ok(0) => return io::ErrorKind::UnexpectedEof.into(),
                Ok(_) => {}
                Err(error) => return error,
            }
        }
        std::future::pending().await
    }

    /// Buffers a message.
    pub(super) fn put(&mut self, message: &impl Message) -> Result<(), Fault> {
        let encoded = message.encode(&mut self.output);
        encoded.map_err(|error| Fault::Error(MeshError::internal(format!("a message cannot be written: {error}"))))
    }

    /// The buffer of messages to send.
    pub(super) fn output(&mut self) -> &mut BytesMut {
        &mut self.output
    }

    pub(super) fn is_full(&self) -> bool {
        self.output.len() >= OUTPUT_BYTES
    }

    /// Sends what is buffered. If cancelled, the rest stays buffered.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        while self.output.has_remaining() {
            let written = self.connection.write(&self.output).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.output.advance(written);
        }
        self.connection.flush().await
    }

    pub(super) async fn close(&mut self) {
        // The client may have closed it already.
        let _ = timeout(Duration::from_secs(1), self.connection.shutdown()).await;
    }
}
