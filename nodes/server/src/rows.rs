//! Small results as text, for code that asks a node about itself.

use arrow::array::{AsArray, RecordBatch};

/// Values of one text column over all batches.
pub fn texts(batches: &[RecordBatch], column: usize) -> anyhow::Result<Vec<String>> {
    let mut found = Vec::new();
    for batch in batches {
        let plain = arrow::compute::cast(batch.column(column), &arrow::datatypes::DataType::Utf8)?;
        found.extend(plain.as_string::<i32>().iter().flatten().map(str::to_owned));
    }
    Ok(found)
}

/// `1 row`, `2 rows`.
pub fn counted_rows(rows: u64) -> String {
    if rows == 1 { "1 row".to_owned() } else { format!("{rows} rows") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_row_is_no_rows() {
        assert_eq!([0, 1, 2].map(counted_rows), ["0 rows", "1 row", "2 rows"]);
    }
}
