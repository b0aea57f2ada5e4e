//! How clients on this machine connect to a node: its address, and a shell command for each of its gateways.

use std::{
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
};

use greylag_config::NodeConfig;
use greylag_protocol::postgres::DATABASE;

use crate::exposure::is_self_signed;

/// The value of `--server` with which this machine reaches a node.
pub fn format_server(config: &NodeConfig) -> Option<String> {
    let address = localize(config.flight.listen?);
    Some(match (&config.flight.advertise, config.gateway.is_tls()) {
        (Some(advertised), true) => format!("grpc+tls://{advertised}"),
        (None, true) => format!("grpc+tls://{address}"),
        (_, false) => address.to_string(),
    })
}

/// The address at which this machine reaches a server that listens on `address`.
pub fn localize(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    address
}

/// The host under which clients reach a server, with brackets around an IPv6 address. If the server listens on all
/// addresses, that is the advertised host, which its certificate names.
fn choose_host(config: &NodeConfig, listen: SocketAddr) -> String {
    let authority = match &config.flight.advertise {
        Some(advertised) if listen.ip().is_unspecified() => advertised.clone(),
        _ => localize(listen).to_string(),
    };
    authority.rsplit_once(':').map_or(&*authority, |(host, _)| host).to_owned()
}

/// The option with which a client trusts a self-signed certificate, after a space. It is empty for other certificates.
fn format_trust(config: &NodeConfig, option: &str) -> String {
    match &config.gateway.certificate {
        Some(path) if is_self_signed(path) => format!(" {option} {}", quoted(&path.to_string_lossy())),
        _ => String::new(),
    }
}

fn format_origin(config: &NodeConfig, listen: SocketAddr) -> String {
    let scheme = if config.gateway.is_tls() { "https" } else { "http" };
    format!("{scheme}://{}:{}", choose_host(config, listen), listen.port())
}

/// The options with which `greylag` reaches a node from this machine and the same folder.
pub fn format_target(config: &NodeConfig) -> Option<String> {
    let data_dir = quoted(&config.data_dir.to_string_lossy());
    Some(format!("--server {}{} --data-dir {data_dir}", format_server(config)?, format_trust(config, "--tls-ca")))
}

/// For each gateway: its section of the configuration, what it is, and a shell command that connects to it from this
/// machine and the same folder.
pub fn connect_commands(config: &NodeConfig, token_file: &Path) -> Vec<(&'static str, String, String)> {
    list_commands(config, token_file, format_target(config).as_deref())
}

/// As [`connect_commands`], with `target` as the options of `greylag sql`.
pub fn list_commands(
    config: &NodeConfig,
    token_file: &Path,
    target: Option<&str>,
) -> Vec<(&'static str, String, String)> {
    let mut commands = Vec::new();
    if let Some((address, target)) = config.flight.listen.zip(target) {
        commands.push(("flight", format!("Flight SQL server on {address}"), format!("greylag sql {target}")));
    }
    let token = quoted(&token_file.to_string_lossy());
    if let Some(address) = config.postgres.listen {
        let mode = if config.gateway.is_tls() { " PGSSLMODE=require" } else { "" };
        let host = choose_host(config, address).replace(['[', ']'], "");
        let command =
            format!("PGPASSWORD=$(cat {token}){mode} psql -h {host} -p {} -U admin {DATABASE}", address.port());
        commands.push(("postgres", format!("PostgreSQL server on {address}"), command));
    }
    let curl = format!("curl{} -H \"Authorization: Bearer $(cat {token})\"", format_trust(config, "--cacert"));
    if let Some(address) = config.http.listen {
        let command = format!("{curl} {}/v1/sql -d 'SELECT * FROM system.tables'", format_origin(config, address));
        commands.push(("http", format!("HTTP server on {address}"), command));
    }
    if let Some(address) = config.grpc_web.listen {
        // The body is one empty message. Of the reply, `grep` leaves the names of the actions.
        let command = format!(
            "{curl} {}/arrow.flight.protocol.FlightService/ListActions -sS \
             -H 'Content-Type: application/grpc-web-text' -d AAAAAAA= | grep -aoE '([A-Z][a-z]+){{2,}}'",
            format_origin(config, address)
        );
        commands.push(("grpc_web", format!("gRPC-Web server on {address}"), command));
    }
    if let Some(address) = config.mcp.listen {
        let command = format!(
            "{curl} {}/mcp -H 'Content-Type: application/json' \
             -H 'Accept: application/json, text/event-stream' \
             -d '{{\"jsonrpc\": \"2.0\", \"id\": 1, \"method\": \"tools/list\"}}'",
            format_origin(config, address)
        );
        commands.push(("mcp", format!("MCP server on {address}"), command));
    }
    commands
}

/// The console's address, and the shell command that opens it from this machine and the same folder.
pub fn describe_console(config: &NodeConfig) -> Option<(String, Option<String>)> {
    let url = format!("{}/", format_origin(config, config.http.listen?));
    Some((url, format_target(config).map(|target| format!("greylag console {target}"))))
}

/// Quotes a word for the shell.
pub fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+=:,@%".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::admin_token::ADMIN_TOKEN_FILE;

    #[test]
    fn the_command_to_connect_names_server_and_token() {
        let address = |port| std::net::SocketAddr::from(([127, 0, 0, 1], port));
        let mut config = NodeConfig { flight: address(50051).into(), ..NodeConfig::default() };
        (config.postgres, config.http) = (address(5439).into(), address(8000).into());
        config.data_dir = "/srv/it's here".into();
        let commands = |config: &NodeConfig| {
            connect_commands(config, &config.data_dir.join(ADMIN_TOKEN_FILE)).into_iter().map(|(.., command)| command)
        };
        assert_eq!(
            commands(&config).collect::<Vec<_>>(),
            [
                r"greylag sql --server 127.0.0.1:50051 --data-dir '/srv/it'\''s here'",
                r"PGPASSWORD=$(cat '/srv/it'\''s here/admin.token') psql -h 127.0.0.1 -p 5439 -U admin greylag",
                r#"curl -H "Authorization: Bearer $(cat '/srv/it'\''s here/admin.token')" http://127.0.0.1:8000/v1/sql -d 'SELECT * FROM system.tables'"#
            ]
        );
        config.data_dir = "greylag-data".into();
        config.gateway.certificate = Some("gateway.pem".into());
        config.gateway.key = Some("gateway.key".into());
        config.flight.advertise = Some("db.example:50051".into());
        assert_eq!(
            commands(&config).next().unwrap(),
            "greylag sql --server grpc+tls://db.example:50051 --data-dir greylag-data"
        );
        (config.flight, config.postgres, config.http) = Default::default();
        assert_eq!(commands(&config).count(), 0);
    }

    #[test]
    fn no_command_connects_to_the_unspecified_address() {
        for (listen, advertise, host, url) in [
            ("0.0.0.0:1", None, "-h 127.0.0.1 ", "//127.0.0.1:1/"),
            ("[::]:1", None, "-h ::1 ", "//[::1]:1/"),
            ("0.0.0.0:1", Some("db.example:50051"), "-h db.example ", "//db.example:1/"),
            ("127.0.0.1:1", Some("db.example:50051"), "-h 127.0.0.1 ", "//127.0.0.1:1/"),
        ] {
            let listen: SocketAddr = listen.parse().unwrap();
            let mut config = NodeConfig { postgres: listen.into(), http: listen.into(), ..NodeConfig::default() };
            config.flight.advertise = advertise.map(str::to_owned);
            let commands = connect_commands(&config, Path::new("token"));
            assert!(commands[0].2.contains(host) && commands[1].2.contains(url), "{commands:?}");
            assert!(describe_console(&config).unwrap().0.ends_with(url));
        }
    }
}
