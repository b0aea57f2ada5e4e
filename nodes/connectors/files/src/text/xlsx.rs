//! Reads the sheets of a workbook cell by cell, with calamine. Numbers and dates become their text, so that they get
//! their types as those of other files do. Rows without any value are left out.

use std::io::{self, Read, Seek};

use calamine::{DataRef, Reader, SheetType, Xlsx};
use greylag_connectors_base::errors::find_cause;
use greylag_protocol::{MeshError, Result, duration::DAY_MILLIS};

use super::{COLUMNS_MAX, Kind, NO_RESULT, RowSink, Value, decode::check_ratio};
use crate::{
    settings::TextOptions,
    store::{FileReader, OpenFile},
};

/// Maximum unpacked bytes of the parts that are held in memory: all but the sheets.
const HELD_BYTES_MAX: u64 = 512 << 20;

pub(super) struct Workbook {
    reader: Xlsx<FileReader>,
    name: String,
}

fn translate(name: &str, error: &(dyn std::error::Error + 'static)) -> MeshError {
    find_cause(error)
        .unwrap_or_else(|| MeshError::source_refused(format!("`{name}` is no workbook, is damaged, or has a password")))
}

impl Workbook {
    /// If `ratio_max` is set, the whole file is decompressed once first: the sizes that an archive states may be wrong.
    pub(super) fn open(file: OpenFile, ratio_max: Option<u64>) -> Result<Self> {
        let name = file.facts.name.clone();
        let bytes = file.facts.bytes;
        let mut input = FileReader::new(file);
        if let Some(ratio_max) = ratio_max {
            check_sizes(&mut input, &name, bytes, ratio_max)?;
        }
        input.rewind().map_err(|error| translate(&name, &error))?;
        Ok(Self { reader: Xlsx::new(input).map_err(|error| translate(&name, &error))?, name })
    }

    pub(super) fn list_sheets(&self) -> Vec<String> {
        let sheets = self.reader.sheets_metadata().iter();
        sheets.filter(|sheet| sheet.typ == SheetType::WorkSheet).map(|sheet| sheet.name.clone()).collect()
    }

    /// Passes on the rows of a sheet with their numbers. A row ends with its last value.
    pub(super) fn read_rows(&mut self, sheet: &str, options: &TextOptions, sink: &mut impl RowSink) -> Result<()> {
        let name = &self.name;
        let mut cells = self.reader.worksheet_cells_reader(sheet).map_err(|error| translate(name, &error))?;
        let mut row = Vec::new();
        let mut number = 0;
        while let Some(cell) = cells.next_cell_with_formula().map_err(|error| translate(name, &error))? {
            let line = u64::from(cell.pos.0) + 1;
            let column = cell.pos.1 as usize;
            let Some(mut value) = convert_cell(cell.value, cell.formula.is_some()) else { continue };
            if line != number && !row.is_empty() && !sink(&std::mem::take(&mut row), number)? {
                return Ok(());
            }
            if column >= COLUMNS_MAX {
                return Err(MeshError::source_refused(format!(
                    "`{name}` sheet `{sheet}` has more than {COLUMNS_MAX} columns"
                )));
            }
            if !options.null.is_empty() && *value.bytes == *options.null {
                value.kind = Kind::Null;
            }
            row.resize(row.len().max(column + 1), Value::default());
            row[column] = value;
            number = line;
        }
        if row.is_empty() { Ok(()) } else { sink(&row, number).map(drop) }
    }
}

fn check_sizes(input: &mut FileReader, name: &str, packed: u64, ratio_max: u64) -> Result<()> {
    let mut archive = zip::ZipArchive::new(input).map_err(|error| translate(name, &error))?;
    let mut unpacked = 0;
    let mut held = 0;
    for at in 0..archive.len() {
        let mut part = archive.by_index(at).map_err(|error| translate(name, &error))?;
        let is_sheet = part.name_raw().starts_with(b"xl/worksheets/");
        while let count @ 1.. =
            io::copy(&mut part.by_ref().take(1 << 20), &mut io::sink()).map_err(|error| translate(name, &error))?
        {
            unpacked += count;
            held += if is_sheet { 0 } else { count };
            check_ratio(name, unpacked, packed, ratio_max)?;
            if held > HELD_BYTES_MAX {
                return Err(MeshError::source_refused(format!(
                    "`{name}` has more than {HELD_BYTES_MAX} bytes besides its sheets"
                )));
            }
        }
    }
    Ok(())
}

/// `None` if it is empty.
fn convert_cell(cell: DataRef<'_>, is_formula: bool) -> Option<Value<'static>> {
    let (kind, text) = match cell {
        // Libraries write formulas without computing them.
        DataRef::Empty => is_formula.then(|| (Kind::Error, NO_RESULT.to_owned()))?,
        DataRef::Int(number) => (Kind::Scalar, number.to_string()),
        DataRef::Float(number) if number.fract() == 0.0 && number.abs() < 1e18 => (Kind::Scalar, number.to_string()),
        DataRef::Float(number) => (Kind::Scalar, format!("{number:?}")),
        DataRef::Bool(flag) => (Kind::Scalar, flag.to_string()),
        DataRef::SharedString(text) => (Kind::Text, text.to_owned()),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => (Kind::Text, text),
        DataRef::DateTime(time) if time.is_duration() || (0.0..1.0).contains(&time.as_f64()) => {
            let sign = if time.as_f64() < 0.0 { "-" } else { "" };
            let ms = (time.as_f64().abs() * DAY_MILLIS as f64).round() as u64;
            let clock =
                format!("{sign}{:02}:{:02}:{:02}.{:03}", ms / 3_600_000, ms / 60_000 % 60, ms / 1_000 % 60, ms % 1_000);
            (if time.is_duration() { Kind::Duration } else { Kind::Bare }, clock.trim_end_matches(".000").to_owned())
        }
        DataRef::DateTime(moment) => match moment.as_datetime() {
            Some(moment) => (Kind::Text, moment.to_string().trim_end_matches(" 00:00:00").to_owned()),
            None => (Kind::Error, "#NUM!".to_owned()),
        },
        DataRef::Error(error) => (Kind::Error, error.to_string()),
    };
    Some(Value::new(kind, text.into_bytes()))
}
