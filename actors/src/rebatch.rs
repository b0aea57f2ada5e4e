//! Rebatching: converts a stream of batches into canonical ones with N rows each, or fewer if the rows are so wide that
//! N would take too much memory. The batches, and therefore their digest, depend only on the rows and not on how the
//! source divided them.

use arrow::{array::RecordBatch, compute::BatchCoalescer, datatypes::SchemaRef};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    row_bytes::{batch_bytes, batch_row_bytes},
};

/// Largest size of a batch in bytes. Only a single row that is larger makes a larger batch.
pub const CANONICAL_BYTES_MAX: u64 = 8 << 20;

pub struct Rebatcher {
    schema: SchemaRef,
    rows: usize,
    coalescer: BatchCoalescer,
    /// The incomplete batch while it has come in one piece. It may be the last, and then needs no copy.
    piece: Option<RecordBatch>,
    /// Bytes in the incomplete batch.
    bytes: u64,
}

impl Rebatcher {
    pub fn new(schema: SchemaRef, rows: usize) -> Self {
        let rows = rows.max(1);
        Self { coalescer: BatchCoalescer::new(schema.clone(), rows), piece: None, schema, rows, bytes: 0 }
    }

    pub fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    /// Adds a batch. Returns it if it is already canonical; otherwise take completed ones from [`Self::next`]. GL3006
    /// for other types than promised, GL3011 for an unexpected NULL.
    pub fn push(&mut self, batch: RecordBatch) -> Result<Option<RecordBatch>> {
        let batch = self.conform(batch)?;
        let bytes = batch_bytes(&batch);
        if let Some(piece) = self.piece.take() {
            self.coalescer.push_batch(piece).map_err(broken)?;
        }
        if self.bytes.saturating_add(bytes) > CANONICAL_BYTES_MAX {
            return self.push_large(&batch).map(|()| None);
        }
        // A batch that is already canonical needs no copy.
        if batch.num_rows() == self.rows && self.coalescer.is_empty() {
            return Ok(Some(batch));
        }
        // A slice of large buffers is copied, because it would keep them alive.
        let is_small = || batch.get_array_memory_size() as u64 <= CANONICAL_BYTES_MAX;
        if (1..self.rows).contains(&batch.num_rows()) && self.coalescer.is_empty() && is_small() {
            (self.piece, self.bytes) = (Some(batch), bytes);
            return Ok(None);
        }
        let held = self.coalescer.get_buffered_rows() + batch.num_rows();
        self.bytes = match held / self.rows {
            0 => self.bytes + bytes,
            _ => batch_bytes(&batch.slice(batch.num_rows() - held % self.rows, held % self.rows)),
        };
        self.coalescer.push_batch(batch).map_err(broken)?;
        Ok(None)
    }

    /// Starts a new batch before each row that would make the current one too large.
    fn push_large(&mut self, batch: &RecordBatch) -> Result<()> {
        let mut held = self.coalescer.get_buffered_rows();
        let mut from = 0;
        for (at, bytes) in batch_row_bytes(batch).into_iter().enumerate() {
            if held == self.rows || (held > 0 && self.bytes.saturating_add(bytes) > CANONICAL_BYTES_MAX) {
                self.cut(batch.slice(from, at - from))?;
                (from, held) = (at, 0);
            }
            held += 1;
            self.bytes = self.bytes.saturating_add(bytes);
        }
        let rest = batch.slice(from, batch.num_rows() - from);
        if held == self.rows {
            return self.cut(rest);
        }
        self.coalescer.push_batch(rest).map_err(broken)
    }

    /// Completes the current batch with these rows.
    fn cut(&mut self, rows: RecordBatch) -> Result<()> {
        self.bytes = 0;
        self.coalescer.push_batch(rows).map_err(broken)?;
        self.coalescer.finish_buffered_batch().map_err(broken)
    }

    /// Returns a completed batch, if there is one.
    pub fn next(&mut self) -> Option<RecordBatch> {
        self.coalescer.next_completed_batch()
    }

    /// Returns the last, incomplete batch, if any. Call it after [`Self::next`] has returned all completed ones.
    pub fn finish(&mut self) -> Result<Option<RecordBatch>> {
        self.bytes = 0;
        self.coalescer.finish_buffered_batch().map_err(broken)?;
        Ok(self.piece.take().or_else(|| self.coalescer.next_completed_batch()))
    }

    /// Returns the columns with exactly the promised schema.
    pub fn conform(&self, batch: RecordBatch) -> Result<RecordBatch> {
        if batch.num_columns() != self.schema.fields().len() {
            return Err(MeshError::new(
                ErrorCode::UnsupportedType,
                format!("received {} columns instead of {}", batch.num_columns(), self.schema.fields().len()),
            ));
        }
        for (column, field) in batch.columns().iter().zip(self.schema.fields()) {
            if column.data_type() != field.data_type() {
                return Err(MeshError::new(
                    ErrorCode::UnsupportedType,
                    format!(
                        "column `{}` has type {} instead of {}",
                        field.name(),
                        column.data_type(),
                        field.data_type()
                    ),
                ));
            }
            if !field.is_nullable() && column.logical_null_count() > 0 {
                return Err(MeshError::new(
                    ErrorCode::ValueOutOfRange,
                    format!("column `{}` contains NULL although it is declared as NOT NULL", field.name()),
                ));
            }
        }
        let options = arrow::array::RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
        RecordBatch::try_new_with_options(self.schema.clone(), batch.columns().to_vec(), &options).map_err(broken)
    }
}

fn broken(error: arrow::error::ArrowError) -> MeshError {
    MeshError::internal(format!("rebatching failed: {error}"))
}

/// Bytes used by a batch's own rows, even if it is a slice of larger buffers.
pub(crate) fn bytes_of(batch: &RecordBatch) -> u64 {
    let of = |column: &arrow::array::ArrayRef| {
        let data = column.to_data();
        data.get_slice_memory_size().unwrap_or_else(|_| data.get_buffer_memory_size()) as u64
    };
    batch.columns().iter().map(of).sum()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use arrow::{
        array::{Array, AsArray, Int64Array, StringArray},
        datatypes::{DataType, Field, Int64Type, Schema},
    };

    use super::*;

    fn schema() -> SchemaRef {
        Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, false), Field::new("v", DataType::Utf8, true)]))
    }

    fn batch(from: i64, rows: i64) -> RecordBatch {
        let k = Int64Array::from_iter_values(from..from + rows);
        let v: StringArray = (from..from + rows).map(|i| (i % 3 != 0).then(|| format!("v{i}"))).collect();
        RecordBatch::try_new(schema(), vec![Arc::new(k), Arc::new(v)]).unwrap()
    }

    fn cut(sizes: &[i64], rows: usize) -> Vec<RecordBatch> {
        let mut rebatcher = Rebatcher::new(schema(), rows);
        let mut out = Vec::new();
        let mut from = 0;
        for size in sizes {
            out.extend(rebatcher.push(batch(from, *size)).unwrap());
            while let Some(full) = rebatcher.next() {
                out.push(full);
            }
            from += size;
        }
        out.extend(rebatcher.finish().unwrap());
        assert!(rebatcher.finish().unwrap().is_none());
        out
    }

    #[test]
    fn every_cut_gives_the_same_batches() {
        let whole = cut(&[100], 8);
        assert_eq!(whole.iter().map(RecordBatch::num_rows).collect::<Vec<_>>(), [vec![8; 12], vec![4]].concat());
        let keys: Vec<i64> =
            whole.iter().flat_map(|b| b.column(0).as_primitive::<Int64Type>().values().to_vec()).collect();
        assert_eq!(keys, (0..100).collect::<Vec<_>>());
        for sizes in [vec![8; 12], vec![1; 100], vec![0, 7, 9, 0, 60, 24], vec![99, 1], vec![8, 3, 8, 8, 73]] {
            let mut sizes = sizes;
            let sum: i64 = sizes.iter().sum();
            sizes.push(100 - sum);
            assert_eq!(cut(&sizes, 8), whole, "{sizes:?}");
        }
    }

    #[test]
    fn wide_rows_make_short_batches_whatever_they_came_in() {
        // Rows with a third of a batch's bytes, some with twice a batch's bytes, and narrow ones in between.
        let width = |row: i64| match row % 10 {
            3 => CANONICAL_BYTES_MAX as usize * 2,
            0..5 => CANONICAL_BYTES_MAX as usize / 3,
            _ => 10,
        };
        let batch = |from: i64, rows: i64| {
            let k = Int64Array::from_iter_values(from..from + rows);
            let v: StringArray = (from..from + rows).map(|row| Some("v".repeat(width(row)))).collect();
            RecordBatch::try_new(schema(), vec![Arc::new(k), Arc::new(v)]).unwrap()
        };
        let cut = |sizes: &[i64]| {
            let (mut rebatcher, mut out, mut from) = (Rebatcher::new(schema(), 4), Vec::new(), 0);
            for size in sizes {
                out.extend(rebatcher.push(batch(from, *size)).unwrap());
                out.extend(std::iter::from_fn(|| rebatcher.next()));
                from += size;
            }
            out.extend(rebatcher.finish().unwrap());
            out.iter().map(|b| (b.num_rows(), batch_bytes(b))).collect::<Vec<_>>()
        };
        let whole = cut(&[20]);
        assert_eq!(whole.iter().map(|(rows, _)| *rows).collect::<Vec<_>>(), [2, 1, 1, 4, 4, 1, 1, 4, 2]);
        assert!(whole.iter().all(|(rows, bytes)| *rows == 1 || *bytes <= CANONICAL_BYTES_MAX));
        for sizes in [vec![1; 20], vec![2; 10], vec![4; 5], vec![3, 4, 5, 8], vec![10, 10], vec![19, 1]] {
            assert_eq!(cut(&sizes), whole, "{sizes:?}");
        }
    }

    #[test]
    fn nothing_in_nothing_out() {
        assert!(cut(&[], 8).is_empty());
        assert!(cut(&[0, 0], 8).is_empty());
    }

    #[test]
    fn rows_without_columns_are_counted() {
        let empty: SchemaRef = Arc::new(Schema::empty());
        let rows = |n| {
            let options = arrow::array::RecordBatchOptions::new().with_row_count(Some(n));
            RecordBatch::try_new_with_options(empty.clone(), vec![], &options).unwrap()
        };
        let mut rebatcher = Rebatcher::new(empty.clone(), 8);
        assert!(rebatcher.push(rows(11)).unwrap().is_none());
        assert_eq!(rebatcher.next().unwrap().num_rows(), 8);
        assert!(rebatcher.push(rows(1)).unwrap().is_none());
        assert_eq!(rebatcher.finish().unwrap().unwrap().num_rows(), 4);
    }

    #[test]
    fn other_types_and_forbidden_nulls_are_refused() {
        let mut rebatcher = Rebatcher::new(schema(), 8);
        let nullable =
            Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, true), Field::new("v", DataType::Utf8, true)]));
        let columns: Vec<Arc<dyn Array>> =
            vec![Arc::new(Int64Array::from(vec![Some(1), None])), Arc::new(StringArray::from(vec!["a", "b"]))];
        let nulls = RecordBatch::try_new(nullable, columns).unwrap();
        assert_eq!(rebatcher.push(nulls).unwrap_err().code, ErrorCode::ValueOutOfRange);
        let one = RecordBatch::try_new(
            Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, false)])),
            vec![Arc::new(Int64Array::from(vec![1]))],
        );
        assert_eq!(rebatcher.push(one.unwrap()).unwrap_err().code, ErrorCode::UnsupportedType);
    }
}
