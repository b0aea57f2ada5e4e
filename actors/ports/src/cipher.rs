//! Encrypts what rests outside a process, with AES-256-GCM: spilled rows, cached results and backups. A message is its
//! ciphertext, its tag and its random nonce.

use greylag_protocol::{MeshError, Result};
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hkdf,
};

/// A key with its algorithm. `Debug` does not show the key.
#[derive(Debug, Clone)]
pub struct Cipher(LessSafeKey);

impl Cipher {
    /// Makes a random key, which exists only in this value.
    pub fn generate() -> Result<Self> {
        Self::derive(&rand::random::<[u8; 32]>(), b"")
    }

    /// Derives a key for one purpose from a secret, by HKDF with SHA-256.
    pub fn derive(secret: &[u8], purpose: &[u8]) -> Result<Self> {
        let pseudorandom = hkdf::Salt::new(hkdf::HKDF_SHA256, b"").extract(secret);
        let purpose = [purpose];
        let key =
            pseudorandom.expand(&purpose, &AES_256_GCM).map_err(|_| MeshError::internal("no key can be derived"))?;
        Ok(Self(LessSafeKey::new(UnboundKey::from(key))))
    }

    /// Decrypting takes the same `position`, so a message cannot be moved within its file.
    pub fn encrypt(&self, position: u64, mut bytes: Vec<u8>) -> Result<Vec<u8>> {
        let nonce = rand::random();
        bytes.reserve_exact(AES_256_GCM.tag_len() + NONCE_LEN);
        self.0
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(position.to_le_bytes()),
                &mut bytes,
            )
            .map_err(|_| MeshError::internal("a message is too long to encrypt"))?;
        bytes.extend(nonce);
        Ok(bytes)
    }

    /// Returns `None` if the message is damaged, or has another key or position.
    pub fn decrypt(&self, position: u64, mut message: Vec<u8>) -> Option<Vec<u8>> {
        let (sealed, nonce) = message.split_last_chunk_mut()?;
        let opened =
            self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(position.to_le_bytes()), sealed);
        let length = opened.ok()?.len();
        message.truncate(length);
        Some(message)
    }
}

/// The error for spilled rows that cannot be decrypted.
pub fn report_damage() -> MeshError {
    MeshError::internal("a spill file has changed since it was written; check the node's disk")
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_whole_message_opens_with_its_key_at_its_position() {
        let cipher = Cipher::generate().unwrap();
        let rows = b"some rows".to_vec();
        let message = cipher.encrypt(7, rows.clone()).unwrap();
        assert_ne!(message, cipher.encrypt(7, rows.clone()).unwrap());
        assert_eq!(cipher.decrypt(7, message.clone()), Some(rows));
        assert_eq!(cipher.decrypt(8, message.clone()), None);
        assert_eq!(Cipher::generate().unwrap().decrypt(7, message.clone()), None);
        for at in 0..message.len() {
            let mut damaged = message.clone();
            damaged[at] ^= 1;
            assert_eq!((cipher.decrypt(7, damaged), cipher.decrypt(7, message[..at].to_vec())), (None, None));
        }
    }
}
