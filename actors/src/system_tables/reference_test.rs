//! `docs/system-tables.md` has a section for each table. Its text is written by hand, and its columns are generated.

#![expect(clippy::unwrap_used)]

use greylag_protocol::postgres::ColumnType;

use super::columns::{TABLES, find_parent, schema};
use crate::deprecated::resolve_column;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/system-tables.md");
const HEAD: &str = "| column | type | NULL |\n|---|---|---|\n";

#[test]
fn the_reference_lists_every_table_and_column() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let mut sections = page.split("\n## ");
    let mut written = sections.next().unwrap().to_owned();
    let sections: Vec<&str> = sections.collect();
    let mut tables = TABLES.to_vec();
    tables.sort_by_key(|(name, _)| *name);
    for (name, columns) in tables {
        let section = sections.iter().find(|section| section.starts_with(&format!("system.{name}\n")));
        assert!(section.is_some(), "{PAGE} needs a section `## system.{name}` that says what a row is");
        if find_parent(name).is_some() {
            written.push_str(&format!("\n## {}", section.unwrap()));
            continue;
        }
        written.push_str(&format!("\n## {}\n\n{HEAD}", section.unwrap().split(HEAD).next().unwrap().trim_end()));
        for field in
            schema(name, columns).fields().iter().filter(|field| resolve_column(name, field.name()) == field.name())
        {
            let (kind, nullable) = (ColumnType::of(field).of.name, if field.is_nullable() { "yes " } else { "" });
            written.push_str(&format!("| `{}` | {kind} | {nullable}|\n", field.name()));
        }
    }
    if std::env::var_os("GREYLAG_TEST_UPDATE").is_some() {
        return std::fs::write(PAGE, written).unwrap();
    }
    assert!(page == written, "{PAGE} is out of date: run this test with GREYLAG_TEST_UPDATE=1");
}
