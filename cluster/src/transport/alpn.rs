//! Negotiates protocol and level within the TLS handshake. Each side lists its levels, the newest first, so they agree
//! on the newest that both support before any message is decoded.

use greylag_protocol::{ErrorCode, MeshError, Result, level::Level};
use quinn::{Connection, crypto::rustls::HandshakeData};

use super::refusal;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Mesh,
    Join,
}

impl Protocol {
    fn family(self) -> &'static str {
        match self {
            Self::Mesh => "greylag",
            Self::Join => "greylag-join",
        }
    }

    /// The last name is that of releases without levels. With it they get an explanation in place of a TLS alert.
    pub(super) fn list_names(self, level_max: Level) -> Vec<Vec<u8>> {
        let levels = (Level::OLDEST.0..=level_max.0).rev().map(|level| format!("{}/2.{level}", self.family()));
        levels.chain([format!("{}/1", self.family())]).map(String::into_bytes).collect()
    }
}

fn parse_name(name: &[u8]) -> Option<(Protocol, Level)> {
    let (family, level) = str::from_utf8(name).ok()?.split_once("/2.")?;
    let protocol = [Protocol::Mesh, Protocol::Join].into_iter().find(|protocol| protocol.family() == family)?;
    Some((protocol, Level(level.parse().ok()?)))
}

/// What the two ends have agreed on. GL4009 if the peer's release has no levels; the connection is then closed.
pub(super) fn read_agreement(connection: &Connection) -> Result<(Protocol, Level)> {
    let name = connection.handshake_data().and_then(|data| data.downcast::<HandshakeData>().ok()?.protocol);
    name.as_deref().and_then(parse_name).ok_or_else(|| {
        let explain =
            |who| format!("{who} is too old: its release has no protocol levels; give it release 0.2 or later");
        connection.close(refusal::code(ErrorCode::ProtocolVersion), explain("this node").as_bytes());
        MeshError::new(ErrorCode::ProtocolVersion, explain("the peer"))
    })
}

#[cfg(test)]
mod tests {
    use greylag_protocol::frame::{ALPN_JOIN, ALPN_MESH};

    use super::*;

    #[test]
    fn names_are_listed_newest_first_and_read_back() {
        for (protocol, newest) in [(Protocol::Mesh, ALPN_MESH), (Protocol::Join, ALPN_JOIN)] {
            assert_eq!(protocol.list_names(Level::NEWEST)[0], newest);
            let read: Vec<_> = protocol.list_names(Level(120)).iter().map(|name| parse_name(name)).collect();
            let expected = (1..=120).rev().map(|level| Some((protocol, Level(level)))).chain([None]);
            assert_eq!(read, expected.collect::<Vec<_>>());
        }
    }
}
