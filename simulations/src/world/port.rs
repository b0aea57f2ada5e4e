//! A machine's UDP port on the simulated [`Network`], as quinn uses it.

use std::{
    io::{self, IoSliceMut},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use greylag_cluster::environment::{Probe, SocketFactory};
use parking_lot::Mutex;
use quinn::{
    AsyncUdpSocket, Runtime, UdpPoller,
    udp::{RecvMeta, Transmit},
};
use tokio::sync::mpsc::Receiver;

use super::{
    SimDisk,
    network::{Datagram, Network, make_address},
    socket::{AlwaysWritable, SimRuntime},
};

/// As long as a real probe waits.
const PROBE_TIMEOUT: Duration = Duration::from_millis(400);

#[derive(Debug, Clone)]
pub struct Ports {
    pub network: Arc<Mutex<Network>>,
    pub machine: usize,
    /// Once its power is cut in the middle of a write, nothing may leave the machine.
    pub disk: SimDisk,
}

#[async_trait::async_trait]
impl SocketFactory for Ports {
    async fn bind(&self, listen: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let local = SocketAddr::new(make_address(self.machine).ip(), listen.port().max(1));
        Ok(Arc::new(Port { ports: self.clone(), local, inbox: Mutex::new(self.network.lock().bind(local)) }))
    }

    fn runtime(&self) -> Arc<dyn Runtime> {
        Arc::new(SimRuntime)
    }

    async fn resolve(&self, host_port: &str) -> io::Result<Vec<SocketAddr>> {
        Ok(vec![host_port.parse().map_err(io::Error::other)?])
    }

    async fn probe(&self, address: SocketAddr) -> Probe {
        let found = self.network.lock().probe(self.machine, address);
        if found == Probe::Nothing {
            tokio::time::sleep(PROBE_TIMEOUT).await;
        }
        found
    }
}

#[derive(Debug)]
struct Port {
    ports: Ports,
    local: SocketAddr,
    inbox: Mutex<Receiver<Datagram>>,
}

impl AsyncUdpSocket for Port {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, transmit: &Transmit) -> io::Result<()> {
        if self.ports.disk.is_on() {
            let datagram = Datagram { from: self.local, to: transmit.destination, bytes: transmit.contents.to_vec() };
            self.ports.network.lock().send(datagram);
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context,
        into: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let Poll::Ready(Some(Datagram { from, bytes, .. })) = self.inbox.lock().poll_recv(cx) else {
            return Poll::Pending;
        };
        into[0][..bytes.len()].copy_from_slice(&bytes);
        meta[0] = RecvMeta { addr: from, len: bytes.len(), stride: bytes.len(), ecn: None, dst_ip: None };
        Poll::Ready(Ok(1))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }

    fn may_fragment(&self) -> bool {
        false
    }
}
