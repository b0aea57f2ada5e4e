//! Reads whole tables of SQLite and MySQL as text, for tests of single values: `1, a; 2, NULL`.

use std::time::Duration;

use arrow::{
    array::RecordBatch,
    util::display::{ArrayFormatter, FormatOptions},
};
use futures::TryStreamExt;
use greylag_ports::edge::{Basis, Connector, ConnectorQuery};
use greylag_protocol::{Result, schema::TableSchema};
use tokio_util::sync::CancellationToken;

pub async fn find_table(connector: &dyn Connector, name: &str) -> TableSchema {
    let tables = connector.schema().await.unwrap().tables;
    tables.into_iter().find(|table| table.name == name).unwrap_or_else(|| panic!("no table `{name}`"))
}

pub async fn read_table(connector: &dyn Connector, name: &str) -> Result<String> {
    read_with(connector, &find_table(connector, name).await).await
}

/// The sub-query for all columns and rows.
pub fn select_all(table: &TableSchema) -> ConnectorQuery {
    let names: Vec<String> = table.columns.0.fields().iter().map(|field| format!("`{}`", field.name())).collect();
    ConnectorQuery {
        sql: format!("SELECT {} FROM `{}`.`{}`", names.join(", "), table.schema, table.name),
        schema: table.columns.0.clone(),
        batch_rows: 1024,
        timeout: Duration::from_secs(120),
        cancel: CancellationToken::new(),
        label: String::new(),
    }
}

/// Reads a table as a plan would that was made with this description of it.
pub async fn read_with(connector: &dyn Connector, table: &TableSchema) -> Result<String> {
    let definitions = Some(table.definition.clone()).into_iter().filter(|text| !text.is_empty()).collect();
    let rows = connector.query_on(select_all(table), Basis { definitions, ..Basis::default() }).await?.rows;
    let batches: Vec<RecordBatch> = rows.try_collect().await?;
    let options = FormatOptions::default().with_null("NULL");
    let mut lines = Vec::new();
    for batch in &batches {
        let columns: Vec<_> = batch.columns().iter().map(|c| ArrayFormatter::try_new(c, &options).unwrap()).collect();
        for row in 0..batch.num_rows() {
            lines.push(columns.iter().map(|column| column.value(row).to_string()).collect::<Vec<_>>().join(", "));
        }
    }
    Ok(lines.join("; "))
}
