//! Writes rows as PostgreSQL's text for a record: `(1,"a b",)`. An empty member is NULL.

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, StringArray},
    datatypes::DataType,
};
use datafusion::common::{Result, utils::SingleRowListArrayBuilder};
use greylag_protocol::text::{self, list::is_blank};

use super::call::unsupported;
use crate::error::external;

/// Most rows and arrays within each other. Each level doubles the quotes of those within it.
const LEVELS_MAX: usize = 4;
/// Characters that need quotes in a member.
const QUOTED: [char; 6] = ['"', '\\', '(', ')', ',', '\u{b}'];

/// Whether the values of this type are rows, or arrays of rows.
pub(crate) fn has_records(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) => has_records(item.data_type()),
        other => matches!(other, DataType::Struct(_)),
    }
}

/// The text of a value that is not NULL.
pub(super) fn write_value(array: &ArrayRef, row: usize) -> Result<String> {
    write_within(array, row, 0)
}

fn write_within(array: &ArrayRef, row: usize, levels: usize) -> Result<String> {
    if levels == LEVELS_MAX && array.data_type().is_nested() {
        return unsupported(format_args!("a text of more than {LEVELS_MAX} rows and arrays within each other"));
    }
    let write_part = |part: &ArrayRef, at: usize| {
        let is_null = part.is_null(at) || part.data_type().is_null();
        if is_null { Ok(None) } else { write_within(part, at, levels + 1).map(Some) }
    };
    if let Some(rows) = array.as_struct_opt() {
        let members = rows.columns().iter().map(|column| Ok(write_part(column, row)?.map(quote).unwrap_or_default()));
        return Ok(format!("({})", members.collect::<Result<Vec<_>>>()?.join(",")));
    }
    if !has_records(array.data_type()) {
        return text::written(array, row).map_err(external);
    }
    let elements = array.as_list::<i32>().value(row);
    let texts = (0..elements.len()).map(|at| write_part(&elements, at)).collect::<Result<StringArray>>()?;
    if elements.data_type().is_list() {
        let dimensions: Vec<&str> = texts.iter().map(|text| text.unwrap_or("NULL")).collect();
        return Ok(format!("{{{}}}", dimensions.join(",")));
    }
    let list: ArrayRef = Arc::new(SingleRowListArrayBuilder::new(Arc::new(texts)).build_list_array());
    text::written(&list, 0).map_err(external)
}

fn quote(member: String) -> String {
    if !member.is_empty() && !member.contains(|it: char| QUOTED.contains(&it) || is_blank(it)) {
        return member;
    }
    format!("\"{}\"", member.replace('\\', "\\\\").replace('"', "\"\""))
}
