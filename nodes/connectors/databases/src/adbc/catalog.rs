//! Reads tables and columns through the calls that every ADBC driver has.

use std::collections::BTreeMap;

use adbc_core::{Connection, options::ObjectDepth};
use arrow::{
    array::{AsArray, StructArray},
    datatypes::{DataType, Field},
};
use greylag_protocol::{
    Result,
    schema::{NativeColumn, SourceSchema, TableSchema, VARYING_TEXT},
};

use super::{driver::Session, duckdb_catalog, postgres_catalog};
use crate::standard::{
    catalog::{TablePlace, assemble_source, assemble_table, read_texts, report_odd_listing},
    marks::{describe_marked_column, describe_text_decimal},
    system::System,
};

/// The system's own name for the type of each column of a table, by the column's name.
type TypeNames = BTreeMap<String, String>;

pub(super) fn describe_source(session: &mut Session) -> Result<SourceSchema> {
    let version = session.identify_vendor().join(" ");
    let tables = if session.driver.file.is_some() {
        duckdb_catalog::describe_tables(session)?
    } else {
        describe_tables(session)?
    };
    Ok(assemble_source(&session.driver.spec, &session.driver.settings, version, tables))
}

/// Tables that the account cannot describe are left out.
fn describe_tables(session: &mut Session) -> Result<Vec<TableSchema>> {
    let driver = session.driver.clone();
    let system = driver.get_system();
    let all = list_tables(session)?;
    driver.settings.choose_naming(&all)?;
    let included: Vec<&TablePlace> = all.iter().filter(|place| driver.settings.includes(place)).collect();
    let postgres = (system == System::Postgres).then(|| postgres_catalog::Catalog::read(session, &included));
    let postgres = postgres.transpose().map_err(|error| {
        error.reword(|cause| format!("{cause}; if this is not PostgreSQL itself, set option `system: other`"))
    })?;
    let mut type_names = match system {
        System::Postgres => BTreeMap::new(),
        System::Other if !driver.is_odbc() => BTreeMap::new(),
        _ => list_type_names(session, &included)?,
    };
    let mut tables = Vec::new();
    for place in included {
        let catalog = (!place.catalog.is_empty()).then_some(place.catalog.as_str());
        let schema = (!place.schema.is_empty()).then_some(place.schema.as_str());
        match (session.connection.get_table_schema(catalog, schema, &place.name), &postgres) {
            (Ok(columns), Some(postgres)) => tables.extend(postgres.describe_table(place, &columns)),
            (Ok(columns), None) => {
                let names = type_names.remove(&[place.schema.clone(), place.name.clone()]).unwrap_or_default();
                let columns = columns.fields().iter().map(|field| describe_column(system, field, &names));
                tables.push(assemble_table(place, columns));
            }
            (Err(_), _) => session.ping()?,
        }
    }
    Ok(tables)
}

fn describe_column(system: System, given: &Field, type_names: &TypeNames) -> (Field, NativeColumn) {
    let (field, mut native) = describe_marked_column(given);
    if given.extension_type_name().is_none() {
        // A decimal with more digits than Arrow's usual type comes as an unmarked text.
        if *field.data_type() == DataType::Utf8 && type_names.get(given.name()).is_some_and(|name| is_decimal(name)) {
            return describe_text_decimal(field, native);
        }
        let finds_equal = type_names.get(given.name()).is_some_and(|name| system.finds_equal_texts(name));
        if finds_equal && *field.data_type() == DataType::Utf8 {
            VARYING_TEXT.clone_into(&mut native.type_name);
        }
        native.order_is_binary = system.compares_alike(field.data_type());
    }
    (field, native)
}

fn is_decimal(type_name: &str) -> bool {
    let base = type_name.split(['(', ' ']).next().unwrap_or_default();
    ["bignumeric", "decimal", "number", "numeric"].iter().any(|name| name.eq_ignore_ascii_case(base))
}

pub(super) fn list_tables(session: &Session) -> Result<Vec<TablePlace>> {
    Ok(list_objects(session, ObjectDepth::Tables, None)?.into_iter().map(|(place, _)| place).collect())
}

/// Returns the names by the schema and the name of their table.
fn list_type_names(session: &Session, tables: &[&TablePlace]) -> Result<BTreeMap<[String; 2], TypeNames>> {
    let mut schemas: Vec<&str> = tables.iter().map(|place| place.schema.as_str()).collect();
    schemas.dedup();
    let mut all = BTreeMap::new();
    for schema in schemas {
        // A driver without schemas finds nothing for the empty name.
        let wanted = if schema.is_empty() { None } else { Some(schema) };
        let objects = list_objects(session, ObjectDepth::Columns, wanted)?;
        all.extend(objects.into_iter().map(|(place, names)| ([place.schema, place.name], names)));
    }
    Ok(all)
}

fn list_objects(session: &Session, depth: ObjectDepth, schema: Option<&str>) -> Result<Vec<(TablePlace, TypeNames)>> {
    let Session { connection, driver, .. } = session;
    let batches = connection.get_objects(depth, driver.settings.catalog.as_deref(), schema, None, None, None);
    let mut objects = Vec::new();
    for batch in batches.map_err(|error| driver.translate(error))? {
        for (catalog, schemas) in list_children(&batch.map_err(|error| driver.translate(error))?.into())? {
            for (schema, tables) in list_children(&schemas)? {
                for (row, name) in read_texts(tables.columns().first())?.into_iter().enumerate() {
                    let place = TablePlace { catalog: catalog.clone(), schema: schema.clone(), name };
                    objects.push((place, read_type_names(&tables, row).unwrap_or_default()));
                }
            }
        }
    }
    Ok(objects)
}

/// Returns `None` if the listing does not go down to columns, or the driver names no types.
fn read_type_names(tables: &StructArray, row: usize) -> Option<TypeNames> {
    let columns = tables.column_by_name("table_columns")?.as_list_opt::<i32>()?.value(row);
    let read = |name: &str| read_texts(columns.as_struct_opt()?.column_by_name(name)).ok();
    Some(read("column_name")?.into_iter().zip(read("xdbc_type_name")?).collect())
}

/// Each level of `GetObjects` has a name, and a list of the next level.
fn list_children(level: &StructArray) -> Result<Vec<(String, StructArray)>> {
    let lists = level.columns().get(1).and_then(|column| column.as_list_opt::<i32>()).ok_or_else(report_odd_listing)?;
    let named = read_texts(level.columns().first())?.into_iter().zip(lists.iter());
    Ok(named.filter_map(|(name, children)| Some((name, children?.as_struct_opt()?.clone()))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decimal_that_comes_as_text_is_a_number() {
        for (type_name, is_number) in [("DECIMAL", true), ("decimal(65,30) unsigned", true), ("VARCHAR", false)] {
            let names = [("v".to_owned(), type_name.to_owned())].into();
            let (field, _) = describe_column(System::Other, &Field::new("v", DataType::Utf8, true), &names);
            assert_eq!(field.data_type().is_decimal(), is_number, "{type_name}");
        }
    }
}
