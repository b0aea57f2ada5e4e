//! Disk and socket of a node that is alone and lives only as long as its process: files are in memory, and the socket
//! is connected to nothing.

use std::{
    collections::BTreeMap,
    io::{self, IoSliceMut},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use parking_lot::Mutex;
use quinn::{
    AsyncUdpSocket, Runtime, TokioRuntime, UdpPoller,
    udp::{RecvMeta, Transmit},
};
use redb::{StorageBackend, backends::InMemoryBackend};

use super::{Disk, SocketFactory};

#[derive(Default)]
pub(super) struct VolatileDisk(Mutex<BTreeMap<String, Vec<u8>>>);

impl std::fmt::Debug for VolatileDisk {
    /// Without the files, which contain keys.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VolatileDisk").finish_non_exhaustive()
    }
}

impl Disk for VolatileDisk {
    /// Always empty: only a restart would open a database again.
    fn database(&self, _name: &str) -> io::Result<Box<dyn StorageBackend>> {
        Ok(Box::new(InMemoryBackend::new()))
    }

    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.0.lock().get(name).cloned())
    }

    fn write(&self, name: &str, content: &[u8], _secret: bool) -> io::Result<()> {
        self.0.lock().insert(name.to_owned(), content.to_vec());
        Ok(())
    }
}

#[derive(Debug)]
pub(super) struct NoNetwork;

#[async_trait::async_trait]
impl SocketFactory for NoNetwork {
    async fn bind(&self, listen: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        Ok(Arc::new(SilentSocket(listen)))
    }

    fn runtime(&self) -> Arc<dyn Runtime> {
        Arc::new(TokioRuntime)
    }
}

/// Receives nothing, and loses what is sent.
#[derive(Debug)]
struct SilentSocket(SocketAddr);

impl AsyncUdpSocket for SilentSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Self(self.0))
    }

    fn try_send(&self, _: &Transmit) -> io::Result<()> {
        Ok(())
    }

    fn poll_recv(&self, _: &mut Context, _: &mut [IoSliceMut<'_>], _: &mut [RecvMeta]) -> Poll<io::Result<usize>> {
        Poll::Pending
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0)
    }
}

impl UdpPoller for SilentSocket {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
