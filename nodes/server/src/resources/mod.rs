//! Declared resources as a client handles them, alike for a remote mesh and an embedded node. Only the mesh validates
//! them.

mod files;

use std::{path::PathBuf, time::Duration};

use anyhow::bail;
use arrow::array::RecordBatch;
use async_trait::async_trait;
use futures::TryStreamExt;
use greylag_client::FailoverClient;
use greylag_cluster::state::is_founding_policy;
use greylag_config::resource_yaml;
use greylag_gateways::embedded::EmbeddedGateway;
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    apply::{ApplyReport, ApplyRequest},
    state::{GovernanceSettings, Resource, ResourceId},
    statement::{AdminCall, AdminReply},
};
use tokio::time::{Instant, sleep};

pub use self::files::{Declaration, read_declarations, read_files, sort_declarations};
use crate::rows::texts;

/// Longest wait for an edge. Once it reads the tables, the catalog's limit applies.
const OPEN_MAX: Duration = Duration::from_secs(60);
/// An edge starts again for each new declaration of its source.
const EDGE_STARTING: [ErrorCode; 2] = [ErrorCode::NoEdge, ErrorCode::ShuttingDown];
/// Pauses between two looks at sources grow with the wait: each look is a statement.
const LOOK_PAUSE_MIN: Duration = Duration::from_millis(1);
const LOOK_PAUSE_MAX: Duration = Duration::from_secs(1);

/// A session that may manage a mesh.
#[async_trait]
pub trait AdminSession: Send + Sync {
    async fn manage(&self, call: AdminCall) -> Result<AdminReply>;
    /// Runs a statement of ours, whichever dialect the session has chosen.
    async fn collect_rows(&self, sql: &str) -> Result<Vec<RecordBatch>>;
}

#[async_trait]
impl AdminSession for FailoverClient {
    async fn manage(&self, call: AdminCall) -> Result<AdminReply> {
        self.admin(&call).await
    }

    async fn collect_rows(&self, sql: &str) -> Result<Vec<RecordBatch>> {
        self.open_session().await?.query(sql).await?.batches.try_collect().await
    }
}

#[async_trait]
impl AdminSession for EmbeddedGateway {
    async fn manage(&self, call: AdminCall) -> Result<AdminReply> {
        self.call_admin(call).await
    }

    async fn collect_rows(&self, sql: &str) -> Result<Vec<RecordBatch>> {
        self.open_session().run_statement(sql).await?.1.try_collect().await
    }
}

/// Everything that is declared, dependencies first.
pub async fn list_resources(session: &dyn AdminSession) -> anyhow::Result<Vec<Resource>> {
    match session.manage(AdminCall::ListResources).await? {
        AdminReply::Resources(all) => Ok(all),
        other => bail!("unexpected reply: {other:?}"),
    }
}

/// The same without what every mesh begins with. In another mesh, that would undo its administrators' changes.
pub async fn list_own_resources(session: &dyn AdminSession) -> anyhow::Result<Vec<Resource>> {
    let mut resources = list_resources(session).await?;
    resources.retain(|resource| match resource {
        Resource::Policy { id, text } => !is_founding_policy(id, text),
        Resource::Governance(settings) => **settings != GovernanceSettings::default(),
        _ => true,
    });
    Ok(resources)
}

/// A file that declares these resources.
pub fn write_resources(resources: &[Resource]) -> Result<String> {
    Ok(resources.iter().map(resource_yaml).collect::<Result<Vec<_>>>()?.join("---\n"))
}

/// Makes all changes or none. Returns `None`, and changes nothing, if the node is too old for that.
pub async fn apply_together(session: &dyn AdminSession, request: ApplyRequest) -> anyhow::Result<Option<ApplyReport>> {
    match session.manage(AdminCall::ApplyResources(Box::new(request))).await {
        Ok(AdminReply::AppliedAll(report)) => Ok(Some(*report)),
        Ok(other) => bail!("unexpected reply: {other:?}"),
        Err(error) if error.code == ErrorCode::ProtocolVersion => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Applies files as `greylag apply` does, and returns once their sources can be queried.
pub async fn apply_files(session: &dyn AdminSession, files: &[PathBuf]) -> anyhow::Result<()> {
    let declarations = read_files(files)?;
    let resources: Vec<Resource> = declarations.iter().map(|declaration| declaration.resource.clone()).collect();
    let sources = name_sources(resources.iter());
    let apply = |put: Vec<Resource>| apply_together(session, ApplyRequest::new(put, Vec::new(), false));
    let Some(mut report) = apply(resources.clone()).await? else {
        return apply_one_by_one(session, &declarations).await;
    };
    // Some sources can be read only once they are declared. They go first then, together with their policies.
    if let Some((ResourceId::View(_) | ResourceId::Dashboard(_), error)) = &report.refusal
        && error.code == ErrorCode::NoEdge
        && !sources.is_empty()
    {
        let first = resources.iter().filter(|resource| !needs_tables(resource)).cloned().collect();
        if apply(first).await?.is_some_and(|report| report.refusal.is_none()) {
            await_tables(session, &sources).await?;
            report = apply(resources).await?.unwrap_or(report);
        }
    }
    if let Some((id, error)) = report.refusal {
        match declarations.iter().find(|declaration| declaration.resource.id() == id) {
            Some(declaration) => bail!(locate_error(declaration, error)),
            None => bail!(error),
        }
    }
    await_tables(session, &sources).await.map(drop)
}

/// Whether the resource is checked against tables, so that their sources have to be readable first.
pub fn needs_tables(resource: &Resource) -> bool {
    matches!(
        resource,
        Resource::View(_)
            | Resource::Term(_)
            | Resource::Description(_)
            | Resource::Dashboard(_)
            | Resource::Trigger(_)
    )
}

async fn apply_one_by_one(session: &dyn AdminSession, declarations: &[Declaration]) -> anyhow::Result<()> {
    for kind in declarations.chunk_by(|a, b| a.resource.turn() == b.resource.turn()) {
        for declaration in kind {
            session
                .manage(AdminCall::put(declaration.resource.clone()))
                .await
                .map_err(|error| locate_error(declaration, error))?;
        }
        await_tables(session, &name_sources(kind.iter().map(|declaration| &declaration.resource))).await?;
    }
    Ok(())
}

fn locate_error(declaration: &Declaration, error: MeshError) -> MeshError {
    let place = declaration.locate_message(&error.to_string());
    MeshError { message: format!("{place}: {}", error.message), ..error }
}

pub fn name_sources<'a>(resources: impl Iterator<Item = &'a Resource>) -> Vec<SourceName> {
    resources
        .filter_map(|resource| if let Resource::Source(spec) = resource { Some(spec.name.clone()) } else { None })
        .collect()
}

/// Waits until the tables of these sources are known, and returns the names of those that have none. A statement waits
/// only briefly for a schema, and a large folder may take longer.
pub async fn await_tables(session: &dyn AdminSession, sources: &[SourceName]) -> anyhow::Result<Vec<String>> {
    let sql = "SELECT name, coalesce(tables, -1), coalesce(error, '') FROM system.sources ORDER BY name";
    let (started, mut pending, mut empty) = (Instant::now(), sources.to_vec(), Vec::new());
    let mut last_reading = started;
    while let Some(first) = pending.first() {
        if last_reading.elapsed() > OPEN_MAX {
            let message = format!("no edge has read its tables within {} s", OPEN_MAX.as_secs());
            bail!(MeshError::new(ErrorCode::NoEdge, message).of_source(first.clone()));
        }
        let rows = session.collect_rows(sql).await?;
        for ((name, tables), error) in texts(&rows, 0)?.into_iter().zip(texts(&rows, 1)?).zip(texts(&rows, 2)?) {
            let Some(at) = pending.iter().position(|source| source.as_str() == name) else { continue };
            if tables != "-1" {
                pending.remove(at);
                empty.extend((tables == "0").then_some(name));
            } else if error.is_empty() {
                last_reading = Instant::now();
            } else if let Some(error) = parse_error(&error).filter(|error| !EDGE_STARTING.contains(&error.code)) {
                bail!(error);
            }
        }
        if !pending.is_empty() {
            sleep((started.elapsed() / 8).clamp(LOOK_PAUSE_MIN, LOOK_PAUSE_MAX)).await;
        }
    }
    Ok(empty)
}

/// Reads an error as system tables show it: `GL3002: ...`.
fn parse_error(text: &str) -> Option<MeshError> {
    let (number, message) = text.strip_prefix("GL")?.split_once(": ")?;
    Some(MeshError::new(ErrorCode::from_number(number.parse().ok()?)?, message))
}
