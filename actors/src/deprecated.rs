//! What the roles do for deprecated names, which [`greylag_protocol::deprecated`] lists.

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    deprecated::{Surface, find_current_name, list_aliases},
    state::ControlState,
    statement::AdminCall,
};

/// The column of a system table whose values `column` shows: itself, unless it is deprecated.
pub(crate) fn resolve_column<'a>(table: &str, column: &'a str) -> &'a str {
    find_current_name(Surface::SystemColumn(table), column).unwrap_or(column)
}

/// Repeats labels under their deprecated names, which adds no series.
pub(crate) fn add_labels(metric: &str, labels: &mut Vec<metrics::Label>) {
    for alias in list_aliases(Surface::MetricLabel(metric)) {
        let value = labels.iter().find(|label| label.key() == alias.new).map(|label| label.value().to_owned());
        labels.extend(value.map(|value| metrics::Label::new(alias.old, value)));
    }
}

/// The current call with the same effect. `DeleteResource` has no expected version, so that of a tag is compared here
/// (GL4008), and not when the log is applied.
#[expect(deprecated, reason = "it replaces these calls")]
pub(crate) fn replace_call(state: &ControlState, call: AdminCall) -> Result<AdminCall> {
    if let AdminCall::PutTag { tag, places, expect_version: Some(expected) } = &call
        && places.is_empty()
        && let Some(known) = state.governance.tags.get(tag).filter(|known| known.version != *expected)
    {
        let message = format!("tag `{tag}` is at version {}, not {expected}", known.version);
        return Err(MeshError::new(ErrorCode::VersionConflict, message));
    }
    Ok(call.replace_deprecated())
}
