//! The label of a partial result: the sources that it lacks. It is in the metadata of the result's schema, so that it
//! stays with the rows in jobs, Arrow streams and Parquet files.
//!
//! INVARIANT: results with different labels share no resume point, so a client cannot continue one with the other.

use std::sync::Arc;

use arrow::datatypes::{Schema, SchemaRef};
use xxhash_rust::xxh3::xxh3_128;

use crate::resume::ResumePoint;

/// Key in the metadata of a schema. Its value is the sorted names, separated by commas.
pub const LABEL_KEY: &str = "greylag.missing_sources";

/// `None` for a complete result.
pub fn get_label(schema: &Schema) -> Option<&str> {
    schema.metadata().get(LABEL_KEY).map(String::as_str)
}

/// Empty for a complete result.
pub fn list_missing(schema: &Schema) -> Vec<&str> {
    get_label(schema).into_iter().flat_map(|label| label.split(',')).collect()
}

/// The schema with this label in place of its own.
pub fn set_label(schema: SchemaRef, label: Option<&str>) -> SchemaRef {
    if get_label(&schema) == label {
        return schema;
    }
    let mut schema = Arc::unwrap_or_clone(schema);
    schema.metadata.remove(LABEL_KEY);
    schema.metadata.extend(label.map(|label| (LABEL_KEY.to_owned(), label.to_owned())));
    Arc::new(schema)
}

/// The label for people to read.
pub fn write_notice(schema: &Schema) -> Option<String> {
    get_label(schema).map(|label| format!("partial result: `{}` could not be reached", label.replace(',', "`, `")))
}

/// The resume point before the first row.
pub fn find_start(schema: &Schema) -> ResumePoint {
    ResumePoint { digest: get_label(schema).map_or(0, |label| xxh3_128(label.as_bytes())), ..ResumePoint::default() }
}

/// The resume point that the next batch extends, for a client that has sent `resume`.
pub fn find_position(schema: &Schema, resume: ResumePoint) -> ResumePoint {
    if resume.is_empty() { find_start(schema) } else { resume }
}
