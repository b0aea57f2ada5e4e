//! Authentication with every kind of credential, and the ways in which each can be invalid.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use crate::fixture::{
    credentials::Known,
    failure,
    issuer::{self, ISSUER, Signer},
    open, open_as, whoami,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use greylag_client::{Access, status::from_status};
use greylag_governance::identity::{FixedKeys, IssuerKeys, KeyCacheLimits, SigningAlgorithm, TrustedIssuer};
use greylag_protocol::{
    ErrorCode,
    claims::Choices,
    principal::{PrincipalKind, Priority},
    state::Scope,
};
use tonic::Request;

const ALL: [Scope; 3] = [Scope::Query, Scope::Describe, Scope::Manage];

fn clock(at: &Arc<AtomicU64>) -> Arc<dyn Fn() -> u64 + Send + Sync> {
    let at = at.clone();
    Arc::new(move || at.load(Ordering::SeqCst))
}

#[tokio::test]
async fn a_key_is_good_until_it_expires_or_is_revoked_and_from_its_networks() {
    let (known, at) = (Arc::new(Known::default()), Arc::new(AtomicU64::new(1_000)));
    let gateway = open_as(
        |who| {
            who.known = known.clone();
            who.clock = clock(&at);
        },
        |_| {},
    )
    .await;
    let code = async |key: &str| gateway.whoami(&Access::by_token(key)).await.map_err(|error| error.code);
    let (id, good) = known.mint("etl", &ALL, &["127.0.0.0/8"], Some(9_000));
    let (_, elsewhere) = known.mint("etl", &ALL, &["10.0.0.0/8", "::1"], None);
    let who = code(&good).await.unwrap();
    assert!(who.starts_with("etl [\"analyst\"]") && who.contains(&format!("\"credential\": \"key:{id}\"")), "{who}");
    assert!(who.contains("\"scopes\": \"query describe manage\""), "{who}");
    assert_eq!(code(&elsewhere).await, Err(ErrorCode::AddressRefused));
    let mut wrong = good.clone();
    wrong.pop();
    wrong.push(if good.ends_with('0') { '1' } else { '0' });
    assert_eq!(code(&wrong).await, Err(ErrorCode::Unauthenticated));
    at.store(9_000, Ordering::SeqCst);
    assert_eq!(code(&good).await, Err(ErrorCode::TokenExpired));
    at.store(8_000, Ordering::SeqCst);
    assert!(code(&good).await.is_ok());
    known.change(&id, |key| key.revoked_unix_ms = Some(8_000));
    assert_eq!(code(&good).await, Err(ErrorCode::Unauthenticated));
}

/// Addresses reported by proxies, or by the client itself, are ignored.
#[tokio::test]
async fn an_address_is_the_connections_own() {
    let known = Arc::new(Known::default());
    let gateway = open_as(|who| who.known = known.clone(), |_| {}).await;
    let (_, key) = known.mint("etl", &ALL, &["10.0.0.0/8"], None);
    let mut client = gateway.client("nobody").await;
    client.set_header("authorization", &format!("Bearer {key}")).unwrap();
    for header in ["x-forwarded-for", "forwarded", "x-real-ip"] {
        client.set_header(header, "10.0.0.1").unwrap();
    }
    assert_eq!(failure(client.query("one").await).code, ErrorCode::AddressRefused);
}

#[tokio::test]
async fn a_key_is_taken_as_a_password_and_the_handshake_gives_it_back() {
    let known = Arc::new(Known::default());
    let gateway = open_as(|who| who.known = known.clone(), |_| {}).await;
    let (_, key) = known.mint("etl", &ALL, &[], None);
    let mut client = arrow_flight::sql::client::FlightSqlServiceClient::new(gateway.channel().await);
    assert_eq!(client.handshake("whoever", &key).await.unwrap(), key.as_bytes());
    client.execute("one".into(), None).await.unwrap();
    let mut basic = gateway.client("nobody").await;
    basic.set_header("authorization", &format!("Basic {}", STANDARD.encode(format!("x:{key}")))).unwrap();
    assert!(whoami(&basic).await.unwrap().starts_with("etl "));
    let mut wrong = arrow_flight::sql::client::FlightSqlServiceClient::new(gateway.channel().await);
    let error = wrong.handshake("etl", &key[..key.len() - 1]).await.unwrap_err().to_string();
    assert!(error.contains("GL2001"), "{error}");
}

#[tokio::test]
async fn a_revoked_bearer_token_names_nobody_from_the_next_call_on() {
    let known = Arc::new(Known::default());
    let gateway = open_as(|who| who.known = known.clone(), |_| {}).await;
    let (client, other) = (gateway.client("ada").await, gateway.client("ada").await);
    let who = whoami(&client).await.unwrap();
    let credential = who.split('"').find(|text| text.starts_with("bearer:")).unwrap().to_owned();
    known.revoked.lock().unwrap().insert(credential);
    assert_eq!(failure(client.query("one").await).code, ErrorCode::Unauthenticated);
    assert!(whoami(&other).await.is_ok(), "another token of the same principal");
}

#[tokio::test]
async fn an_outside_issuers_token_names_its_principal() {
    let (signer, unknown) = (Signer::new("k"), Signer::new("k"));
    let trusted = TrustedIssuer::new(ISSUER, ["greylag".to_owned()], [SigningAlgorithm::EdDsa]).unwrap();
    let keys = Arc::new(FixedKeys(issuer::set(&[&signer])));
    let gateway =
        open_as(|who| who.issuers.push(IssuerKeys::new(trusted, keys, KeyCacheLimits::default())), |_| {}).await;
    let mut claims = issuer::claims("ada");
    for (name, value) in [("acts_for", "root"), ("credential", "key:1"), ("group:admins", ""), ("scopes", "manage")] {
        claims[name] = value.into();
    }
    claims["identity:issuer"] = "https://other.example".into();
    let who = gateway.whoami(&Access::by_token(&signer.token(&claims))).await.unwrap();
    let expected = format!(r#"ada ["doctor"] flight {{"credential": "jwt:{ISSUER}", "identity:issuer": "{ISSUER}"}}"#);
    assert!(who.starts_with(&expected), "{who}");
    for token in [unknown.token(&claims), signer.token(&serde_json::json!({ "iss": "https://other.example" }))] {
        let error = gateway.whoami(&Access::by_token(&token)).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::Unauthenticated);
    }
    // The mesh's own tokens are accepted as well.
    assert!(whoami(&gateway.client("bob").await).await.unwrap().starts_with("bob "));
}

#[tokio::test]
async fn headers_claim_no_more_than_they_may() {
    let gateway = open().await;
    let mut client = gateway.client("ada").await;
    for (name, value) in [
        ("greylag-organisation", "other"),
        ("greylag-scopes", "manage"),
        ("greylag-credential", "key:1"),
        ("greylag-group", "admins"),
        ("greylag-roles", "admin"),
        ("greylag-kind", "service"),
        ("greylag-agent-id", "a-1"),
        ("greylag-framework", "langgraph"),
        ("greylag-request-id", "r-1"),
        ("greylag-priority", "critical"),
    ] {
        client.set_header(name, value).unwrap();
    }
    let who = whoami(&client).await.unwrap();
    let (principal, claims) = who.split_once("Claims").unwrap();
    for stolen in ["other", "manage", "key:1", "admins", "\"admin\"", "a-1", "langgraph", "r-1", "critical"] {
        assert!(!principal.contains(stolen), "{stolen}: {who}");
    }
    for said in ["a-1", "langgraph", "r-1", "Critical"] {
        assert!(claims.contains(said), "{said}: {who}");
    }
    client.set_header("greylag-priority", "low").unwrap();
    assert!(whoami(&client).await.unwrap().contains("\"priority\": \"low\""));
    client.set_header("greylag-priority", "extreme").unwrap();
    assert_eq!(failure(client.query("one").await).code, ErrorCode::InvalidResource);
    client.set_header("greylag-priority", "low").unwrap();
    client.set_header("greylag-acts-for", "root").unwrap();
    assert_eq!(failure(client.query("one").await).code, ErrorCode::Denied);
}

#[tokio::test]
async fn headers_choose_among_what_the_credential_lists() {
    let known = Arc::new(Known::default());
    let gateway = open_as(|who| who.known = known.clone(), |_| {}).await;
    let (id, key) = known.mint("host", &ALL, &[], None);
    let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
    let choices = Choices {
        act_for: texts(&["bob"]),
        be_agent: texts(&["planner", "writer"]),
        use_framework: vec![],
        priority: Some(Priority::High),
    };
    known.change(&id, |key| {
        key.principal.kind = PrincipalKind::Service;
        choices.give(&mut key.principal);
    });
    let mut client = gateway.client("nobody").await;
    client.set_header("authorization", &format!("Bearer {key}")).unwrap();
    assert_eq!(failure(client.query("one").await).code, ErrorCode::Denied, "it must say which agent it is");
    for (name, value) in [("greylag-agent-id", "writer"), ("greylag-acts-for", "bob"), ("greylag-priority", "critical")]
    {
        client.set_header(name, value).unwrap();
    }
    let who = whoami(&client).await.unwrap();
    for chosen in ["\"agent_id\": \"writer\"", "\"acts_for\": \"bob\"", "\"priority\": \"high\""] {
        assert!(who.contains(chosen), "{chosen}: {who}");
    }
    client.set_header("greylag-agent-id", "rich").unwrap();
    assert_eq!(failure(client.query("one").await).code, ErrorCode::Denied);
}

/// A credential created with a key is restricted to the key's networks and lifetime.
#[tokio::test]
async fn a_token_dies_with_the_key_that_it_was_made_with() {
    let known = Arc::new(Known::default());
    let gateway = open_as(|who| who.known = known.clone(), |_| {}).await;
    let made_with = async |key: &str| {
        let mut ada = crate::fixture::principal("ada");
        ada.attributes.insert("made_with".into(), format!("bearer:between key:{key}"));
        let issuer = greylag_gateways::bearer::Issuer::new(&gateway.key, gateway.mesh).unwrap();
        let token = issuer.issue(&ada, std::time::Duration::from_secs(60), crate::fixture::now()).unwrap();
        gateway.whoami(&Access::by_token(&token)).await.map_err(|error| error.code)
    };
    let (elsewhere, _) = known.mint("ci", &ALL, &["10.0.0.0/8"], None);
    assert_eq!(made_with(&elsewhere).await, Err(ErrorCode::AddressRefused));
    let (id, _) = known.mint("ci", &ALL, &["127.0.0.0/8"], None);
    assert!(made_with(&id).await.is_ok());
    known.revoked.lock().unwrap().insert("bearer:between".into());
    assert_eq!(made_with(&id).await, Err(ErrorCode::Unauthenticated));
    known.revoked.lock().unwrap().clear();
    known.change(&id, |key| key.revoked_unix_ms = Some(8_000));
    assert_eq!(made_with(&id).await, Err(ErrorCode::Unauthenticated));
    assert_eq!(made_with("none").await, Err(ErrorCode::Unauthenticated));
}

#[tokio::test]
async fn a_token_that_the_log_does_not_list_is_looked_for_and_refused() {
    let known = Arc::new(Known::default());
    let gateway = open_as(|who| who.known = known.clone(), |_| {}).await;
    let issuer = greylag_gateways::bearer::Issuer::new(&gateway.key, gateway.mesh).unwrap();
    let shown = async |id: &str| {
        let minute = std::time::Duration::from_secs(60);
        let token = issuer.issue_as(id, &crate::fixture::principal("ada"), minute, crate::fixture::now()).unwrap();
        known.ahead.lock().unwrap().insert(format!("bearer:{id}"));
        gateway.whoami(&Access::by_token(&token)).await.map_err(|error| error.code)
    };
    assert!(shown("made-elsewhere").await.is_ok());
    assert_eq!(known.caught_up.load(Ordering::SeqCst), 1);
    assert_eq!(shown("forged").await, Err(ErrorCode::Unauthenticated));
    assert_eq!(shown("cut-off").await, Err(ErrorCode::NoLeader), "another node may know it");
}

#[tokio::test]
async fn a_bad_header_is_not_mended_by_anything_else() {
    let gateway = open().await;
    for header in ["Bearer", "Bearer ", "bearer\tx", "Token x", "Basic !!!", "Basic OnB3", ""] {
        let mut request = Request::new(arrow_flight::Empty {});
        request.metadata_mut().insert("authorization", header.parse().unwrap());
        let status = gateway.raw().await.list_actions(request).await.unwrap_err();
        assert_eq!(from_status(&status).code, ErrorCode::Unauthenticated, "{header}");
    }
}

#[tokio::test]
async fn the_use_of_a_key_is_due_once_an_hour() {
    const HOUR_MS: u64 = 3_600_000;
    let (known, at) = (Arc::new(Known::default()), Arc::new(AtomicU64::new(HOUR_MS)));
    let gateway = open_as(
        |who| {
            who.known = known.clone();
            who.clock = clock(&at);
        },
        |_| {},
    )
    .await;
    let (id, key) = known.mint("etl", &ALL, &[], None);
    let (_, elsewhere) = known.mint("etl", &ALL, &["10.0.0.0/8"], None);
    gateway.whoami(&Access::by_token(&elsewhere)).await.unwrap_err();
    assert!(gateway.authenticator.due_key_uses(HOUR_MS).is_empty(), "a refused key has not been used");
    whoami(&gateway.client("ada").await).await.unwrap();
    let bearers = gateway.authenticator.due_key_uses(HOUR_MS);
    assert!(matches!(&bearers[..], [(token, HOUR_MS)] if token.starts_with("bearer:")), "{bearers:?}");
    gateway.whoami(&Access::by_token(&key)).await.unwrap();
    assert_eq!(gateway.authenticator.due_key_uses(HOUR_MS + 5), [(id.clone(), HOUR_MS)]);
    at.store(HOUR_MS + 10, Ordering::SeqCst);
    gateway.whoami(&Access::by_token(&key)).await.unwrap();
    assert!(gateway.authenticator.due_key_uses(HOUR_MS + 20).is_empty());
    assert_eq!(gateway.authenticator.due_key_uses(2 * HOUR_MS), [(id, HOUR_MS + 10)]);
}
