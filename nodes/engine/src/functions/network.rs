//! Values of `inet` and `cidr`.

use std::net::IpAddr;

use ipnet::IpNet;

/// An address with the length of its network's prefix.
pub(crate) struct Network {
    pub(super) address: IpAddr,
    pub(super) prefix: u32,
}

impl Network {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => (address, Some(prefix.parse::<u32>().ok()?)),
            None => (text, None),
        };
        let address = if address.contains(':') {
            IpAddr::V6(address.parse().ok()?)
        } else {
            // Octets may have leading zeros, and those after the prefix may be missing: `10/8`.
            let given: Vec<u8> = address.split('.').map(|octet| octet.parse().ok()).collect::<Option<_>>()?;
            let mut octets = [0; 4];
            octets.get_mut(..given.len())?.copy_from_slice(&given);
            (prefix.unwrap_or(32) as usize / 8 <= given.len()).then_some(IpAddr::from(octets))?
        };
        let prefix = prefix.unwrap_or(count_bits(address));
        (prefix <= count_bits(address)).then_some(Self { address, prefix })
    }

    pub(crate) fn print(&self, with_mask: bool) -> String {
        let Self { address, prefix } = self;
        if with_mask || *prefix < count_bits(*address) { format!("{address}/{prefix}") } else { address.to_string() }
    }

    /// `None` for an operator that addresses lack.
    pub(super) fn relate(&self, operator: &str, other: &Self) -> Option<bool> {
        let mask = |side: &Self| {
            IpNet::new(side.address, self.prefix.min(other.prefix) as u8).ok().map(|network| network.trunc())
        };
        let overlaps = mask(self).is_some() && mask(self) == mask(other);
        Some(match operator {
            "&&" => overlaps,
            "<<" => overlaps && self.prefix > other.prefix,
            "<<=" => overlaps && self.prefix >= other.prefix,
            ">>" => overlaps && self.prefix < other.prefix,
            ">>=" => overlaps && self.prefix <= other.prefix,
            _ => return None,
        })
    }

    /// By family, network, length of the prefix, and host.
    pub(crate) fn make_key(&self) -> String {
        let (family, bits) = match self.address {
            IpAddr::V4(address) => (4, u128::from(address.to_bits())),
            IpAddr::V6(address) => (6, address.to_bits()),
        };
        let all = count_bits(self.address);
        let network = bits & u128::MAX.checked_shl(all - self.prefix).unwrap_or(0);
        let digits = all as usize / 4;
        format!("{family}{network:0digits$x}{:02x}{bits:0digits$x}", self.prefix)
    }
}

fn count_bits(address: IpAddr) -> u32 {
    if address.is_ipv4() { 32 } else { 128 }
}
