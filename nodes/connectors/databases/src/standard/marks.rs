//! Reads the marks by which a driver or a server says that a column is more than its Arrow type: Arrow's extension
//! types, and the name that PostgreSQL has for the type.
//!
//! INVARIANT: a marked column has the type that the mark means, or it cannot be compared, or it cannot be read.

use arrow::datatypes::{DataType, Field};
use greylag_ports::logical_type::{LogicalType, Rules};
use greylag_protocol::{
    decimal::{UNCONSTRAINED, mark_wide},
    schema::{FOREIGN_UUID, NativeColumn},
};
use serde_json::Value;

use super::catalog::describe_column;

const POSTGRES_TYPE: &str = "POSTGRESQL:type";
/// These types of PostgreSQL compare as their text does.
const POSTGRES_TEXTS: [&str; 3] = ["text", "varchar", "name"];
/// The scale of a decimal without one, if it has to fit 38 digits.
const NARROW_SCALE: i8 = 10;

/// Returns the name of the type that a field's mark stands for, if that is not its Arrow type.
fn read_mark(field: &Field) -> Option<String> {
    let postgres_type = field.metadata().get(POSTGRES_TYPE).map(String::as_str);
    match (field.extension_type_name(), postgres_type) {
        (Some("arrow.opaque"), _) => {
            let details = serde_json::from_str::<Value>(field.extension_type_metadata().unwrap_or_default());
            Some(details.unwrap_or_default()["type_name"].as_str().unwrap_or("opaque").to_lowercase())
        }
        (Some("arrow.json"), Some("jsonb")) => Some("jsonb".to_owned()),
        (Some(name), _) => Some(name.to_owned()),
        (None, Some(name)) if name == "money" || (field.data_type().is_string() && !POSTGRES_TEXTS.contains(&name)) => {
            Some(name.to_owned())
        }
        (None, _) => None,
    }
}

/// Returns whether a type within this one is known only to its source.
fn has_opaque_part(data_type: &DataType) -> bool {
    let is_opaque =
        |field: &Field| field.extension_type_name() == Some("arrow.opaque") || has_opaque_part(field.data_type());
    match data_type {
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::FixedSizeList(item, _)
        | DataType::Map(item, _) => is_opaque(item),
        DataType::Struct(fields) => fields.iter().any(|field| is_opaque(field)),
        _ => false,
    }
}

/// Describes a decimal that its source sends as text.
pub(crate) fn describe_text_decimal(field: Field, native: NativeColumn) -> (Field, NativeColumn) {
    let field = mark_wide(field.with_data_type(UNCONSTRAINED), NARROW_SCALE);
    (field, NativeColumn { type_name: "numeric".to_owned(), ..native })
}

/// Describes a column of a system that is known only by what its driver or server says. The type `Null` stands for one
/// that cannot be read.
pub(crate) fn describe_marked_column(given: &Field) -> (Field, NativeColumn) {
    let (field, native) = describe_column(given);
    let Some(mark) = read_mark(given) else {
        let is_opaque = has_opaque_part(given.data_type());
        return (if is_opaque { field.with_data_type(DataType::Null) } else { field }, native);
    };
    let (field, type_name) = match (mark.as_str(), field.data_type()) {
        ("arrow.json", DataType::Utf8) => (field, "json"),
        ("jsonb", DataType::Utf8) => (LogicalType::new("jsonb", Rules::Jsonb).mark_field(field), "jsonb"),
        ("arrow.uuid", DataType::FixedSizeBinary(16)) => {
            (LogicalType::new("uuid", Rules::Uuid).mark_field(field.with_data_type(DataType::Utf8)), FOREIGN_UUID)
        }
        ("arrow.bool8", DataType::Int8) => (field.with_data_type(DataType::Boolean), "boolean"),
        ("numeric" | "decimal", DataType::Utf8) => return describe_text_decimal(field, native),
        (name, DataType::Utf8) => {
            (LogicalType::new(name, Rules::Opaque { is_canonical: false }).mark_field(field), "opaque")
        }
        ("arrow.fixed_shape_tensor", _) => return (field, native),
        (name, _) => (field.with_data_type(DataType::Null), name),
    };
    (field, NativeColumn { type_name: type_name.to_owned(), ..native })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn describe(data_type: DataType, marks: &[(&str, &str)]) -> (DataType, Option<Rules>) {
        let metadata = marks.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let (field, _) = describe_marked_column(&Field::new("c", data_type, true).with_metadata(metadata));
        (field.data_type().clone(), LogicalType::read_mark(&field).map(|logical| logical.rules.clone()))
    }

    #[test]
    fn a_mark_is_understood_or_keeps_the_column_from_being_compared() {
        use DataType::{Binary, Date32, Date64, FixedSizeBinary, Int64, Null, Utf8};
        let opaque = |details| [("ARROW:extension:name", "arrow.opaque"), ("ARROW:extension:metadata", details)];
        let not_comparable = (Utf8, Some(Rules::Opaque { is_canonical: false }));
        assert_eq!(describe(Utf8, &opaque(r#"{"type_name": "numeric"}"#)), (UNCONSTRAINED, None));
        assert_eq!(describe(Utf8, &opaque(r#"{"type_name": "hierarchyid"}"#)), not_comparable);
        assert_eq!(describe(Utf8, &opaque("not JSON")), not_comparable);
        assert_eq!(describe(Binary, &opaque(r#"{"type_name": "inet"}"#)), (Null, None));
        assert_eq!(describe(FixedSizeBinary(16), &[("ARROW:extension:name", "arrow.uuid")]), (Utf8, Some(Rules::Uuid)));
        assert_eq!(describe(Utf8, &[(POSTGRES_TYPE, "bpchar")]), not_comparable);
        assert_eq!(describe(Utf8, &[(POSTGRES_TYPE, "varchar")]), (Utf8, None));
        assert_eq!(describe(Int64, &[(POSTGRES_TYPE, "money")]), (Null, None));
        assert_eq!(describe(Date64, &[]), (Date32, None));
    }
}
