//! Encrypts what rests outside a process, with AES-256-GCM: spilled rows, cached results and backups. A message is its
//! ciphertext, its tag and its random nonce.

use std::num::NonZeroU32;

use greylag_protocol::{ErrorCode, MeshError, Result};
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hkdf, pbkdf2,
};

/// Shortest key that a user may give, bytes.
pub const KEY_BYTES_MIN: usize = 16;
/// Followed by the format's number, a salt and the message.
const BACKUP_MARK: &[u8] = b"greylag encrypted backup\n";
const BACKUP_FORMAT: u8 = 1;
const SALT_BYTES: usize = 16;
/// A backup's key may be a passphrase.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();

/// Printing it shows no key.
#[derive(Debug, Clone)]
pub struct Cipher(LessSafeKey);

impl Cipher {
    /// With a key that ends with it.
    pub fn generate() -> Result<Self> {
        Self::derive(&rand::random::<[u8; 32]>(), b"")
    }

    /// By HKDF with SHA-256.
    pub fn derive(secret: &[u8], purpose: &[u8]) -> Result<Self> {
        let (pseudorandom, purpose) = (hkdf::Salt::new(hkdf::HKDF_SHA256, b"").extract(secret), [purpose]);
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

    /// `None` if it is damaged, or has another key or position.
    pub fn decrypt(&self, position: u64, mut message: Vec<u8>) -> Option<Vec<u8>> {
        let (sealed, nonce) = message.split_last_chunk_mut()?;
        let opened =
            self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(position.to_le_bytes()), sealed);
        let length = opened.ok()?.len();
        message.truncate(length);
        Some(message)
    }

    fn stretch(key: &str, salt: &[u8]) -> Result<Self> {
        let mut secret = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, salt, key.as_bytes(), &mut secret);
        Self::derive(&secret, b"backup")
    }
}

pub fn encrypt_backup(key: &str, backup: Vec<u8>) -> Result<Vec<u8>> {
    let salt: [u8; SALT_BYTES] = rand::random();
    Ok([BACKUP_MARK, &[BACKUP_FORMAT], &salt, &Cipher::stretch(key, &salt)?.encrypt(0, backup)?].concat())
}

/// A file that is not encrypted passes only without a key: whoever gives one relies on the file being genuine.
pub fn decrypt_backup(key: Option<&str>, file: Vec<u8>) -> Result<Vec<u8>> {
    let refuse = |message: &str| MeshError::new(ErrorCode::InvalidConfig, message);
    let (key, rest) = match (key, file.strip_prefix(BACKUP_MARK)) {
        (None, None) => return Ok(file),
        (Some(_), None) => return Err(refuse("the file is not an encrypted backup; leave out `--backup-key`")),
        (None, Some(_)) => return Err(refuse("the backup is encrypted; give its key with `--backup-key`")),
        (Some(_), Some([format, ..])) if *format > BACKUP_FORMAT => {
            return Err(MeshError::new(ErrorCode::ProtocolVersion, "a later release has encrypted the backup"));
        }
        (Some(key), Some(rest)) => (key, rest.strip_prefix(&[BACKUP_FORMAT])),
    };
    let decrypt = |(salt, message): (&[u8], &[u8])| Cipher::stretch(key, salt).ok()?.decrypt(0, message.to_vec());
    let backup = rest.and_then(|rest| rest.split_at_checked(SALT_BYTES)).and_then(decrypt);
    backup.ok_or_else(|| refuse("`--backup-key` is not the backup's key, or the file is damaged"))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_whole_message_opens_with_its_key_at_its_position() {
        let (cipher, rows) = (Cipher::generate().unwrap(), b"some rows".to_vec());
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

    /// Python's `cryptography` has written the fixture, by the description in docs/security.md.
    #[test]
    fn a_backup_of_format_1_opens_with_its_key_alone() {
        let (key, file) = (Some("sixteen letters!"), include_bytes!("../tests/encrypted-1.backup"));
        assert_eq!(decrypt_backup(key, file.to_vec()).unwrap(), b"a backup");
        for (key, file) in [(None, &file[..]), (Some("another"), file), (key, &file[..30]), (key, b"plain")] {
            assert_eq!(decrypt_backup(key, file.to_vec()).unwrap_err().code, ErrorCode::InvalidConfig);
        }
    }
}
