//! A restricted edge, as it runs beside a database in another network: its join token allows one source, it only dials
//! out, and it serves no clients.

use anyhow::Context;
use greylag_client::Connection;
use greylag_cluster::placement::NODE_LABEL;
use greylag_config::NodeConfig;
use greylag_protocol::{
    state::Allowed,
    statement::{AdminCall, AdminReply},
};

use super::{DemoMesh, NodeProcess, Placed, free_port};

/// Lifetime of the edge's join token.
const TOKEN_TTL_SECS: u64 = 600;

/// Makes a new node the only edge of a source that is not declared yet. Returns its configuration, which is derived
/// from that of a member.
pub async fn configure_edge(
    admin: &Connection,
    member: NodeConfig,
    placed: &mut [Placed],
    source: &str,
) -> anyhow::Result<NodeConfig> {
    let spec = placed.iter_mut().map(|placed| &mut placed.spec).find(|spec| spec.name.as_str() == source);
    let spec = spec.with_context(|| format!("there is no source `{source}`"))?;
    let name = format!("edge-{source}");
    (spec.labels, spec.replicas) = ([(NODE_LABEL.to_owned(), name.clone())].into(), 1);
    let allowed = Some([Allowed::Edge(spec.name.clone())].into());
    let reply = admin.admin(&AdminCall::CreateJoinToken { uses: 1, ttl_secs: TOKEN_TTL_SECS, allowed }).await?;
    let AdminReply::Token { token } = reply else { anyhow::bail!("unexpected reply: {reply:?}") };
    let mut config = NodeConfig {
        data_dir: member.data_dir.with_file_name(&name),
        name,
        listen: ([127, 0, 0, 1], free_port()?).into(),
        expect: NodeConfig::default().expect,
        join_token: Some(token),
        outbound_only: true,
        ..member
    };
    (config.flight.listen, config.postgres.listen, config.http.listen) = (None, None, None);
    Ok(config)
}

impl DemoMesh {
    /// Starts a restricted edge for a source that is not declared yet. It runs until it is dropped.
    pub async fn start_edge(&self, placed: &mut [Placed], source: &str) -> anyhow::Result<NodeProcess> {
        let member = self.processes.first().context("the mesh has no node")?;
        let config = configure_edge(&self.connection(0).await?, member.config.clone(), placed, source).await?;
        let mut edge = member.prepare_sibling(config)?;
        edge.start()?;
        Ok(edge)
    }
}
