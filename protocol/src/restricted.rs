//! The marks of a result for which policies have filtered rows or masked values. Like the label of a partial result,
//! they are in the metadata of its schema.
//!
//! INVARIANT: the marks follow from the policy decision and the statement, and never from rows. So they do not tell how
//! much is hidden, or whether anything is.

use std::sync::Arc;

use arrow::datatypes::{Schema, SchemaRef};

use crate::name::listed;

/// Keys in the metadata of a schema. Their values are full names, separated by commas.
pub const FILTERED_KEY: &str = "greylag.filtered_tables";
pub const MASKED_KEY: &str = "greylag.masked_columns";
/// Longest value of a mark, since it also travels as a header. Further names are replaced by [`MORE`].
const MARK_BYTES_MAX: usize = 1 << 10;
const MORE: &str = "...";

/// Returns the schema with these marks in place of its own.
pub fn set_marks(schema: SchemaRef, filtered: &[String], masked: &[String]) -> SchemaRef {
    if filtered.is_empty() && masked.is_empty() && schema.metadata().is_empty() {
        return schema;
    }
    let mut schema = Arc::unwrap_or_clone(schema);
    for (key, names) in [(FILTERED_KEY, filtered), (MASKED_KEY, masked)] {
        match names {
            [] => schema.metadata.remove(key),
            _ => schema.metadata.insert(key.to_owned(), join_fitting(names)),
        };
    }
    Arc::new(schema)
}

/// Lists the marks that a result has, each with its name in JSON: `filtered_tables`, `masked_columns`.
pub fn list_marks(schema: &Schema) -> impl Iterator<Item = (&'static str, Vec<&str>)> {
    [FILTERED_KEY, MASKED_KEY]
        .into_iter()
        .filter_map(|key| Some((key.strip_prefix("greylag.")?, listed(schema.metadata().get(key)?))))
}

/// The marks for people to read.
pub fn write_restriction_notice(schema: &Schema) -> Option<String> {
    let describe =
        |(key, deed): (&str, &str)| Some(format!("{deed} `{}`", listed(schema.metadata().get(key)?).join("`, `")));
    let parts: Vec<String> =
        [(FILTERED_KEY, "filter the rows of"), (MASKED_KEY, "mask")].into_iter().filter_map(describe).collect();
    (!parts.is_empty()).then(|| format!("policies {}", parts.join(", and ")).replace(char::is_control, " "))
}

fn join_fitting(names: &[String]) -> String {
    let mut fitting = Vec::new();
    let mut bytes = 0;
    for name in names {
        bytes += name.len() + 1;
        if bytes > MARK_BYTES_MAX {
            fitting.push(MORE);
            break;
        }
        fitting.push(name);
    }
    fitting.join(",")
}
