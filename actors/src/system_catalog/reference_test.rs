//! Checks that `docs/system-tables.md` shows the declarations. The text before the first table's section is written by
//! hand, and `GREYLAG_TEST_UPDATE=1` writes the rest.

#![expect(clippy::unwrap_used)]

use greylag_protocol::postgres::ColumnType;

use super::{declaration::Declaration, registry::SystemTable};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/system-tables.md");
const SECTION_START: &str = "\n## system.";
const COLUMNS_HEAD: &str = "| column | type | NULL | description |\n|---|---|---|---|\n";

#[test]
fn the_reference_describes_every_table_and_column() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let introduction = page.split(SECTION_START).next().unwrap();
    let mut tables = SystemTable::ALL.to_vec();
    tables.sort_by_key(|table| table.name());
    let mut written = introduction.to_owned();
    for table in tables {
        written.push_str(&write_section(table.get_declaration()));
    }
    if std::env::var_os("GREYLAG_TEST_UPDATE").is_some() {
        std::fs::write(PAGE, written).unwrap();
        return;
    }
    assert!(page == written, "{PAGE} is out of date: run this test with GREYLAG_TEST_UPDATE=1");
}

/// Writes the section of one table. That of a history table does not repeat its parent's columns.
fn write_section(table: &Declaration) -> String {
    let mut section = format!("{SECTION_START}{}\n\n{}\n", table.name, table.description.trim());
    if table.parent.is_some() {
        return section;
    }
    section.push('\n');
    section.push_str(COLUMNS_HEAD);
    for field in table.schema().fields() {
        let name = field.name();
        if table.is_deprecated(name) {
            continue;
        }
        let type_name = ColumnType::of(field).of.name;
        let nullable = if field.is_nullable() { "yes " } else { "" };
        let description = table.describe_column(name).unwrap();
        section.push_str(&format!("| `{name}` | {type_name} | {nullable}| {description} |\n"));
    }
    section
}
