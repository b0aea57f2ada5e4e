//! Parses `authorization` headers (RFC 7617 for `Basic`, RFC 6750 for `Bearer`).

use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use greylag_protocol::{MeshError, Result};

/// Clients differ on whether `Basic` credentials are padded.
const BASIC: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The token or key in a header. The user name of `Basic` is ignored. GL2001 if there is no token or key.
pub(crate) fn secret(authorization: &str) -> Result<String> {
    let (scheme, rest) = authorization.split_once(' ').ok_or_else(|| unauthenticated("the scheme is missing"))?;
    let rest = rest.trim();
    let secret = if scheme.eq_ignore_ascii_case("bearer") {
        rest.to_owned()
    } else if scheme.eq_ignore_ascii_case("basic") {
        read_basic(authorization).map(|(_, password)| password).unwrap_or_default()
    } else {
        return Err(unauthenticated("the scheme is neither `Bearer` nor `Basic`"));
    };
    if secret.is_empty() {
        return Err(unauthenticated("it contains no token, API key or password"));
    }
    Ok(secret)
}

/// The name and the password in a `Basic` header.
pub(super) fn read_basic(authorization: &str) -> Option<(String, String)> {
    let (_, encoded) = authorization.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))?;
    let pair = String::from_utf8(BASIC.decode(encoded.trim()).ok()?).ok()?;
    pair.split_once(':').map(|(name, password)| (name.to_owned(), password.to_owned()))
}

pub(super) fn write_basic(name: &str, password: &str) -> String {
    format!("Basic {}", BASIC.encode(format!("{name}:{password}")))
}

fn unauthenticated(why: &str) -> MeshError {
    MeshError::unauthenticated(format!("invalid `authorization` header: {why}"))
}
