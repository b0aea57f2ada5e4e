//! Reads the log of a node whose Raft does not run, and changes none of its entries.
//!
//! INVARIANT: entries that are not known to be committed count too. A lost leader may have acknowledged them.

use std::{collections::BTreeSet, sync::Arc};

use greylag_protocol::{NodeId, Result, state::ControlState};

use super::{
    database::{self, FILE},
    machine::Inner,
};
use crate::environment::Environment;

/// The result of applying all entries of a log.
pub(crate) struct ReplayedLog {
    pub state: Arc<ControlState>,
    pub voters: BTreeSet<NodeId>,
    /// Term and index of the last entry. Of two logs, the one with the greater pair is the newer.
    pub position: (u64, u64),
}

pub(crate) async fn replay_log(node: NodeId, environment: &Environment) -> Result<ReplayedLog> {
    let content = environment.use_disk(move |disk| Ok(database::open(disk, FILE, node)?.1)).await?;
    let mut machine = Inner::from_snapshot(content.snapshot)?;
    for (index, (entry, _)) in content.entries {
        if machine.applied.is_none_or(|applied| applied.index < index) {
            machine.apply(entry);
        }
    }
    let voters = machine.membership.membership().voter_ids().map(NodeId).collect();
    let position = machine.applied.map_or((0, 0), |last| (last.leader_id.term, last.index));
    Ok(ReplayedLog { state: machine.state, voters, position })
}
