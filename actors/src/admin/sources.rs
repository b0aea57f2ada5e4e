//! Validates source declarations before an edge tries to open them.

use greylag_protocol::{
    MeshError, Result,
    state::{SEALED, SourceSpec},
    vault::VAULT_PREFIX,
};

use crate::{NodeCtx, ports::edge::SECRET_OPTIONS};

/// Most edges that one source may request.
const REPLICAS_MAX: u32 = 64;

pub(super) fn check(ctx: &NodeCtx, spec: &SourceSpec) -> Result<()> {
    let invalid = |message: String| Err(MeshError::invalid_resource(message).of_source(spec.name.clone()));
    if !ctx.connectors.kinds().contains(&spec.kind.as_str()) {
        let kinds = ctx.connectors.kinds().join("`, `");
        return invalid(format!("field `connector`: unknown connector `{}`, expected one of `{kinds}`", spec.kind));
    }
    if !(1..=REPLICAS_MAX).contains(&spec.replicas) {
        return invalid(format!("field `replicas`: {} is not between 1 and {REPLICAS_MAX}", spec.replicas));
    }
    for name in SECRET_OPTIONS {
        let plain = |value: &String| {
            value != SEALED && !["env:", "file:", VAULT_PREFIX].iter().any(|scheme| value.starts_with(scheme))
        };
        if spec.options.get(name).is_some_and(plain) {
            // The error does not repeat the value, because it may be a secret.
            return invalid(format!(
                "option `{name}` must be a reference `env:NAME`, `file:/path` or `vault:PATH#FIELD`, or `sealed`, \
                 not the value"
            ));
        }
    }
    ctx.connectors.validate(spec)
}
