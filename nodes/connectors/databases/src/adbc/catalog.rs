//! Reads tables and columns through the calls that every ADBC driver has.

use adbc_core::{Connection, options::ObjectDepth};
use arrow::array::{AsArray, StructArray};
use greylag_protocol::{
    Result,
    schema::{SourceSchema, TableSchema},
};

use super::{driver::Session, duckdb_catalog};
use crate::standard::catalog::{
    TablePlace, assemble_source, assemble_table, describe_column, find_info, read_texts, report_odd_listing,
};

/// Codes of `GetInfo`: the system's name and version.
const VENDOR: [u32; 2] = [0, 1];

pub(super) fn describe_source(session: &mut Session) -> Result<SourceSchema> {
    let info: Vec<_> = session.connection.get_info(None).into_iter().flatten().map_while(Result::ok).collect();
    let version = VENDOR.map(|code| find_info(&info, code).unwrap_or_else(|| "unknown".to_owned())).join(" ");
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
    let all = list_tables(session)?;
    let mut tables = Vec::new();
    driver.settings.choose_naming(&all)?;
    for place in all.iter().filter(|place| driver.settings.includes(place)) {
        let catalog = (!place.catalog.is_empty()).then_some(place.catalog.as_str());
        let schema = (!place.schema.is_empty()).then_some(place.schema.as_str());
        match session.connection.get_table_schema(catalog, schema, &place.name) {
            Ok(columns) => {
                tables.push(assemble_table(place, columns.fields().iter().map(|field| describe_column(field))))
            }
            Err(_) => session.ping()?,
        }
    }
    Ok(tables)
}

pub(super) fn list_tables(Session { connection, driver, .. }: &Session) -> Result<Vec<TablePlace>> {
    let batches =
        connection.get_objects(ObjectDepth::Tables, driver.settings.catalog.as_deref(), None, None, None, None);
    let mut places = Vec::new();
    for batch in batches.map_err(|error| driver.translate(error))? {
        for (catalog, schemas) in list_children(&batch.map_err(|error| driver.translate(error))?.into())? {
            for (schema, tables) in list_children(&schemas)? {
                let names = read_texts(tables.columns().first())?.into_iter();
                places.extend(names.map(|name| TablePlace { catalog: catalog.clone(), schema: schema.clone(), name }));
            }
        }
    }
    Ok(places)
}

/// Each level of `GetObjects` has a name, and a list of the next level.
fn list_children(level: &StructArray) -> Result<Vec<(String, StructArray)>> {
    let lists = level.columns().get(1).and_then(|column| column.as_list_opt::<i32>()).ok_or_else(report_odd_listing)?;
    let named = read_texts(level.columns().first())?.into_iter().zip(lists.iter());
    Ok(named.filter_map(|(name, children)| Some((name, children?.as_struct_opt()?.clone()))).collect())
}
