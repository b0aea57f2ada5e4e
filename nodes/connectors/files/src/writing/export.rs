//! Writes the rows of `COPY .. TO` as one Parquet or CSV file.
//!
//! INVARIANT: the file appears complete or not at all, and replaces no other.

use std::sync::Arc;

use arrow::{
    array::{AsArray, RecordBatch},
    compute::cast,
    datatypes::{DataType, Schema},
};
use futures::TryStreamExt;
use greylag_connectors_base::threads::blocking;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::table_step::{EXPORTS_FOLDER, ExportFormat, TableFacts},
    statement::BatchStream,
};
use parquet::arrow::ArrowWriter;

use super::{
    columns::{choose_columns, convert_batch},
    errors::report_encoding_failure,
    file_writer::choose_properties,
    folder::TableFolder,
};
use crate::{Context, store::join_path};

/// Largest file. It is held in memory until it is complete.
const FILE_BYTES_MAX: usize = 256 << 20;

/// The options of a CSV file.
struct Csv<'a> {
    delimiter: char,
    null: &'a str,
    quote: char,
}

pub(super) async fn export_rows(
    context: &Arc<Context>,
    path: String,
    format: &ExportFormat,
    columns: &Schema,
    rows: BatchStream,
) -> Result<TableFacts> {
    if path.split('/').any(|step| step.is_empty() || step.starts_with('.') || step.contains('\\')) {
        return Err(MeshError::source_refused("the path of an exported file must stay within its folder"));
    }
    let folder = TableFolder { context: context.clone(), path: join_path(context.store.get_path(), EXPORTS_FOLDER) };
    folder.check_unlinked(&path)?;
    let (content, received) = match format {
        ExportFormat::Parquet => encode_parquet(columns, rows).await?,
        ExportFormat::Csv { delimiter, null, header, quote } => {
            Csv { delimiter: *delimiter, null, quote: *quote }.encode(header.then_some(columns), rows).await?
        }
    };
    match folder.create_file(path.clone(), content).await {
        Err(error) if error.code == ErrorCode::WriteConflict => {
            Err(MeshError::source_refused(format!("`{EXPORTS_FOLDER}/{path}` exists already; choose another name")))
        }
        created => created.map(|()| TableFacts::new(path, received, received)),
    }
}

async fn encode_parquet(columns: &Schema, mut rows: BatchStream) -> Result<(Vec<u8>, u64)> {
    let columns = choose_columns(columns)?;
    let mut writer = ArrowWriter::try_new(Vec::new(), columns.clone(), Some(choose_properties()))
        .map_err(report_encoding_failure)?;
    let mut count = 0;
    while let Some(batch) = rows.try_next().await? {
        count += batch.num_rows() as u64;
        let batch = convert_batch(batch.columns(), &columns)?;
        writer = blocking(move || writer.write(&batch).map(|()| writer).map_err(report_encoding_failure)).await?;
        check_size(writer.bytes_written() + writer.in_progress_size())?;
    }
    Ok((blocking(move || writer.into_inner().map_err(report_encoding_failure)).await?, count))
}

impl Csv<'_> {
    async fn encode(&self, header: Option<&Schema>, mut rows: BatchStream) -> Result<(Vec<u8>, u64)> {
        let mut text = String::new();
        if let Some(columns) = header {
            self.write_line(&mut text, columns.fields().iter().map(|field| Some(field.name().as_str())));
        }
        let mut count = 0;
        while let Some(batch) = rows.try_next().await? {
            count += batch.num_rows() as u64;
            self.write_batch(&mut text, &batch)?;
            check_size(text.len())?;
        }
        Ok((text.into_bytes(), count))
    }

    fn write_batch(&self, text: &mut String, batch: &RecordBatch) -> Result<()> {
        let columns: Result<Vec<_>, _> = batch.columns().iter().map(|column| cast(column, &DataType::Utf8)).collect();
        let columns = columns.map_err(report_encoding_failure)?;
        let mut values: Vec<_> = columns.iter().map(|column| column.as_string::<i32>().iter()).collect();
        for _ in 0..batch.num_rows() {
            self.write_line(text, values.iter_mut().map(|column| column.next().flatten()));
        }
        Ok(())
    }

    /// As in PostgreSQL, a text that looks like NULL gets quotes.
    fn write_line<'v>(&self, text: &mut String, values: impl Iterator<Item = Option<&'v str>>) {
        for (position, value) in values.enumerate() {
            text.extend((position > 0).then_some(self.delimiter));
            match value {
                None => text.push_str(self.null),
                Some(value) if value == self.null || value.contains([self.delimiter, self.quote, '\n', '\r']) => {
                    let quote = self.quote;
                    *text += &format!("{quote}{}{quote}", value.replace(quote, &format!("{quote}{quote}")));
                }
                Some(value) => text.push_str(value),
            }
        }
        text.push('\n');
    }
}

fn check_size(bytes: usize) -> Result<()> {
    if bytes > FILE_BYTES_MAX {
        let message =
            format!("COPY writes a file of at most {} MiB; use CREATE TABLE .. AS for more", FILE_BYTES_MAX >> 20);
        return Err(MeshError::source_refused(message));
    }
    Ok(())
}
