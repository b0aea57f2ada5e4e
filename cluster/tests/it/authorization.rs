//! A node can do only what its join token allows: one that was admitted for a single source is compromised, and tries
//! to do more over its real links.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    time::{Duration, Instant},
};

use greylag_cluster::{
    LinkState,
    identity::{CertificateAuthority, NodeKey, certificate::COMMON_NAME, token},
    transport::{call_once, refusal},
};
use greylag_protocol::{
    ErrorCode, MeshId, NodeId, Result,
    frame::{ALPN_JOIN, StreamTag},
    messages::{
        authority::{AuthorityBody, AuthorityReply, AuthorityRequest},
        forward::{ForwardReply, ForwardRequest},
    },
    principal::{Principal, PrincipalKind},
    state::{
        Allowed, ApiKey, AuditHead, Command, GovernCommand, Grant, MemberStatus, RegisterOp, RegisterRequest, Resource,
        ResourceId, Role, Scope,
    },
    wire,
};

use crate::{
    node::{Node, Site, assert_code, founding_sites, joining_site, source, until},
    refusal::client,
};

const HOUR: Duration = Duration::from_secs(3600);
/// Far longer than a reply takes, but shorter than silent connections could once delay it.
const PROMPT: Duration = Duration::from_secs(10);

/// A mesh of one node, and a node admitted with `--role edge:archive`.
fn stolen() -> (Node, Site, Node) {
    let founder = founding_sites(1).remove(0).run();
    let archive = Some(BTreeSet::from([Allowed::Edge("archive".parse().unwrap())]));
    let token = founder.block_on(founder.mesh.create_join_token(1, HOUR, archive)).unwrap();
    let site = joining_site("stolen", &[&founder], &token);
    let stolen = site.run();
    until("a link", || stolen.link(founder.id()) == Some(LinkState::Connected));
    (founder, site, stolen)
}

fn head(node: NodeId) -> Command {
    Command::Govern(GovernCommand::AuditHead { head: AuditHead { node, sequence: 9, hash: [7; 32] } })
}

fn administrators_key() -> Command {
    let key = ApiKey {
        id: "mine".into(),
        secret_hash: [1; 32],
        principal: Principal {
            id: "mallory".into(),
            kind: PrincipalKind::Person,
            roles: vec!["admin".into()],
            attributes: Default::default(),
        },
        scopes: Scope::ALL.into(),
        networks: vec![],
        created_unix_ms: 1,
        expires_unix_ms: None,
        revoked_unix_ms: None,
        last_used_unix_ms: None,
    };
    Command::Govern(GovernCommand::PutKey { key: Box::new(key) })
}

#[test]
fn a_stolen_edge_changes_nothing_but_what_is_said_of_itself() {
    let (founder, _site, stolen) = stolen();
    let (me, other) = (stolen.id(), founder.id());
    let (_, mut grant) = token::mint(b"ca", 9, u64::MAX, None).unwrap();
    grant.id = "mine".into();
    let before = founder.mesh.state();
    let register = RegisterRequest { id: uuid::Uuid::nil(), after: 0 };
    for command in [
        administrators_key(),
        Command::put(Resource::Policy { id: "mine".into(), text: "permit (principal, action, resource);".into() }),
        Command::DeleteResource { id: ResourceId::Policy("admins-read".into()), by: String::new(), now_unix_ms: 1 },
        Command::PutGrant { grant },
        Command::SetVoter { node: me, voter: true },
        Command::SetStatus { node: other, from: MemberStatus::Up, to: MemberStatus::Down, now_unix_ms: 1 },
        Command::Remove { node: other },
        Command::put(Resource::Source(source("mine"))),
        Command::Want { role: Role::Policy, desired: None },
        Command::Assign { at: before.epoch, changes: vec![] },
        Command::Register { name: "lock".into(), op: RegisterOp::Remove, request: register },
        Command::Certified { node: other, authority: vec![0; 32] },
        Command::Restore { state: Box::new((*before).clone()) },
        head(other),
    ] {
        let shown = command.to_string();
        let error = stolen.block_on(stolen.mesh.propose(command)).unwrap_err();
        assert_eq!(error.code, ErrorCode::NotAllowed, "{shown}: {error}");
    }
    stolen.block_on(stolen.mesh.propose(head(me))).unwrap();
    founder.block_on(founder.mesh.catch_up()).unwrap();
    let after = founder.mesh.state();
    assert_eq!(after.governance.audit_heads.keys().copied().collect::<Vec<_>>(), [me]);
    assert_eq!(after.governance.keys.len() + after.sources.len() + after.registers.values.len(), 0);
    assert_eq!(after.governance.policies, before.governance.policies);
    assert!(!after.member(me).unwrap().voter);
}

#[test]
fn a_stolen_edge_is_given_no_keys_and_leads_nobody() {
    let (founder, _site, stolen) = stolen();
    let (keys, ca_certificate) = CertificateAuthority::mint(MeshId(uuid::Uuid::nil()), 1).unwrap();
    for body in [
        AuthorityBody::Keys,
        AuthorityBody::Keep { keys, ca_certificate },
        AuthorityBody::Rotate { overlap_ms: 0 },
        AuthorityBody::MaskSalt,
    ] {
        let shown = format!("{body:?}");
        let request = AuthorityRequest { node: stolen.id(), body };
        match stolen.block_on(stolen.mesh.call(founder.id(), StreamTag::Authority, &request, PROMPT)).unwrap() {
            AuthorityReply::Refused(error) => assert_eq!(error.code, ErrorCode::NotAllowed, "{shown}: {error}"),
            other => panic!("{shown}: {other:?}"),
        }
    }
    // Raft calls, and requests for rows and schemas: they are refused before any byte is read.
    for tag in [
        StreamTag::Raft,
        StreamTag::Data,
        StreamTag::Statement,
        StreamTag::Stage,
        StreamTag::History,
        StreamTag::Chaos,
        StreamTag::Pool,
    ] {
        let call = stolen.mesh.call(founder.id(), tag, &ForwardRequest::ReadIndex, PROMPT);
        let error = stolen.block_on(call).unwrap_err();
        assert_eq!(error.code, ErrorCode::NotAllowed, "{tag:?}: {error}");
    }
    let request = ForwardRequest::Propose(Box::new(administrators_key()));
    let call = stolen.mesh.call(founder.id(), StreamTag::Forward, &request, PROMPT);
    let ForwardReply::Failed(error) = stolen.block_on(call).unwrap() else { panic!("it was committed") };
    assert_code(&error, ErrorCode::NotAllowed);
    assert!(stolen.mesh.authority().is_none());
    assert_eq!(founder.mesh.leader().0, Some(founder.id()));
}

#[test]
fn the_log_holds_nothing_to_join_or_to_unmask_with() {
    let (founder, _site, stolen) = stolen();
    let open = founder.token(5, HOUR);
    let secret = token::parse(&open).unwrap();
    let salt = founder.block_on(founder.mesh.mask_salt()).unwrap();
    until("the grant is known", || stolen.mesh.state().grants.contains_key(&secret.id));
    let state = wire::encode(&*stolen.mesh.state(), 1 << 20).unwrap();
    for hidden in [&secret.secret, &salt.0] {
        assert!(!state.windows(hidden.len()).any(|bytes| bytes == &hidden[..]));
    }
    assert_code(&stolen.block_on(stolen.mesh.mask_salt()).unwrap_err(), ErrorCode::NotAllowed);

    // The public key in the log cannot be used as a join token's secret.
    let grant: Grant = stolen.mesh.state().grants[&secret.id].clone();
    let forged = token::format(&greylag_protocol::messages::join::JoinToken { secret: grant.public_key, ..secret });
    assert_code(&joining_site("forged", &[&founder], &forged).start().refused(), ErrorCode::JoinTokenWrong);
    // The token itself is valid. The compromised node also accepts it, but can only refer the joining node to others.
    let friend = joining_site("friend", &[&founder, &stolen], &open).run();
    let shared = friend.block_on(friend.mesh.mask_salt()).unwrap();
    assert_eq!(shared, salt, "it may coordinate, but does not vote");
    assert!(friend.mesh.authority().is_none());
}

/// Requests a certificate without showing one. The request is refused because of its key, which proves that it was
/// processed.
async fn renew_as_unknown_peer(endpoint: &quinn::Endpoint, at: SocketAddr, node: NodeId) -> Result<AuthorityReply> {
    let connection = endpoint.connect_with(client(None, ALPN_JOIN), at, COMMON_NAME).unwrap();
    let connection = connection.await.map_err(|error| refusal::of_connection(&error))?;
    let csr = NodeKey::generate()?.certificate_request()?;
    let request = AuthorityRequest { node, body: AuthorityBody::Renew { csr } };
    call_once(&connection, &request, PROMPT).await
}

#[test]
fn who_connects_and_says_nothing_keeps_nobody_from_a_certificate() {
    let (founder, _site, stolen) = stolen();
    let at: SocketAddr = founder.mesh.state().member(founder.id()).unwrap().address.parse().unwrap();
    let reply = founder.block_on(async {
        let endpoint = quinn::Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
        let mut silent = Vec::new();
        for _ in 0..100 {
            let dialling = endpoint.connect_with(client(None, ALPN_JOIN), at, COMMON_NAME).unwrap();
            silent.push(dialling.await.unwrap());
        }
        let reply = renew_as_unknown_peer(&endpoint, at, stolen.id()).await;
        drop(silent);
        reply
    });
    assert!(matches!(reply, Ok(AuthorityReply::Refused(error)) if error.code == ErrorCode::ForeignCertificate));

    // The same with silent streams of a member, while another member sends a request.
    let friend = joining_site("friend", &[&founder], &founder.token(1, HOUR)).run();
    until("a link", || friend.link(founder.id()) == Some(LinkState::Connected));
    stolen.block_on(async {
        let mut silent = Vec::new();
        for _ in 0..60 {
            silent.push(stolen.mesh.open(founder.id(), StreamTag::Authority).await.unwrap());
        }
        let since = Instant::now();
        friend.mesh.mask_salt().await.unwrap();
        assert!(since.elapsed() < PROMPT, "{:?}", since.elapsed());
        drop(silent);
    });
}
