//! Tells from the name of a host whether traffic to it stays on this machine. No name is resolved.

use std::net::IpAddr;

/// Whether `host` is exactly `localhost` or a loopback address.
///
/// Callers allow connections without TLS to such hosts, so every other spelling counts as remote. The caller removes a
/// port and the brackets of an IPv6 address.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_localhost_and_loopback_addresses_are_loopback() {
        for host in ["localhost", "127.0.0.1", "127.8.9.10", "::1"] {
            assert!(is_loopback(host), "{host}");
        }
        for host in ["", "LOCALHOST", "localhost.", "localhost.example", "127.0.0.1.example", "0.0.0.0", "10.0.0.1"] {
            assert!(!is_loopback(host), "{host}");
        }
        for host in ["localhost:80", "127.0.0.1:80", "[::1]", "::ffff:127.0.0.1"] {
            assert!(!is_loopback(host), "{host}");
        }
    }
}
