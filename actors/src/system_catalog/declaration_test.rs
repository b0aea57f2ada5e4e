//! Checks the declarations against the lists that other crates keep, and that they describe everything.

#![expect(clippy::unwrap_used)]

use greylag_protocol::{
    deprecated::{ALIASES, Surface},
    step::Step,
};

use super::{registry::SystemTable, statements::QUERIES};

/// Whether the text has several words, begins with a capital letter, and ends with a full stop.
fn is_sentence(text: &str) -> bool {
    text.starts_with(char::is_uppercase) && text.ends_with('.') && text.split_whitespace().count() >= 3
}

#[test]
fn the_engine_knows_the_declared_names() {
    let declared: Vec<&str> = SystemTable::ALL.iter().map(|table| table.name()).collect();
    assert_eq!(greylag_ports::system_tables::NAMES, declared);
}

#[test]
fn every_table_and_column_is_described_in_sentences() {
    for table in SystemTable::ALL {
        let table = table.get_declaration();
        assert!(is_sentence(table.description.trim()), "system.{}: {}", table.name, table.description);
        for field in table.schema().fields() {
            let column = format!("system.{}.{}", table.name, field.name());
            let description = table.describe_column(field.name()).unwrap_or_default();
            assert!(is_sentence(&description), "{column}: {description}");
            assert!(!description.contains('|'), "{column}: a bar would end the cell in the manual");
            if field.is_nullable() && !table.is_deprecated(field.name()) {
                assert!(description.contains("NULL"), "{column} must say when it is NULL");
            }
        }
    }
}

#[test]
fn every_alias_is_a_column_with_the_type_of_the_current_one() {
    for alias in ALIASES {
        let Surface::SystemColumn(table) = alias.surface else { continue };
        let schema = SystemTable::find(table).unwrap().get_declaration().schema();
        let old = schema.field_with_name(alias.old).unwrap();
        let new = schema.field_with_name(alias.new).unwrap();
        assert_eq!(&old.clone().with_name(alias.new), new);
    }
}

#[test]
fn a_history_table_has_no_deprecated_columns() {
    let parent = SystemTable::Queries.get_declaration().schema();
    let history = SystemTable::QueryHistory.get_declaration().schema();
    assert!(parent.index_of("door").is_ok());
    assert!(history.index_of("door").is_err());
    assert!(history.index_of("gateway").is_ok());
}

#[test]
fn each_step_has_its_column_in_order() {
    let fields = QUERIES.declaration.column_descriptions.iter();
    let columns: Vec<&str> = fields.filter_map(|(name, _)| name.strip_suffix("_us")).collect();
    let steps: Vec<&str> = Step::ALL.iter().map(|step| step.name()).collect();
    assert_eq!(columns, steps);
}
