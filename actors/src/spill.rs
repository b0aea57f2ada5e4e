//! Temporary files for batches that wait for their reader and do not fit into memory. Each owner has one file: written
//! once and in order, readable at any place any number of times, and deleted with its last handle.
//! Its key exists only in memory.
//!
//! INVARIANT: the size of all files of a node is counted in [`SpillSpace`] and stays under its limit.

use std::{io, sync::Arc};

use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::SchemaRef,
};
use bytes::Bytes;
use greylag_cluster::environment::{Blocking, Scratch, ScratchFile};
pub use greylag_ports::cipher::{Cipher, report_damage};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    ipc::{Decoder, Encoder},
    messages::edge::Compression,
};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::{limits::bounds::Bound, limits::shares::may_take};

/// Disk space for spilled rows, shared by all queries of a node.
#[derive(Debug)]
pub struct SpillSpace {
    scratch: Arc<dyn Scratch>,
    blocking: Arc<dyn Blocking>,
    used: Arc<Bound>,
}

impl SpillSpace {
    pub fn new(scratch: Arc<dyn Scratch>, blocking: Arc<dyn Blocking>, used: Arc<Bound>) -> Arc<Self> {
        Arc::new(Self { scratch, blocking, used })
    }

    /// Returns a new file for batches. It is created on disk with the first write.
    pub fn file(self: &Arc<Self>) -> SpillFile {
        SpillFile { bytes: self.open_byte_file(), codec: Arc::default() }
    }

    /// Returns a new file for bytes that their owner has encrypted.
    pub(crate) fn open_byte_file(self: &Arc<Self>) -> ByteFile {
        let content = Content { space: self.clone(), file: None, end: 0 };
        ByteFile { blocking: self.blocking.clone(), content: Arc::new(Mutex::new(content)) }
    }

    /// Bytes on disk.
    pub fn used(&self) -> u64 {
        self.used.used()
    }

    /// Reserves space for a file that already uses `has` bytes, so that no file can take all the space.
    fn reserve(&self, bytes: u64, has: u64) -> Result<()> {
        let free = self.used.max().saturating_sub(self.used.used());
        if may_take(has, free) && self.used.reserve(bytes) {
            return Ok(());
        }
        let (used, max) = (self.used.used(), self.used.max());
        let message = format!(
            "spilled rows use {used} bytes on disk, {has} of them for this result; `limits.spill_bytes_max` is {max}"
        );
        Err(MeshError::new(ErrorCode::DiskFull, message))
    }
}

/// Position of a batch in its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    offset: u64,
    bytes: u64,
    pub rows: u64,
}

/// A file with batches of one schema. Clones refer to the same file.
#[derive(Debug, Clone)]
pub struct SpillFile {
    bytes: ByteFile,
    /// The first batch decides the schema.
    codec: Arc<Mutex<Option<Codec>>>,
}

/// A file that grows at its end. Clones refer to the same file.
#[derive(Debug, Clone)]
pub(crate) struct ByteFile {
    blocking: Arc<dyn Blocking>,
    content: Arc<Mutex<Content>>,
}

#[derive(Debug)]
struct Content {
    space: Arc<SpillSpace>,
    file: Option<Box<dyn ScratchFile>>,
    end: u64,
}

struct Codec {
    schema: SchemaRef,
    encoder: Encoder,
    decoder: Decoder,
    cipher: Cipher,
}

impl std::fmt::Debug for Codec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Codec").field("schema", &self.schema).finish_non_exhaustive()
    }
}

impl SpillFile {
    /// Appends a batch. GL5006 if the node's limit is reached or the disk is full.
    pub async fn write(&self, batch: RecordBatch) -> Result<Place> {
        let codec = self.codec.clone();
        let write = move |content: &mut Content| {
            let mut codec = codec.lock();
            let codec = match &mut *codec {
                Some(codec) => codec,
                none => none.insert(Codec::new(batch.schema())?),
            };
            let payload = codec.cipher.encrypt(content.end, codec.encoder.batch(&batch)?)?;
            Ok(Place { offset: content.append(&payload)?, bytes: payload.len() as u64, rows: batch.num_rows() as u64 })
        };
        self.bytes.run(write).await
    }

    /// Reads a batch back.
    pub async fn read(&self, place: Place) -> Result<RecordBatch> {
        let codec = self.codec.clone();
        let read = move |content: &mut Content| {
            let payload = content.read(place.offset, place.bytes)?;
            let mut codec = codec.lock();
            let codec = codec.as_mut().ok_or_else(report_early_read)?;
            codec.read(codec.cipher.decrypt(place.offset, payload).ok_or_else(report_damage)?.into())
        };
        self.bytes.run(read).await
    }
}

impl ByteFile {
    /// Appends bytes, and returns their offset. GL5006 if the node's limit is reached or the disk is full.
    pub(crate) async fn append(&self, bytes: Vec<u8>) -> Result<u64> {
        self.run(move |content| content.append(&bytes)).await
    }

    pub(crate) async fn read(&self, offset: u64, bytes: u64) -> Result<Vec<u8>> {
        self.run(move |content| content.read(offset, bytes)).await
    }

    async fn run<T: Send + 'static>(&self, work: impl FnOnce(&mut Content) -> Result<T> + Send + 'static) -> Result<T> {
        let (reply, done) = oneshot::channel();
        let content = self.content.clone();
        let job = move || {
            let mut content = content.lock();
            // The caller may no longer be waiting.
            let _ = reply.send(work(&mut content));
        };
        self.blocking.run(Box::new(job)).await;
        done.await.unwrap_or_else(|_| Err(MeshError::internal("an operation on a spill file was lost")))
    }
}

impl Content {
    fn append(&mut self, payload: &[u8]) -> Result<u64> {
        let offset = self.end;
        let bytes = payload.len() as u64;
        self.space.reserve(bytes, offset)?;
        let file = match &mut self.file {
            Some(file) => Ok(file),
            none => self.space.scratch.file().map(|file| none.insert(file)),
        };
        if let Err(error) = file.and_then(|file| file.write_at(offset, payload)) {
            self.space.used.release(bytes);
            return Err(refused(&error));
        }
        self.end += bytes;
        Ok(offset)
    }

    fn read(&self, offset: u64, bytes: u64) -> Result<Vec<u8>> {
        let file = self.file.as_ref().ok_or_else(report_early_read)?;
        let mut payload = vec![0; usize::try_from(bytes).unwrap_or(usize::MAX)];
        file.read_at(offset, &mut payload).map_err(|error| refused(&error))?;
        Ok(payload)
    }
}

fn report_early_read() -> MeshError {
    MeshError::internal("a spill file was read before it was written")
}

impl Drop for Content {
    fn drop(&mut self) {
        self.space.used.release(self.end);
    }
}

impl Codec {
    fn new(schema: SchemaRef) -> Result<Self> {
        let mut encoder = Encoder::new(schema.clone(), Compression::Lz4)?;
        let decoder = Decoder::new(&encoder.schema()?)?;
        Ok(Self { schema, encoder, decoder, cipher: Cipher::generate()? })
    }

    fn read(&mut self, payload: Bytes) -> Result<RecordBatch> {
        let batch = self.decoder.copy_batch(payload)?;
        let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        RecordBatch::try_new_with_options(self.schema.clone(), batch.columns().to_vec(), &options)
            .map_err(|error| MeshError::internal(format!("a batch read from disk does not match its schema: {error}")))
    }
}

fn refused(error: &io::Error) -> MeshError {
    MeshError::new(ErrorCode::DiskFull, format!("waiting rows could not be written to disk: {error}"))
}

/// Spill space in memory, for tests.
#[cfg(test)]
pub(crate) mod fixture {
    use std::{pin::Pin, sync::Arc};

    use greylag_cluster::environment::{Blocking, MemoryScratch, Scratch};

    use super::SpillSpace;
    use crate::limits::bounds::Bound;

    #[derive(Debug)]
    struct Inline;

    impl Blocking for Inline {
        fn run(&self, work: Box<dyn FnOnce() + Send>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
            work();
            Box::pin(async {})
        }
    }

    pub(crate) fn space(max: u64) -> Arc<SpillSpace> {
        over(Arc::new(MemoryScratch), max)
    }

    pub(crate) fn over(scratch: Arc<dyn Scratch>, max: u64) -> Arc<SpillSpace> {
        SpillSpace::new(scratch, Arc::new(Inline), Arc::new(Bound::of(max)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use arrow::{
        array::{ArrayRef, Int64Array, StringArray},
        datatypes::Schema,
    };

    fn batch(from: i64) -> RecordBatch {
        let numbers: ArrayRef = Arc::new(Int64Array::from(vec![Some(from), None, Some(from + 1)]));
        let texts: ArrayRef = Arc::new(StringArray::from(vec![Some("a"), Some(""), None]));
        RecordBatch::try_from_iter([("n", numbers), ("t", texts)]).unwrap()
    }

    #[tokio::test]
    async fn batches_come_back_in_any_order_and_their_room_is_given_back() {
        let space = fixture::space(1 << 20);
        let file = space.file();
        let (one, two) = (file.write(batch(1)).await.unwrap(), file.write(batch(2)).await.unwrap());
        assert_eq!((file.read(two).await.unwrap(), file.read(one).await.unwrap()), (batch(2), batch(1)));
        assert_eq!(file.read(two).await.unwrap(), batch(2), "any number of times");
        assert!(space.used() > 0);
        drop(file);
        assert_eq!(space.used(), 0);
    }

    #[tokio::test]
    async fn a_file_shows_no_value_and_a_changed_one_is_not_read() {
        let texts: ArrayRef = Arc::new(StringArray::from(vec!["confidential"]));
        let file = fixture::space(1 << 20).file();
        let place = file.write(RecordBatch::try_from_iter([("t", texts)]).unwrap()).await.unwrap();
        let mut bytes = vec![0; place.bytes as usize];
        file.bytes.content.lock().file.as_ref().unwrap().read_at(0, &mut bytes).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("confidential"));
        file.bytes.content.lock().file.as_mut().unwrap().write_at(9, &[!bytes[9]]).unwrap();
        assert_eq!(file.read(place).await, Err(report_damage()));
    }

    #[tokio::test]
    async fn rows_without_columns_are_counted() {
        let space = fixture::space(1 << 20);
        let options = RecordBatchOptions::new().with_row_count(Some(7));
        let empty = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &options).unwrap();
        let file = space.file();
        let place = file.write(empty.clone()).await.unwrap();
        assert_eq!(file.read(place).await.unwrap(), empty);
    }

    #[tokio::test]
    async fn over_the_nodes_room_a_batch_is_refused_and_the_others_stay() {
        let space = fixture::space(1_000);
        let (file, mut places) = (space.file(), Vec::new());
        let error = loop {
            match file.write(batch(places.len() as i64)).await {
                Ok(place) => places.push(place),
                Err(error) => break error,
            }
        };
        assert_eq!(error.code, ErrorCode::DiskFull);
        assert!(space.used() <= 1_000 && !places.is_empty());
        for (n, place) in places.into_iter().enumerate() {
            assert_eq!(file.read(place).await.unwrap(), batch(n as i64));
        }
    }

    #[tokio::test]
    async fn no_result_takes_all_the_room() {
        let space = fixture::space(100_000);
        let (greedy, mut count) = (space.file(), 0);
        while greedy.write(batch(count)).await.is_ok() {
            count += 1;
        }
        let used = space.used();
        assert!((70_000..80_000).contains(&used), "{used}");
        space.file().write(batch(0)).await.unwrap();
    }

    #[derive(Debug)]
    struct Full;

    impl Scratch for Full {
        fn file(&self) -> io::Result<Box<dyn ScratchFile>> {
            Err(io::ErrorKind::StorageFull.into())
        }
    }

    #[tokio::test]
    async fn a_full_disk_is_told_and_takes_no_room() {
        let space = fixture::over(Arc::new(Full), 1_000);
        let error = space.file().write(batch(1)).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::DiskFull);
        assert_eq!(space.used(), 0);
    }
}
