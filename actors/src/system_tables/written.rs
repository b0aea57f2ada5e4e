//! Makes the rows of `system.written_tables`.

use arrow::array::RecordBatch;
use greylag_protocol::{Result, messages::table_step::TABLES_FOLDER, principal::Principal};

use super::known::Known;
use crate::system_catalog::catalog::{WRITTEN_TABLES, WrittenTablesRow};

pub fn list_relations(known: &Known, reader: &Principal) -> Result<RecordBatch> {
    let rows = known.tables.iter().filter_map(|table| table.written.as_ref()).map(|relation| {
        let is_owner = relation.owner.admits(reader);
        let readers: Vec<String> = relation.readers.iter().map(ToString::to_string).collect();
        WrittenTablesRow {
            source: relation.name.source.clone(),
            schema: relation.name.schema.clone(),
            name: relation.name.table.clone(),
            kind: relation.kind().as_str().to_lowercase(),
            owner: relation.owner.id.clone(),
            readers: (is_owner && !readers.is_empty()).then(|| readers.join(", ")),
            folder: relation.find_folder().filter(|_| is_owner).map(|folder| format!("{TABLES_FOLDER}/{folder}")),
        }
    });
    WRITTEN_TABLES.build_batch(rows.collect::<Vec<_>>())
}
