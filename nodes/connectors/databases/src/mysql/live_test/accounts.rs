//! URLs, TLS, accounts with few rights, and the messages for those that cannot connect.

use greylag_connectors_conformance::{
    Subject,
    text::{find_table, read_table, read_with},
};
use greylag_protocol::{ErrorCode, Result};
use mysql_async::prelude::Queryable;

use super::{fixture, open_with};

async fn ping_with(url: &str, options: &[(&str, &str)]) -> Result<()> {
    open_with(url, options).await?.ping().await
}

#[tokio::test]
async fn parameters_of_client_and_driver_connect() {
    let server = fixture().await;
    let encrypted = server.create_account("encrypted", "REQUIRE SSL").await;
    for (query, uses_tls) in [
        ("ssl-mode=REQUIRED", true),
        ("sslMode=preferred&charset=utf8mb4", true),
        ("ssl=true&tls-version=TLSv1.2,TLSv1.3", true),
        ("require_ssl=true&verify_ca=false", true),
        ("ssl-mode=DISABLED&get-server-public-key=true", false),
        ("default-character-set=utf8&connect_timeout=60&compress&protocol=TCP", false),
        ("compression=fast&tcp_keepalive=10000&pool_max=100&prefer_socket=false", false),
    ] {
        ping_with(&format!("{}?{query}", server.url), &[]).await.unwrap();
        assert_eq!(ping_with(&format!("{encrypted}?{query}"), &[]).await.is_ok(), uses_tls, "{query}");
    }
}

#[tokio::test]
async fn a_given_authority_is_always_checked() {
    let url = fixture().await.url;
    let [right, wrong] = ["MYSQL", "POSTGRES"].map(|kind| std::env::var(format!("GREYLAG_TEST_{kind}_CA")).unwrap());
    let modes = ["PREFERRED", "REQUIRED", "VERIFY_CA", "VERIFY_IDENTITY"].map(|mode| format!("ssl-mode={mode}"));
    for query in modes.iter().map(String::as_str).chain(["", "require_ssl=true&verify_ca=false"]) {
        for (ca, expected) in [(&right, Ok(())), (&wrong, Err(ErrorCode::SourceRefused))] {
            let by_option = ping_with(&format!("{url}?{query}"), &[("tls_ca", ca)]).await;
            let by_parameter = ping_with(&format!("{url}?{query}&ssl-ca={ca}"), &[]).await;
            assert_eq!([by_option, by_parameter].map(|one| one.map_err(|error| error.code)), [expected; 2], "{query}");
        }
    }
    // The same address, by a name that the certificate lacks.
    let unnamed = format!("{}?ssl-ca={right}", url.replace("127.0.0.1", "0x7f000001"));
    ping_with(&format!("{unnamed}&ssl-mode=VERIFY_CA"), &[]).await.unwrap();
    let error = ping_with(&format!("{unnamed}&ssl-mode=VERIFY_IDENTITY"), &[]).await.unwrap_err();
    assert!(error.message.contains("not valid for name"), "{error}");
}

#[tokio::test]
async fn only_granted_columns_are_offered() {
    let server = fixture().await;
    let url = server.create_account("narrow", "").await;
    let tables = "CREATE TABLE t (id INT, part INT, v INT, secret INT, PRIMARY KEY (id, part)); CREATE TABLE log (x INT); \
        INSERT INTO t VALUES (1, 2, 3, 4); REVOKE SELECT ON * FROM narrow; \
        GRANT SELECT (id, v), UPDATE (secret) ON t TO narrow; GRANT INSERT ON log TO narrow";
    server.set_up(tables).await;
    let connector = open_with(&url, &[]).await.unwrap();
    assert_eq!(read_table(&*connector, "t").await.unwrap(), "1, 3");
    let tables = connector.schema().await.unwrap().tables;
    assert!(tables.len() == 1 && tables[0].primary_key.is_empty(), "{tables:?}");
}

#[tokio::test]
async fn refusals_say_their_cause() {
    let server = fixture().await;
    for (clauses, cause) in
        [("PASSWORD EXPIRE", "expired"), ("ACCOUNT LOCK", "ACCOUNT UNLOCK"), ("REQUIRE SSL", "`tls`")]
    {
        let error = ping_with(&server.create_account("refused", clauses).await, &[]).await.unwrap_err();
        assert!(error.message.contains(cause), "{error}");
    }
    let mut root =
        server.set_up("CREATE TABLE t (x INT); CREATE TABLE u (x INT); CREATE VIEW v AS SELECT x FROM t").await;
    let connector = server.open().await;
    let view = find_table(&*connector, "v").await;
    root.query_drop("DROP TABLE t").await.unwrap();
    let error = read_with(&*connector, &view).await.unwrap_err();
    assert!(error.message.contains(".v' references invalid table"), "{error}");
    read_table(&*connector, "u").await.unwrap();

    root.query_drop("SET GLOBAL require_secure_transport = ON").await.unwrap();
    let plain = ping_with(&server.url, &[]).await;
    let advised = ping_with(&server.url, &[("tls", "require")]).await;
    root.query_drop("SET GLOBAL require_secure_transport = OFF").await.unwrap();
    assert!(plain.unwrap_err().message.contains("option `tls`"));
    advised.unwrap();
}
