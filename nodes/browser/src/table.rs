//! The rows of a result, in the batches in which they arrived.

use std::ops::Range;

use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::{Field, Fields},
};
use bytes::BytesMut;
use greylag_protocol::{
    Result,
    text::csv::{Cell, SPREADSHEET, spell_value},
};
use serde::Serialize;

use crate::{error::refuse, value::Kind};

#[derive(Default)]
pub(crate) struct Table {
    pub(crate) fields: Fields,
    pub(crate) rows: usize,
    /// Which row is shown at each position. Rows that arrived after the sort follow in their own order.
    pub(crate) order: Vec<u32>,
    batches: Vec<RecordBatch>,
    /// The first row of each batch.
    starts: Vec<usize>,
}

#[derive(Serialize)]
pub(crate) struct Column<'a> {
    name: &'a str,
    /// Arrow's name of the type.
    r#type: String,
    kind: Kind,
}

impl Table {
    pub(crate) fn add_batch(&mut self, batch: RecordBatch) -> Result<()> {
        let rows = self.rows.saturating_add(batch.num_rows());
        if i32::try_from(rows).is_err() {
            return Err(refuse("a browser holds at most 2,147,483,647 rows: add a `LIMIT`"));
        }
        if rows > self.rows {
            self.starts.push(self.rows);
            self.batches.push(batch);
            self.rows = rows;
        }
        Ok(())
    }

    pub(crate) fn describe_columns(&self) -> Vec<Column<'_>> {
        let fields = self.fields.iter().map(|field| (field.name(), field.data_type()));
        fields.map(|(name, of)| Column { name, r#type: of.to_string(), kind: Kind::of(of) }).collect()
    }

    pub(crate) fn find_field(&self, column: usize) -> Result<&Field> {
        let field = self.fields.get(column).map(AsRef::as_ref);
        field.ok_or_else(|| refuse(format!("there is no column {column}: the result has {}", self.fields.len())))
    }

    /// Each value of a column that exists, in the order of arrival.
    pub(crate) fn scan_column(&self, column: usize) -> impl Iterator<Item = (&ArrayRef, usize)> {
        self.batches.iter().flat_map(move |batch| (0..batch.num_rows()).map(move |row| (batch.column(column), row)))
    }

    /// The rows that are shown at these positions.
    pub(crate) fn locate_rows(&self, positions: Range<usize>) -> impl Iterator<Item = (&RecordBatch, usize)> {
        (positions.start..positions.end.min(self.rows)).map(|position| {
            let row = self.order.get(position).map_or(position, |row| *row as usize);
            let batch = self.starts.partition_point(|start| *start <= row) - 1;
            (&self.batches[batch], row - self.starts[batch])
        })
    }

    /// A text of more than `chars_max` characters is cut, and ends with `…`.
    pub(crate) fn spell_cells(
        &self,
        positions: Range<usize>,
        columns: Range<usize>,
        chars_max: usize,
    ) -> Result<Vec<Vec<Option<String>>>> {
        let columns = columns.start..columns.end.min(self.fields.len());
        let cut_text = |text: String| match text.char_indices().nth(chars_max) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text,
        };
        let spell_row = |(batch, row): (&RecordBatch, usize)| {
            let cells = columns.clone().map(|column| spell_value(batch.column(column), row, &self.fields[column]));
            cells.map(|cell| Ok(cell?.map(cut_text))).collect()
        };
        self.locate_rows(positions).map(spell_row).collect()
    }

    /// The same bytes as the server's format `spreadsheet`. The names precede position 0.
    pub(crate) fn write_csv(&self, positions: Range<usize>) -> Result<Vec<u8>> {
        let mut out = BytesMut::new();
        if positions.start == 0 {
            SPREADSHEET.write_line(self.fields.iter().map(|field| Cell::Text(field.name())), &mut out);
        }
        for (batch, row) in self.locate_rows(positions) {
            SPREADSHEET.write_row(batch, row, &mut out)?;
        }
        Ok(out.into())
    }
}
