//! The codec of all that nodes store or send each other, rows excepted: MessagePack with the names of fields and
//! variants. A reader skips fields that it does not know, so types can grow; CONTRIBUTING.md has the rules.
//!
//! INVARIANT: decoding trusts no stated length beyond 1 MiB per level of nested lists (serde's own limit), never panics
//! and never accepts trailing bytes. Types must not be recursive: the depth limit does not count enums.

pub(crate) mod unknown_fields;

use rmp_serde::{Deserializer, Serializer, config::BytesMode, decode::Error};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::error::{ErrorCode, MeshError, Result};

pub use unknown_fields::skip_unknown_fields;

/// Maximum depth of nested lists, maps and structs, also within skipped fields.
pub const DEPTH_MAX: usize = 32;
/// Most characters of a peer's name for a variant that an error repeats.
const NAME_CHARS_MAX: usize = 64;
/// Room for a usual message, so that the buffer need not grow.
const USUAL_BYTES: usize = 512;

/// Encodes a message. GL4012 if the encoding is longer than `limit` bytes.
pub fn encode<T: Serialize>(value: &T, limit: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(USUAL_BYTES);
    value
        .serialize(&mut Serializer::new(&mut bytes).with_struct_map().with_bytes(BytesMode::ForceIterables))
        .map_err(|e| MeshError::internal(format!("a message could not be encoded: {e}")))?;
    check_length(&bytes, limit)?;
    Ok(bytes)
}

/// Decodes a message that must fill `bytes` exactly. GL4012 over the limit, GL4009 for a variant that only a later
/// release knows, GL4011 for invalid data.
pub fn decode<T: DeserializeOwned>(bytes: &[u8], limit: usize) -> Result<T> {
    check_length(bytes, limit)?;
    let mut reader = Deserializer::from_read_ref(bytes);
    reader.set_max_depth(DEPTH_MAX + 1);
    let value = T::deserialize(&mut reader).map_err(explain_failure)?;
    // The reader does not tell its position, but only at the end is there no first byte of another value.
    match bool::deserialize(&mut reader) {
        Err(Error::InvalidMarkerRead(_)) => Ok(value),
        _ => Err(MeshError::malformed_frame("a message has trailing bytes")),
    }
}

/// The size of a value without any names, bytes. Limits within the replicated state use it, because every release must
/// compute the same sizes when it applies the log.
pub fn measure<T: Serialize>(value: &T) -> Option<usize> {
    postcard::serialize_with_flavor(value, postcard::ser_flavors::Size::default()).ok()
}

/// Leaves out what serde quotes of a value, which may be a secret.
fn explain_failure(error: Error) -> MeshError {
    let why = match error {
        Error::Syntax(text) => match text.strip_prefix("unknown variant `") {
            Some(rest) => {
                let name: String = rest.chars().take_while(char::is_ascii_alphanumeric).take(NAME_CHARS_MAX).collect();
                let message = format!("a message contains `{name}`, which its reader's release is too old to know");
                return MeshError::new(ErrorCode::ProtocolVersion, message);
            }
            None if text.starts_with("missing field") => text,
            None => "a value is invalid".to_owned(),
        },
        other => other.to_string(),
    };
    MeshError::malformed_frame(format!("a message could not be decoded: {why}"))
}

fn check_length(bytes: &[u8], limit: usize) -> Result<()> {
    if bytes.len() <= limit {
        return Ok(());
    }
    let message = format!("a message of {} bytes exceeds its limit of {limit}", bytes.len());
    Err(MeshError::new(ErrorCode::FrameTooLarge, message))
}
