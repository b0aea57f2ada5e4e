//! One page of a result, small enough for a model.
//!
//! A page's handle is a position and a digest, not a job. A job for each call would involve all coordinators and the
//! disk, and compute rows that no model reads. An open cursor would hold a permit while the model thinks.

use std::{fmt, str::FromStr};

use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::FieldRef,
};
use futures::TryStreamExt;
use greylag_protocol::{
    ErrorCode, MeshError, Result, partial::list_missing, restricted::list_marks, statement::RunningStatement,
    text::json,
};
use ring::digest::{Context, SHA256};
use serde_json::{Value, json};

use super::{ANSWER_BYTES_MAX, TEXT_CHARS_MAX, catalog::name_type, cut_text, write_visibly};
use crate::client_types::{client_batch, marked_schema};

pub(super) const ROWS_DEFAULT: usize = 50;
pub(super) const ROWS_MAX: usize = 1_000;
/// Rows that a cursor can lead past. Each page reads those before it again.
const CURSOR_ROWS_MAX: usize = 20_000;
/// Larger whole numbers are not exact in the JSON of most languages.
const EXACT_MAX: u64 = 1 << 53;

#[derive(Debug, Clone, Copy)]
pub(crate) struct PageLimits {
    pub rows: usize,
    pub bytes: usize,
    /// Of one value.
    pub chars: usize,
}

impl PageLimits {
    /// GL6002 for a number of rows that is out of range.
    pub(crate) fn for_model(rows: Option<usize>) -> Result<Self> {
        match rows.unwrap_or(ROWS_DEFAULT) {
            rows @ 1..=ROWS_MAX => Ok(Self { rows, bytes: ANSWER_BYTES_MAX - 512, chars: TEXT_CHARS_MAX }),
            _ => Err(MeshError::invalid_resource(format!("`rows` must be from 1 to {ROWS_MAX}"))),
        }
    }
}

/// A place in a result, with a digest of the rows before it. The mesh keeps nothing for it, so it is valid at any node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    pub rows: usize,
    /// `None` for rows that cannot have changed.
    pub digest: Option<String>,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.rows, self.digest.as_deref().unwrap_or_default())
    }
}

impl FromStr for Cursor {
    type Err = MeshError;

    fn from_str(text: &str) -> Result<Self> {
        match text.split_once('-').map(|(rows, digest)| (rows.parse(), digest)) {
            Some((Ok(rows @ ..=CURSOR_ROWS_MAX), digest)) => Ok(Self { rows, digest: Some(digest.to_owned()) }),
            Some((Ok(_), _)) => {
                Err(MeshError::invalid_resource(format!("a cursor ends at {CURSOR_ROWS_MAX} rows: use `submit_job`")))
            }
            _ => Err(MeshError::invalid_resource("`cursor` is not a `next_cursor` of this tool")),
        }
    }
}

pub(crate) struct Page {
    /// Name and type.
    pub columns: Vec<(String, String)>,
    pub rows: Vec<Vec<Value>>,
    pub correction: Option<String>,
    missing: Vec<String>,
    /// The marks of row filters and masks, by their names.
    marks: Vec<(&'static str, Value)>,
    /// `None` after the last row.
    pub(super) next: Option<Cursor>,
}

impl Page {
    /// Reads no further than it has to. GL3012 if the rows before `after` are not those of its digest.
    pub(super) async fn read(mut running: RunningStatement, after: &Cursor, limits: PageLimits) -> Result<Self> {
        let schema = marked_schema(&running.schema);
        let columns = schema.fields().iter().map(|field| (cut_text(field.name(), limits.chars), name_type(field)));
        let missing = list_missing(&schema).into_iter().map(str::to_owned).collect();
        let marks = list_marks(&schema).map(|(mark, names)| (mark, json!(names))).collect();
        let mut page = Self {
            columns: columns.collect(),
            rows: Vec::new(),
            correction: running.correction,
            missing,
            marks,
            next: None,
        };
        let (mut digest, mut seen, mut bytes) = (Context::new(&SHA256), 0, write_visibly(&page.write()).len());
        // A cursor continues only a result that lacks the same sources.
        digest.update(page.missing.join(",").as_bytes());
        let finish = |digest: &Context| hex::encode(&digest.clone().finish().as_ref()[..8]);
        while let Some(batch) = running.batches.try_next().await? {
            let skipped =
                if after.digest.is_none() { after.rows.saturating_sub(seen).min(batch.num_rows()) } else { 0 };
            seen += skipped;
            let batch = client_batch(&schema, &batch)?;
            for at in skipped..batch.num_rows() {
                if seen == after.rows && after.digest.as_ref().is_some_and(|own| *own != finish(&digest)) {
                    return Err(report_change());
                }
                let row = read_row(&batch, at, limits.chars)?;
                let text = write_visibly(&json!(row));
                if seen >= after.rows {
                    bytes += text.len() + 1;
                    if page.rows.len() == limits.rows || bytes > limits.bytes {
                        page.next = Some(Cursor { rows: seen, digest: Some(finish(&digest)) });
                        return if page.rows.is_empty() { Err(reject_width(limits)) } else { Ok(page) };
                    }
                    page.rows.push(row);
                }
                digest.update(text.as_bytes());
                seen += 1;
            }
        }
        match page.rows.is_empty() {
            true if after.digest.is_some() => Err(report_change()),
            true if bytes > limits.bytes => Err(reject_width(limits)),
            _ => Ok(page),
        }
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.next.is_some()
    }

    pub(super) fn write(&self) -> Value {
        let columns: Vec<Value> =
            self.columns.iter().map(|(name, kind)| json!({ "name": name, "type": kind })).collect();
        let mut page = json!({ "columns": columns, "rows": self.rows });
        if let Some(correction) = &self.correction {
            page["corrected_sql"] = json!(correction);
        }
        if !self.missing.is_empty() {
            page["missing_sources"] = json!(self.missing);
        }
        for (mark, names) in &self.marks {
            page[*mark] = names.clone();
        }
        page
    }
}

fn report_change() -> MeshError {
    let message =
        "the rows before the cursor have changed, or come in another order: add `ORDER BY`, or use `submit_job`";
    MeshError::new(ErrorCode::ReplayDiffers, message)
}

fn reject_width(limits: PageLimits) -> MeshError {
    MeshError::new(ErrorCode::FrameTooLarge, format!("a row is over {} bytes: select fewer columns", limits.bytes))
}

fn read_row(batch: &RecordBatch, row: usize, chars_max: usize) -> Result<Vec<Value>> {
    let columns = batch.columns().iter().zip(batch.schema_ref().fields());
    let read = |(column, field): (&ArrayRef, &FieldRef)| {
        let text = json::value(column, row, field)?;
        // The text of a double is exact, however many digits it has.
        let double = column.data_type().is_floating().then(|| text.parse::<f64>().ok()).flatten();
        Ok(double.map_or_else(|| read_value(text, chars_max), |double| json!(double)))
    };
    columns.map(read).collect()
}

/// A value that would lose digits as a JSON number, or that is too long, becomes a text.
fn read_value(json: String, chars_max: usize) -> Value {
    let is_exact = |number: &str| match number.parse::<i64>() {
        Ok(whole) => whole.unsigned_abs() <= EXACT_MAX,
        Err(_) => {
            number.split(['e', 'E']).next().is_some_and(|digits| digits.trim_matches(['0', '.', '-']).len() <= 16)
        }
    };
    let has_exact_numbers = json.split(|c| !matches!(c, '0'..='9' | '.' | '-' | 'e' | 'E')).all(is_exact);
    match serde_json::from_str(&json) {
        Ok(Value::String(text)) => json!(cut_text(&text, chars_max)),
        Ok(value) if has_exact_numbers && json.len() <= chars_max => value,
        _ => json!(cut_text(&json, chars_max)),
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use std::sync::Arc;

    use arrow::array::StringArray;
    use greylag_protocol::QueryId;

    use super::*;

    fn run(values: &[String], batch_rows: usize) -> RunningStatement {
        let batch = |values: &[String]| {
            RecordBatch::try_from_iter([("v", Arc::new(StringArray::from(values.to_vec())) as ArrayRef)]).unwrap()
        };
        let batches: Vec<_> = values.chunks(batch_rows).map(|values| Ok(batch(values))).collect();
        RunningStatement::new(QueryId(uuid::Uuid::nil()), batch(&[]).schema(), Box::pin(futures::stream::iter(batches)))
    }

    #[tokio::test]
    async fn pages_contain_each_row_once_whatever_the_batches() {
        let values: Vec<String> = (0..60).map(|n| "x".repeat(n * 7 % 40)).collect();
        for (rows, bytes) in [(1, 999), (7, 999), (60, 9_999), (99, 150)] {
            let (mut cursor, mut read) = (Some(Cursor::default()), Vec::new());
            while let Some(after) = cursor {
                let limits = PageLimits { rows, bytes, chars: 99 };
                let page = Page::read(run(&values, 1 + read.len() % 9), &after, limits).await.unwrap();
                assert!(page.rows.len() <= rows && page.write().to_string().len() <= bytes);
                read.extend(page.rows.iter().map(|row| row[0].as_str().unwrap().to_owned()));
                cursor = page.next.map(|next| next.to_string().parse().unwrap());
            }
            assert_eq!(read, values);
        }
    }

    #[tokio::test]
    async fn a_cursor_notices_other_rows() {
        let texts = |text: &str| text.chars().map(String::from).collect::<Vec<_>>();
        let limits = PageLimits::for_model(Some(2)).unwrap();
        let next = Page::read(run(&texts("abc"), 2), &Cursor::default(), limits).await.unwrap().next.unwrap();
        for changed in ["bac", "a", "ab"] {
            let read = Page::read(run(&texts(changed), 2), &next, limits).await;
            assert_eq!(read.err().map(|error| error.code), Some(ErrorCode::ReplayDiffers), "{changed}");
        }
    }

    #[test]
    fn no_number_loses_digits() {
        for exact in ["12", "-9007199254740992", "1.50", "1e+300", "[1,2.5]", "true", "null"] {
            assert_eq!(read_value(exact.into(), 99), serde_json::from_str::<Value>(exact).unwrap());
        }
        for long in ["9007199254740993", "1234567890.123456789", "[123456789012345678901234567890]"] {
            assert_eq!(read_value(long.into(), 99), json!(long));
        }
    }
}
