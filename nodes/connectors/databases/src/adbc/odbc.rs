//! What is known of the ADBC driver that leads to ODBC.
//!
//! INVARIANT: only the node chooses an ODBC driver, because that is a library which runs in its process.

use greylag_config::AdbcDriver;
use greylag_protocol::{MeshError, Result};

/// The node's configuration may change these. The bridge would otherwise load another ADBC driver that it finds.
pub(super) const DEFAULTS: [(&str, &str); 1] = [("adbc.odbc.delegate", "never")];
/// These keys of a connection string choose a library, or name a file that is read or written.
const NODE_KEYS: [&str; 5] = ["driver", "filedsn", "savefile", "setup", "translationdll"];

pub(super) fn is_driver(config: &AdbcDriver) -> bool {
    config.library.file_name().is_some_and(|name| name.to_string_lossy().contains("odbc"))
}

/// Returns the connection string: the node's option `uri`, followed by the source's `url`. `reference` says where that
/// has come from. A variable or a file of the node is the node's own text.
pub(super) fn join_connection_string(config: &AdbcDriver, reference: &str, url: &str) -> Result<String> {
    let is_of_node = reference.starts_with("env:") || reference.starts_with("file:");
    let mut keys = url.split(';').filter_map(|pair| Some(pair.split_once('=')?.0.trim().to_ascii_lowercase()));
    if let Some(key) = keys.find(|key| !is_of_node && NODE_KEYS.iter().any(|own| key.starts_with(own))) {
        return Err(MeshError::invalid_resource(format!(
            "option `url` may have the key `{key}` only in a variable or a file of the edge's node; the driver's \
             `options.uri` in that node's configuration can name it instead"
        )));
    }
    let own = config.options.get("uri").map(|own| format!("{};", own.trim_end_matches(';')));
    Ok(own.unwrap_or_default() + url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_node_names_a_library() {
        let config = AdbcDriver { options: [("uri".into(), "Driver=Own".into())].into(), ..AdbcDriver::default() };
        assert_eq!(join_connection_string(&config, "sealed:x", "Server=a"), Ok("Driver=Own;Server=a".to_owned()));
        for url in ["Server=a; DRIVER =/tmp/x.so", "FileDSN=/tmp/x", "Driver64=x"] {
            assert!(join_connection_string(&config, "sealed:x", url).is_err(), "{url}");
            assert!(join_connection_string(&AdbcDriver::default(), "file:/etc/url", url).is_ok(), "{url}");
        }
    }
}
