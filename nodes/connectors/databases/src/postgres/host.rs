//! One of the hosts that a source names.

use std::net::IpAddr;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Host {
    /// A name, an address, or the folder of a Unix socket.
    pub name: String,
    /// If set, the name is not looked up.
    pub address: Option<IpAddr>,
    pub port: u16,
}

impl Host {
    pub(super) fn is_unix(&self) -> bool {
        self.address.is_none() && self.name.starts_with('/')
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.address.map_or(self.name == "localhost", |address| address.is_loopback())
    }
}
