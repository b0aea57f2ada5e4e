//! Stages what one statement does to a table: writes the new rows, and rewrites the files that have removed ones.
//!
//! A row is removed by its values. Of equal rows, as many go as the statement has named.

use std::{collections::BTreeSet, ops::Range, sync::Arc, time::UNIX_EPOCH};

use arrow::{
    array::{ArrayRef, AsArray, BooleanArray, RecordBatch},
    compute::{filter, filter_record_batch},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use futures::TryStreamExt;
use greylag_ports::logical_type::{LogicalType, Rules};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::{
        table_step::{EditKind, TableFacts},
        write::TYPE_MARK,
    },
    schema::WireSchema,
    statement::BatchStream,
};
use serde::de::IgnoredAny;

use super::{
    clean::delete_staged,
    columns::{convert_batch, declare_columns},
    data_file::DataFile,
    definition::Definition,
    errors::{report_conflict, report_encoding_failure},
    features::Effect,
    file_writer::FileWriter,
    log::{TableLog, TableVersion},
    manifest::{FileEdits, Manifest},
    names::{find_run, name_staged},
    pruning::{FileBounds, SoughtValues},
    reader::read_rows,
    row_hash::{collect_hashes, hash_rows},
};
use crate::table::Wanted;

/// One edit in progress.
struct Editor<'a> {
    log: &'a TableLog,
    /// The committed version on which the transaction's edits build.
    committed: TableVersion,
    /// The table's definition after this edit.
    definition: Definition,
    /// The files before this edit.
    files: Vec<DataFile>,
    kind: EditKind,
}

/// The rows that a statement removes.
#[derive(Default)]
struct RemovedRows {
    hashes: Vec<u128>,
    /// The range of each column.
    ranges: Vec<SoughtValues>,
}

/// The hashes of rows that still have to be found, sorted, each with their number.
struct Outstanding(Vec<(u128, usize)>);

/// Stages a version after `base`, which names a committed or a staged one.
pub(super) async fn stage_edit(log: &TableLog, base: &str, kind: EditKind, rows: BatchStream) -> Result<TableFacts> {
    let editor = Editor::open(log, base, kind).await?;
    let name = name_staged(2 * UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64);
    let outcome = editor.write_version(&name, rows).await;
    if outcome.is_err() {
        // If this fails too, the files are deleted when they are too old to be committed.
        let _ = delete_staged(&log.folder, &name).await;
    }
    outcome
}

impl<'a> Editor<'a> {
    async fn open(log: &'a TableLog, base: &str, kind: EditKind) -> Result<Self> {
        let staged = match find_run(base) {
            Some(_) => Some(Manifest::read(&log.folder, base).await?),
            None => None,
        };
        let committed_name = staged.as_ref().map_or(base, |staged| &staged.base);
        let committed = log.read_wanted(Wanted::Pinned(committed_name.to_owned())).await?;
        if committed.version.name != committed_name {
            return Err(report_conflict());
        }
        let effect = if kind == EditKind::Append { Effect::Keeps } else { Effect::RewritesFiles };
        log.check_features(&committed.definition, effect)?;
        let mut definition = committed.definition.clone();
        let partition_by = committed.definition.get_partition_columns();
        match (&kind, &staged) {
            (EditKind::Redefine(columns), _) => definition.set_columns(&declare_columns(&columns.0)?, partition_by)?,
            (_, Some(staged)) => definition.set_columns(&staged.columns.0, partition_by)?,
            (_, None) => {}
        }
        let files = staged.map_or_else(|| committed.files.clone(), |staged| staged.files);
        Ok(Self { log, committed, definition, files, kind })
    }

    async fn write_version(&self, name: &str, mut rows: BatchStream) -> Result<TableFacts> {
        let mut writer = FileWriter::new(&self.log.folder, name, &self.definition)?;
        let mut removed = RemovedRows::default();
        let mut received = 0;
        while let Some(batch) = rows.try_next().await? {
            received += batch.num_rows() as u64;
            self.take_batch(&batch, &mut writer, &mut removed).await?;
        }
        let mut files = match self.kind {
            EditKind::Replace | EditKind::Redefine(_) => Vec::new(),
            _ if received == 0 => return Ok(TableFacts::default()),
            _ => self.remove_rows(removed, &mut writer).await?,
        };
        files.extend(writer.finish().await?);

        let subtract = |all: &[DataFile], others: &[DataFile]| -> Vec<DataFile> {
            let others: BTreeSet<&String> = others.iter().map(|file| &file.path).collect();
            all.iter().filter(|file| !others.contains(&file.path)).cloned().collect()
        };
        let edits = FileEdits {
            removed: subtract(&self.committed.files, &files),
            added: subtract(&files, &self.committed.files),
            former_columns: WireSchema(self.committed.definition.columns.clone()),
        };
        let total = files.iter().map(|file| file.rows).sum();
        let manifest = Manifest {
            base: self.committed.version.name.clone(),
            number: self.committed.version.number + 1,
            columns: WireSchema(self.definition.columns.clone()),
            files,
            actions: String::new(),
            watermark: None,
            only_grew: false,
            edits: Some(edits),
        };
        manifest.write(&self.log.folder, name).await?;
        Ok(TableFacts::new(name.to_owned(), total, received))
    }

    async fn take_batch(
        &self,
        batch: &RecordBatch,
        writer: &mut FileWriter<'_>,
        removed: &mut RemovedRows,
    ) -> Result<()> {
        let width = self.definition.columns.fields().len();
        let given = batch.columns();
        if given.len() != if self.kind == EditKind::Change { 2 * width + 2 } else { width } {
            return Err(report_conflict());
        }
        let (old, new) = match self.kind {
            EditKind::Append | EditKind::Replace | EditKind::Redefine(_) => (None, Some(given.to_vec())),
            EditKind::Delete => (Some(given.to_vec()), None),
            EditKind::Change => (
                Some(select_flagged(given, 0..width, 2 * width)?),
                Some(select_flagged(given, width..2 * width, 2 * width + 1)?),
            ),
        };
        if let Some(old) = old {
            let old = convert_batch(&old, &remove_rules(&self.definition.columns))?;
            collect_hashes(&mut removed.hashes, &old, "change them in several statements, or use CREATE TABLE .. AS")?;
            SoughtValues::widen_all(&mut removed.ranges, &old);
        }
        if let Some(new) = new {
            let new = convert_batch(&new, &self.definition.columns)?;
            for (field, column) in new.schema_ref().fields().iter().zip(new.columns()) {
                check_texts(field, column)?;
            }
            writer.write(&new).await?;
        }
        Ok(())
    }

    /// Copies the other rows out of the files that have removed ones. Returns the files that stay.
    async fn remove_rows(&self, removed: RemovedRows, writer: &mut FileWriter<'_>) -> Result<Vec<DataFile>> {
        if removed.hashes.is_empty() {
            return Ok(self.files.clone());
        }
        let (folder, columns) = (&self.log.folder, &self.definition.columns);
        let bounds = FileBounds::read(self.log, &self.committed).await?;
        let mut candidates: Vec<&DataFile> = self.files.iter().collect();
        for (column, range) in columns.fields().iter().zip(&removed.ranges) {
            if column.data_type().is_integer() || matches!(column.data_type(), DataType::Date32 | DataType::Utf8) {
                bounds.narrow(&mut candidates, column, range);
            }
        }
        let mut outstanding = Outstanding::count(removed.hashes);
        let mut rewritten = BTreeSet::new();
        for file in candidates {
            let mut is_kept = Vec::new();
            let mut batches = read_rows(folder, file, columns).await?;
            while let Some(batch) = batches.try_next().await? {
                is_kept.extend(hash_rows(&batch)?.into_iter().map(|hash| !outstanding.take(hash)));
            }
            if is_kept.contains(&false) {
                rewritten.insert(&file.path);
                self.copy_kept(file, is_kept.into(), writer).await?;
            }
        }
        if outstanding.0.iter().any(|(_, count)| *count > 0) {
            return Err(MeshError::new(ErrorCode::RepeatedChange, "the statement would change a row a second time"));
        }
        Ok(self.files.iter().filter(|file| !rewritten.contains(&file.path)).cloned().collect())
    }

    async fn copy_kept(&self, file: &DataFile, is_kept: BooleanArray, writer: &mut FileWriter<'_>) -> Result<()> {
        if is_kept.true_count() == 0 {
            return Ok(());
        }
        let mut batches = read_rows(&self.log.folder, file, &self.definition.columns).await?;
        let mut offset = 0;
        while let Some(batch) = batches.try_next().await? {
            if offset + batch.num_rows() > is_kept.len() {
                return Err(report_conflict());
            }
            let kept = filter_record_batch(&batch, &is_kept.slice(offset, batch.num_rows()));
            writer.write(&kept.map_err(report_encoding_failure)?).await?;
            offset += batch.num_rows();
        }
        Ok(())
    }
}

impl Outstanding {
    fn count(mut hashes: Vec<u128>) -> Self {
        hashes.sort_unstable();
        Self(hashes.chunk_by(|one, other| one == other).map(|equal| (equal[0], equal.len())).collect())
    }

    /// Returns whether a row with this hash is to be removed, and counts it if so.
    fn take(&mut self, hash: u128) -> bool {
        let Ok(position) = self.0.binary_search_by_key(&hash, |(known, _)| *known) else { return false };
        let count = &mut self.0[position].1;
        let is_wanted = *count > 0;
        *count -= usize::from(is_wanted);
        is_wanted
    }
}

/// Returns some columns, with the rows in which the column at `flag` is true.
fn select_flagged(given: &[ArrayRef], columns: Range<usize>, flag: usize) -> Result<Vec<ArrayRef>> {
    let flags = given[flag].as_boolean_opt().ok_or_else(|| MeshError::internal("a change has no flags"))?;
    given[columns].iter().map(|column| filter(column, flags).map_err(report_encoding_failure)).collect()
}

/// Another program may have stored a row that breaks a rule, and that row can be removed too.
fn remove_rules(columns: &Schema) -> SchemaRef {
    let fields = columns.fields().iter().map(|field| Field::new(field.name(), field.data_type().clone(), true));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Checks the texts that a cast to their column's type does not: those of `json`, and the labels of an enum that a table
/// has got from its query.
fn check_texts(field: &Field, column: &ArrayRef) -> Result<()> {
    let Some(texts) = column.as_string_opt::<i32>() else { return Ok(()) };
    let refuse = |what: &str| {
        Err(MeshError::new(ErrorCode::ValueOutOfRange, format!("a value of column `{}` is no {what}", field.name())))
    };
    let is_json = field.metadata().get(TYPE_MARK).is_some_and(|name| name == "json");
    if is_json && texts.iter().flatten().any(|text| serde_json::from_str::<IgnoredAny>(text).is_err()) {
        return refuse("JSON");
    }
    if let Some(logical_type) = LogicalType::read_mark(field)
        && let Rules::Enum(labels) = &logical_type.rules
        && texts.iter().flatten().any(|text| labels.iter().all(|label| label != text))
    {
        return refuse(&format!("label of `{}`", logical_type.name));
    }
    Ok(())
}
