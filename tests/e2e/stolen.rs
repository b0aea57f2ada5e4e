//! A node whose disk and keys were stolen. It was admitted to a mesh of real processes to serve one source. This test
//! acts as the thief, and uses its identity to request everything else.

use std::{path::Path, time::Duration};

use anyhow::Context;
use greylag_cluster::{
    Environment, LinkState, Mesh, MeshStart,
    transport::{FrameReader, FrameWriter},
};
use greylag_node::demo::{Databases, first_integer};
use greylag_protocol::{
    ErrorCode, NodeId, Result, TraceId,
    frame::{FrameKind, StreamTag},
    messages::{
        authority::{AuthorityBody, AuthorityReply, AuthorityRequest},
        edge::{EDGE_CALL_VERSION, EdgeCall, EdgeReply, EdgeRequest},
        health::HealthRequest,
    },
    principal::{Principal, PrincipalKind},
    state::{ApiKey, Command, GovernCommand, Scope},
};
use greylag_tests::Stage;

use crate::membership::{joiner, token_with};

const PATIENCE: Duration = Duration::from_secs(60);

fn administrators_key() -> Command {
    let principal = Principal {
        id: "mallory".into(),
        kind: PrincipalKind::Person,
        roles: vec!["admin".into()],
        attributes: Default::default(),
    };
    let key = ApiKey {
        id: "mallorys".into(),
        secret_hash: [1; 32],
        principal,
        scopes: Scope::ALL.into(),
        networks: vec![],
        created_unix_ms: 1,
        expires_unix_ms: None,
        revoked_unix_ms: None,
        last_used_unix_ms: None,
    };
    Command::Govern(GovernCommand::PutKey { key: Box::new(key) })
}

/// Requests the schema of a source that the node may not serve.
async fn schema(stolen: &Mesh, at: NodeId) -> Result<EdgeReply> {
    let (send, recv) = stolen.open(at, StreamTag::Data).await?;
    let request = EdgeRequest::GetSchema { source: "lake".parse()?, epoch: None };
    let call = EdgeCall { version: EDGE_CALL_VERSION, parent: None, trace: TraceId(0), deadline_ms: 5_000, request };
    // The other node may have closed the stream already.
    let mut send = FrameWriter::new(send);
    if send.send(FrameKind::Request, &call).await.is_ok() {
        let _ = send.finish();
    }
    FrameReader::new(recv).recv(FrameKind::Reply).await
}

async fn private_keys(stolen: &Mesh, at: NodeId) -> Result<AuthorityReply> {
    let request = AuthorityRequest { node: stolen.node(), body: AuthorityBody::Keys };
    stolen.call(at, StreamTag::Authority, &request, PATIENCE).await
}

/// Opens a stream that carries actors' locations or health reports of other members.
async fn hears(stolen: &Mesh, at: NodeId, tag: StreamTag) -> Result<()> {
    stolen.call(at, tag, &HealthRequest { of: at }, PATIENCE).await.map(drop)
}

/// The contents of all files in a folder.
pub fn contents(dir: &Path) -> std::io::Result<Vec<u8>> {
    let mut all = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        all.extend(if path.is_dir() { contents(&path)? } else { std::fs::read(&path)? });
    }
    Ok(all)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stolen_edge_is_worth_no_more_than_its_source() -> anyhow::Result<()> {
    let stage = Stage::set(&Databases::default()).await?;
    let token = token_with(&stage.mesh, &["--role", "edge:shop"]);
    let config = joiner(&stage.mesh, stage.dir.path(), "stolen", &token)?;
    let data_dir = config.data_dir.clone();
    let environment = Environment::real(config.data_dir.clone())?;
    let stolen = tokio::time::timeout(PATIENCE, Mesh::start(MeshStart { config, environment })).await??;
    let mut links = stolen.links();
    let linked = links.wait_for(|links| links.len() == 3 && links.values().all(|link| *link == LinkState::Connected));
    tokio::time::timeout(PATIENCE, linked).await??;

    let others: Vec<NodeId> = stolen.links().borrow().keys().copied().collect();
    for other in others {
        for tag in [
            StreamTag::Actor,
            StreamTag::Health,
            StreamTag::Statement,
            StreamTag::Stage,
            StreamTag::History,
            StreamTag::Chaos,
            StreamTag::Pool,
        ] {
            let refused = hears(&stolen, other, tag).await.err().context("it received an answer")?;
            assert_eq!(refused.code, ErrorCode::NotAllowed, "{refused}");
        }
        let refused = schema(&stolen, other).await.err().context("it received the schema")?;
        assert_eq!(refused.code, ErrorCode::NotAllowed, "{refused}");
        let refused = private_keys(&stolen, other).await?;
        assert!(matches!(&refused, AuthorityReply::Refused(e) if e.code == ErrorCode::NotAllowed), "{refused:?}");
    }
    for command in [administrators_key(), Command::SetVoter { node: stolen.node(), voter: true }] {
        let refused = stolen.propose(command).await.err().context("the command was committed")?;
        assert_eq!(refused.code, ErrorCode::NotAllowed, "{refused}");
    }

    // None of the commands took effect, and clients were not affected.
    let connection = stage.mesh.connection(0).await?;
    for (count, expected) in [
        ("SELECT count(*) FROM system.keys", 0),
        ("SELECT count(*) FROM system.nodes WHERE name = 'stolen' AND voter", 0),
        ("SELECT count(*) FROM system.nodes WHERE status = 'up'", 4),
    ] {
        assert_eq!(first_integer(&connection.query(count).await?), Some(expected), "{count}");
    }
    assert!(first_integer(&connection.query("SELECT count(*) FROM orders").await?) > Some(0));

    // Its memory and its disk name only its own source: no other source, table, principal or node.
    let known = stolen.state();
    stolen.shutdown().await;
    let bytes = contents(&data_dir)?;
    let others = stage.placed.iter().map(|placed| &placed.spec).filter(|spec| spec.name.as_str() != "shop");
    let mut hidden: Vec<String> = others.flat_map(|spec| spec.options.values().cloned()).collect();
    hidden.extend(["node2", "admins-read", "permit ("].map(str::to_owned));
    assert!(hidden.len() > 4, "{hidden:?}");
    for text in hidden {
        assert!(!format!("{known:?}").contains(&text), "its state contains `{text}`");
        let on_disk = bytes.windows(text.len()).any(|window| window == text.as_bytes());
        assert!(!on_disk, "its disk contains `{text}`");
    }
    Ok(())
}
