//! Address and account of a MySQL or MariaDB server, as the driver's options.

use std::time::Duration;

use greylag_connectors_base::tls::{self, TlsMode};
use greylag_protocol::{MeshError, Result, host::is_loopback, ipc::BATCH_BYTES_MAX};
use mysql_async::{ClientIdentity, Conn, DriverError, Error, Opts, OptsBuilder, SslOpts};

use super::{
    errors,
    url::{Url, refuse_url},
};
use crate::server::{Place, ServerOptions};

/// Bytes of a packet besides the values in it.
const PACKET_OVERHEAD_BYTES: usize = 1 << 20;
/// Seconds after which the driver considers an idle connection lost. The pool closes it long before.
const WAIT_TIMEOUT_SECS: usize = 28_800;
/// The host that `VERIFY_CA` expects. The driver excuses a wrong host only if rustls' message contains
/// `NotValidForName`, and that message now has other words, but quotes the expected host. rustls checks the chain first.
const ANY_HOST: &str = "NotValidForName.invalid";

pub(super) struct Target {
    opts: Opts,
    /// Whether a server that offers no TLS is accepted.
    tls_is_optional: bool,
    connect_timeout: Option<Duration>,
    /// From the URL or the option.
    pub database: Option<String>,
}

impl Target {
    /// Takes resolved options. GL6002 names the wrong option, never its value.
    pub(super) fn new(server: &ServerOptions) -> Result<Self> {
        let url = match &server.place {
            Place::Url(url) => Url::parse(url)?,
            Place::Parts { host, port, database, user, password } => {
                let builder = OptsBuilder::default()
                    .ip_or_hostname(host)
                    .user(Some(user))
                    .pass(password.clone())
                    .db_name(Some(database));
                let builder = port.map_or(builder.clone(), |port| builder.tcp_port(port));
                Url { builder, ..Url::default() }
            }
        };
        let given = Opts::from(url.builder.clone());
        let tls = configure_tls(&merge_tls(server, &url, &given)?, &given)?;
        let checks_nothing = tls.as_ref().is_some_and(SslOpts::accept_invalid_certs);
        // Packets that are too large for the mesh are refused before memory is allocated for them.
        let opts = url
            .builder
            .ssl_opts(tls)
            .prefer_socket(false)
            .stmt_cache_size(0)
            .tcp_nodelay(true)
            .max_allowed_packet(Some(BATCH_BYTES_MAX + PACKET_OVERHEAD_BYTES))
            .wait_timeout(Some(WAIT_TIMEOUT_SECS))
            .connect_attribute("program_name", "greylag");
        Ok(Self {
            opts: opts.into(),
            tls_is_optional: url.tls_is_optional && server.tls.is_none() && checks_nothing,
            connect_timeout: url.connect_timeout,
            database: given.db_name().map(str::to_owned),
        })
    }

    pub(super) async fn open_connection(&self) -> Result<Conn> {
        // The driver uses the process-wide provider. Two are linked, so it could not choose if none were installed.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let opened = async {
            match Conn::new(self.opts.clone()).await {
                Err(Error::Driver(DriverError::NoClientSslFlagFromServer)) if self.tls_is_optional => {
                    Conn::new(OptsBuilder::from_opts(self.opts.clone()).ssl_opts(None)).await
                }
                opened => opened,
            }
        };
        let late = |_| MeshError::source_unreachable("the server did not answer within `connect-timeout`");
        let opened = tokio::time::timeout(self.connect_timeout.unwrap_or(Duration::MAX), opened).await.map_err(late)?;
        opened.map_err(|error| errors::to_mesh(&error))
    }
}

/// The options, completed by what the URL says about TLS.
fn merge_tls(server: &ServerOptions, url: &Url, given: &Opts) -> Result<ServerOptions> {
    if server.tls.is_some() && server.tls < url.tls && !url.tls_is_optional {
        return Err(refuse_url("parameter `ssl-mode` asks for more than option `tls`; remove one of them"));
    }
    let of_driver = given.ssl_opts().map(|ssl| match (ssl.accept_invalid_certs(), ssl.skip_domain_validation()) {
        (true, _) => TlsMode::Require,
        (false, true) => TlsMode::VerifyCa,
        (false, false) => TlsMode::Verify,
    });
    // As in the client, `ssl-ca` alone does not check the host.
    let of_ca = url.tls_ca.as_ref().map(|_| TlsMode::VerifyCa);
    let mut merged = ServerOptions { tls: server.tls.or(url.tls.max(of_driver)).or(of_ca), ..server.clone() };
    for (name, option, parameter) in [
        ("ca", &mut merged.tls_ca, &url.tls_ca),
        ("cert", &mut merged.tls_cert, &url.tls_cert),
        ("key", &mut merged.tls_key, &url.tls_key),
    ] {
        if parameter.as_ref().is_some_and(|path| *option.get_or_insert_with(|| path.clone()) != *path) {
            return Err(refuse_url(&format!("parameter `ssl-{name}` and option `tls_{name}` differ; remove one")));
        }
        if option.is_some() && merged.tls == Some(TlsMode::Disable) {
            return Err(refuse_url(&format!(
                "`ssl-{name}` or `tls_{name}` is given, but `ssl-mode` or `tls` disables TLS"
            )));
        }
    }
    if merged.tls_cert.is_some() != merged.tls_key.is_some() {
        return Err(refuse_url("parameters `ssl-cert` and `ssl-key` need each other"));
    }
    if given.socket().is_some() && url.tls_is_optional {
        merged.tls = server.tls;
    }
    Ok(merged)
}

fn configure_tls(server: &ServerOptions, given: &Opts) -> Result<Option<SslOpts>> {
    let mode = server.tls_for(given.socket().is_some() || is_loopback(given.ip_or_hostname()));
    if mode == TlsMode::Disable {
        return Ok(None);
    }
    if given.socket().is_some() {
        return Err(refuse_url("TLS is not supported with parameter `socket`"));
    }
    let identity = server.tls_cert.as_deref().zip(server.tls_key.as_deref());
    // The driver reads the files itself, but would not say which one is wrong.
    tls::build_client(mode, server.tls_ca.as_deref(), identity, rustls::ALL_VERSIONS)?;
    let identity = identity.map(|(cert, key)| ClientIdentity::new(cert.to_owned().into(), key.to_owned().into()));
    let no_public_roots = server.tls_ca.is_some() || given.ssl_opts().is_some_and(SslOpts::disable_built_in_roots);
    let ssl = SslOpts::default()
        .with_client_identity(identity)
        .with_root_certs(server.tls_ca.iter().map(|path| path.clone().into()).collect())
        .with_disable_built_in_roots(no_public_roots)
        .with_danger_accept_invalid_certs(mode == TlsMode::Require)
        .with_danger_skip_domain_validation(mode != TlsMode::Verify)
        .with_danger_tls_hostname_override((mode == TlsMode::VerifyCa).then_some(ANY_HOST));
    Ok(Some(ssl))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeMap;

    use greylag_protocol::{SourceName, state::SourceSpec};

    use greylag_protocol::ErrorCode;

    use super::*;

    fn target(options: &[(&str, &str)]) -> Result<Target> {
        let spec = SourceSpec {
            name: SourceName::new("shop").unwrap(),
            kind: "mysql".into(),
            options: options.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect(),
            labels: BTreeMap::new(),
            replicas: 1,
        };
        Target::new(&ServerOptions::read(&spec, &spec.options)?)
    }

    #[test]
    fn urls_and_parts_say_the_same() {
        let url = target(&[("url", "mariadb://ann:p%40ss@127.0.0.1:3307/shop")]).unwrap();
        let parts =
            [("host", "127.0.0.1"), ("port", "3307"), ("user", "ann"), ("password", "p@ss"), ("database", "shop")];
        for target in [url, target(&parts).unwrap()] {
            assert_eq!((target.opts.user(), target.opts.pass()), (Some("ann"), Some("p@ss")));
            assert_eq!((target.opts.tcp_port(), target.opts.db_name()), (3307, Some("shop")));
            assert_eq!(target.database.as_deref(), Some("shop"));
            assert!(target.opts.ssl_opts().is_none(), "loopback is unencrypted by default");
            assert!(!target.opts.prefer_socket());
        }
        assert!(target(&[("url", "mysql://ann@db.example/shop")]).unwrap().opts.ssl_opts().is_some());
        assert!(
            target(&[("url", "mysql://ann@db.example/shop"), ("tls", "disable")]).unwrap().opts.ssl_opts().is_none()
        );
    }

    #[test]
    fn a_parameter_that_cannot_be_followed_is_named() {
        for query in [
            "ssl-crl=/x",
            "serverTimezone=UTC",
            "ssl-mode=maybe",
            "charset=latin1",
            "tls-version=TLSv1.3",
            "connect-timeout=soon",
            "ssl-cert=/x",
            "ssl-ca=/x&ssl-mode=DISABLED",
            "socket=/x&ssl-mode=REQUIRED",
            "require_ssl=maybe",
        ] {
            let error = target(&[("url", &format!("mysql://h/d?{query}"))]).err().unwrap();
            assert!(error.message.contains(&format!("`{}`", query.split('=').next().unwrap())), "{error}");
        }
        assert!(target(&[("url", "mysql://h/d?ssl-mode=REQUIRED"), ("tls", "disable")]).is_err());
        assert!(
            target(&[("url", "mysql://h/d?ssl-ca=/a"), ("tls_ca", "/b")]).err().unwrap().message.contains("differ")
        );
    }

    #[test]
    fn only_preferred_goes_on_without_tls() {
        let url = "mysql://h/d?ssl-mode=PREFERRED";
        assert!(target(&[("url", url)]).unwrap().tls_is_optional);
        assert!(!target(&[("url", url), ("tls", "require")]).unwrap().tls_is_optional);
        assert!(!target(&[("url", "mysql://h/d?ssl=1&ssl-verify-server-cert=0")]).unwrap().tls_is_optional);
    }

    #[tokio::test]
    async fn a_silent_server_is_given_up() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("mysql://{}/d?connect_timeout=1", silent.local_addr().unwrap());
        let error = target(&[("url", &url)]).unwrap().open_connection().await.unwrap_err();
        assert!(error.message.contains("connect-timeout"), "{error}");
    }

    #[test]
    fn a_bad_url_is_refused_without_being_repeated() {
        for url in [
            "mysql://ann:hunter2@host:port/x",
            "postgres://hunter2@h/x",
            "mysql://h/x?pwd=hunter2",
            "mysql://ann:1?hunter2@h/x",
        ] {
            let error = target(&[("url", url)]).err().unwrap();
            assert_eq!(error.code, ErrorCode::InvalidResource);
            assert!(!error.message.contains("hunter2"), "{error}");
        }
    }
}
