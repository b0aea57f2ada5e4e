//! `[egress]`: the addresses that declared resources may make this node call over HTTP.

use std::{net::IpAddr, sync::LazyLock};

use greylag_protocol::{MeshError, Result, state::Network};
use serde::{Deserialize, Serialize};

const PUBLIC: &str = "public";
/// What is not reachable across the internet, or can stand for such an address.
const RESERVED: &str = "0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 168.63.129.16 169.254.0.0/16 172.16.0.0/12 \
    192.0.0.0/24 192.0.2.0/24 192.168.0.0/16 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 224.0.0.0/3 \
    ::/3 2001::/23 2001:db8::/32 2002::/16 4000::/2 8000::/1";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Egress {
    /// `public`, networks, addresses and host names. A listed name may have any address.
    pub allow: Vec<String>,
}

impl Default for Egress {
    fn default() -> Self {
        Self { allow: vec![PUBLIC.to_owned()] }
    }
}

impl Egress {
    /// Whether `host` may be called at this one of its addresses.
    pub fn allows(&self, host: &str, address: IpAddr) -> bool {
        self.allow.iter().any(|entry| match entry.parse::<Network>() {
            Ok(network) => network.contains(address),
            Err(_) if entry == PUBLIC => is_public(address),
            Err(_) => entry.eq_ignore_ascii_case(host),
        })
    }

    pub(crate) fn validate(&self) -> Result<()> {
        let is_name = |text: &str| {
            text.contains(|c: char| c.is_ascii_alphabetic())
                && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        };
        let Some(entry) = self.allow.iter().find(|entry| !is_name(entry) && entry.parse::<Network>().is_err()) else {
            return Ok(());
        };
        let message =
            format!("`egress.allow`: `{entry}` is not `public`, a host name or a network such as `10.0.0.0/8`");
        Err(MeshError::invalid_config(message))
    }
}

fn is_public(address: IpAddr) -> bool {
    static NETWORKS: LazyLock<Vec<Network>> = LazyLock::new(|| RESERVED.split(' ').flat_map(str::parse).collect());
    !NETWORKS.iter().any(|network| network.contains(address))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;

    fn list(entries: &[&str]) -> Egress {
        Egress { allow: entries.iter().map(ToString::to_string).collect() }
    }

    #[test]
    fn private_addresses_must_be_listed() {
        assert!(RESERVED.split(' ').all(|network| network.parse::<Network>().is_ok()));
        let private = "127.0.0.1 0.0.0.0 10.1.2.3 169.254.1.1 ::1 :: ::ffff:192.168.0.1 fd00::1 fe80::1 64:ff9b::a00:1";
        for address in private.split(' ') {
            let parsed = address.parse().unwrap();
            assert!(!Egress::default().allows("public", parsed), "{address}");
            assert!(list(&[address]).allows("api", parsed) && list(&["API"]).allows("api", parsed), "{address}");
        }
        for address in ["172.32.0.1", "2a00::1", "::ffff:172.32.0.1"].map(|text| text.parse().unwrap()) {
            assert!(Egress::default().allows("api", address));
            assert!(!list(&[]).allows("api", address) && !list(&["other", "10.0.0.0/8"]).allows("api", address));
        }
    }

    #[test]
    fn an_entry_that_matches_nothing_is_refused() {
        assert!(list(&["public", "crm.internal", "10.0.0.0/8", "::1"]).validate().is_ok());
        for entry in ["", "10.0.0", "10.0.0.1/8", "https://api", "api:80", "*.api"] {
            assert!(list(&[entry]).validate().is_err(), "{entry}");
        }
    }
}
