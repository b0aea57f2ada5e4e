//! What a command has changed. The modules of the commands return it, and `apply` turns it into an outcome.

use greylag_protocol::{NodeId, state::QuotaOutcome};

/// The result of a command, before the epoch is updated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Change {
    None,
    Made,
    Admitted { node: NodeId, new: bool },
    Source { version: u64, changed: bool },
    QuotaLimit { changed: bool },
    Register { version: u64, value: Option<String> },
    Quota(QuotaOutcome),
}

impl Change {
    /// `Made` if `changed`.
    pub(super) fn made_if(changed: bool) -> Self {
        if changed { Self::Made } else { Self::None }
    }
}
