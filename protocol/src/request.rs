//! The requests that nodes send each other, edge calls and Raft calls excepted: one request and one reply, each in one
//! frame on a stream of their own.

use serde::{Serialize, de::DeserializeOwned};

use crate::{
    error::{ErrorCode, MeshError, Result},
    frame::FrameKind,
    messages::{
        authority::{AuthorityReply, AuthorityRequest},
        chaos::{ChaosReply, ChaosRequest},
        control::{ControlCall, ControlReply},
        forward::{ForwardReply, ForwardRequest},
        health::{HealthReply, HealthRequest},
        history::{HistoryReply, HistoryRequest},
        join::{JoinReply, JoinRequest},
        relay::{RelayReply, RelayRequest},
    },
    wire,
};

/// A request to another node. Its frame starts with the version (two bytes, little endian).
pub trait Request: Serialize + DeserializeOwned {
    type Reply: Serialize + DeserializeOwned;
    /// The oldest version that a node accepts. New fields and variants leave it alone: see [`crate::level`].
    const VERSION: u16;
    /// The kind of both frames, which limits their size.
    const FRAME: FrameKind;

    /// The payload of the request's frame. GL4012 if it exceeds the size limit.
    fn encode(&self) -> Result<Vec<u8>> {
        let version = Self::VERSION.to_le_bytes();
        Ok([&version[..], &wire::encode(self, Self::FRAME.limit() - version.len())?].concat())
    }

    /// GL4009 for an older version, whatever follows it. GL4011 for invalid data.
    fn decode(payload: &[u8]) -> Result<Self> {
        let Some((version, request)) = payload.split_first_chunk() else {
            return Err(MeshError::malformed_frame("a request has no version"));
        };
        check_version(u16::from_le_bytes(*version), Self::VERSION)?;
        wire::decode(request, Self::FRAME.limit())
    }
}

/// GL4009 if a peer's request is older than this node accepts.
pub fn check_version(version: u16, oldest: u16) -> Result<()> {
    if version >= oldest {
        return Ok(());
    }
    let message = format!("the caller is too old: its request has version {version}, and {oldest} is needed");
    Err(MeshError::new(ErrorCode::ProtocolVersion, message))
}

impl Request for AuthorityRequest {
    type Reply = AuthorityReply;
    const VERSION: u16 = 3;
    const FRAME: FrameKind = FrameKind::Authority;
}

impl Request for ControlCall {
    type Reply = Result<ControlReply>;
    const VERSION: u16 = 3;
    const FRAME: FrameKind = FrameKind::Control;
}

impl Request for ForwardRequest {
    type Reply = ForwardReply;
    const VERSION: u16 = 2;
    const FRAME: FrameKind = FrameKind::Forward;
}

impl Request for HealthRequest {
    type Reply = HealthReply;
    const VERSION: u16 = 2;
    const FRAME: FrameKind = FrameKind::Control;
}

impl Request for RelayRequest {
    type Reply = RelayReply;
    const VERSION: u16 = 1;
    const FRAME: FrameKind = FrameKind::Control;
}

impl Request for ChaosRequest {
    type Reply = Result<ChaosReply>;
    const VERSION: u16 = 1;
    const FRAME: FrameKind = FrameKind::Control;
}

impl Request for HistoryRequest {
    type Reply = Result<HistoryReply>;
    const VERSION: u16 = 1;
    const FRAME: FrameKind = FrameKind::Request;
}

impl Request for JoinRequest {
    type Reply = JoinReply;
    const VERSION: u16 = 4;
    const FRAME: FrameKind = FrameKind::Join;
}

#[cfg(test)]
#[expect(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::ids::NodeId;

    #[test]
    fn only_an_older_version_is_refused_before_anything_is_decoded() {
        let request = HealthRequest { of: NodeId(700) };
        let mut bytes = request.encode().unwrap();
        assert_eq!(HealthRequest::decode(&bytes), Ok(request.clone()));
        assert_eq!(HealthRequest::decode(&bytes[..3]).unwrap_err().code, ErrorCode::MalformedFrame);
        assert_eq!(HealthRequest::decode(&bytes[..1]).unwrap_err().code, ErrorCode::MalformedFrame);
        bytes[0] += 1;
        assert_eq!(HealthRequest::decode(&bytes), Ok(request));
        bytes[0] -= 2;
        for end in 2..=bytes.len() {
            assert_eq!(HealthRequest::decode(&bytes[..end]).unwrap_err().code, ErrorCode::ProtocolVersion);
        }
    }
}
