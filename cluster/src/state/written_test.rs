//! Coordinators carry out the same commits in any order, with outdated knowledge, while tables refuse some of them.

#![expect(clippy::unwrap_used)]

use std::collections::BTreeMap;

use greylag_protocol::{
    ErrorCode, MeshError,
    state::{Changes, ControlState, Folder, FolderEdit, PendingCommit, WriteCommand},
};
use proptest::prelude::*;
use uuid::Uuid;

use super::written::apply_command;

const FOLDERS: [&str; 2] = ["a", "b"];

/// The run of each commit of a table, with the number of rows after it.
struct TableLog(Vec<(u64, u64)>);

/// A coordinator that has read a pending commit, and has done some of its steps.
struct Helper {
    pending: PendingCommit,
    rows: BTreeMap<String, u64>,
}

impl TableLog {
    fn count_rows(&self, run: u64) -> u64 {
        self.0.iter().rev().find(|(own, _)| *own <= run).unwrap().1
    }

    /// Does what an edge does for `Apply` or `Revert`. Each transaction adds one row.
    fn commit(&mut self, pending: &PendingCommit) -> Option<u64> {
        let (latest, rows) = *self.0.last().unwrap();
        let run = pending.find_final_run();
        if latest < run {
            let after = if pending.failure.is_none() { rows + 1 } else { rows - u64::from(latest == pending.run) };
            self.0.push((run, after));
        }
        (latest <= run).then(|| self.count_rows(run))
    }
}

fn begin(id: u8) -> WriteCommand {
    let mut changes = Changes::default();
    for folder in FOLDERS {
        changes.seen.insert(folder.to_owned(), None);
        changes.edits.insert(folder.to_owned(), FolderEdit::default());
    }
    WriteCommand::Begin {
        id: Uuid::from_u128(id.into()),
        changes: Box::new(changes),
        tag: String::new(),
        now_unix_ms: 1,
    }
}

/// Takes a helper's next step, and returns its command if that was the last one.
fn take_step(helper: &mut Helper, tables: &mut [TableLog], is_refused: bool) -> Option<WriteCommand> {
    let Helper { pending, rows } = helper;
    let Some(folder) = FOLDERS.get(rows.len()) else {
        return Some(WriteCommand::Finish {
            id: pending.id,
            run: pending.find_final_run(),
            rows: rows.clone(),
            now_unix_ms: 1,
        });
    };
    let committed = if is_refused && pending.failure.is_none() { None } else { tables[rows.len()].commit(pending) };
    let Some(count) = committed else {
        return Some(WriteCommand::Abandon { id: pending.id, failure: MeshError::new(ErrorCode::WriteConflict, "") });
    };
    rows.insert((*folder).to_owned(), count);
    None
}

proptest! {
    #[test]
    fn no_commit_is_lost_doubled_or_seen_in_part(events in prop::collection::vec((0..12_u8, 0..8_u8), 0..200)) {
        let mut state = ControlState::default();
        state.written.folders = FOLDERS.map(|folder| (folder.to_owned(), Folder::default())).into();
        let mut tables = FOLDERS.map(|_| TableLog(vec![(0, 0)]));
        let mut helpers: Vec<Helper> = Vec::new();
        for (event, choice) in events {
            let command = match event {
                0 | 1 => Some(begin(choice)),
                2 | 3 => {
                    helpers.extend(state.written.pending.first().map(|pending| Helper { pending: pending.clone(), rows: BTreeMap::new() }));
                    None
                }
                _ if helpers.is_empty() => None,
                _ => {
                    let position = usize::from(choice) % helpers.len();
                    let command = take_step(&mut helpers[position], &mut tables, event == 4);
                    command.inspect(|_| drop(helpers.remove(position)))
                }
            };
            if let Some(Err(error)) = command.map(|command| apply_command(&mut state, &command)) {
                prop_assert_eq!(error.code, ErrorCode::VersionConflict);
            }
            let committed = state.written.recent.iter().filter(|ended| ended.failure.is_none()).count() as u64;
            prop_assert!(state.written.recent.len() <= 8);
            for (folder, table) in FOLDERS.iter().zip(&tables) {
                prop_assert_eq!(table.count_rows(state.written.folders[*folder].run), committed);
            }
        }
    }
}
