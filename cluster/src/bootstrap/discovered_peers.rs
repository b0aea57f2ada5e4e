//! Peers found through mDNS announcements on the local network, if `discovery.mdns` is set. An announcement contains a
//! node's address and a digest of its mesh's name. Anybody can send one, so it only suggests an address to try: the
//! node there must prove that it knows the join token, as a seed must, and an address that leads nowhere does not count
//! as a refusal.
//!
//! INVARIANT: only addresses of nodes that announce this mesh's name are kept, and only a bounded number of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};

use greylag_protocol::NodeUuid;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::{
    digest::sha256,
    environment::{Announcement, Announcements, LocalDiscovery, Notice, Properties},
};

/// Version of the announcement's format.
const VERSION: &str = "1";
/// Most peers kept at a time.
const DISCOVERED_PEERS_MAX: usize = 32;
/// Bytes of the mesh name's digest in an announcement.
const MESH_BYTES: usize = 16;

/// Property keys of an announcement.
const KEY_VERSION: &str = "v";
const KEY_MESH: &str = "mesh";
const KEY_NAME: &str = "name";
const KEY_ADDRESS: &str = "addr";

/// The addresses discovered so far. Cheap to clone; all clones share one list.
#[derive(Debug, Clone)]
pub(crate) struct DiscoveredPeers(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    mesh: String,
    /// This node's own address.
    own: Option<SocketAddr>,
    /// Keyed by the announcement's instance name.
    heard: Mutex<BTreeMap<String, SocketAddr>>,
    changed: watch::Sender<()>,
}

/// This node's announcement; `None` if other nodes could not dial the address.
pub(crate) fn announcement(mesh: &str, uuid: NodeUuid, name: &str, address: SocketAddr) -> Option<Announcement> {
    let text = read_address(&address.to_string())?.to_string();
    let said = [(KEY_VERSION, VERSION), (KEY_MESH, &mesh_digest(mesh)), (KEY_NAME, name), (KEY_ADDRESS, &text)];
    let properties = said.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
    Some(Announcement { instance: format!("greylag-{}", uuid.0.simple()), address, properties })
}

impl DiscoveredPeers {
    pub(crate) fn new(mesh: &str, own: Option<SocketAddr>) -> Self {
        let (heard, changed) = (Mutex::default(), watch::Sender::new(()));
        Self(Arc::new(Shared { mesh: mesh_digest(mesh), own, heard, changed }))
    }

    /// Announces this node and listens for other nodes until the future is dropped.
    pub(crate) async fn gather(self, local_discovery: Arc<dyn LocalDiscovery>, announcement: Option<Announcement>) {
        match local_discovery.enter(announcement) {
            Ok(Announcements { mut heard, presence }) => {
                while let Some(notice) = heard.recv().await {
                    self.hear(notice);
                }
                tracing::warn!("local discovery stopped: no more announcements are received");
                // Keep announcing, so that others can still discover this node.
                std::future::pending::<()>().await;
                drop(presence);
            }
            Err(error) => tracing::warn!(%error, "local discovery could not be started"),
        }
    }

    /// Addresses to try.
    pub(super) fn addresses(&self) -> BTreeSet<SocketAddr> {
        self.0.heard.lock().values().copied().collect()
    }

    pub(super) fn watch(&self) -> watch::Receiver<()> {
        self.0.changed.subscribe()
    }

    fn hear(&self, notice: Notice) {
        let mut heard = self.0.heard.lock();
        match notice {
            Notice::Here { instance, properties } => {
                let Some((name, address)) = read(&properties, &self.0.mesh).filter(|(_, at)| Some(*at) != self.0.own)
                else {
                    return;
                };
                let room = heard.len() < DISCOVERED_PEERS_MAX || heard.contains_key(&instance);
                if !room || heard.get(&instance) == Some(&address) {
                    return;
                }
                tracing::info!(name, %address, "discovered a node that announces this mesh");
                heard.insert(instance, address);
            }
            Notice::Gone { instance } => {
                if heard.remove(&instance).is_none() {
                    return;
                }
            }
        }
        drop(heard);
        self.0.changed.send_replace(());
    }
}

/// Name and address from an announcement, if it is valid and for this mesh.
fn read(properties: &Properties, mesh: &str) -> Option<(String, SocketAddr)> {
    let only = |desired: &str| {
        let mut values = properties.iter().filter(|(key, _)| key == desired).map(|(_, value)| value);
        let value = values.next()?;
        std::str::from_utf8(value).ok().filter(|_| values.next().is_none())
    };
    if only(KEY_VERSION)? != VERSION || only(KEY_MESH)? != mesh {
        return None;
    }
    let (name, address) = (only(KEY_NAME)?, read_address(only(KEY_ADDRESS)?)?);
    let fits = (1..=63).contains(&name.len()) && !name.chars().any(char::is_control);
    fits.then(|| (name.to_owned(), address))
}

/// Parses an address that a node could listen on. Host names are rejected: resolving names that anybody can announce
/// would waste time.
fn read_address(address: &str) -> Option<SocketAddr> {
    let address: SocketAddr = address.parse().ok()?;
    let ip = address.ip();
    let nowhere = ip.is_unspecified() || ip.is_multicast() || ip == IpAddr::V4(Ipv4Addr::BROADCAST);
    (address.port() > 0 && !nowhere).then_some(address)
}

/// Distinguishes announcements of different meshes. The digest is not secret and proves nothing.
fn mesh_digest(name: &str) -> String {
    let digest = sha256(format!("greylag mesh {name}").as_bytes());
    hex::encode(&digest[..MESH_BYTES])
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn said(change: impl FnOnce(&mut Properties)) -> Option<(String, SocketAddr)> {
        let announcement =
            announcement("m", NodeUuid(Uuid::from_u128(7)), "n1", "10.0.0.1:7400".parse().unwrap()).unwrap();
        let mut properties = announcement.properties.into_iter().map(|(k, v)| (k, v.into_bytes())).collect();
        change(&mut properties);
        read(&properties, &mesh_digest("m"))
    }

    fn at(address: &str) -> bool {
        said(|p| p[3].1 = address.into()).is_some()
    }

    #[test]
    fn what_a_node_says_is_read_and_nothing_else_is() {
        assert_eq!(said(|_| ()), Some(("n1".to_owned(), "10.0.0.1:7400".parse().unwrap())));
        assert!(said(|p| p.push(("more".into(), vec![0xff]))).is_some(), "a later release may add properties");
        for (at, value) in [
            (0, &b"2"[..]),
            (0, b""),
            (1, mesh_digest("other").as_bytes()),
            (1, b""),
            (2, b""),
            (2, b"a\nb"),
            (2, &[0xff, 0xfe]),
            (2, &[b'x'; 64]),
            (3, &[0xc3, 0x28]),
        ] {
            assert_eq!(said(|p| p[at].1 = value.to_vec()), None, "{at} {value:?}");
        }
        for missing in 0..4 {
            assert_eq!(said(|p| drop(p.remove(missing))), None);
            assert_eq!(said(|p| p.push(p[missing].clone())), None, "said twice");
        }
        for good in ["127.0.0.1:7400", "10.0.0.1:65535", "[::1]:7400", "[fe80::1]:9"] {
            assert!(at(good), "{good}");
        }
        for bad in [
            "",
            ":",
            "host:1",
            "a.b-c.example:7400",
            "10.0.0.1",
            "10.0.0.1:",
            "10.0.0.1:0",
            "10.0.0.1:65536",
            "10.0.0.1:+7",
            ":7400",
            "::1:7400",
            "[::]:7400",
            "[ff02::1]:7400",
            "[host]:7400",
            "[10.0.0.1]:7400",
            "0.0.0.0:7400",
            "224.0.0.251:5353",
            "255.255.255.255:1",
            "1.2.3:4",
            "999.1.1.1:4",
            "-a:1",
            "a..b:1",
            "user@host:1",
            "http://host:1",
            "host/x:1",
            "a b:1",
            "hö:1",
            &format!("{}:1", "a.".repeat(150)),
        ] {
            assert!(!at(bad), "{bad}");
        }
    }

    #[test]
    fn a_bounded_number_is_kept_while_they_are_there() {
        let discovered_peers = DiscoveredPeers::new("m", Some("10.0.0.1:7400".parse().unwrap()));
        let mut changes = discovered_peers.watch();
        let here = |n: usize, address: String| {
            let announcement =
                announcement("m", NodeUuid(Uuid::from_u128(n as u128)), "n", address.parse().unwrap()).unwrap();
            let properties = announcement.properties.into_iter().map(|(k, v)| (k, v.into_bytes())).collect();
            Notice::Here { instance: announcement.instance, properties }
        };
        discovered_peers.hear(here(1, "10.0.0.1:7400".into()));
        assert!(discovered_peers.addresses().is_empty(), "this node's own announcement");
        for n in 0..10 * DISCOVERED_PEERS_MAX {
            discovered_peers.hear(here(n, format!("10.0.1.1:{}", 1000 + n)));
        }
        assert_eq!(discovered_peers.addresses().len(), DISCOVERED_PEERS_MAX);
        assert!(changes.has_changed().unwrap());
        changes.mark_unchanged();
        discovered_peers.hear(here(3, "10.0.1.1:1003".into()));
        discovered_peers.hear(Notice::Gone { instance: "another".into() });
        assert!(!changes.has_changed().unwrap());
        discovered_peers.hear(here(3, "10.9.9.9:9".into()));
        assert!(
            discovered_peers.addresses().contains(&"10.9.9.9:9".parse().unwrap())
                && discovered_peers.addresses().len() == DISCOVERED_PEERS_MAX
        );
        let Notice::Here { instance, .. } = here(3, "10.9.9.9:9".into()) else { unreachable!() };
        discovered_peers.hear(Notice::Gone { instance });
        assert_eq!(discovered_peers.addresses().len(), DISCOVERED_PEERS_MAX - 1);
    }

    #[test]
    fn a_node_that_nobody_could_dial_says_nothing() {
        let announcement =
            |address: &str| announcement("m", NodeUuid(Uuid::from_u128(7)), "n1", address.parse().unwrap());
        assert_eq!([announcement("0.0.0.0:7400"), announcement("10.0.0.1:0")], [None, None]);
        assert!(announcement("[::1]:7").is_some());
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn nothing_that_is_said_does_harm(
            pairs in prop::collection::vec(("(v|mesh|name|addr|[a-z]{0,3})", prop::collection::vec(any::<u8>(), 0..80)), 0..8),
            address in "[0-9a-z.:\\[\\]-]{0,40}|[0-9.]{7,15}:[0-9]{1,5}|\\[[0-9a-f:]{2,12}\\]:[0-9]{1,4}",
        ) {
            let mut properties: Properties = pairs;
            prop_assert_eq!(read(&properties, &mesh_digest("m")), None);
            properties.retain(|(key, _)| ![KEY_VERSION, KEY_MESH, KEY_NAME, KEY_ADDRESS].contains(&key.as_str()));
            let digest = mesh_digest("m");
            for (key, value) in [(KEY_VERSION, VERSION), (KEY_MESH, &digest), (KEY_NAME, "n"), (KEY_ADDRESS, &address)] {
                properties.push((key.to_owned(), value.as_bytes().to_vec()));
            }
            if let Some((_, found)) = read(&properties, &digest) {
                prop_assert!(found.port() > 0 && !found.ip().is_unspecified());
                prop_assert_eq!(address.parse::<SocketAddr>().unwrap(), found);
            }
        }
    }
}
