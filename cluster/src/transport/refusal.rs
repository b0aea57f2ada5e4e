//! Maps errors to the codes of QUIC closes, resets and stops, and back. The numbers are those of `GL####`, so a packet
//! capture on either side matches its log.

use greylag_protocol::{ErrorCode, MeshError};
use quinn::{ConnectError, ConnectionError, ReadError, ReadExactError, VarInt, WriteError};

/// QUIC application code of a normal close.
pub const CODE_BYE: u32 = 0;

/// The range of QUIC transport codes that carry a TLS alert (RFC 9001, 4.8).
const CRYPTO: std::ops::Range<u64> = 0x100..0x200;

/// The QUIC application code for an error code.
pub fn code(code: ErrorCode) -> VarInt {
    VarInt::from_u32(code.number().into())
}

/// The error for a lost or refused connection. TLS alerts about certificates are GL4002; an application close with a
/// known number is that error; anything else is GL4013.
pub fn of_connection(error: &ConnectionError) -> MeshError {
    match error {
        ConnectionError::ApplicationClosed(close) => match known(close.error_code) {
            Some(code) if close.reason.is_empty() => MeshError::new(code, code.summary()),
            Some(code) => MeshError::new(code, String::from_utf8_lossy(&close.reason)),
            None => MeshError::peer_unreachable("the peer closed the connection"),
        },
        ConnectionError::ConnectionClosed(close) => of_transport(close.error_code.into(), "the peer reports", error),
        ConnectionError::TransportError(failure) => of_transport(failure.code.into(), "this node reports", error),
        other => MeshError::peer_unreachable(format!("the connection was lost: {other}")),
    }
}

/// The error for a failed dial.
pub fn of_connect(error: &ConnectError) -> MeshError {
    MeshError::peer_unreachable(format!("cannot dial the peer: {error}"))
}

/// The error for a failed read. A reset stream has the peer's code; one that ended early is GL3007.
pub fn of_read(error: &ReadError) -> MeshError {
    match error {
        ReadError::Reset(code) => of_stream(*code, "reset"),
        ReadError::ConnectionLost(error) => of_connection(error),
        other => MeshError::internal(format!("cannot read a stream: {other}")),
    }
}

pub fn of_read_exact(error: &ReadExactError) -> MeshError {
    match error {
        ReadExactError::FinishedEarly(_) => truncated("a stream ended in the middle of a frame"),
        ReadExactError::ReadError(error) => of_read(error),
    }
}

/// The error for a failed write. A stopped stream has the peer's code.
pub fn of_write(error: &WriteError) -> MeshError {
    match error {
        WriteError::Stopped(code) => of_stream(*code, "stopped"),
        WriteError::ConnectionLost(error) => of_connection(error),
        other => MeshError::internal(format!("cannot write to a stream: {other}")),
    }
}

pub(super) fn truncated(message: &str) -> MeshError {
    MeshError::new(ErrorCode::TruncatedStream, message)
}

fn known(code: VarInt) -> Option<ErrorCode> {
    u16::try_from(code.into_inner()).ok().and_then(ErrorCode::from_number)
}

fn of_stream(code: VarInt, what: &str) -> MeshError {
    match known(code) {
        Some(code) => MeshError::new(code, format!("the peer has {what} the stream: {}", code.summary())),
        None => truncated(&format!("the peer has {what} the stream")),
    }
}

fn of_transport(code: u64, who: &str, error: &ConnectionError) -> MeshError {
    if !CRYPTO.contains(&code) {
        return MeshError::peer_unreachable(format!("the connection failed: {error}"));
    }
    // Alert numbers as in RFC 8446, 6: certificate problems are 42-46, an unknown CA 48, a bad signature 51.
    let (code, message) = match code - CRYPTO.start {
        42..=46 | 48 | 51 => (ErrorCode::ForeignCertificate, "the certificate was refused"),
        116 => (ErrorCode::NoCertificate, "a certificate is required"),
        120 => (ErrorCode::ProtocolVersion, "no protocol in common, or the node is not in a mesh yet"),
        _ => (ErrorCode::PeerUnreachable, "the handshake failed"),
    };
    MeshError::new(code, format!("{message} ({who}: {error})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_travel_as_their_numbers() {
        assert_eq!(code(ErrorCode::NotAMember).into_inner(), 4001);
        for known in ErrorCode::ALL {
            assert_eq!(of_read(&ReadError::Reset(code(*known))).code, *known);
            assert_eq!(of_write(&WriteError::Stopped(code(*known))).code, *known);
        }
        assert_eq!(of_read(&ReadError::Reset(VarInt::from_u32(7))).code, ErrorCode::TruncatedStream);
        assert_eq!(of_connection(&ConnectionError::TimedOut).code, ErrorCode::PeerUnreachable);
    }
}
