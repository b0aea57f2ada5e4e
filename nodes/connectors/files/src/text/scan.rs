//! Reads the rows of a table of text files. One thread cuts a file into chunks, others convert them, and their batches
//! are returned in the order of the file.

use std::sync::Arc;

use arrow::{
    array::{RecordBatch, new_null_array},
    datatypes::{DataType, SchemaRef},
};
use async_trait::async_trait;
use datafusion::common::ScalarValue;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_connectors_base::{names::match_names, threads::blocking};
use greylag_macros::outline_futures;
use greylag_protocol::{ErrorCode, MeshError, Result, statement::BatchStream};
use tokio::sync::mpsc;

use super::{
    Chunk, Kind, Value,
    chunks::Syntax,
    column::{Reading, TextColumn},
    json::Keys,
    sheet::{HEADER_IN_DOUBT, Origin, RowReader, Sheet, TextFile},
    xlsx::Workbook,
};
use crate::{
    Context,
    layout::Member,
    partitions::Partitions,
    pieces::{Divisible, Piece, Scan, assemble_batch, stream_blocking},
};

#[derive(Debug)]
pub(super) struct TextTable {
    pub context: Arc<Context>,
    pub files: Vec<(Member, Arc<Sheet>)>,
    /// The columns of the files; those of partitions follow.
    pub names: Vec<String>,
    pub readings: Vec<Reading>,
    pub partitions: Partitions,
}

#[async_trait]
#[outline_futures]
impl Divisible for TextTable {
    async fn list_pieces(self: Arc<Self>, scan: Scan<'_>) -> Result<Vec<Piece>> {
        let files = self.partitions.select_files(scan.state, scan.schema, scan.conditions);
        if let Some((file, _)) = self.files.iter().find(|(_, sheet)| sheet.is_header_in_doubt) {
            return Err(MeshError::source_refused(format!("`{}`: {HEADER_IN_DOUBT}", file.facts.name)));
        }
        let threads = scan.state.config().target_partitions();
        let columns = Arc::<[usize]>::from(scan.columns);
        let make_piece = |file| -> Piece {
            let table = self.clone();
            let columns = columns.clone();
            let output = scan.output.clone();
            Arc::new(move |rows| Arc::new(FileScan::new(&table, file, &columns, output.clone(), rows)).read(threads))
        };
        Ok(files.into_iter().map(make_piece).collect())
    }
}

/// Where the values of a wanted column come from.
enum Supply {
    /// A place in each row, and the column's position in the table.
    Field(usize, usize),
    Constant(ScalarValue),
    Missing,
}

struct FileScan {
    table: Arc<TextTable>,
    file: usize,
    supplies: Vec<Supply>,
    output: SchemaRef,
    /// All JSON keys that are columns, including keys that only other files had in their samples.
    keys: Keys,
    /// Whether each position in a row is a column. `None` if others may be left out.
    is_column: Option<Vec<bool>>,
    batch_rows: usize,
}

impl FileScan {
    fn new(table: &Arc<TextTable>, file: usize, columns: &[usize], output: SchemaRef, batch_rows: usize) -> Self {
        let names = &table.names;
        let sheet = &table.files[file].1;
        let mut keys = Keys::default();
        let mut is_column: Vec<bool> = (0..sheet.width).map(|at| sheet.places.binary_search(&at).is_ok()).collect();
        let in_sheet = match_names(names, &sheet.columns);
        if sheet.is_json() {
            let absent = names.iter().zip(&in_sheet).filter(|(_, at)| at.is_none()).map(|(name, _)| name);
            is_column =
                sheet.columns.iter().chain(absent).map(|name| keys.find_or_add(name.as_bytes(), 0).is_ok()).collect();
        }
        let places = match sheet.is_json() {
            true => match_names(names, &keys.names),
            false => in_sheet.into_iter().map(|at| Some(sheet.places[at?])).collect(),
        };
        let supplies = columns.iter().map(|column| match table.partitions.get_constant(file, *column) {
            Some(value) => Supply::Constant(value.clone()),
            None => {
                places.get(*column).copied().flatten().map_or(Supply::Missing, |place| Supply::Field(place, *column))
            }
        });
        // `SELECT *` must not leave out what the sample lacked.
        let is_column = (0..names.len()).all(|column| columns.contains(&column)).then_some(is_column);
        Self { table: table.clone(), file, supplies: supplies.collect(), output, keys, is_column, batch_rows }
    }

    fn get_file(&self) -> TextFile<'_> {
        let TextTable { context, files, .. } = &*self.table;
        TextFile { store: &context.store, facts: &files[self.file].0.facts, options: &context.settings.text }
    }

    fn get_sheet(&self) -> &Sheet {
        &self.table.files[self.file].1
    }

    fn read(self: Arc<Self>, threads: usize) -> BatchStream {
        let (encoding, syntax, start) = match self.get_sheet().origin {
            Origin::Text { encoding, syntax, start } => (encoding, syntax, start),
            Origin::Workbook { start } => return self.read_worksheet(start),
        };
        let opener = self.clone();
        let converted =
            stream_blocking(move || opener.get_file().open_chunks(encoding, syntax, start)).map(move |chunk| {
                let scan = self.clone();
                let task = tokio::spawn(async move { scan.convert_chunk(&chunk?, syntax) });
                async { task.await.map_err(|_| MeshError::internal("a task reading files failed unexpectedly"))? }
            });
        converted.buffered(threads + 1).map_ok(|batches| stream::iter(batches).map(Ok)).try_flatten().boxed()
    }

    fn convert_chunk(&self, chunk: &Chunk, syntax: Syntax) -> Result<Vec<RecordBatch>> {
        let TextFile { facts, options, .. } = self.get_file();
        let width = self.get_sheet().width;
        let mut reader = RowReader { name: &facts.name, syntax, width, keys: self.keys.clone(), options };
        let mut builder = Builder::new(self);
        let mut batches = Vec::new();
        reader.read(chunk, &mut |row: &[Value<'_>], line| {
            if builder.add_row(row, line)? {
                batches.extend(builder.finish()?);
            }
            Ok(true)
        })?;
        batches.extend(builder.finish()?);
        Ok(batches)
    }

    /// The library's reader borrows its workbook, so one thread reads the whole sheet.
    fn read_worksheet(self: Arc<Self>, start: u64) -> BatchStream {
        let (sender, mut batches) = mpsc::channel(1);
        let reading = blocking(move || {
            let file = self.get_file();
            let mut builder = Builder::new(&self);
            let send = |batch: Option<RecordBatch>| batch.is_none_or(|batch| sender.blocking_send(batch).is_ok());
            let mut sink =
                |row: &[Value<'_>], line| Ok(line < start || !builder.add_row(row, line)? || send(builder.finish()?));
            Workbook::open(file.store.open(file.facts)?, None)?.read_rows(
                &self.get_sheet().name,
                file.options,
                &mut sink,
            )?;
            builder.finish().map(send)
        });
        let failure = stream::once(reading).filter_map(|ended| std::future::ready(ended.err().map(Err)));
        stream::select(stream::poll_fn(move |cx| batches.poll_recv(cx)).map(Ok), failure).boxed()
    }

    fn name_line(&self, line: u64) -> String {
        let name = &self.get_file().facts.name;
        let sheet = self.get_sheet();
        match sheet.origin {
            Origin::Text { .. } => format!("`{name}` line {line}"),
            Origin::Workbook { .. } => format!("`{name}` sheet `{}` row {line}", sheet.name),
        }
    }

    /// Without the value, which may be hidden from whoever asks.
    fn report_misfit(&self, column: usize, value: &Value<'_>, line: u64) -> MeshError {
        let name = &self.table.names[column];
        let Reading { data_type, is_inferred, .. } = &self.table.readings[column];
        let advice = match data_type {
            _ if value.kind == Kind::Error => "the cell has an error or a formula without a result; see option `null`",
            DataType::Utf8 => "it is not valid UTF-8: name the file's encoding in option `encoding`",
            _ if *is_inferred => "the type was inferred: declare one in option `types`, or a text for NULL in `null`",
            _ if data_type.is_temporal() => "see the options `date_order` and `null`",
            _ => "see the options `decimal_mark` and `null`",
        };
        let place = self.name_line(line);
        let message = format!("column `{name}` holds a value that does not fit its type `{data_type}` ({place})");
        MeshError::new(ErrorCode::ValueOutOfRange, format!("{message}; {advice}"))
    }
}

/// Collects rows into batches.
struct Builder<'a> {
    scan: &'a FileScan,
    /// One for each [`Supply::Field`].
    columns: Vec<(usize, usize, TextColumn)>,
    rows: usize,
}

impl<'a> Builder<'a> {
    fn new(scan: &'a FileScan) -> Self {
        let columns = scan.supplies.iter().filter_map(|supply| match supply {
            Supply::Field(place, column) => Some((*place, *column, TextColumn::new(&scan.table.readings[*column]))),
            _ => None,
        });
        Self { scan, columns: columns.collect(), rows: 0 }
    }

    /// Returns whether the batch is full.
    fn add_row(&mut self, row: &[Value<'_>], line: u64) -> Result<bool> {
        let scan = self.scan;
        let null = Value::default();
        for (place, column, values) in &mut self.columns {
            let value = row.get(*place).unwrap_or(&null);
            values.append(value).map_err(|_| scan.report_misfit(*column, value, line))?;
        }
        let is_stray = |is_column: Option<&bool>, value: &Value<'_>| {
            is_column != Some(&true) && value.kind != Kind::Null && !value.is_blank()
        };
        if scan
            .is_column
            .as_ref()
            .is_some_and(|all| row.iter().enumerate().any(|(at, value)| is_stray(all.get(at), value)))
        {
            let what = "has a key or field that the sampled rows lack, so it is not a column: raise `sample_rows`";
            return Err(MeshError::source_refused(format!("{} {what}", scan.name_line(line))));
        }
        self.rows += 1;
        Ok(self.rows >= scan.batch_rows)
    }

    fn finish(&mut self) -> Result<Option<RecordBatch>> {
        let scan = self.scan;
        let rows = std::mem::take(&mut self.rows);
        let mut built = self.columns.iter_mut().map(|(.., values)| values.finish());
        let arrays = scan.supplies.iter().filter_map(|supply| match supply {
            Supply::Field(..) => built.next(),
            Supply::Constant(value) => value.to_array_of_size(rows).ok(),
            Supply::Missing => Some(new_null_array(&DataType::Null, rows)),
        });
        let arrays: Vec<_> = arrays.collect();
        (rows > 0).then(|| assemble_batch(&scan.output, &arrays, rows, &scan.get_file().facts.name)).transpose()
    }
}
