//! Reads the schema of a source before it is declared, so that its views and policies can be checked and stored with
//! it.
//!
//! INVARIANT: only a node that could become the source's edge opens it. Nothing is written, and no row is returned.

use std::time::Duration;

use greylag_cluster::placement::fits;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    schema::SourceSchema,
    state::{Organisation, Role, SourceSpec},
};
use tokio::time::timeout;

use crate::{NodeCtx, sealed::SourceSecrets, task::caught};

pub(crate) async fn probe_source(
    ctx: &NodeCtx,
    spec: SourceSpec,
    owner: Option<&Organisation>,
    within: Duration,
) -> Result<SourceSchema> {
    let role = Role::Edge(spec.name.clone());
    if !ctx.mesh.state().member(ctx.node).is_some_and(|own| fits(own, &role, &spec.labels)) {
        return Err(MeshError::new(ErrorCode::NoEdge, format!("this node may not serve `{}`", spec.name)));
    }
    refuse_links(ctx, &spec, owner)?;
    if spec.is_writable() {
        return Err(MeshError::unsupported("a writable source is opened only once it is declared"));
    }
    let reading = async { ctx.connectors.open(&spec, &SourceSecrets { ctx, spec: &spec }).await?.schema().await };
    let late = |_| MeshError::source_unreachable(format!("its tables were not read within {} s", within.as_secs()));
    timeout(within, caught("opening a source", reading)).await.map_err(late)?
}

/// GL3003 if the `path` of an organisation's source leads through a link.
pub(crate) fn refuse_links(ctx: &NodeCtx, spec: &SourceSpec, owner: Option<&Organisation>) -> Result<()> {
    match owner.iter().flat_map(|owner| owner.list_path_steps(spec)).find(|step| ctx.connectors.is_link(step)) {
        Some(link) => {
            Err(MeshError::source_refused(format!("`{link}` is a link, which an organisation's `path` cannot contain")))
        }
        None => Ok(()),
    }
}
