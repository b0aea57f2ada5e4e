//! Prints results as a table, CSV, JSON lines, or an Arrow IPC stream. Rows are written batch by batch; only the table
//! keeps all rows, since its column widths depend on them.
//!
//! INVARIANT: a statement that fails before its first row writes nothing, so a file with a header is a result.

use std::{
    io::{IsTerminal, Write},
    sync::Arc,
};

use anyhow::Context;
use arrow::{
    array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, StringArray},
    csv::WriterBuilder,
    datatypes::{Field, SchemaRef},
    ipc::writer::StreamWriter,
    json::LineDelimitedWriter,
    util::display::{ArrayFormatter, FormatOptions},
};
use clap::ValueEnum;
use comfy_table::{Table, presets::UTF8_FULL_CONDENSED};
use futures::{StreamExt, TryStreamExt, stream};
use greylag_protocol::{
    decimal::UNCONSTRAINED, infinity::Infinity, schema::distinct_names, statement::BatchStream, text::written,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    Table,
    Csv,
    Json,
    Arrow,
}

/// Most rows that a table shows; the rest is only counted.
const TABLE_ROWS_MAX: usize = 10_000;

/// Writes a result and returns its number of rows.
pub async fn write(
    format: Format,
    schema: SchemaRef,
    mut batches: BatchStream,
    out: &mut impl Write,
) -> anyhow::Result<usize> {
    let batches: BatchStream = match batches.try_next().await? {
        Some(first) => Box::pin(stream::iter([Ok(first)]).chain(batches)),
        // A stream that has ended must not be polled again.
        None => Box::pin(stream::empty()),
    };
    match format {
        // Prints nothing for results without columns, such as that of `SET`.
        Format::Table | Format::Csv if schema.fields().is_empty() => counted(batches).await,
        Format::Table => table(&schema, batches, out).await,
        Format::Csv => csv(&schema, batches, out).await,
        Format::Json => json(batches, out).await,
        Format::Arrow => arrow(&schema, batches, out).await,
    }
}

/// `1 row`, `2 rows`.
pub fn counted_rows(rows: u64) -> String {
    if rows == 1 { "1 row".to_owned() } else { format!("{rows} rows") }
}

/// Replaces columns that Arrow's writers cannot print, or would fill with zeros, by their texts.
fn spell_batch(batch: &RecordBatch, format: Format) -> anyhow::Result<RecordBatch> {
    if batch.num_columns() == 0 {
        return Ok(batch.clone());
    }
    let columns = batch.schema_ref().fields().iter().zip(batch.columns());
    let columns = columns.map(|(field, column)| Ok((field.name(), spell_column(column, format)?)));
    Ok(RecordBatch::try_from_iter(columns.collect::<anyhow::Result<Vec<_>>>()?)?)
}

fn spell_column(column: &ArrayRef, format: Format) -> anyhow::Result<ArrayRef> {
    if let Some(lists) = column.as_list_opt::<i32>() {
        let (_, offsets, elements, nulls) = lists.clone().into_parts();
        let elements = spell_column(&elements, format)?;
        let item = Arc::new(Field::new_list_field(elements.data_type().clone(), true));
        return Ok(Arc::new(ListArray::try_new(item, offsets, elements, nulls)?));
    }
    // In JSON, a number must stay one.
    let is_trimmed = *column.data_type() == UNCONSTRAINED && format != Format::Json;
    let is_spelled = |row| is_trimmed || Infinity::find(column, row).is_some();
    if !(0..column.len()).any(is_spelled) {
        return Ok(Arc::clone(column));
    }
    let options = FormatOptions::default();
    let formatter = ArrayFormatter::try_new(column, &options)?;
    let spell = |row| Ok(if is_spelled(row) { written(column, row)? } else { formatter.value(row).try_to_string()? });
    let texts = (0..column.len()).map(|row| column.is_valid(row).then(|| spell(row)).transpose());
    Ok(Arc::new(texts.collect::<anyhow::Result<StringArray>>()?))
}

async fn counted(batches: BatchStream) -> anyhow::Result<usize> {
    Ok(batches.try_fold(0, async |rows, batch| Ok(rows + batch.num_rows())).await?)
}

async fn table(schema: &SchemaRef, mut batches: BatchStream, out: &mut impl Write) -> anyhow::Result<usize> {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED);
    table.set_header(schema.fields().iter().map(|f| f.name().clone()));
    let mut rows = 0;
    while let Some(batch) = batches.try_next().await? {
        add_rows(&mut table, &spell_batch(&batch, Format::Table)?, TABLE_ROWS_MAX.saturating_sub(rows))?;
        rows += batch.num_rows();
    }
    writeln!(out, "{table}")?;
    if rows > TABLE_ROWS_MAX {
        writeln!(out, "... {} more", counted_rows((rows - TABLE_ROWS_MAX) as u64))?;
    }
    Ok(rows)
}

fn add_rows(table: &mut Table, batch: &RecordBatch, room: usize) -> anyhow::Result<()> {
    let options = FormatOptions::default().with_null("NULL");
    let columns: Vec<_> =
        batch.columns().iter().map(|c| ArrayFormatter::try_new(c, &options)).collect::<Result<_, _>>()?;
    for index in 0..batch.num_rows().min(room) {
        table.add_row(columns.iter().map(|c| c.value(index).to_string()));
    }
    Ok(())
}

async fn csv(schema: &SchemaRef, mut batches: BatchStream, out: &mut impl Write) -> anyhow::Result<usize> {
    let mut rows = 0;
    // Writes the header even if there are no rows.
    WriterBuilder::new().with_header(true).build(&mut *out).write(&RecordBatch::new_empty(schema.clone()))?;
    while let Some(batch) = batches.try_next().await? {
        WriterBuilder::new().with_header(false).build(&mut *out).write(&spell_batch(&batch, Format::Csv)?)?;
        rows += batch.num_rows();
    }
    Ok(rows)
}

async fn json(mut batches: BatchStream, out: &mut impl Write) -> anyhow::Result<usize> {
    let mut rows = 0;
    while let Some(batch) = batches.try_next().await? {
        let mut writer = LineDelimitedWriter::new(&mut *out);
        let schema = distinct_names(&batch.schema());
        // Objects cannot have two keys of one name.
        let named =
            if schema == batch.schema() { batch } else { RecordBatch::try_new(schema, batch.columns().to_vec())? };
        writer.write(&spell_batch(&named, Format::Json)?)?;
        writer.finish()?;
        rows += named.num_rows();
    }
    Ok(rows)
}

async fn arrow(schema: &SchemaRef, mut batches: BatchStream, out: &mut impl Write) -> anyhow::Result<usize> {
    if std::io::stdout().is_terminal() {
        anyhow::bail!("an Arrow stream is binary: redirect the output to a file or a program");
    }
    let mut writer = StreamWriter::try_new(out, schema).context("the schema cannot be written")?;
    let mut rows = 0;
    while let Some(batch) = batches.try_next().await? {
        writer.write(&batch)?;
        rows += batch.num_rows();
    }
    writer.finish()?;
    Ok(rows)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use arrow::{
        array::Int64Array,
        datatypes::{DataType, Field, Schema},
    };
    use greylag_protocol::{ErrorCode, MeshError};

    use super::*;

    fn schema() -> SchemaRef {
        Arc::new(Schema::new(vec![Field::new("n", DataType::Int64, false)]))
    }

    #[tokio::test]
    async fn what_fails_before_its_first_row_writes_nothing() {
        for format in [Format::Table, Format::Csv, Format::Json] {
            let failing = stream::iter([Err(MeshError::new(ErrorCode::Execution, "division by zero"))]);
            let mut out = Vec::new();
            write(format, schema(), Box::pin(failing), &mut out).await.unwrap_err();
            assert_eq!(String::from_utf8(out).unwrap(), "", "{format:?}");
        }
    }

    #[tokio::test]
    async fn a_result_without_rows_has_its_header() {
        let mut out = Vec::new();
        assert_eq!(write(Format::Csv, schema(), Box::pin(stream::empty()), &mut out).await.unwrap(), 0);
        assert_eq!(out, b"n\n");
        let one = RecordBatch::try_new(schema(), vec![Arc::new(Int64Array::from(vec![7]))]).unwrap();
        out.clear();
        assert_eq!(write(Format::Csv, schema(), Box::pin(stream::iter([Ok(one)])), &mut out).await.unwrap(), 1);
        assert_eq!(out, b"n\n7\n");
    }

    #[test]
    fn one_row_is_no_rows() {
        assert_eq!([0, 1, 2].map(counted_rows), ["0 rows", "1 row", "2 rows"]);
    }
}
