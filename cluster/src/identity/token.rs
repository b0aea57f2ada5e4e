//! Join tokens as text: `gl1.<sha256 of the CA certificate, hex, or ->.<id>.<secret, hex>`.

use greylag_protocol::{
    MeshError, Result,
    messages::join::JoinToken,
    state::{AllowedRoles, Grant},
};
use ring::rand::{SecureRandom, SystemRandom};

use super::{certificate::fingerprint, proof::joining_public_key};

const VERSION: &str = "gl1";
/// Bytes of a generated secret.
const SECRET_BYTES: usize = 16;
/// Shortest secret accepted, bytes. Users may choose the formation token themselves, and anybody who receives a proof
/// can guess the secret offline, without limit.
const SECRET_BYTES_MIN: usize = 16;
const SECRET_BYTES_MAX: usize = 64;
const ID_BYTES_MAX: usize = 64;

/// Parses a token. GL6001 if it is invalid; the message never contains the token.
pub fn parse(token: &str) -> Result<JoinToken> {
    let mut parts = token.trim().split('.');
    let (Some(VERSION), Some(pin), Some(id), Some(secret), None) =
        (parts.next(), parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err(invalid("it must have the form `gl1.<CA hash or ->.<id>.<secret>`"));
    };
    let ca_pin = match pin {
        "-" => None,
        pin => {
            let bytes = hex::decode(pin).ok().and_then(|bytes| bytes.try_into().ok());
            Some(bytes.ok_or_else(|| invalid("its second part must be `-` or 64 hexadecimal digits"))?)
        }
    };
    let id_fits = (1..=ID_BYTES_MAX).contains(&id.len());
    if !id_fits || !id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_') {
        return Err(invalid("its third part must be 1-64 letters, digits, `-` or `_`"));
    }
    let secret = hex::decode(secret)
        .ok()
        .filter(|secret| (SECRET_BYTES_MIN..=SECRET_BYTES_MAX).contains(&secret.len()))
        .ok_or_else(|| invalid("its last part must be 32-128 hexadecimal digits, an even number of them"))?;
    Ok(JoinToken { ca_pin, id: id.to_owned(), secret })
}

/// The token as text. It contains the secret: show it to the user who requested it, never log it.
pub fn format(token: &JoinToken) -> String {
    let pin = token.ca_pin.map_or_else(|| "-".to_owned(), hex::encode);
    format!("{VERSION}.{pin}.{}.{}", token.id, hex::encode(&token.secret))
}

/// Creates a token for a mesh with this CA certificate, and the grant for the log.
pub fn mint(
    ca_certificate: &[u8],
    uses: u32,
    expires_unix_ms: u64,
    allowed: AllowedRoles,
) -> Result<(JoinToken, Grant)> {
    let mut token = mint_unpinned()?;
    token.ca_pin = Some(fingerprint(ca_certificate));
    let public_key = joining_public_key(&token.secret)?;
    let grant = Grant { id: token.id.clone(), public_key, uses_left: uses, expires_unix_ms, allowed };
    Ok((token, grant))
}

/// What this node knows about a joining node's token.
pub(crate) struct KnownToken {
    /// Enough to verify the joining node.
    pub public_key: Vec<u8>,
    /// Set if the node has the token itself, and so can prove that to the joining node.
    pub secret: Option<Vec<u8>>,
}

impl KnownToken {
    pub(crate) fn of(token: &JoinToken) -> Result<Self> {
        Ok(Self { public_key: joining_public_key(&token.secret)?, secret: Some(token.secret.clone()) })
    }
}

/// Creates a token for nodes that found a mesh together, when there is no CA to pin yet.
pub fn mint_unpinned() -> Result<JoinToken> {
    let mut id = [0; 8];
    let mut secret = vec![0; SECRET_BYTES];
    let random = SystemRandom::new();
    random
        .fill(&mut id)
        .and_then(|()| random.fill(&mut secret))
        .map_err(|_| MeshError::internal("the system returned no random bytes"))?;
    Ok(JoinToken { ca_pin: None, id: hex::encode(id), secret })
}

fn invalid(why: &str) -> MeshError {
    MeshError::invalid_config(format!("`join_token` is invalid: {why}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::ErrorCode;

    use super::*;

    #[test]
    fn a_token_survives_its_text() {
        let unpinned = mint_unpinned().unwrap();
        assert_eq!(parse(&format(&unpinned)).unwrap(), unpinned);
        let (pinned, grant) = mint(b"certificate", 3, 99, None).unwrap();
        assert_eq!(pinned.ca_pin, Some(fingerprint(b"certificate")));
        assert_eq!((&grant.id, grant.uses_left), (&pinned.id, 3));
        assert_eq!(grant.public_key, joining_public_key(&pinned.secret).unwrap());
        assert_eq!(parse(&format!(" {}\n", format(&pinned))).unwrap(), pinned);
    }

    #[test]
    fn what_is_no_token_is_refused_without_repeating_it() {
        let long = "ab".repeat(65);
        for bad in [
            "",
            "gl1",
            "gl1.-.id",
            "gl2.-.id.00112233445566778899aabbccddeeff",
            "gl1.-.id.00112233445566778899aabbccddeeff.more",
            "gl1.abcd.id.00112233445566778899aabbccddeeff",
            "gl1.-..00112233445566778899aabbccddeeff",
            "gl1.-.i d.00112233445566778899aabbccddeeff",
            "gl1.-.id.00112233445566778899aabbccddeef",
            "gl1.-.id.s3cr3ts3cr3ts3cr3ts3cr3ts3cr3t00",
            "gl1.-.id.00112233445566778899aabbccddee",
            &format!("gl1.-.id.{long}"),
        ] {
            let error = parse(bad).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidConfig, "{bad}");
            assert!(!error.message.contains("s3cr3t") && !error.message.contains("0011"), "{error}");
        }
    }
}
