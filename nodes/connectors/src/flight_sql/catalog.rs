//! Reads a server's name, tables and columns. Only another mesh is known to compare values as this one does.

use std::sync::Arc;

use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::Field,
    ipc::convert::try_schema_from_ipc_buffer,
};
use arrow_flight::sql::{CommandGetSqlInfo, CommandGetTables, ProstMessageExt, SqlInfo};
use futures::TryStreamExt;
use greylag_engine::{LogicalType, Rules};
use greylag_protocol::{
    ErrorCode, Result,
    postgres::marked,
    row_bytes::batch_bytes,
    schema::{NativeColumn, SourceSchema},
    text::json::MARK,
};

use super::client::Client;
use crate::{
    files::fault::refused,
    standard::{
        Settings,
        catalog::{
            TablePlace, assemble_source, assemble_table, describe_column, find_info, read_texts, report_odd_listing,
        },
        sql::Naming,
    },
};

const GREYLAG: &str = "Greylag";
const LISTING_BYTES_MAX: u64 = 64 << 20;

/// Its name and version.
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
    let (server, mut tables) = (identify_server(client).await?, Vec::new());
    let describe = if server[0] == GREYLAG { describe_mesh_column } else { describe_column };
    let command = CommandGetTables { catalog: settings.catalog.clone(), include_schema: true, ..Default::default() };
    for batch in read_listing(client, command).await? {
        let schemas = batch.columns().get(4).and_then(|column| column.as_binary_opt::<i32>());
        for (place, encoded) in list_places(&batch)?.iter().zip(schemas.ok_or_else(report_odd_listing)?) {
            let columns =
                encoded.filter(|_| settings.includes(place)).and_then(|bytes| try_schema_from_ipc_buffer(bytes).ok());
            if let Some(columns) = columns.filter(|columns| !columns.fields().is_empty()) {
                tables.push(assemble_table(place, columns.fields().iter().map(|field| describe(field))));
            }
        }
    }
    Ok(assemble_source(&client.spec, settings, server.join(" "), tables))
}

/// Logical types keep their rules, but not what only their own database can do.
fn describe_mesh_column(given: &Field) -> (Field, NativeColumn) {
    let (field, native) = describe_column(given);
    let is_marked_as = |name: &&str| {
        marked(&field, Some(name))
            .is_some_and(|like| like.metadata().iter().all(|(key, value)| given.metadata().get(key) == Some(value)))
    };
    let type_name = ["jsonb", "json", "uuid"].into_iter().find(is_marked_as).map_or(native.type_name, str::to_owned);
    let logical = LogicalType::read_mark(given).map(|of| match &of.rules {
        Rules::MySqlEnum(_) | Rules::MySqlSet(_) => LogicalType::new(&of.name, Rules::Opaque { is_canonical: true }),
        rules => LogicalType::new(&of.name, rules.clone()),
    });
    let order_is_binary = logical.is_none() && !given.metadata().contains_key(MARK.0);
    (
        logical.iter().fold(field, |field, of| of.mark_field(field)),
        NativeColumn { type_name, order_is_binary, ..native },
    )
}

fn list_places(batch: &RecordBatch) -> Result<Vec<TablePlace>> {
    let [catalogs, schemas, names] = [0, 1, 2].map(|at| read_texts(batch.columns().get(at)));
    let rows = catalogs?.into_iter().zip(schemas?).zip(names?);
    Ok(rows.map(|((catalog, schema), name)| TablePlace { catalog, schema, name }).collect())
}

async fn read_listing(client: &Arc<Client>, command: impl ProstMessageExt) -> Result<Vec<RecordBatch>> {
    let (mut rows, mut batches, mut bytes) = (client.clone().execute(command).await?, Vec::new(), 0);
    while let Some(batch) = rows.try_next().await? {
        bytes += batch_bytes(&batch).max(1024);
        if bytes > LISTING_BYTES_MAX {
            return Err(refused(format!("its list of tables is over {LISTING_BYTES_MAX} bytes")));
        }
        batches.push(batch);
    }
    Ok(batches)
}
