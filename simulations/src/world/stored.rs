//! The table that a writable source holds for the simulation's materialized view: one column of numbers. As in Delta, a
//! commit succeeds if its version does not exist yet. Nothing else is checked here.

use greylag_actors::ports::edge::refuse_writing;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::write::{WriteReply, WriteStep},
    state::StoredVersion,
};

#[derive(Default)]
pub struct StoredTable {
    /// From version 1 on.
    pub commits: Vec<Content>,
    /// Named by their positions.
    staged: Vec<Content>,
}

#[derive(Debug, Clone, Default)]
pub struct Content {
    pub version: StoredVersion,
    /// Sorted.
    pub values: Vec<i64>,
}

impl StoredTable {
    pub fn take_step(&mut self, step: WriteStep, mut values: Vec<i64>) -> Result<WriteReply> {
        match step {
            WriteStep::Open(_) => {}
            WriteStep::Stage(staging) => {
                let base = self.commits.iter().filter(|commit| commit.version.number == staging.base);
                values.extend(base.flat_map(|base| &base.values).filter(|value| Some(**value) < staging.keeps_below));
                values.sort_unstable();
                let version = StoredVersion {
                    number: staging.base + 1,
                    name: String::new(),
                    run: staging.run,
                    fingerprint: staging.fingerprint,
                    watermark: values.last().copied(),
                    rows: values.len() as u64,
                    only_grew: false,
                };
                self.staged.push(Content { version, values });
                return Ok(WriteReply::Staged((self.staged.len() - 1).to_string()));
            }
            WriteStep::Commit(name) => {
                let staged = name.parse().ok().and_then(|at: usize| self.staged.get(at));
                let next = staged.filter(|staged| staged.version.number > self.commits.len() as u64).cloned();
                self.commits.push(next.ok_or_else(|| MeshError::new(ErrorCode::WriteConflict, "the version exists"))?);
            }
            WriteStep::Change(_) | WriteStep::Reassign(_) | WriteStep::EraseMemories(_) | WriteStep::Table(_) => {
                return Err(refuse_writing());
            }
            WriteStep::Expire { .. } => return Ok(WriteReply::Expired { next_in_ms: None }),
            WriteStep::Discard(_) | WriteStep::Clean { .. } | WriteStep::Erase { .. } => return Ok(WriteReply::Done),
        }
        Ok(WriteReply::Version(self.commits.last().map(|commit| commit.version.clone()).unwrap_or_default()))
    }
}
