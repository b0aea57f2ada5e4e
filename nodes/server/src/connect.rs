//! How clients on this machine connect to a node: its address, and a shell command for each of its gateways.

use std::{
    net::{Ipv4Addr, Ipv6Addr},
    path::Path,
};

use greylag_config::NodeConfig;
use greylag_protocol::postgres::DATABASE;

/// The value of `--server` with which this machine reaches a node.
pub fn format_server(config: &NodeConfig) -> Option<String> {
    let mut address = config.flight.listen?;
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    Some(match (&config.flight.advertise, config.gateway.is_tls()) {
        (Some(advertised), true) => format!("grpc+tls://{advertised}"),
        (None, true) => format!("grpc+tls://{address}"),
        (_, false) => address.to_string(),
    })
}

/// For each gateway: its section of the configuration, what it is, and a shell command that connects to it from this
/// machine and the same folder.
pub fn connect_commands(config: &NodeConfig, token_file: &Path) -> Vec<(&'static str, String, String)> {
    let (tls, data_dir) = (config.gateway.is_tls(), &config.data_dir);
    let mut commands = Vec::new();
    if let Some((address, server)) = config.flight.listen.zip(format_server(config)) {
        let command = format!("greylag sql --server {server} --data-dir {}", quoted(&data_dir.to_string_lossy()));
        commands.push(("flight", format!("Flight SQL server on {address}"), command));
    }
    let token = quoted(&token_file.to_string_lossy());
    if let Some(address) = config.postgres.listen {
        let mode = if tls { " PGSSLMODE=require" } else { "" };
        let command = format!(
            "PGPASSWORD=$(cat {token}){mode} psql -h {} -p {} -U admin {DATABASE}",
            address.ip(),
            address.port()
        );
        commands.push(("postgres", format!("PostgreSQL server on {address}"), command));
    }
    let curl = format!("curl -H \"Authorization: Bearer $(cat {token})\" {}", if tls { "https" } else { "http" });
    if let Some(address) = config.http.listen {
        let command = format!("{curl}://{address}/v1/sql -d 'SELECT * FROM system.tables'");
        commands.push(("http", format!("HTTP server on {address}"), command));
    }
    if let Some(address) = config.grpc_web.listen {
        // The body is one empty message. Of the reply, `grep` leaves the names of the actions.
        let command = format!(
            "{curl}://{address}/arrow.flight.protocol.FlightService/ListActions -sS \
             -H 'Content-Type: application/grpc-web-text' -d AAAAAAA= | grep -aoE '([A-Z][a-z]+){{2,}}'"
        );
        commands.push(("grpc_web", format!("gRPC-Web server on {address}"), command));
    }
    if let Some(address) = config.mcp.listen {
        let command = format!(
            "{curl}://{address}/mcp -H 'Content-Type: application/json' \
             -H 'Accept: application/json, text/event-stream' \
             -d '{{\"jsonrpc\": \"2.0\", \"id\": 1, \"method\": \"tools/list\"}}'"
        );
        commands.push(("mcp", format!("MCP server on {address}"), command));
    }
    commands
}

/// The console's address, and the shell command that opens it from this machine and the same folder.
pub fn describe_console(config: &NodeConfig) -> Option<(String, Option<String>)> {
    let url = format!("{}://{}/", if config.gateway.is_tls() { "https" } else { "http" }, config.http.listen?);
    let data_dir = quoted(&config.data_dir.to_string_lossy());
    Some((url, format_server(config).map(|server| format!("greylag console --server {server} --data-dir {data_dir}"))))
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
}
