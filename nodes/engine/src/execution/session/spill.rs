//! Encrypts the spill files of DataFusion's operators, each with a key that exists only in memory. A file is a series of
//! frames: a length, and an encrypted message.
//!
//! Some files are read while they grow. So a write is never buffered, and a reader looks no further than it is asked to.

use std::{
    io::{self, Write},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::{Buf, Bytes, BytesMut};
use datafusion::{
    error::Result,
    execution::{
        disk_manager::{DiskManager, DiskManagerMode},
        spill_file::{SpillFile, SpillWriter, TempFileFactory},
    },
};
use futures::{StreamExt, TryStreamExt, stream, stream::BoxStream};
use greylag_ports::cipher::{Cipher, report_damage};

use crate::error::external;

const FRAME_BYTES_MAX: usize = 64 << 10;
const LENGTH_BYTES: usize = size_of::<u32>();

pub(super) struct EncryptedFiles(Arc<DiskManager>);

impl EncryptedFiles {
    pub(super) fn open(folder: &Path, bytes_max: u64) -> Result<Self> {
        let builder = DiskManager::builder().with_mode(DiskManagerMode::Directories(vec![folder.to_owned()]));
        Ok(Self(Arc::new(builder.with_max_temp_directory_size(bytes_max).build()?)))
    }
}

impl TempFileFactory for EncryptedFiles {
    fn create_temp_file(&self, description: &str) -> Result<Arc<dyn SpillFile>> {
        let (file, cipher) = (self.0.create_tmp_file(description)?, Cipher::generate().map_err(external)?);
        Ok(Arc::new(Encrypted { file, cipher, frames: Arc::default() }))
    }
}

/// A file, or its writer.
struct Encrypted<F> {
    file: F,
    cipher: Cipher,
    frames: Arc<AtomicU64>,
}

impl SpillFile for Encrypted<Arc<dyn SpillFile>> {
    fn path(&self) -> Option<&Path> {
        self.file.path()
    }

    fn size(&self) -> Option<u64> {
        self.file.size()
    }

    fn read_stream(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let chunks =
            Encrypted { file: self.file.read_stream()?, cipher: self.cipher.clone(), frames: self.frames.clone() };
        let read = async |(mut chunks, mut buffer, position): (Encrypted<_>, BytesMut, u64)| {
            Ok(read_frame(&mut chunks, &mut buffer, position)
                .await?
                .map(|frame| (frame, (chunks, buffer, position + 1))))
        };
        Ok(stream::try_unfold((chunks, BytesMut::new(), 0), read).boxed())
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(Encrypted {
            file: self.file.open_writer()?,
            cipher: self.cipher.clone(),
            frames: self.frames.clone(),
        }))
    }
}

async fn read_frame(
    chunks: &mut Encrypted<BoxStream<'static, Result<Bytes>>>,
    buffer: &mut BytesMut,
    position: u64,
) -> Result<Option<Bytes>> {
    let (is_written, damage) = (position < chunks.frames.load(Ordering::Acquire), || external(report_damage()));
    loop {
        match buffer.split_first_chunk().map(|(length, rest)| (u32::from_le_bytes(*length) as usize, rest)) {
            Some((length, _)) if length > 2 * FRAME_BYTES_MAX => return Err(damage()),
            Some((length, rest)) if length <= rest.len() => {
                let frame = chunks.cipher.decrypt(position, rest[..length].to_vec()).ok_or_else(damage)?;
                buffer.advance(LENGTH_BYTES + length);
                return Ok(Some(frame.into()));
            }
            _ => match chunks.file.try_next().await? {
                Some(chunk) => buffer.extend_from_slice(&chunk),
                None if is_written => return Err(damage()),
                None => return Ok(None),
            },
        }
    }
}

impl Write for Encrypted<Box<dyn SpillWriter>> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(FRAME_BYTES_MAX)];
        let message =
            self.cipher.encrypt(self.frames.load(Ordering::Acquire), bytes.to_vec()).map_err(io::Error::other)?;
        self.file.write_all(&[&(message.len() as u32).to_le_bytes()[..], &message].concat())?;
        self.frames.fetch_add(1, Ordering::Release);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl SpillWriter for Encrypted<Box<dyn SpillWriter>> {
    fn finish(&mut self) -> Result<()> {
        self.file.finish()
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn a_file_is_read_while_it_grows_and_only_as_it_was_written() {
        let folder = tempfile::tempdir().unwrap();
        let file = EncryptedFiles::open(folder.path(), 1 << 20).unwrap().create_temp_file("").unwrap();
        let (mut writer, mut reader, rows) =
            (file.open_writer().unwrap(), file.read_stream().unwrap(), "secret".repeat(50_000));
        writer.write_all(b"first").unwrap();
        assert_eq!(reader.try_next().await.unwrap().unwrap(), "first");
        let first_end = file.size().unwrap() as usize;
        writer.write_all(rows.as_bytes()).unwrap();
        assert_eq!(reader.try_collect::<Vec<_>>().await.unwrap().concat(), rows.as_bytes());
        let stored = std::fs::read(file.path().unwrap()).unwrap();
        assert!(!String::from_utf8_lossy(&stored).contains("secret"));
        for damaged in [&stored[..first_end], &stored[first_end..], &stored[..stored.len() - 1], &[255; 9]] {
            std::fs::write(file.path().unwrap(), damaged).unwrap();
            assert!(file.read_stream().unwrap().try_collect::<Vec<_>>().await.is_err());
        }
    }
}
