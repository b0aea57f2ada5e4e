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
    datatypes::{Field, SchemaRef},
    ipc::writer::StreamWriter,
    json::{WriterBuilder, writer::LineDelimited},
    util::display::{ArrayFormatter, FormatOptions},
};
use bytes::BytesMut;
use clap::ValueEnum;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_gateways::csv::{Cell, Csv, SPREADSHEET, USUAL};
use greylag_protocol::{
    decimal::UNCONSTRAINED,
    explain,
    infinity::Infinity,
    partial::write_notice,
    restricted::write_restriction_notice,
    schema::distinct_names,
    statement::BatchStream,
    text::{self, written},
};
use greylag_server::rows::counted_rows;

use super::{
    json_floats::JsonFloats,
    terminal::{TextTable, escape_controls, print_message},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    Table,
    Csv,
    /// CSV with `'` before texts that a spreadsheet would take for formulas
    Spreadsheet,
    Json,
    Arrow,
}

/// Most rows that a table shows; the rest is only counted.
const TABLE_ROWS_MAX: usize = 10_000;

/// Where a result is written.
struct Output<W> {
    writer: W,
    is_terminal: bool,
}

impl<W: Write> Output<W> {
    /// Writes whole lines of a format for programs, which must get them exactly.
    fn write_lines(&mut self, lines: &[u8]) -> std::io::Result<()> {
        if self.is_terminal {
            return self.writer.write_all(escape_controls(&String::from_utf8_lossy(lines)).as_bytes());
        }
        self.writer.write_all(lines)
    }
}

/// Writes a result and returns its number of rows.
pub async fn write(
    format: Format,
    schema: SchemaRef,
    batches: BatchStream,
    out: &mut (impl Write + IsTerminal),
) -> anyhow::Result<usize> {
    for notice in write_notice(&schema).into_iter().chain(write_restriction_notice(&schema)) {
        print_message!("greylag: {notice}");
    }
    write_result(format, schema, batches, &mut Output { is_terminal: out.is_terminal(), writer: out }).await
}

async fn write_result(
    format: Format,
    schema: SchemaRef,
    mut batches: BatchStream,
    out: &mut Output<impl Write>,
) -> anyhow::Result<usize> {
    let batches: BatchStream = match batches.try_next().await? {
        Some(first) => Box::pin(stream::iter([Ok(first)]).chain(batches)),
        // A stream that has ended must not be polled again.
        None => Box::pin(stream::empty()),
    };
    match format {
        // Prints nothing for results without columns, such as that of `SET`.
        Format::Table | Format::Csv | Format::Spreadsheet if schema.fields().is_empty() => counted(batches).await,
        Format::Table if explain::is_explanation(&schema) => write_explanation(batches, &mut out.writer).await,
        Format::Table => table(&schema, batches, &mut out.writer).await,
        Format::Csv => csv(USUAL, &schema, batches, out).await,
        Format::Spreadsheet => csv(SPREADSHEET, &schema, batches, out).await,
        Format::Json => json(batches, out).await,
        Format::Arrow => arrow(&schema, batches, out).await,
    }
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

async fn write_explanation(mut batches: BatchStream, out: &mut impl Write) -> anyhow::Result<usize> {
    let mut rows = 0;
    while let Some(batch) = batches.try_next().await? {
        explain::write_lines(&batch).iter().try_for_each(|line| writeln!(out, "{}", escape_controls(line)))?;
        rows += batch.num_rows();
    }
    Ok(rows)
}

async fn table(schema: &SchemaRef, mut batches: BatchStream, out: &mut impl Write) -> anyhow::Result<usize> {
    let mut table = TextTable::new(schema.fields().iter().map(|f| f.name()));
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

fn add_rows(table: &mut TextTable, batch: &RecordBatch, room: usize) -> anyhow::Result<()> {
    let options = FormatOptions::default().with_null("NULL");
    let columns: Vec<_> =
        batch.columns().iter().map(|c| ArrayFormatter::try_new(c, &options)).collect::<Result<_, _>>()?;
    for index in 0..batch.num_rows().min(room) {
        table.add_row(columns.iter().map(|c| c.value(index).to_string()));
    }
    Ok(())
}

async fn csv(
    csv: Csv<'_>,
    schema: &SchemaRef,
    mut batches: BatchStream,
    out: &mut Output<impl Write>,
) -> anyhow::Result<usize> {
    let (mut rows, mut lines) = (0, BytesMut::new());
    // Writes the header even if there are no rows.
    csv.write_line(schema.fields().iter().map(|field| Cell::Text(field.name())), &mut lines);
    out.write_lines(&lines)?;
    while let Some(batch) = batches.try_next().await? {
        lines.clear();
        write_csv_rows(csv, &batch, &mut lines)?;
        out.write_lines(&lines)?;
        rows += batch.num_rows();
    }
    Ok(rows)
}

fn write_csv_rows(csv: Csv<'_>, batch: &RecordBatch, lines: &mut BytesMut) -> anyhow::Result<()> {
    let (spelled, options) = (spell_batch(batch, Format::Csv)?, FormatOptions::default());
    let formatters: Vec<_> =
        spelled.columns().iter().map(|c| ArrayFormatter::try_new(c, &options)).collect::<Result<_, _>>()?;
    let nulls: Vec<_> = batch.columns().iter().map(|column| column.logical_nulls()).collect();
    // The types before spelling: a decimal that has become a text is still a number.
    let fields = batch.schema_ref().fields();
    let mut texts = vec![String::new(); fields.len()];
    for row in 0..batch.num_rows() {
        for (at, value) in texts.iter_mut().enumerate() {
            value.clear();
            if fields[at].data_type().is_nested() {
                value.push_str(&text::json::value(batch.column(at), row, &fields[at])?);
            } else {
                formatters[at].value(row).write(value)?;
            }
        }
        let cells = texts.iter().zip(&nulls).zip(fields).map(|((value, nulls), field)| {
            let is_valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
            Cell::new(is_valid.then_some(value.as_str()), field.data_type())
        });
        csv.write_line(cells, lines);
    }
    Ok(())
}

async fn json(mut batches: BatchStream, out: &mut Output<impl Write>) -> anyhow::Result<usize> {
    let mut rows = 0;
    while let Some(batch) = batches.try_next().await? {
        let builder = WriterBuilder::new().with_encoder_factory(Arc::new(JsonFloats));
        let mut writer = builder.build::<_, LineDelimited>(Vec::new());
        let schema = distinct_names(&batch.schema());
        // Objects cannot have two keys of one name.
        let named =
            if schema == batch.schema() { batch } else { RecordBatch::try_new(schema, batch.columns().to_vec())? };
        writer.write(&spell_batch(&named, Format::Json)?)?;
        writer.finish()?;
        out.write_lines(&writer.into_inner())?;
        rows += named.num_rows();
    }
    Ok(rows)
}

async fn arrow(schema: &SchemaRef, mut batches: BatchStream, out: &mut Output<impl Write>) -> anyhow::Result<usize> {
    if out.is_terminal {
        anyhow::bail!("an Arrow stream is binary: redirect the output to a file or a program");
    }
    let mut writer = StreamWriter::try_new(&mut out.writer, schema).context("the schema cannot be written")?;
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
        array::{Decimal256Array, Float64Array, Int64Array, NullArray},
        datatypes::{DataType, Field, Float32Type, Int64Type, Schema, i256},
    };
    use greylag_protocol::{ErrorCode, MeshError};

    use super::*;

    fn schema() -> SchemaRef {
        Arc::new(Schema::new(vec![Field::new("n", DataType::Int64, false)]))
    }

    async fn render(format: Format, batch: &RecordBatch, is_terminal: bool) -> String {
        let mut out = Output { writer: Vec::new(), is_terminal };
        let rows = write_result(format, batch.schema(), Box::pin(stream::iter([Ok(batch.clone())])), &mut out).await;
        assert_eq!(rows.unwrap(), batch.num_rows());
        String::from_utf8(out.writer).unwrap()
    }

    #[tokio::test]
    async fn what_fails_before_its_first_row_writes_nothing() {
        for format in [Format::Table, Format::Csv, Format::Spreadsheet, Format::Json] {
            let failing = stream::iter([Err(MeshError::new(ErrorCode::Execution, "division by zero"))]);
            let mut out = Output { writer: Vec::new(), is_terminal: false };
            write_result(format, schema(), Box::pin(failing), &mut out).await.unwrap_err();
            assert_eq!(out.writer, b"", "{format:?}");
        }
    }

    #[tokio::test]
    async fn a_result_without_rows_has_its_header() {
        let mut out = Output { writer: Vec::new(), is_terminal: false };
        assert_eq!(write_result(Format::Csv, schema(), Box::pin(stream::empty()), &mut out).await.unwrap(), 0);
        assert_eq!(out.writer, b"n\n");
        let one = RecordBatch::try_new(schema(), vec![Arc::new(Int64Array::from(vec![7]))]).unwrap();
        assert_eq!(render(Format::Csv, &one, false).await, "n\n7\n");
    }

    #[tokio::test]
    async fn control_characters_reach_programs_but_no_terminal() {
        let texts: ArrayRef = Arc::new(StringArray::from(vec!["\u{1b}[31mred\u{9b}"]));
        let batch = RecordBatch::try_from_iter([("one\rtwo", texts)]).unwrap();
        for is_terminal in [false, true] {
            let table = render(Format::Table, &batch, is_terminal).await;
            assert!(table.contains(r"│ one\rtwo ") && table.contains(r"│ \x1B[31mred\u009B │"), "{table}");
        }
        assert_eq!(render(Format::Csv, &batch, false).await, "\"one\rtwo\"\n\u{1b}[31mred\u{9b}\n");
        assert_eq!(render(Format::Csv, &batch, true).await, "\"one\\rtwo\"\n\\x1B[31mred\\u009B\n");
        assert_eq!(render(Format::Json, &batch, false).await, "{\"one\\rtwo\":\"\\u001b[31mred\u{9b}\"}\n");
        assert_eq!(render(Format::Json, &batch, true).await, "{\"one\\rtwo\":\"\\u001b[31mred\\u009B\"}\n");
    }

    #[tokio::test]
    async fn csv_keeps_null_and_empty_text_apart() {
        let lists = ListArray::from_iter_primitive::<Int64Type, _, _>([Some([Some(1), None]), None]);
        let columns: [(&str, ArrayRef); 3] = [
            ("t", Arc::new(StringArray::from(vec![Some(""), None]))),
            ("nothing", Arc::new(NullArray::new(2))),
            ("list", Arc::new(lists)),
        ];
        let batch = RecordBatch::try_from_iter(columns).unwrap();
        assert_eq!(render(Format::Csv, &batch, false).await, "t,nothing,list\n\"\",,\"[1,null]\"\n,,\n");
        assert_eq!(render(Format::Csv, &batch.project(&[0]).unwrap(), false).await, "t\n\"\"\n\n");
    }

    #[tokio::test]
    async fn spreadsheets_get_numbers_but_no_formulas() {
        let decimals = Decimal256Array::from(vec![i256::from_i128(-15 * 10_i128.pow(37))]);
        let columns: [(&str, ArrayRef); 3] = [
            ("@n", Arc::new(Int64Array::from(vec![-1]))),
            ("d", Arc::new(decimals.with_data_type(UNCONSTRAINED))),
            ("t", Arc::new(StringArray::from(vec!["=A1"]))),
        ];
        let batch = RecordBatch::try_from_iter(columns).unwrap();
        assert_eq!(render(Format::Csv, &batch, false).await, "@n,d,t\n-1,-1.5,=A1\n");
        assert_eq!(render(Format::Spreadsheet, &batch, false).await, "\"'@n\",d,t\n-1,-1.5,\"'=A1\"\n");
    }

    #[tokio::test]
    async fn json_has_strings_for_floats_that_are_no_numbers() {
        let doubles = Float64Array::from(vec![Some(f64::NAN), Some(0.5), None]);
        let reals = [Some(f32::INFINITY), Some(f32::NEG_INFINITY), Some(0.1), None];
        let lists = ListArray::from_iter_primitive::<Float32Type, _, _>([None, None, Some(reals)]);
        let columns: [(&str, ArrayRef); 2] = [("d", Arc::new(doubles)), ("l", Arc::new(lists))];
        let json = render(Format::Json, &RecordBatch::try_from_iter(columns).unwrap(), false).await;
        let expected = [r#"{"d":"NaN"}"#, r#"{"d":0.5}"#, r#"{"l":["Infinity","-Infinity",0.1,null]}"#];
        assert_eq!(json.lines().collect::<Vec<_>>(), expected);
    }
}
