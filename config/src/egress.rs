//! `[egress]`: the addresses that declared resources may make this node call over HTTP, and the proxy
//! through which it calls other servers.

use std::{net::IpAddr, sync::LazyLock};

use greylag_protocol::{MeshError, Result, host::is_loopback, state::Network};
use serde::{Deserialize, Serialize};
use url::Url;

const PUBLIC: &str = "public";
/// What is not reachable across the internet, or can stand for such an address.
const RESERVED: &str = "0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 168.63.129.16 169.254.0.0/16 172.16.0.0/12 \
    192.0.0.0/24 192.0.2.0/24 192.168.0.0/16 198.18.0.0/15 198.51.100.0/24 203.0.113.0/24 224.0.0.0/3 \
    ::/3 2001::/23 2001:db8::/32 2002::/16 4000::/2 8000::/1";
const METADATA_SERVERS: [&str; 3] = ["169.254.0.0/16", "fd00:ec2::/32", "metadata.google.internal"];

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Egress {
    /// `public`, networks, addresses and host names. A listed name may have any address.
    pub allow: Vec<String>,
    /// Says whether `allow` also limits object stores, catalogs and Flight SQL servers. See [`Self::limits_stores`].
    pub limit_stores: Option<bool>,
    /// The URL of an HTTP proxy, which may have a user and a password.
    pub proxy: Option<String>,
    /// Host names, with all names below them, and networks that are called without the proxy.
    pub no_proxy: Vec<String>,
}

impl Default for Egress {
    fn default() -> Self {
        Self { allow: vec![PUBLIC.to_owned()], limit_stores: None, proxy: None, no_proxy: Vec::new() }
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

    /// Returns whether `host` is allowed by its name, at any address.
    pub fn lists(&self, host: &str) -> bool {
        host != PUBLIC && self.allow.iter().any(|entry| entry.eq_ignore_ascii_case(host))
    }

    pub fn allows_public(&self) -> bool {
        self.allow.iter().any(|entry| entry == PUBLIC)
    }

    /// Stores are often in a private network, so the default list limits them only on request. Any other list does.
    pub fn limits_stores(&self) -> bool {
        self.limit_stores.unwrap_or_else(|| self.allow != [PUBLIC])
    }

    /// Returns whether `host` is called directly although there is a proxy. This machine and the addresses at which a
    /// cloud describes it always are.
    pub fn bypasses_proxy(&self, host: &str) -> bool {
        let address = host.parse::<IpAddr>().ok();
        let covers = |entry: &str| match entry.parse::<Network>() {
            Ok(network) => address.is_some_and(|address| network.contains(address)),
            Err(_) => format!(".{host}").ends_with(&format!(".{}", entry.trim_start_matches('.').to_ascii_lowercase())),
        };
        is_loopback(host) || METADATA_SERVERS.into_iter().chain(self.no_proxy.iter().map(String::as_str)).any(covers)
    }

    pub(crate) fn validate(&self) -> Result<()> {
        let is_name = |text: &str| {
            text.contains(|c: char| c.is_ascii_alphabetic())
                && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        };
        for (key, entries) in [("allow", &self.allow), ("no_proxy", &self.no_proxy)] {
            if let Some(entry) = entries.iter().find(|entry| !is_name(entry) && entry.parse::<Network>().is_err()) {
                return Err(MeshError::invalid_config(format!(
                    "`egress.{key}`: `{entry}` is neither a host name nor a network such as `10.0.0.0/8`"
                )));
            }
        }
        let is_proxy =
            |url: Url| url.scheme() == "http" && url.path() == "/" && url.query().or(url.fragment()).is_none();
        if self.proxy.as_ref().is_some_and(|proxy| !Url::parse(proxy).is_ok_and(is_proxy)) {
            // The value may contain a password.
            return Err(MeshError::invalid_config("`egress.proxy` must be like `http://proxy.example.com:3128`"));
        }
        Ok(())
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
        Egress { allow: entries.iter().map(ToString::to_string).collect(), ..Egress::default() }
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
    fn only_listed_and_local_hosts_bypass_the_proxy() {
        let egress = Egress { no_proxy: vec!["Corp.example".into(), "10.0.0.0/8".into()], ..Egress::default() };
        for host in ["corp.example", "s3.corp.example", "10.1.2.3", "127.0.0.1", "localhost", "169.254.170.2"] {
            assert!(egress.bypasses_proxy(host), "{host}");
        }
        for host in ["notcorp.example", "corp.example.org", "11.1.2.3"] {
            assert!(!egress.bypasses_proxy(host), "{host}");
        }
        for (proxy, is_valid) in [("http://a:b@proxy:3128", true), ("proxy:3128", false), ("socks5://proxy", false)] {
            assert_eq!(Egress { proxy: Some(proxy.into()), ..Egress::default() }.validate().is_ok(), is_valid);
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
