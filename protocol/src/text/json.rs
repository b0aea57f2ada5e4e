//! Values as JSON, as PostgreSQL's `to_json` writes them.

use arrow::{
    array::{Array, ArrayRef, AsArray},
    datatypes::{DataType, Field},
};

use super::{elements, moment_at, point, written};
use crate::{Result, infinity::Infinity};

/// Marks a column as JSON, with the name from Arrow's canonical extension types.
pub const MARK: (&str, &str) = ("ARROW:extension:name", "arrow.json");
const JSONB: &str = "greylag.jsonb";

/// The field, marked as text of this type.
pub fn marked_as(field: Field, name: &str) -> Field {
    field.with_metadata([(MARK.0.to_owned(), name.to_owned())].into())
}

/// Whether the column contains JSON.
pub fn is_marked(field: &Field) -> bool {
    let (key, name) = MARK;
    field.metadata().get(key).is_some_and(|own| own == name)
}

/// The field, marked as JSON that clients of PostgreSQL get as `jsonb`.
pub fn mark_jsonb(field: Field) -> Field {
    field.with_metadata([MARK, (JSONB, "true")].map(|(key, value)| (key.to_owned(), value.to_owned())).into())
}

pub fn is_jsonb(field: &Field) -> bool {
    is_marked(field) && field.metadata().contains_key(JSONB)
}

/// The value of one row as JSON.
pub fn value(array: &ArrayRef, row: usize, field: &Field) -> Result<String> {
    if array.is_null(row) {
        return Ok("null".to_owned());
    }
    Ok(match array.data_type() {
        DataType::Null => "null".to_owned(),
        DataType::Boolean => array.as_boolean().value(row).to_string(),
        DataType::Float32 | DataType::Float64 => {
            let number = written(array, row)?;
            if number.ends_with(|last: char| last.is_ascii_digit()) { number } else { quoted(&number) }
        }
        DataType::Timestamp(..) if Infinity::find(array, row).is_none() => match moment_at(array, row) {
            Some(moment) => quoted(&point(moment, array.data_type(), 'T')),
            None => quoted(&written(array, row)?),
        },
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            let values = elements(array, row)?;
            let values = (0..values.len()).map(|row| value(&values, row, item));
            format!("[{}]", values.collect::<Result<Vec<_>>>()?.join(","))
        }
        DataType::Struct(fields) => {
            let columns = array.as_struct().columns().iter().zip(fields);
            let members =
                columns.map(|(column, field)| Ok(format!("{}:{}", quoted(field.name()), value(column, row, field)?)));
            format!("{{{}}}", members.collect::<Result<Vec<_>>>()?.join(","))
        }
        DataType::Map(..) => {
            let entries = array.as_map().value(row);
            let (keys, values) = (entries.column(0), entries.column(1));
            let of = Field::new("value", values.data_type().clone(), true);
            let members = (0..entries.len())
                .map(|row| Ok(format!("{}:{}", quoted(&written(keys, row)?), value(values, row, &of)?)));
            format!("{{{}}}", members.collect::<Result<Vec<_>>>()?.join(","))
        }
        other if other.is_integer() || other.is_decimal() => written(array, row)?,
        _ if is_marked(field) => written(array, row)?,
        _ => quoted(&written(array, row)?),
    })
}

/// A text as a JSON string.
pub fn quoted(text: &str) -> String {
    let mut json = String::with_capacity(text.len() + 2);
    json.push('"');
    for character in text.chars() {
        match character {
            '"' => json.push_str("\\\""),
            '\\' => json.push_str("\\\\"),
            '\u{8}' => json.push_str("\\b"),
            '\u{c}' => json.push_str("\\f"),
            '\n' => json.push_str("\\n"),
            '\r' => json.push_str("\\r"),
            '\t' => json.push_str("\\t"),
            '\0'..' ' => json.push_str(&format!("\\u{:04x}", u32::from(character))),
            other => json.push(other),
        }
    }
    json.push('"');
    json
}
