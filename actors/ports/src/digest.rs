//! A cryptographic digest of any value that implements `Hash`, for the keys of the result cache.

use std::hash::{Hash, Hasher};

use ring::digest::{Context, SHA256};

/// Returns the SHA-256 of what `Hash` writes. The digest of a value is the same only within one build.
pub fn digest_value(value: &impl Hash) -> [u8; 32] {
    let mut hasher = Sha256(Context::new(&SHA256));
    value.hash(&mut hasher);
    let digest = hasher.0.finish();
    std::array::from_fn(|at| digest.as_ref()[at])
}

struct Sha256(Context);

impl Hasher for Sha256 {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn finish(&self) -> u64 {
        let digest = self.0.clone().finish();
        digest.as_ref().first_chunk().copied().map_or(0, u64::from_le_bytes)
    }
}
