//! Generates `docs/functions.md` below its introduction, from the functions that statements can call.

#![expect(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};

use datafusion::{
    execution::{SessionStateBuilder, SessionStateDefaults},
    logical_expr::Documentation,
};

use crate::{
    functions::{WithFunctions, call::Scalar, connection, growth::Growth, list_internal, list_offered},
    sql::{pg_catalog, semantics},
};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/functions.md");

/// By heading: the names of each function, and its arguments.
#[derive(Default)]
struct Reference(BTreeMap<&'static str, BTreeMap<String, String>>);

impl Reference {
    fn add(&mut self, heading: &'static str, name: &str, aliases: &[String], arguments: String) {
        let aliases: BTreeSet<&str> = aliases.iter().map(String::as_str).filter(|alias| *alias != name).collect();
        let names: Vec<String> = [name].into_iter().chain(aliases).map(|name| format!("`{name}`")).collect();
        self.0.entry(heading).or_default().insert(names.join(", "), arguments);
    }
}

fn name_arguments(documentation: Option<&Documentation>) -> String {
    let arguments = documentation.and_then(|documentation| documentation.arguments.as_ref());
    let names: Vec<&str> = arguments.into_iter().flatten().map(|(name, _)| name.as_str()).collect();
    if documentation.is_some() { format!("({})", names.join(", ")) } else { String::new() }
}

fn choose_heading(documentation: Option<&Documentation>) -> &'static str {
    match documentation.and_then(|documentation| documentation.doc_section.label.split(' ').next()) {
        Some("Math") => "Numbers",
        Some("String") => "Text",
        Some("Binary" | "Hashing") => "Bytes",
        Some("Regular") => "Regular expressions",
        Some("Time") => "Dates and times",
        Some("Array") => "Arrays",
        Some("Struct" | "Map" | "Union") => "Structs and maps",
        _ => "Other functions",
    }
}

fn collect_functions() -> Reference {
    let (state, mut reference) = (SessionStateBuilder::new().with_functions().build(), Reference::default());
    let theirs = SessionStateDefaults::default_scalar_functions();
    for function in state.scalar_functions().values().filter(|function| Growth::find(function).is_some()) {
        // An override has no documentation of its own.
        let name = function.name();
        let documentation = theirs.iter().find(|known| known.name() == name).and_then(|known| known.documentation());
        match list_offered().find(|(_, scalar)| scalar.name() == name) {
            Some((subject, scalar)) => reference.add(subject, name, function.aliases(), Scalar::write_forms(scalar)),
            None if list_internal().any(|scalar| scalar.name() == name) => {}
            None => {
                reference.add(choose_heading(documentation), name, function.aliases(), name_arguments(documentation))
            }
        }
    }
    for function in state.aggregate_functions().values().collect::<Vec<_>>() {
        reference.add("Aggregates", function.name(), function.aliases(), name_arguments(function.documentation()));
    }
    for function in state.window_functions().values().collect::<Vec<_>>() {
        reference.add(
            "Window functions",
            function.name(),
            function.aliases(),
            name_arguments(function.documentation()),
        );
    }
    let catalog = pg_catalog::list_functions().chain(connection::FUNCTIONS.iter().map(|(name, ..)| *name));
    catalog.for_each(|name| reference.add("The catalog and the connection", name, &[], String::new()));
    for name in semantics::set_functions::list_names() {
        reference.add("Functions that return rows", &name, &[], String::new());
    }
    reference
}

#[test]
fn the_reference_lists_every_function() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let mut written = page.split("\n## ").next().unwrap().to_owned();
    for (heading, functions) in collect_functions().0 {
        written.push_str(&format!("\n## {heading}\n\n"));
        for (names, arguments) in functions {
            written.push_str(format!("- {names} {arguments}").trim_end());
            written.push('\n');
        }
    }
    if std::env::var_os("GREYLAG_TEST_UPDATE").is_some() {
        return std::fs::write(PAGE, written).unwrap();
    }
    assert!(page == written, "{PAGE} is out of date: run this test with GREYLAG_TEST_UPDATE=1");
}
