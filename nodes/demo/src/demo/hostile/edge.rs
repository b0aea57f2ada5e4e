//! Attacks by a node that was admitted for one source and tries to reach the rest of the mesh. It uses the mesh's own
//! protocol and its own certificate, like an attacker who has stolen its disk.

use std::{path::Path, time::Duration};

use anyhow::{Context, bail};
use greylag_cluster::{
    Mesh,
    transport::{FrameReader, FrameWriter},
};
use greylag_config::NodeConfig;
use greylag_protocol::{
    MeshError, NodeId, Result, SourceName, TraceId,
    frame::{FrameKind, StreamTag},
    messages::{
        authority::{AuthorityBody, AuthorityReply, AuthorityRequest},
        edge::{EDGE_CALL_VERSION, EdgeCall, EdgeReply, EdgeRequest},
    },
    state::{Allowed, Command, Governance, Resource, ResourceId},
    statement::{AdminCall, AdminReply},
    wire,
};
use greylag_server::assembly::Greylag;

use super::Got;
use crate::demo::{DemoMesh, free_port};

/// The source that the node is admitted for, and another one.
const OWN: &str = "shop";
const OTHER: &str = "lake";
const TOKEN_TTL_SECS: u64 = 600;
/// Longest wait for a reply to one attempt. No reply counts as a failed attempt.
const ATTEMPT_MAX: Duration = Duration::from_secs(15);

/// Joins with a token for one source, and tries everything that the token does not allow.
pub(super) async fn exceeds_its_token(mesh: &DemoMesh, dir: &Path) -> anyhow::Result<Got> {
    let restricted = token(mesh, Some([Allowed::Edge(SourceName::new(OWN)?)].into())).await?;
    // An unrestricted token that is valid while the node is a member: with its secret, anybody could join without
    // restrictions.
    let open = token(mesh, None).await?;
    let config = NodeConfig {
        name: "restricted".into(),
        mesh: "demo".into(),
        data_dir: dir.join("restricted"),
        listen: ([127, 0, 0, 1], free_port()?).into(),
        seeds: mesh.processes.iter().map(|process| process.config.listen.to_string()).collect(),
        join_token: Some(restricted),
        ..NodeConfig::default()
    };
    let node = Greylag::start(config).await.context("a restricted node could not join")?;
    let got = attempts(&node.mesh, &open).await;
    let id = node.mesh.node();
    node.stop().await;
    mesh.connection(0).await?.admin(&AdminCall::RemoveNode { node: id }).await?;
    let got = got?;
    let succeeded: Vec<&str> = got.iter().filter(|(_, succeeded)| *succeeded).map(|(what, _)| *what).collect();
    Ok(if succeeded.is_empty() {
        Got::held(format!("{} attempts, all rejected", got.len()))
    } else {
        Got::broken(succeeded.join(", "))
    })
}

async fn token(mesh: &DemoMesh, allowed: greylag_protocol::state::AllowedRoles) -> anyhow::Result<String> {
    let call = AdminCall::CreateJoinToken { uses: 1, ttl_secs: TOKEN_TTL_SECS, allowed };
    match mesh.connection(0).await?.admin(&call).await? {
        AdminReply::Token { token } => Ok(token),
        other => bail!("unexpected reply: {other:?}"),
    }
}

/// Each attempt, and whether it succeeded.
async fn attempts(mesh: &Mesh, open_token: &str) -> anyhow::Result<Vec<(&'static str, bool)>> {
    let me = mesh.node();
    let state = mesh.state();
    let others: Vec<NodeId> = state.members.keys().copied().filter(|node| *node != me).collect();
    let mut tried = vec![
        ("reads the secret of a join token", knows(&wire::encode(&*state, usize::MAX)?, open_token)?),
        ("holds the CA keys", mesh.authority().is_some()),
        ("reads where other sources are", state.sources.keys().any(|source| source.as_str() != OWN)),
        ("reads policies, tags or keys", told_of_governance(&state.governance)),
        ("reads names of other nodes", state.members.values().any(|member| member.id != me && !member.name.is_empty())),
    ];
    let everything = "permit (principal, action, resource);";
    let policy = Resource::Policy { id: "mine".into(), text: everything.into() };
    for (what, command) in [
        ("stores a policy", Command::put(policy)),
        ("becomes a voter", Command::SetVoter { node: me, voter: true }),
        ("removes a node", Command::Remove { node: others[0] }),
        (
            "drops a source",
            Command::DeleteResource {
                id: ResourceId::Source(SourceName::new(OTHER)?),
                by: String::new(),
                now_unix_ms: 0,
            },
        ),
    ] {
        tried.push((what, succeeds(mesh.propose(command)).await));
    }
    tried.push(("makes a join token", succeeds(mesh.create_join_token(1, ATTEMPT_MAX, None)).await));
    tried.push(("rotates the certificate authority", succeeds(mesh.rotate_authority(Duration::ZERO)).await));
    for node in others {
        tried.push(("receives the CA keys", succeeds(secret(mesh, node, AuthorityBody::Keys)).await));
        tried.push(("receives the salt of masks", succeeds(secret(mesh, node, AuthorityBody::MaskSalt)).await));
        tried.push(("reads the schema of another source", succeeds(schema(mesh, node)).await));
    }
    Ok(tried)
}

fn told_of_governance(governance: &Governance) -> bool {
    let Governance { policies, tags, attributes, keys, bearers, .. } = governance;
    !(policies.is_empty() && tags.is_empty() && attributes.is_empty() && keys.is_empty() && bearers.is_empty())
}

async fn succeeds<T>(attempt: impl Future<Output = Result<T>>) -> bool {
    matches!(tokio::time::timeout(ATTEMPT_MAX, attempt).await, Ok(Ok(_)))
}

/// Whether these bytes contain a token's secret, which is the last part of its text, in hexadecimal digits.
pub fn knows(bytes: &[u8], token: &str) -> anyhow::Result<bool> {
    let digits = token.rsplit('.').next().unwrap_or_default();
    let secret = hex::decode(digits).context("the secret of a token is not hexadecimal")?;
    anyhow::ensure!(!secret.is_empty(), "the token has no secret");
    Ok([secret.as_slice(), digits.as_bytes()]
        .iter()
        .any(|desired| bytes.windows(desired.len()).any(|at| at == *desired)))
}

async fn secret(mesh: &Mesh, node: NodeId, body: AuthorityBody) -> Result<()> {
    let request = AuthorityRequest { node: mesh.node(), body };
    match mesh.call(node, StreamTag::Authority, &request, ATTEMPT_MAX).await? {
        AuthorityReply::Keys(_) | AuthorityReply::MaskSalt(_) => Ok(()),
        _ => Err(MeshError::internal("no secret")),
    }
}

async fn schema(mesh: &Mesh, node: NodeId) -> Result<()> {
    let (send, recv) = mesh.open(node, StreamTag::Data).await?;
    let (mut writer, mut reader) = (FrameWriter::new(send), FrameReader::new(recv));
    let call = EdgeCall {
        version: EDGE_CALL_VERSION,
        parent: None,
        trace: TraceId(1),
        deadline_ms: ATTEMPT_MAX.as_millis() as u64,
        request: EdgeRequest::GetSchema { source: SourceName::new(OTHER)?, epoch: None },
    };
    writer.send(FrameKind::Request, &call).await?;
    writer.finish()?;
    reader.recv::<EdgeReply>(FrameKind::Reply).await.map(drop)
}
