//! Everything through which a node interacts with the outside, so that a simulation can replace it: sockets, clock,
//! disk, and threads for blocking work. Production code gets [`Environment::real`]; no code below uses the real clock,
//! disk or sockets directly.

use std::{any::Any, fmt::Debug, io, net::SocketAddr, path::PathBuf, pin::Pin, sync::Arc, time::Duration};

use futures::FutureExt;
use greylag_protocol::{MeshError, NodeId};
use quinn::AsyncUdpSocket;
use tokio::sync::mpsc;

mod clock;
mod disk;
mod isolated;
mod lanes;
mod mdns;
mod nice;
mod processor;
mod replacement;
mod scratch;
mod shutdown;
mod sockets;
mod work;

use clock::SystemClock;
use disk::DataDir;
pub use greylag_ports::Cores;
use isolated::{NoNetwork, VolatileDisk};
pub use lanes::{LANES_MAX, QUERY_STACK_BYTES};
use mdns::MulticastDns;
pub use processor::LaneClock;
pub(crate) use replacement::is_unused;
pub use replacement::name_former_folder;
pub use scratch::MemoryScratch;
use scratch::ScratchDir;
use sockets::UdpSockets;
use work::{BlockingThreads, QueryThreads};

/// Wall clock. (Monotonic time comes from tokio, which a simulation can pause.)
pub trait Clock: Debug + Send + Sync + 'static {
    fn unix_ms(&self) -> u64;
}

/// Creates the node's only UDP socket, and provides the runtime for quinn.
#[async_trait::async_trait]
pub trait SocketFactory: Debug + Send + Sync + 'static {
    async fn bind(&self, listen: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>>;
    fn runtime(&self) -> Arc<dyn quinn::Runtime>;
    /// Resolves `host:port` to at least one address. The default uses the system's resolver, unless it is an address
    /// already.
    async fn resolve(&self, host_port: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host_port.parse() {
            return Ok(vec![address]);
        }
        let found: Vec<SocketAddr> = tokio::net::lookup_host(host_port).await?.collect();
        if found.is_empty() { Err(io::ErrorKind::NotFound.into()) } else { Ok(found) }
    }
    /// Checks from outside whether a node's process runs, at an address without a connection. The default does not try.
    async fn probe(&self, _address: SocketAddr) -> Probe {
        Probe::Unknown
    }
}

/// Discovery on the local network: announces this node and receives other nodes' announcements, which anybody can send.
/// The default receives none.
pub trait LocalDiscovery: Debug + Send + Sync + 'static {
    /// Announces and listens until the returned value is dropped. Must be called within a tokio runtime.
    fn enter(&self, _announcement: Option<Announcement>) -> io::Result<Announcements> {
        let (nobody, heard) = mpsc::channel(1);
        Ok(Announcements { heard, presence: Box::new(nobody) })
    }
}

/// A local network without other nodes.
#[derive(Debug)]
pub struct Alone;

impl LocalDiscovery for Alone {}

/// What a node announces about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Announcement {
    /// Unique for each node.
    pub instance: String,
    pub address: SocketAddr,
    pub properties: Vec<(String, String)>,
}

/// Keys and values of an announcement as received, unchecked.
pub type Properties = Vec<(String, Vec<u8>)>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// A node is new, or its announcement has changed.
    Here {
        instance: String,
        properties: Properties,
    },
    Gone {
        instance: String,
    },
}

/// Received announcements, and this node's own, which ends when `presence` is dropped.
pub struct Announcements {
    pub heard: mpsc::Receiver<Notice>,
    pub presence: Box<dyn Any + Send + Sync>,
}

/// Result of probing a process from outside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Probe {
    /// Not tried.
    Unknown,
    /// Neither the process nor its machine replies.
    Nothing,
    /// The machine replies that nothing listens on the port.
    Refused,
    /// The machine replies and the port is open, but the process does not reply: it is stalled.
    Stuck,
    /// The process replies to QUIC packets.
    Answers,
}

/// The node's durable storage: one redb file for the log and a handful of small files.
pub trait Disk: Debug + Send + Sync + 'static {
    /// Storage backend of the database `name` (such as `raft.redb`), created if missing.
    fn database(&self, name: &str) -> io::Result<Box<dyn redb::StorageBackend>>;
    /// The content of a small file; `None` if it does not exist.
    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>>;
    /// Replaces a small file atomically and durably. Only the owner can read `secret` files.
    fn write(&self, name: &str, content: &[u8], secret: bool) -> io::Result<()>;
    /// Moves the identity and log of the member `former` into a folder of their own, and puts these secret files in
    /// their place: all of it or nothing, also after a crash. The log must be closed.
    fn replace_identity(&self, _former: Option<NodeId>, _files: &[(&str, Vec<u8>)]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Replaces these secret files one after the other, once all new contents are durable. The log must be closed.
    fn replace_files(&self, _files: &[(&str, Vec<u8>)]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Checks the disk with one small durable write, and returns the free space afterwards if it is known. The default
    /// does nothing.
    fn free_bytes(&self) -> io::Result<Option<u64>> {
        Ok(None)
    }
}

/// Creates temporary files for buffered rows. They are deleted when their handle is dropped, and never durable.
pub trait Scratch: Debug + Send + Sync + 'static {
    fn file(&self) -> io::Result<Box<dyn ScratchFile>>;
}

/// A file created by [`Scratch`]. Calls block.
pub trait ScratchFile: Debug + Send + Sync + 'static {
    /// Writes all bytes at `offset`. After an error the previous content there is lost.
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Fills `into` from `offset`; an error if the file is too short.
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()>;
}

/// Runs blocking work (such as an fsync) off the async worker threads; inline in simulation.
pub trait Blocking: Debug + Send + Sync + 'static {
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// Spawns query work (planning, execution, reading sources) where it cannot delay heartbeats: on separate runtimes in
/// production, on the simulation's own in simulation.
pub trait QuerySpawner: Debug + Send + Sync + 'static {
    /// For work that mostly waits for I/O.
    fn spawn(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) -> tokio::task::AbortHandle;

    /// For query work that its caller polls itself: tasks and connections that it makes run where [`Self::spawn`] would
    /// run it, and outlive the caller.
    fn within(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        work
    }

    /// Returns the processor time of the calling thread. The default is for simulations, in which computing takes no
    /// time.
    fn measure_thread(&self) -> Duration {
        Duration::ZERO
    }

    /// For work that may compute for long without yielding, unless it shares its threads. `kept` is dropped once the
    /// work and all tasks that it spawned have really ended; aborting does not stop a task while it computes.
    fn compute(
        &self,
        _cores: Cores,
        work: Pin<Box<dyn Future<Output = ()> + Send>>,
        kept: Box<dyn Any + Send>,
    ) -> tokio::task::AbortHandle {
        self.spawn(Box::pin(async move {
            let _kept = kept;
            work.await;
        }))
    }
}

impl dyn QuerySpawner {
    /// Does [`QuerySpawner::within`] for work that has a result.
    pub fn enter<T, F>(&self, work: F) -> impl Future<Output = T> + Send + use<T, F>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let (work, outcome) = work.remote_handle();
        let entered = self.within(Box::pin(work));
        async move {
            entered.await;
            outcome.await
        }
    }
}

#[derive(Debug, Clone)]
pub struct Environment {
    pub clock: Arc<dyn Clock>,
    pub sockets: Arc<dyn SocketFactory>,
    pub local_discovery: Arc<dyn LocalDiscovery>,
    pub disk: Arc<dyn Disk>,
    pub scratch: Arc<dyn Scratch>,
    pub blocking: Arc<dyn Blocking>,
    pub queries: Arc<dyn QuerySpawner>,
    /// Seed for random choices that need not be secret (jitter, spreading). Random in production.
    pub seed: u64,
}

impl Environment {
    /// Runs file operations off the async worker threads.
    pub async fn use_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn Disk) -> Result<T, MeshError> + Send + 'static,
    ) -> Result<T, MeshError> {
        let (disk, (done, result)) = (self.disk.clone(), tokio::sync::oneshot::channel());
        self.blocking.run(Box::new(move || drop(done.send(work(disk.as_ref()))))).await;
        result.await.unwrap_or_else(|_| Err(MeshError::internal("an operation on the data directory was cancelled")))
    }

    /// The real clock and threads, without a network or a data directory. Buffered rows go to files without names in
    /// `scratch_dir`.
    pub fn isolate(scratch_dir: PathBuf) -> io::Result<Self> {
        Ok(Self {
            clock: Arc::new(SystemClock),
            sockets: Arc::new(NoNetwork),
            local_discovery: Arc::new(Alone),
            scratch: Arc::new(ScratchDir(scratch_dir)),
            disk: Arc::new(VolatileDisk::default()),
            blocking: Arc::new(BlockingThreads),
            queries: Arc::new(QueryThreads::start()?),
            seed: uuid::Uuid::new_v4().as_u64_pair().0,
        })
    }

    /// The real clock, network and disk, with the node's files in `data_dir` (created, mode 0700, locked against a
    /// second process).
    pub fn real(data_dir: PathBuf) -> io::Result<Self> {
        Ok(Self {
            clock: Arc::new(SystemClock),
            sockets: Arc::new(UdpSockets),
            local_discovery: Arc::new(MulticastDns),
            scratch: Arc::new(ScratchDir(data_dir.join(scratch::FOLDER))),
            disk: Arc::new(DataDir::open(data_dir)?),
            blocking: Arc::new(BlockingThreads),
            queries: Arc::new(QueryThreads::start()?),
            seed: uuid::Uuid::new_v4().as_u64_pair().0,
        })
    }
}
