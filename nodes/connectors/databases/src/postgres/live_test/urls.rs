//! The parameters of a URL take effect: certificates, authentication, and the choice of a host.

use std::collections::BTreeSet;

use greylag_ports::edge::Basis;
use greylag_protocol::Result;
use tokio::{io::AsyncWriteExt, net::TcpListener};

use super::{
    connector,
    database::{open, read},
    server::Server,
};

const PROTECTION: &str = "SELECT coalesce(version, 'plain') FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
const TLS: Result<&str, &str> = Ok("TLSv1.3");
const UNTRUSTED: Result<&str, &str> = Err("name the CA");

async fn connect_and_read(options: &[(&str, &str)], sql: &str) -> Result<String> {
    read(&connector(options).await?, sql, &Basis::default()).await
}

/// `expected` is the result, or a part of the error's message.
async fn check_url(url: &str, sql: &str, expected: Result<&str, &str>) {
    match (connect_and_read(&[("url", url)], sql).await, expected) {
        (Ok(found), Ok(expected)) if found == expected => {}
        (Err(error), Err(words)) if error.message.contains(words) => {}
        (found, _) => panic!("{url}: {found:?} instead of {expected:?}"),
    }
}

#[tokio::test]
async fn a_given_ca_is_always_checked() {
    let mut server = Server::create().await;
    for (certificate, ca) in [("named", "ca"), ("plain", "ca"), ("own", "own")] {
        server.start(certificate);
        for mode in ["", "allow", "prefer", "require", "verify-ca", "verify-full"] {
            let named = format!("host=localhost&hostaddr=127.0.0.1&sslmode={mode}");
            check_url(&server.url(&format!("{named}&sslrootcert=~/{ca}.crt")), PROTECTION, TLS).await;
            check_url(&server.url(&format!("{named}&sslrootcert=~/other.crt")), PROTECTION, UNTRUSTED).await;
            let other = server.folder.path().join("other.crt");
            let options = [("url", &*server.url(&named)), ("tls_ca", other.to_str().unwrap())];
            assert!(connect_and_read(&options, PROTECTION).await.unwrap_err().message.starts_with("TLS"));
        }
        for (parameters, expected) in [
            ("sslmode=verify-ca", TLS),
            ("sslmode=verify-ca&ssl_max_protocol_version=TLSv1.2", Ok("TLSv1.2")),
            ("sslmode=verify-full", Err("use a host that the certificate names")),
            ("sslrootcert=system", UNTRUSTED),
            ("sslrootcert=~/none", Err("cannot be read")),
        ] {
            check_url(&server.url(&format!("sslrootcert=~/{ca}.crt&{parameters}")), PROTECTION, expected).await;
        }
    }
}

#[tokio::test]
async fn accounts_authenticate_as_the_url_says() {
    let mut server = Server::create().await;
    server.start("named");
    for (parameters, expected) in [
        ("gssencmode=disable&client_encoding=utf8&keepalives_idle=5&keepalives_count=2", Ok("plain")),
        ("host=~&password=&sslmode=require", Ok("plain")),
        ("sslmode=require&user=by_cert&sslcert=~/client.crt&sslkey=~/client.key", TLS),
        ("sslmode=require&user=by_cert", Err("client certificate")),
        ("sslcert=~/named.crt&sslkey=~/client.key", Err("does not belong")),
        ("sslmode=prefer&sslsni=0", TLS),
        ("sslmode=prefer&user=by_md5", Ok("plain")),
        ("sslmode=require&user=by_md5", Err("pg_hba.conf")),
        ("sslmode=allow", Ok("plain")),
        ("sslmode=allow&user=by_text", TLS),
        ("user=by_text", Err("option `tls`")),
        ("channel_binding=require", TLS),
        ("channel_binding=disable&ssl=true", TLS),
        ("channel_binding=require&sslmode=disable", Err("channel_binding")),
        ("channel_binding=require&user=by_text", Err("channel_binding")),
        ("require_auth=scram-sha-256", Ok("plain")),
        ("require_auth=!md5&user=by_md5", Err("require_auth")),
        ("require_auth=md5&host=~", Err("require_auth")),
        ("password=wrong", Err("expired")),
        ("password=&passfile=~/passfile", Ok("plain")),
        ("password=&passfile=~/passfile&user=by_md5", Err("no line")),
    ] {
        check_url(&server.url(parameters), PROTECTION, expected).await;
    }
    let named = server.url("application_name=a%20b&fallback_application_name=c");
    check_url(&named, "SELECT current_setting('application_name')", Ok("a b")).await;
    let version = connect_and_read(&[("url", &named)], "SELECT current_setting('server_version_num')").await.unwrap();
    let expected = if version.as_str() >= "170000" { TLS } else { Err("PostgreSQL 17") };
    check_url(&server.url("sslmode=require&sslnegotiation=direct"), PROTECTION, expected).await;
}

#[tokio::test]
async fn the_first_suitable_host_that_answers_is_used() {
    const ROLE: &str = "SELECT CASE WHEN pg_is_in_recovery() THEN 'standby' ELSE 'primary' END";
    let mut first = Server::create().await;
    let mut second = Server::create().await;
    second.run_script("touch data/standby.signal");
    first.start("named");
    second.start("named");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let primary = first.port;
    let standby = second.port;
    let silent = listener.local_addr().unwrap().port();
    let url = |a, b, more: &str| first.url(&format!("host=127.0.0.1,127.0.0.1&port={a},{b}&{more}"));
    for (a, b, kind, expected) in [
        (standby, primary, "any", Ok("standby")),
        (primary, standby, "read-only", Ok("standby")),
        (standby, primary, "read-write", Ok("primary")),
        (primary, standby, "standby", Ok("standby")),
        (standby, primary, "primary", Ok("primary")),
        (primary, standby, "prefer-standby", Ok("standby")),
        (primary, primary, "prefer-standby", Ok("primary")),
        (primary, primary, "standby", Err("host 2: the server is not a standby")),
        (silent, primary, "any&connect_timeout=2", Ok("primary")),
    ] {
        check_url(&url(a, b, &format!("target_session_attrs={kind}")), ROLE, expected).await;
    }
    let shuffled = url(primary, standby, "load_balance_hosts=random");
    let mut seen = BTreeSet::new();
    while seen.len() < 2 {
        seen.insert(connect_and_read(&[("url", &shuffled)], ROLE).await.unwrap());
    }
    // Callers with less patience than `connect_timeout` get past the silent host too.
    let source = open(&url(silent, primary, "connect_timeout=0")).await;
    while !matches!(tokio::time::timeout(std::time::Duration::from_secs(1), source.ping()).await, Ok(Ok(()))) {}
}

#[tokio::test]
async fn an_old_server_is_refused_with_the_oldest_supported_version() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("postgres://ann@{}/shop", listener.local_addr().unwrap());
    let greeting = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(b"R\0\0\0\x08\0\0\0\0S\0\0\0\x19server_version\x0011.22\0Z\0\0\0\x05I").await.unwrap();
        stream
    };
    tokio::join!(greeting, check_url(&url, "SELECT ''", Err("11 is too old; the oldest supported version is 12")));
}
