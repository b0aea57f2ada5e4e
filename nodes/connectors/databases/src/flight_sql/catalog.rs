//! Reads a server's name, tables and columns. Only another mesh is known to compare values as this one does.

use std::{collections::BTreeMap, sync::Arc};

use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::{DataType, Field},
    ipc::convert::try_schema_from_ipc_buffer,
};
use arrow_flight::sql::{CommandGetSqlInfo, CommandGetTables, CommandStatementQuery, ProstMessageExt, SqlInfo};
use futures::TryStreamExt;
use greylag_ports::logical_type::{LogicalType, Rules};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    postgres::marked,
    row_bytes::batch_bytes,
    schema::{LOGICAL_TYPE_MARK, NativeColumn, SourceSchema},
    text::json::MARK,
};

use super::client::Client;
use crate::standard::{
    Settings,
    catalog::{
        TablePlace, assemble_source, assemble_table, describe_column, find_info, read_texts, report_odd_listing,
    },
    marks::describe_marked_column,
    sql::{Naming, enquote},
};

const GREYLAG: &str = "Greylag";
const MARKS_SQL: &str = "SELECT source, schema, \"table\", name, logical_type FROM greylag.system.columns \
                         WHERE source_type IS NOT NULL AND NOT masked";
const LISTING_BYTES_MAX: u64 = 64 << 20;

/// Returns the server's name and version.
pub(super) async fn identify_server(client: &Arc<Client>) -> Result<[String; 2]> {
    let codes = [SqlInfo::FlightSqlServerName, SqlInfo::FlightSqlServerVersion].map(|code| code as u32);
    let info = match read_listing(client, CommandGetSqlInfo { info: codes.to_vec() }).await {
        Err(error) if error.code == ErrorCode::Unsupported => Vec::new(),
        info => info?,
    };
    Ok(codes.map(|code| find_info(&info, code).unwrap_or_else(|| "unknown".to_owned())))
}

pub(super) async fn find_naming(client: &Arc<Client>, settings: &Settings) -> Result<Naming> {
    let batches = read_listing(client, CommandGetTables::default()).await?;
    settings.choose_naming(&batches.iter().map(list_places).collect::<Result<Vec<_>>>()?.concat())
}

pub(super) async fn describe_source(client: &Arc<Client>, settings: &Settings) -> Result<SourceSchema> {
    let server = identify_server(client).await?;
    let mut tables = Vec::new();
    let marks = if server[0] == GREYLAG { Some(list_marks(client, settings).await?) } else { None };
    let describe = |place: &TablePlace, field: &Field| match &marks {
        Some(marks) => {
            let name = [&place.catalog, &place.schema, &place.name, field.name()].map(String::clone);
            describe_mesh_column(field, marks.get(&name))
        }
        None => describe_marked_column(field),
    };
    let command = CommandGetTables { catalog: settings.catalog.clone(), include_schema: true, ..Default::default() };
    for batch in read_listing(client, command).await? {
        let schemas = batch.columns().get(4).and_then(|column| column.as_binary_opt::<i32>());
        for (place, encoded) in list_places(&batch)?.iter().zip(schemas.ok_or_else(report_odd_listing)?) {
            if !settings.includes(place) {
                continue;
            }
            let columns = encoded.and_then(|bytes| try_schema_from_ipc_buffer(bytes).ok());
            if let Some(columns) = columns.filter(|columns| !columns.fields().is_empty()) {
                tables.push(assemble_table(place, columns.fields().iter().map(|field| describe(place, field))));
            }
        }
    }
    Ok(assemble_source(&client.spec, settings, server.join(" "), tables))
}

/// The logical type of each column of which a mesh knows it, by its full name; empty for a plain column.
async fn list_marks(client: &Arc<Client>, settings: &Settings) -> Result<BTreeMap<[String; 4], String>> {
    let only = settings.catalog.as_ref().map(|name| format!(" AND source = {}", enquote(name, '\'')));
    let query = format!("{MARKS_SQL}{}", only.unwrap_or_default());
    let batches = match read_listing(client, CommandStatementQuery { query, transaction_id: None }).await {
        // An older release, or a credential that may not read this table.
        Err(error) if error.code == ErrorCode::TablesChanged || !error.is_retryable() => Vec::new(),
        batches => batches?,
    };
    let mut marks = BTreeMap::new();
    for batch in batches {
        let columns = read_texts(batch.columns().get(3));
        let types = read_texts(batch.columns().get(4));
        let names = list_places(&batch)?.into_iter().zip(columns?);
        marks.extend(names.map(|(place, column)| [place.catalog, place.schema, place.name, column]).zip(types?));
    }
    Ok(marks)
}

/// Logical types keep their rules, but not what only their own database can do.
fn describe_mesh_column(given: &Field, mark: Option<&String>) -> (Field, NativeColumn) {
    let (field, native) = describe_column(given);
    let is_marked_as = |name: &&str| {
        marked(&field, Some(name))
            .is_some_and(|like| like.metadata().iter().all(|(key, value)| given.metadata().get(key) == Some(value)))
    };
    let type_name = ["jsonb", "json", "uuid"].into_iter().find(is_marked_as).map_or(native.type_name, str::to_owned);
    let metadata =
        mark.iter().filter(|mark| !mark.is_empty()).map(|mark| (LOGICAL_TYPE_MARK.to_owned(), mark.to_string()));
    let logical =
        LogicalType::read_mark(&field.clone().with_metadata(metadata.collect())).map(|logical| match &logical.rules {
            Rules::MySqlEnum(_) | Rules::MySqlSet(_) => {
                LogicalType::new(&logical.name, Rules::Opaque { is_canonical: true })
            }
            rules => LogicalType::new(&logical.name, rules.clone()),
        });
    let may_be_logical = field.data_type().is_string() || matches!(field.data_type(), DataType::Interval(_));
    let order_is_binary = mark.map_or(!may_be_logical, String::is_empty) && !given.metadata().contains_key(MARK.0);
    (
        logical.iter().fold(field, |field, logical| logical.mark_field(field)),
        NativeColumn { type_name, order_is_binary, ..native },
    )
}

fn list_places(batch: &RecordBatch) -> Result<Vec<TablePlace>> {
    let catalogs = read_texts(batch.columns().first())?;
    let schemas = read_texts(batch.columns().get(1))?;
    let names = read_texts(batch.columns().get(2))?;
    let rows = catalogs.into_iter().zip(schemas).zip(names);
    Ok(rows.map(|((catalog, schema), name)| TablePlace { catalog, schema, name }).collect())
}

async fn read_listing(client: &Arc<Client>, command: impl ProstMessageExt) -> Result<Vec<RecordBatch>> {
    let mut rows = client.clone().execute(command).await?;
    let mut batches = Vec::new();
    let mut bytes = 0;
    while let Some(batch) = rows.try_next().await? {
        bytes += batch_bytes(&batch).max(1024);
        if bytes > LISTING_BYTES_MAX {
            return Err(MeshError::source_refused(format!("its list of tables is over {LISTING_BYTES_MAX} bytes")));
        }
        batches.push(batch);
    }
    Ok(batches)
}
