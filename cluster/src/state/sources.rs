//! Commands for sources. Each source has a desired edge role, which is added and removed with it.

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, SourceName,
    state::{ControlState, DesiredRole, Role, RoleCount, Source, SourceSpec, Unreached},
};

use super::{
    SOURCE_BYTES_MAX, SOURCES_MAX,
    change::Change,
    checks::check_version,
    members::{known, labels_bytes},
    sealed::forget_unused,
};

/// An identical spec changes nothing, whatever version was expected: the requested state already holds.
pub(super) fn apply_source(state: &mut ControlState, spec: &SourceSpec, expect_version: Option<u64>) -> Result<Change> {
    let known = state.sources.get(&spec.name);
    let version = known.map_or(0, |s| s.version);
    if known.is_some_and(|s| &s.spec == spec) {
        return Ok(Change::Source { version, changed: false });
    }
    check_version(&format!("source `{}`", spec.name), version, expect_version)
        .map_err(|error| error.of_source(spec.name.clone()))?;
    check_size(spec)?;
    if !spec.is_writable() {
        super::written::check_source_unused(&state.written, spec.name.as_str())?;
    }
    if known.is_none() && state.sources.len() >= SOURCES_MAX {
        return Err(MeshError::proposal_refused(format!("the mesh is limited to {SOURCES_MAX} sources")));
    }
    let version = version + 1;
    state.sources.insert(spec.name.clone(), Source { spec: spec.clone(), version });
    // Nodes that could not reach the previous version may reach this one.
    state.unreached.remove(&spec.name);
    forget_unused(&mut state.sealed, spec);
    let desired = DesiredRole { count: RoleCount::AtMost(spec.replicas), labels: spec.labels.clone() };
    state.desired.insert(Role::Edge(spec.name.clone()), desired);
    Ok(Change::Source { version, changed: true })
}

pub(super) fn drop_source(state: &mut ControlState, name: &SourceName) -> Result<Change> {
    super::written::check_source_unused(&state.written, name.as_str())?;
    if state.sources.remove(name).is_none() {
        return Err(unknown(name));
    }
    state.written.schemas.retain(|_, schema| schema.source != name.as_str());
    state.written.folders.retain(|_, folder| folder.source != name.as_str());
    let role = Role::Edge(name.clone());
    state.desired.remove(&role);
    state.held.remove(&role);
    state.unreached.remove(name);
    state.sealed.remove(name);
    Ok(Change::Made)
}

/// Records whether a node reached a source. Idempotent, so that a retry after a lost reply does not count a failure
/// twice.
pub(super) fn reach(
    state: &mut ControlState,
    node: NodeId,
    source: &SourceName,
    version: u64,
    reached: bool,
    now_unix_ms: u64,
) -> Result<Change> {
    known(state, node)?;
    if state.sources.get(source).is_none_or(|known| known.version != version) {
        return Ok(Change::None);
    }
    if reached {
        let Some(nodes) = state.unreached.get_mut(source) else { return Ok(Change::None) };
        let removed = nodes.remove(&node).is_some();
        if nodes.is_empty() {
            state.unreached.remove(source);
        }
        return Ok(Change::made_if(removed));
    }
    let nodes = state.unreached.entry(source.clone()).or_default();
    let tries = match nodes.get(&node) {
        Some(Unreached { excluded: true, .. }) => return Ok(Change::None),
        before => before.map_or(0, |before| before.tries).saturating_add(1),
    };
    nodes.insert(node, Unreached { since_unix_ms: now_unix_ms, tries, excluded: true });
    Ok(Change::Made)
}

pub(super) fn reset_backoff(state: &mut ControlState, node: NodeId, source: &SourceName, tries: u32) -> Change {
    let entry = state.unreached.get_mut(source).and_then(|nodes| nodes.get_mut(&node));
    match entry.filter(|entry| entry.excluded && entry.tries == tries) {
        Some(entry) => {
            entry.excluded = false;
            Change::Made
        }
        None => Change::None,
    }
}

pub(super) fn unknown(name: &SourceName) -> MeshError {
    MeshError::new(ErrorCode::UnknownSource, format!("source `{name}` is not known")).of_source(name.clone())
}

fn check_size(spec: &SourceSpec) -> Result<()> {
    let bytes = spec.kind.len() + labels_bytes(&spec.options) + labels_bytes(&spec.labels);
    if bytes > SOURCE_BYTES_MAX {
        let message = format!("the spec of source `{}` is over {SOURCE_BYTES_MAX} bytes", spec.name);
        return Err(MeshError::invalid_resource(message).of_source(spec.name.clone()));
    }
    Ok(())
}
