//! Exports records as rows of one table, for analysis: one column for each fact, lists as lists of text. The table is
//! the same in Parquet and in JSON lines, and is written batch by batch.

use std::{
    fs::{File, OpenOptions},
    io::{BufWriter, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::Context;
use arrow::{
    array::{ArrayRef, ListBuilder, RecordBatch, StringArray, StringBuilder, TimestampMillisecondArray, UInt64Array},
    datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit},
    json::LineDelimitedWriter,
};
use clap::ValueEnum;
use greylag_governance::audit::TableRead;
use greylag_protocol::name::part;
use parquet::{arrow::ArrowWriter, basic::Compression, file::properties::WriterProperties};
use serde::Deserialize;
use serde_json::Value;

use super::folders::{Row, find, rows};

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    Ndjson,
    Parquet,
}

/// Rows in a batch, which are in memory together.
const BATCH_ROWS: usize = 1_024;

pub struct Exported {
    pub folders: usize,
    pub records: u64,
    /// Number of lines that are not records.
    pub unreadable: u64,
}

pub fn run(format: Format, out: &Path, dirs: &[PathBuf]) -> anyhow::Result<Exported> {
    let folders = find(dirs)?;
    let file = OpenOptions::new().create_new(true).write(true).mode(0o600).open(out);
    let file = file.with_context(|| format!("`{}`", out.display()))?;
    let mut exported = Exported { folders: folders.len(), records: 0, unreadable: 0 };
    let written = Writer::new(format, file).and_then(|mut writer| {
        let mut batch = Vec::with_capacity(BATCH_ROWS);
        for folder in &folders {
            for row in rows(folder)? {
                match row? {
                    Some(row) => batch.push(row),
                    None => exported.unreadable += 1,
                }
                if batch.len() == BATCH_ROWS {
                    exported.records += writer.write(&mut batch)?;
                }
            }
        }
        exported.records += writer.write(&mut batch)?;
        writer.finish()
    });
    if let Err(error) = written {
        // An incomplete file would look complete.
        let _ = std::fs::remove_file(out);
        return Err(error);
    }
    Ok(exported)
}

enum Writer {
    Ndjson(BufWriter<File>),
    Parquet(Box<ArrowWriter<File>>),
}

impl Writer {
    fn new(format: Format, file: File) -> anyhow::Result<Self> {
        Ok(match format {
            Format::Ndjson => Self::Ndjson(BufWriter::new(file)),
            Format::Parquet => {
                let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
                Self::Parquet(Box::new(ArrowWriter::try_new(file, schema(), Some(properties))?))
            }
        })
    }

    /// Writes the rows and empties the list.
    fn write(&mut self, rows: &mut Vec<Row>) -> anyhow::Result<u64> {
        let batch = batch(rows)?;
        match self {
            Self::Ndjson(out) => {
                let mut writer = LineDelimitedWriter::new(out);
                writer.write(&batch)?;
                writer.finish()?;
            }
            Self::Parquet(writer) => writer.write(&batch)?,
        }
        rows.clear();
        Ok(batch.num_rows() as u64)
    }

    fn finish(self) -> anyhow::Result<()> {
        let file = match self {
            Self::Ndjson(mut out) => {
                out.flush()?;
                out.into_inner().map_err(|error| error.into_error())?
            }
            Self::Parquet(writer) => writer.into_inner()?,
        };
        file.sync_all()?;
        Ok(())
    }
}

/// How a column is filled from a record.
enum Fill {
    Instant(fn(&Row) -> u64),
    Number(fn(&Row) -> Option<u64>),
    Text(fn(&Row) -> Option<String>),
    Texts(fn(&Row) -> Option<Vec<String>>),
}

fn read_number(row: &Row, pointer: &str) -> Option<u64> {
    row.record.json.pointer(pointer)?.as_u64()
}

fn read_text(row: &Row, pointer: &str) -> Option<String> {
    row.record.json.pointer(pointer).filter(|value| !value.is_null()).map(format_value)
}

fn read_list<T>(row: &Row, pointer: &str, convert: fn(&Value) -> T) -> Option<Vec<T>> {
    Some(row.record.json.pointer(pointer)?.as_array()?.iter().map(convert).collect())
}

/// Records omit an empty list of roles.
fn read_roles(row: &Row) -> Option<Vec<String>> {
    row.record.json.get("who").map(|_| read_list(row, "/who/roles", format_value).unwrap_or_default())
}

fn read_columns(row: &Row) -> Option<Vec<String>> {
    let tables = read_list(row, "/tables", |table| TableRead::deserialize(table).ok())?;
    Some(tables.iter().flatten().flat_map(TableRead::columns_read).collect())
}

fn format_value(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn format_column(item: &Value) -> String {
    format!("{}.{}", format_value(&item["table"]), part(&format_value(&item["column"])))
}

fn join_fields(item: &Value, first: &str, separator: &str, second: &str) -> String {
    format!("{}{separator}{}", format_value(&item[first]), format_value(&item[second]))
}

/// Filled from the JSON, so that a record of a later release has all the columns that this one knows.
static COLUMNS: &[(&str, Fill)] = &[
    ("node", Fill::Number(|r| r.node.map(|n| n.0))),
    ("sequence", Fill::Number(|r| Some(r.sequence))),
    ("hash", Fill::Text(|r| Some(r.hash.to_string()))),
    ("at", Fill::Instant(|r| read_number(r, "/at_unix_ms").unwrap_or_default())),
    ("kind", Fill::Text(|r| read_text(r, "/kind"))),
    ("query", Fill::Text(|r| read_text(r, "/query"))),
    ("coordinator", Fill::Number(|r| read_number(r, "/coordinator"))),
    ("gateway", Fill::Text(|r| read_text(r, "/gateway"))),
    ("client", Fill::Text(|r| read_text(r, "/client"))),
    ("principal", Fill::Text(|r| read_text(r, "/who/principal"))),
    ("principal_kind", Fill::Text(|r| read_text(r, "/who/principal_kind"))),
    ("organisation", Fill::Text(|r| read_text(r, "/who/organisation"))),
    ("roles", Fill::Texts(read_roles)),
    ("credential", Fill::Text(|r| read_text(r, "/who/credential"))),
    ("acts_for", Fill::Text(|r| read_text(r, "/who/acts_for"))),
    ("agent_id", Fill::Text(|r| read_text(r, "/who/agent_id"))),
    ("framework", Fill::Text(|r| read_text(r, "/who/framework"))),
    ("priority", Fill::Text(|r| read_text(r, "/who/priority"))),
    ("claimed_agent_id", Fill::Text(|r| read_text(r, "/who/claimed/agent_id"))),
    ("claimed_framework", Fill::Text(|r| read_text(r, "/who/claimed/framework"))),
    ("claimed_request_id", Fill::Text(|r| read_text(r, "/who/claimed/request_id"))),
    ("claimed_priority", Fill::Text(|r| read_text(r, "/who/claimed/priority"))),
    ("action", Fill::Text(|r| read_text(r, "/action"))),
    ("statement", Fill::Text(|r| read_text(r, "/statement"))),
    ("tables", Fill::Texts(|r| read_list(r, "/tables", |t| format_value(&t["table"])))),
    ("columns", Fill::Texts(read_columns)),
    ("verdict", Fill::Text(|r| read_text(r, "/decision/verdict"))),
    ("reason", Fill::Text(|r| read_text(r, "/decision/reason"))),
    ("policies", Fill::Texts(|r| read_list(r, "/decision/policies", format_value))),
    ("epoch", Fill::Number(|r| read_number(r, "/decision/epoch"))),
    ("decided_by", Fill::Number(|r| read_number(r, "/decision/decided_by"))),
    ("row_filters", Fill::Texts(|r| read_list(r, "/decision/row_filters", |f| format_value(&f["table"])))),
    ("masks", Fill::Texts(|r| read_list(r, "/decision/masks", |m| format_column(m) + "=" + &format_value(&m["mask"])))),
    ("hidden", Fill::Texts(|r| read_list(r, "/decision/hidden", format_column))),
    ("notices", Fill::Texts(|r| read_list(r, "/decision/notices", |n| join_fields(n, "mode", ": ", "change")))),
    ("sources", Fill::Texts(|r| read_list(r, "/sources", |s| join_fields(s, "source", "@n", "edge")))),
    ("rows", Fill::Number(|r| read_number(r, "/rows"))),
    ("bytes", Fill::Number(|r| read_number(r, "/bytes").filter(|_| r.record.json["kind"] != "retired"))),
    ("attempts", Fill::Number(|r| read_number(r, "/attempts"))),
    ("restarts", Fill::Number(|r| read_number(r, "/restarts"))),
    ("cost_micro_credits", Fill::Number(|r| read_number(r, "/cost_micro_credits"))),
    ("steps", Fill::Texts(|r| read_list(r, "/steps", |s| join_fields(s, "step", "=", "us") + "us"))),
    ("duration_us", Fill::Number(|r| read_number(r, "/duration_us"))),
    ("outcome", Fill::Text(|r| read_text(r, "/outcome"))),
    ("code", Fill::Text(|r| read_text(r, "/code"))),
    ("call", Fill::Text(|r| read_text(r, "/call"))),
    ("what", Fill::Text(|r| read_text(r, "/what"))),
    ("epoch_before", Fill::Number(|r| read_number(r, "/epoch_before"))),
    ("epoch_after", Fill::Number(|r| read_number(r, "/epoch_after"))),
    ("door", Fill::Text(|r| read_text(r, "/door"))),
    ("request_id", Fill::Text(|r| read_text(r, "/who/request_id"))),
    ("later_record", Fill::Text(|r| r.record.is_later().then(|| r.record.json.to_string()))),
    ("written_by", Fill::Text(|r| read_text(r, "/written_by"))),
    ("missing_sources", Fill::Texts(|r| read_list(r, "/missing_sources", format_value))),
    ("issuer", Fill::Text(|r| read_text(r, "/who/issuer"))),
    ("impersonated_by", Fill::Text(|r| read_text(r, "/who/impersonated_by"))),
];

fn schema() -> SchemaRef {
    let fields = COLUMNS.iter().map(|(name, fill)| match fill {
        Fill::Instant(_) => Field::new(*name, DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into())), false),
        Fill::Number(_) => Field::new(*name, DataType::UInt64, true),
        Fill::Text(_) => Field::new(*name, DataType::Utf8, true),
        Fill::Texts(_) => Field::new(*name, DataType::new_list(DataType::Utf8, true), true),
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

fn batch(rows: &[Row]) -> anyhow::Result<RecordBatch> {
    let arrays = COLUMNS.iter().map(|(_, fill)| -> ArrayRef {
        match fill {
            Fill::Instant(of) => {
                let instants = rows.iter().map(|row| i64::try_from(of(row)).unwrap_or(i64::MAX));
                Arc::new(TimestampMillisecondArray::from_iter_values(instants).with_timezone("UTC"))
            }
            Fill::Number(of) => Arc::new(rows.iter().map(of).collect::<UInt64Array>()),
            Fill::Text(of) => Arc::new(rows.iter().map(of).collect::<StringArray>()),
            Fill::Texts(of) => {
                let mut lists = ListBuilder::new(StringBuilder::new());
                for row in rows {
                    let texts = of(row);
                    texts.iter().flatten().for_each(|text| lists.values().append_value(text));
                    lists.append(texts.is_some());
                }
                Arc::new(lists.finish())
            }
        }
    });
    Ok(RecordBatch::try_new(schema(), arrays.collect())?)
}
