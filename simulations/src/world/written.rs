//! The tables that statements write in a writable source. Each has one column of numbers, and rows are only appended. As
//! in Delta, a table knows the run of its last commit, and takes no earlier one.

use std::collections::BTreeMap;

use greylag_actors::ports::edge::refuse_writing;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::{
        table_step::{EditKind, TableFacts, TableStep},
        write::WriteReply,
    },
    schema::{NativeColumn, TableSchema, WireSchema},
};

/// The keys are the names of the tables' folders.
#[derive(Default)]
pub struct WrittenTables(BTreeMap<String, WrittenTable>);

struct WrittenTable {
    columns: WireSchema,
    /// The run of each commit, and the table's values after it.
    commits: Vec<(u64, Vec<i64>)>,
    /// The values that staged versions add. A version is named by its position.
    staged: Vec<Vec<i64>>,
}

impl WrittenTables {
    /// Returns the values that a reader sees who knows of the commits up to this run.
    pub fn list_values(&self, folder: &str, run: u64) -> &[i64] {
        self.0.get(folder).map_or(&[], |table| table.list_values(run))
    }

    pub(super) fn take_step(&mut self, folder: &str, step: TableStep, values: Vec<i64>) -> Result<WriteReply> {
        if let TableStep::Create { columns, .. } = &step {
            let empty = WrittenTable { columns: columns.clone(), commits: Vec::new(), staged: Vec::new() };
            self.0.entry(folder.to_owned()).or_insert(empty);
        }
        let table = self.0.get_mut(folder).ok_or_else(|| MeshError::source_refused("the table's folder is empty"))?;
        let facts = match step {
            TableStep::Create { .. } | TableStep::Describe { .. } => table.describe(folder),
            TableStep::Edit { base, kind: EditKind::Append, .. } => table.stage(&base, values),
            TableStep::Apply { staged, run } => {
                table.commit(run, [table.list_values(u64::MAX), table.find_staged(&staged)].concat())?
            }
            TableStep::Revert { run, .. } => {
                let was_applied = table.commits.last().is_some_and(|(last, _)| *last == run);
                table.commit(run + 1, table.list_values(if was_applied { run - 1 } else { u64::MAX }).to_vec())?
            }
            TableStep::Expire { .. } => return Ok(WriteReply::Expired { next_in_ms: None }),
            TableStep::Compact { .. } => TableFacts::default(),
            TableStep::Erase => {
                self.0.remove(folder);
                TableFacts::default()
            }
            TableStep::Edit { .. } | TableStep::Export { .. } => return Err(refuse_writing()),
        };
        Ok(WriteReply::Table(Box::new(facts)))
    }
}

impl WrittenTable {
    fn list_values(&self, run: u64) -> &[i64] {
        self.commits.iter().rfind(|(own, _)| *own <= run).map_or(&[], |(_, values)| values)
    }

    fn find_staged(&self, name: &str) -> &[i64] {
        name.parse().ok().and_then(|at: usize| self.staged.get(at)).map_or(&[], Vec::as_slice)
    }

    fn stage(&mut self, base: &str, values: Vec<i64>) -> TableFacts {
        let added = [self.find_staged(base), &values].concat();
        let rows = self.list_values(u64::MAX).len() + added.len();
        self.staged.push(added);
        TableFacts::new((self.staged.len() - 1).to_string(), rows as u64, values.len() as u64)
    }

    fn commit(&mut self, run: u64, values: Vec<i64>) -> Result<TableFacts> {
        let last_run = self.commits.last().map_or(0, |(last, _)| *last);
        if last_run > run {
            return Err(MeshError::new(ErrorCode::WriteConflict, "a later run has committed"));
        }
        if last_run < run {
            self.commits.push((run, values));
        }
        Ok(TableFacts::new(format!("run {run}"), self.list_values(run).len() as u64, 0))
    }

    fn describe(&self, folder: &str) -> TableFacts {
        let mut facts = TableFacts::new("committed".to_owned(), self.list_values(u64::MAX).len() as u64, 0);
        facts.described = Some(TableSchema {
            schema: String::new(),
            name: folder.to_owned(),
            columns: self.columns.clone(),
            native: vec![NativeColumn { type_name: "bigint".to_owned(), ..NativeColumn::default() }],
            primary_key: Vec::new(),
            unique: Vec::new(),
            foreign_keys: Vec::new(),
            rows: None,
            bytes: None,
            row_groups: None,
            definition: String::new(),
            unsupported: Vec::new(),
            comment: None,
        });
        facts
    }
}
