//! Seals a credential that a source's manager has typed.
//!
//! INVARIANT: the value is encrypted before anything is proposed, and appears in no error or audit record.

use greylag_cluster::{
    sealing::{seal_secret, write_binding},
    state::list_recipients,
};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    ids::SourceName,
    state::{Command, ControlState, SEALED_BYTES_MAX, SecretText, SourceSpec},
    statement::AdminReply,
};

use super::done;
use crate::{context::NodeCtx, management::policy_validator::away, sealed::advise_sealing};

pub(super) async fn seal_option(
    ctx: &NodeCtx,
    source: SourceName,
    option: String,
    value: SecretText,
) -> Result<AdminReply> {
    let state = ctx.mesh.state();
    let Some(declared) = state.sources.get(&source).cloned() else {
        return Err(MeshError::new(ErrorCode::UnknownSource, format!("unknown source `{source}`; declare it first")));
    };
    let refuse = |why: String| Err(MeshError::invalid_resource(why).of_source(source.clone()));
    let options = declared.spec.list_sealed_options();
    if options.is_empty() {
        return refuse("the source has no sealed option; declare one first, such as `password: sealed`".into());
    }
    // The name is not repeated, because somebody may have given the value in its place.
    if !options.contains(&option.as_str()) {
        return refuse(format!("only `{}` of this source can be sealed", options.join("`, `")));
    }
    if !(1..=SEALED_BYTES_MAX).contains(&value.expose().len()) || value.expose().contains('\0') {
        return refuse(format!("a sealed value has 1 to {SEALED_BYTES_MAX} bytes, and no zero byte"));
    }
    let sealing = move || {
        let secret = seal_secret(&declared.spec, &option, &value, &list_recipients(&state, &source));
        secret.map(|secret| Command::SealSecret { source, version: declared.version, option, secret })
    };
    done(ctx.mesh.propose(away(ctx, sealing).await??).await?)
}

/// Warns of each option that would have no usable value once the source is declared like this.
pub(super) fn warn_of_unsealed(before: &ControlState, spec: &SourceSpec) -> Vec<String> {
    let former = before.sources.get(&spec.name);
    let mut warnings = Vec::new();
    for option in spec.list_sealed_options() {
        let why = if before.find_sealed(&spec.name, option).is_none() {
            "has no value yet"
        } else if former.is_some_and(|former| write_binding(&former.spec, option) != write_binding(spec, option)) {
            "opens only with the options that it was sealed with"
        } else {
            continue;
        };
        warnings.push(format!("source {}: `{option}` {why}; {}", spec.name, advise_sealing(spec, option)));
    }
    warnings
}
