//! Encrypts backups with a key that a user gives.

use std::num::NonZeroU32;

pub use greylag_ports::cipher::Cipher;
use greylag_protocol::{ErrorCode, MeshError, Result};
use ring::pbkdf2;

/// Shortest key that a user may give, bytes.
pub const KEY_BYTES_MIN: usize = 16;
/// Followed by the format's number, a salt and the message.
const BACKUP_MARK: &[u8] = b"greylag encrypted backup\n";
const BACKUP_FORMAT: u8 = 1;
const SALT_BYTES: usize = 16;
/// A backup's key may be a passphrase.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();

fn stretch_key(key: &str, salt: &[u8]) -> Result<Cipher> {
    let mut secret = [0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, salt, key.as_bytes(), &mut secret);
    Cipher::derive(&secret, b"backup")
}

pub fn encrypt_backup(key: &str, backup: Vec<u8>) -> Result<Vec<u8>> {
    let salt: [u8; SALT_BYTES] = rand::random();
    Ok([BACKUP_MARK, &[BACKUP_FORMAT], &salt, &stretch_key(key, &salt)?.encrypt(0, backup)?].concat())
}

/// A file that is not encrypted passes only without a key: whoever gives one relies on the file being genuine.
pub fn decrypt_backup(key: Option<&str>, file: Vec<u8>) -> Result<Vec<u8>> {
    let (key, rest) = match (key, file.strip_prefix(BACKUP_MARK)) {
        (None, None) => return Ok(file),
        (Some(_), None) => {
            return Err(MeshError::invalid_config("the file is not an encrypted backup; leave out `--backup-key`"));
        }
        (None, Some(_)) => {
            return Err(MeshError::invalid_config("the backup is encrypted; give its key with `--backup-key`"));
        }
        (Some(_), Some([format, ..])) if *format > BACKUP_FORMAT => {
            return Err(MeshError::new(ErrorCode::ProtocolVersion, "a later release has encrypted the backup"));
        }
        (Some(key), Some(rest)) => (key, rest.strip_prefix(&[BACKUP_FORMAT])),
    };
    let decrypt = |(salt, message): (&[u8], &[u8])| stretch_key(key, salt).ok()?.decrypt(0, message.to_vec());
    let backup = rest.and_then(|rest| rest.split_at_checked(SALT_BYTES)).and_then(decrypt);
    backup.ok_or_else(|| MeshError::invalid_config("`--backup-key` is not the backup's key, or the file is damaged"))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;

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
