//! Frames of the streams between nodes. A bi-stream starts with one tag byte, followed by frames: one byte for the
//! kind, four bytes for the length (little endian), then the payload. Each kind has its own size limit, checked before
//! anything is allocated.

use bytes::{Buf, Bytes, BytesMut};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    error::{ErrorCode, MeshError, Result},
    ipc::{BATCH_BYTES_MAX, SCHEMA_BYTES_MAX},
    messages::{authority::AUTHORITY_BYTES_MAX, control::DECISION_BYTES_MAX, join::JOIN_BYTES_MAX},
    wire,
};

/// ALPN for members at the newest protocol level, which follows the dot. Requires a client certificate.
pub const ALPN_MESH: &[u8] = b"greylag/2.14";
/// The same for nodes that are not members yet.
pub const ALPN_JOIN: &[u8] = b"greylag-join/2.14";

/// With this header an edge names its mesh to a Flight SQL server, which refuses its own.
pub const MESH_HEADER: &str = "greylag-mesh";

/// First byte of a bi-stream on [`ALPN_MESH`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum StreamTag {
    /// One Raft call.
    Raft = 1,
    /// The ractor_cluster session of a pair of nodes.
    Actor = 2,
    /// One call to an edge.
    Data = 3,
    /// One command forwarded to the leader.
    Forward = 4,
    /// One control call, used where actors have no session (simulation).
    Control = 5,
    /// One liveness probe.
    Beat = 6,
    /// One request to a CA holder.
    Authority = 7,
    /// One request for a node's health.
    Health = 8,
    /// One statement that a coordinator runs for another.
    Statement = 9,
    /// The tasks of one run at a worker, or one request for their rows.
    Stage = 10,
    /// One request for what a node has recorded.
    History = 11,
    /// One request of a chaos experiment.
    Chaos = 12,
    /// One request to a relay, and then the packets of the link that it carries.
    Relay = 13,
    /// All that one node asks of the coordinator that counts the statements of pools.
    Pool = 14,
}

impl TryFrom<u8> for StreamTag {
    type Error = MeshError;
    fn try_from(tag: u8) -> Result<Self> {
        Ok(match tag {
            1 => Self::Raft,
            2 => Self::Actor,
            3 => Self::Data,
            4 => Self::Forward,
            5 => Self::Control,
            6 => Self::Beat,
            7 => Self::Authority,
            8 => Self::Health,
            9 => Self::Statement,
            10 => Self::Stage,
            11 => Self::History,
            12 => Self::Chaos,
            13 => Self::Relay,
            14 => Self::Pool,
            _ => return Err(MeshError::new(ErrorCode::MalformedFrame, format!("unknown stream tag {tag}"))),
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum FrameKind {
    Request = 1,
    Reply = 2,
    Schema = 3,
    Batch = 4,
    Trailer = 5,
    Error = 6,
    Join = 7,
    Control = 8,
    Forward = 9,
    Authority = 10,
}

/// Size of a frame's header, bytes.
pub const HEAD_BYTES: usize = 5;
/// Maximum size of an edge call's request, which contains the SQL text and a schema.
pub const REQUEST_BYTES_MAX: usize = 4 << 20;
/// Maximum size of the reply to `GetSchema`.
pub const REPLY_BYTES_MAX: usize = 48 << 20;
/// Maximum size of a trailer or an error.
pub const SMALL_BYTES_MAX: usize = 64 << 10;
/// Maximum size of a forwarded command or its outcome.
pub const FORWARD_BYTES_MAX: usize = 1 << 20;

impl FrameKind {
    /// Maximum size of the payload, bytes.
    pub const fn limit(self) -> usize {
        match self {
            Self::Request => REQUEST_BYTES_MAX,
            Self::Reply => REPLY_BYTES_MAX,
            Self::Schema => SCHEMA_BYTES_MAX,
            Self::Batch => BATCH_BYTES_MAX,
            Self::Trailer | Self::Error => SMALL_BYTES_MAX,
            Self::Join => JOIN_BYTES_MAX,
            Self::Control => DECISION_BYTES_MAX,
            Self::Forward => FORWARD_BYTES_MAX,
            Self::Authority => AUTHORITY_BYTES_MAX,
        }
    }
}

impl TryFrom<u8> for FrameKind {
    type Error = MeshError;
    fn try_from(kind: u8) -> Result<Self> {
        Ok(match kind {
            1 => Self::Request,
            2 => Self::Reply,
            3 => Self::Schema,
            4 => Self::Batch,
            5 => Self::Trailer,
            6 => Self::Error,
            7 => Self::Join,
            8 => Self::Control,
            9 => Self::Forward,
            10 => Self::Authority,
            _ => return Err(MeshError::new(ErrorCode::MalformedFrame, format!("unknown frame kind {kind}"))),
        })
    }
}

/// A validated frame header: the payload that follows can be read into a buffer of `len` bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameHead {
    pub kind: FrameKind,
    pub len: usize,
}

impl FrameHead {
    /// The header for a payload. GL4012 if the payload exceeds its kind's limit.
    pub fn of(kind: FrameKind, payload: &[u8]) -> Result<Self> {
        Self { kind, len: payload.len() }.checked()
    }

    pub fn encode(self) -> [u8; HEAD_BYTES] {
        let len = (self.len as u32).to_le_bytes();
        [self.kind as u8, len[0], len[1], len[2], len[3]]
    }

    /// Decodes a header. GL4011 for an unknown kind, GL4012 if the length exceeds the kind's limit.
    pub fn decode(head: [u8; HEAD_BYTES]) -> Result<Self> {
        let kind = FrameKind::try_from(head[0])?;
        let len = u32::from_le_bytes([head[1], head[2], head[3], head[4]]) as usize;
        Self { kind, len }.checked()
    }

    fn checked(self) -> Result<Self> {
        if self.len > self.kind.limit() {
            return Err(MeshError::new(
                ErrorCode::FrameTooLarge,
                format!("a {:?} frame of {} bytes exceeds its limit of {}", self.kind, self.len, self.kind.limit()),
            ));
        }
        Ok(self)
    }
}

/// A whole frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    pub kind: FrameKind,
    pub payload: Bytes,
}

impl Frame {
    /// Encodes a message with its header. GL4012 if the message exceeds its kind's limit.
    pub fn encode<T: Serialize>(kind: FrameKind, message: &T) -> Result<Vec<u8>> {
        let payload = wire::encode(message, kind.limit())?;
        let mut frame = Vec::with_capacity(HEAD_BYTES + payload.len());
        frame.extend_from_slice(&FrameHead::of(kind, &payload)?.encode());
        frame.extend_from_slice(&payload);
        Ok(frame)
    }

    /// Decodes the message of a frame that must be of this kind; otherwise GL4011.
    pub fn decode<T: DeserializeOwned>(&self, kind: FrameKind) -> Result<T> {
        if self.kind != kind {
            return Err(MeshError::new(
                ErrorCode::MalformedFrame,
                format!("received a {:?} frame instead of a {kind:?} frame", self.kind),
            ));
        }
        wire::decode(&self.payload, kind.limit())
    }
}

/// Splits a stream of bytes into frames as they arrive. It buffers only what it has received: a stated length is
/// checked, never allocated.
#[derive(Debug, Default)]
pub struct FrameReader {
    buffer: BytesMut,
}

impl FrameReader {
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds received bytes. Call `next_frame` until it returns `None` before adding more.
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next complete frame, if any. After an error, the stream cannot be used any more.
    pub fn next_frame(&mut self) -> Result<Option<Frame>> {
        let Some(head) = self.buffer.first_chunk::<HEAD_BYTES>() else { return Ok(None) };
        let head = FrameHead::decode(*head)?;
        if self.buffer.len() - HEAD_BYTES < head.len {
            return Ok(None);
        }
        self.buffer.advance(HEAD_BYTES);
        Ok(Some(Frame { kind: head.kind, payload: self.buffer.split_to(head.len).freeze() }))
    }

    /// Checks the end of the stream. GL4011 if it ended within a frame.
    pub fn finish(&self) -> Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        Err(MeshError::new(
            ErrorCode::MalformedFrame,
            format!("the stream ended {} bytes into a frame", self.buffer.len()),
        ))
    }
}
