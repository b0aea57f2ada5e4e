//! Which PostgreSQL servers to connect to, and how: the source's options and libpq's parameters, typed.
//!
//! INVARIANT: every parameter of a URL takes effect or is refused by name.

use std::time::Duration;

use greylag_protocol::Result;

use super::{
    authentication::Account,
    encryption::Encryption,
    host::Host,
    settings::Settings,
    socket::SocketOptions,
    url::{Parameters, refuse_parameter, refuse_url},
};
use crate::server::{Place, ServerOptions};

const PORT_DEFAULT: u16 = 5432;
/// libpq waits forever by default, which would keep a source from its next host.
const CONNECT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
/// Maximum hosts of one URL.
const HOSTS_MAX: usize = 32;

/// Parameters that are accepted with the values that describe what this client does anyway.
const FIXED: [(&str, &[&str]); 7] = [
    ("client_encoding", &["UTF8", "UTF-8", "unicode", "auto"]),
    ("gssencmode", &["disable", "prefer"]),
    ("gssdelegation", &["0"]),
    ("sslcompression", &["0"]),
    ("replication", &["false", "off", "no", "0"]),
    ("min_protocol_version", &["3.0"]),
    ("max_protocol_version", &["3.0", "3.2", "latest"]),
];

/// The kinds of servers to look for, best first, for each value of `target_session_attrs`.
const SERVER_KINDS: [(&str, &[ServerKind]); 6] = [
    ("any", &[ServerKind::Any]),
    ("read-write", &[ServerKind::ReadWrite]),
    ("read-only", &[ServerKind::ReadOnly]),
    ("primary", &[ServerKind::Primary]),
    ("standby", &[ServerKind::Standby]),
    ("prefer-standby", &[ServerKind::Standby, ServerKind::Any]),
];

/// One server, or several equivalent ones, and the account.
pub(super) struct Target {
    pub hosts: Vec<Host>,
    pub shuffles_hosts: bool,
    pub server_kinds: &'static [ServerKind],
    /// The time limit for connecting to one address.
    pub connect_timeout: Duration,
    pub socket: SocketOptions,
    pub encryption: Encryption,
    pub account: Account,
    pub application_name: String,
    pub settings: Settings,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ServerKind {
    Any,
    ReadWrite,
    ReadOnly,
    Primary,
    Standby,
}

impl Target {
    /// Takes resolved options. GL6002 names the wrong option, never its value.
    pub(super) fn new(server: &ServerOptions) -> Result<Self> {
        let mut parameters = read_parameters(&server.place)?;
        for (name, values) in FIXED {
            parameters.take_choice(name, &values.iter().map(|value| (*value, ())).collect::<Vec<_>>())?;
        }
        let names = ["application_name", "fallback_application_name"].map(|name| parameters.take(name));
        let shuffles_hosts = parameters.take_choice("load_balance_hosts", &[("disable", false), ("random", true)])?;
        let target = Self {
            hosts: take_hosts(&mut parameters)?,
            shuffles_hosts: shuffles_hosts.unwrap_or(false),
            server_kinds: parameters.take_choice("target_session_attrs", &SERVER_KINDS)?.unwrap_or(&[ServerKind::Any]),
            connect_timeout: match parameters.take_number("connect_timeout")? {
                None => CONNECT_TIMEOUT_DEFAULT,
                Some(0) => Duration::MAX,
                Some(seconds) => Duration::from_secs(seconds.into()),
            },
            socket: SocketOptions::take(&mut parameters)?,
            encryption: Encryption::take(&mut parameters, server)?,
            account: Account::take(&mut parameters)?,
            application_name: names.into_iter().flatten().next().unwrap_or_else(|| "greylag".into()),
            settings: Settings::parse(&parameters.take("options").unwrap_or_default())?,
        };
        parameters.refuse_rest()?;
        if target.hosts.iter().any(|host| host.name.is_empty()) {
            return Err(refuse_url("names no host"));
        }
        if target.account.user.is_empty() {
            return Err(refuse_url("names no user"));
        }
        target.encryption.check_files()?;
        Ok(target)
    }
}

fn read_parameters(place: &Place) -> Result<Parameters> {
    match place {
        Place::Url(url) => Parameters::parse(url),
        Place::Parts { host, port, database, user, password } => {
            let mut parameters = Parameters::default();
            parameters.set("host", host);
            parameters.set("port", &port.unwrap_or(PORT_DEFAULT).to_string());
            parameters.set("dbname", database);
            parameters.set("user", user);
            parameters.set("password", password.as_deref().unwrap_or_default());
            Ok(parameters)
        }
    }
}

fn take_hosts(parameters: &mut Parameters) -> Result<Vec<Host>> {
    let mut take_list = |name| -> Vec<String> {
        parameters.take(name).map_or_else(Vec::new, |list| list.split(',').map(str::to_owned).collect())
    };
    let names = take_list("host");
    let addresses = take_list("hostaddr");
    let ports = take_list("port");
    let count = names.len().max(addresses.len()).max(1);
    if count > HOSTS_MAX {
        return Err(refuse_url(&format!("names more than {HOSTS_MAX} hosts")));
    }
    if !names.is_empty() && !addresses.is_empty() && names.len() != addresses.len() {
        return Err(refuse_parameter("hostaddr", "needs one address for each host"));
    }
    if ports.len() > 1 && ports.len() != count {
        return Err(refuse_parameter("port", "needs one port, or one for each host"));
    }
    let read_host = |index: usize| {
        let pick = |list: &[String]| list.get(index).or(list.first()).filter(|item| !item.is_empty()).cloned();
        let name = pick(&names).or_else(|| pick(&addresses)).unwrap_or_default();
        if name.starts_with('@') {
            return Err(refuse_parameter("host", "does not support abstract sockets"));
        }
        let address = match pick(&addresses) {
            Some(text) => Some(text.parse().map_err(|_| refuse_parameter("hostaddr", "must be an IP address"))?),
            None => name.parse().ok(),
        };
        let port = pick(&ports).map_or(Some(PORT_DEFAULT), |port| port.parse().ok().filter(|port| *port > 0));
        Ok(Host { name, address, port: port.ok_or_else(|| refuse_parameter("port", "must be from 1 to 65535"))? })
    };
    (0..count).map(read_host).collect()
}
