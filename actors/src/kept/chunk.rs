//! A chunk is one encrypted batch: the length of its schema, the schema, and the rows. Each chunk of a key has another
//! number, which decrypting needs, so no chunk can take the place of another.

use bytes::{Buf, Bytes};
use greylag_protocol::Result;

use crate::{exchange::EncodedBatch, spill::Cipher};

/// The bytes that encryption adds to a message: its tag and its nonce.
const SEAL_BYTES: usize = 28;

/// Where a chunk is.
#[derive(Debug, Clone, Copy, serde::Serialize, serde::Deserialize)]
pub struct Extent {
    pub number: u64,
    /// The object that has the chunk. A shelf has only one file.
    pub segment: u32,
    pub offset: u64,
    pub bytes: u64,
}

pub fn seal_chunk(cipher: &Cipher, number: u64, EncodedBatch { schema, rows }: &EncodedBatch) -> Result<Vec<u8>> {
    let mut plain = Vec::with_capacity(size_of::<u32>() + schema.len() + rows.len() + SEAL_BYTES);
    plain.extend((schema.len() as u32).to_le_bytes());
    plain.extend_from_slice(schema);
    plain.extend_from_slice(rows);
    cipher.encrypt(number, plain)
}

/// Returns `None` if the chunk is damaged, or is another one.
pub fn open_chunk(cipher: &Cipher, number: u64, sealed: Vec<u8>) -> Option<EncodedBatch> {
    let mut plain = Bytes::from(cipher.decrypt(number, sealed)?);
    let schema_bytes = plain.try_get_u32_le().ok()? as usize;
    if schema_bytes > plain.len() {
        return None;
    }
    Some(EncodedBatch { schema: plain.split_to(schema_bytes), rows: plain })
}
