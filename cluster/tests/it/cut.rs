//! Nodes whose packets to chosen addresses are lost.

use std::{
    collections::BTreeSet,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use greylag_cluster::{
    Environment,
    environment::{Probe, SocketFactory},
};
use quinn::{AsyncUdpSocket, Runtime, UdpPoller, udp};

use crate::node::{Node, Site, Starting};

/// Starts all nodes at once, each with a cut of its own that drops nothing yet.
pub fn form_with_cuts(sites: &[Site]) -> (Vec<Node>, Vec<Cut>) {
    let cuts: Vec<Cut> = sites.iter().map(|_| Cut::default()).collect();
    let starting: Vec<Starting> = sites.iter().zip(&cuts).map(|(site, cut)| cut.start(site)).collect();
    (starting.into_iter().map(Starting::settled).collect(), cuts)
}

/// Sockets that drop packets to some addresses.
#[derive(Debug, Clone, Default)]
pub struct Cut(Arc<Mutex<BTreeSet<SocketAddr>>>);

#[derive(Debug)]
struct CutSockets {
    real: Arc<dyn SocketFactory>,
    cut: Cut,
}

#[derive(Debug)]
struct CutSocket {
    real: Arc<dyn AsyncUdpSocket>,
    cut: Cut,
}

impl Cut {
    pub fn start(&self, site: &Site) -> Starting {
        let mut environment = Environment::real(site.dir.path().to_owned()).unwrap();
        environment.sockets = Arc::new(CutSockets { real: environment.sockets, cut: self.clone() });
        site.start_on(environment)
    }

    pub fn drop_to(&self, site: &Site) {
        self.0.lock().unwrap().insert(site.config.listen);
    }

    pub fn heal(&self) {
        self.0.lock().unwrap().clear();
    }

    fn drops(&self, to: SocketAddr) -> bool {
        self.0.lock().unwrap().contains(&to)
    }
}

#[async_trait::async_trait]
impl SocketFactory for CutSockets {
    async fn bind(&self, listen: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        Ok(Arc::new(CutSocket { real: self.real.bind(listen).await?, cut: self.cut.clone() }))
    }
    fn runtime(&self) -> Arc<dyn Runtime> {
        self.real.runtime()
    }
    async fn probe(&self, address: SocketAddr) -> Probe {
        if self.cut.drops(address) { Probe::Nothing } else { self.real.probe(address).await }
    }
}

impl AsyncUdpSocket for CutSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.real.clone().create_io_poller()
    }
    fn try_send(&self, transmit: &udp::Transmit<'_>) -> io::Result<()> {
        if self.cut.drops(transmit.destination) { Ok(()) } else { self.real.try_send(transmit) }
    }
    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [io::IoSliceMut<'_>],
        meta: &mut [udp::RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.real.poll_recv(cx, bufs, meta)
    }
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.real.local_addr()
    }
}
