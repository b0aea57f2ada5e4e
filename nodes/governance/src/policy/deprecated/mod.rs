//! What policies and tags of earlier releases mean today. A forbid that silently stops matching would open its tables.

pub(super) mod unquoted;

use greylag_protocol::deprecated::{Surface, list_aliases};

/// Attributes of the principal that the context repeats.
pub(super) fn list_context_attributes() -> impl Iterator<Item = &'static str> {
    list_aliases(Surface::PolicyAttribute).filter_map(|alias| alias.old.strip_prefix("context."))
}

#[cfg(test)]
mod deprecated_test;
