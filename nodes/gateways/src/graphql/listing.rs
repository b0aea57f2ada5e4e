//! Reads the tables that a principal may select from, with their columns and keys, by one statement in its session.
//! What the system tables hide from the principal therefore never reaches its schema.

use arrow::{
    array::{Array, AsArray, StringArray},
    compute::cast,
    datatypes::DataType,
};
use futures::TryStreamExt;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    statement::{Session, StatementService},
};
use ring::digest::{Context, SHA256};

/// Rows of a listing: about one for each column.
pub(super) const ENTRIES_MAX: usize = 100_000;
const WIDTH: usize = 17;

const COLUMNS: &str = "SELECT c.source, c.schema, c.\"table\", t.kind, \
    CASE WHEN c.position = 1 THEN t.comment END AS table_comment, \
    c.name, c.type, c.source_type, c.nullable, c.masked, c.primary_key, c.comment";
const TABLES: &str = "FROM greylag.system.columns c \
    JOIN greylag.system.tables t ON (t.source, t.schema, t.name) = (c.source, c.schema, c.\"table\")";
const KEY_COLUMNS: &str =
    "k.name AS key, k.position AS key_position, k.referenced_schema, k.referenced_table, k.referenced_column";
const NO_KEY_COLUMNS: &str = "NULL AS key, NULL AS k2, NULL AS k3, NULL AS k4, NULL AS k5";
const KEYS: &str = "LEFT JOIN information_schema.foreign_key_columns k \
    ON (k.source, k.schema, k.\"table\", k.\"column\") = (c.source, c.schema, c.\"table\", c.name)";
const READABLE: &str =
    "WHERE c.readable AND t.kind <> 'system' ORDER BY c.source, c.schema, c.\"table\", c.position, key";

pub(super) struct Listing {
    /// Equal for equal rows.
    pub(super) digest: Vec<u8>,
    pub(super) rows: usize,
    batches: Vec<[StringArray; WIDTH]>,
}

/// One column. A column in several foreign keys has an entry for each.
pub(super) struct Entry<'a> {
    /// Source, schema and name.
    pub(super) table: [&'a str; 3],
    pub(super) is_view: bool,
    /// Only at the first column.
    pub(super) table_comment: Option<&'a str>,
    pub(super) column: &'a str,
    pub(super) arrow_type: &'a str,
    pub(super) source_type: Option<&'a str>,
    pub(super) is_nullable: bool,
    pub(super) is_masked: bool,
    /// Its position in the primary key.
    pub(super) primary: Option<u32>,
    pub(super) comment: Option<&'a str>,
    pub(super) reference: Option<Reference<'a>>,
}

/// A column's part in a foreign key.
pub(super) struct Reference<'a> {
    pub(super) key: &'a str,
    pub(super) position: u32,
    pub(super) table: [&'a str; 3],
    pub(super) column: &'a str,
}

impl Listing {
    pub(super) async fn read(service: &dyn StatementService, session: &Session) -> Result<Self> {
        match Self::collect(service, session, &format!("{COLUMNS}, {KEY_COLUMNS} {TABLES} {KEYS} {READABLE}")).await {
            // A policy may allow the system tables, but not `information_schema`.
            Err(error) if matches!(error.code, ErrorCode::Denied | ErrorCode::UnknownTable) => {
                Self::collect(service, session, &format!("{COLUMNS}, {NO_KEY_COLUMNS} {TABLES} {READABLE}")).await
            }
            listed => listed,
        }
    }

    async fn collect(service: &dyn StatementService, session: &Session, sql: &str) -> Result<Self> {
        let mut running = service.execute(session, sql, None).await?;
        let (mut digest, mut rows, mut batches) = (Context::new(&SHA256), 0, Vec::new());
        while let Some(batch) = running.batches.try_next().await? {
            rows += batch.num_rows();
            if rows > ENTRIES_MAX {
                let message = format!("the tables that you may read have more than {ENTRIES_MAX} columns");
                return Err(MeshError::new(ErrorCode::OperationTooLarge, message));
            }
            let texts = batch.columns().iter().filter_map(|column| cast(column, &DataType::Utf8).ok());
            let texts: Vec<StringArray> = texts.map(|column| column.as_string().clone()).collect();
            let texts = <[_; WIDTH]>::try_from(texts)
                .map_err(|_| MeshError::internal("the listing of tables has other columns than expected"))?;
            digest.update(&encode_rows(&texts));
            batches.push(texts);
        }
        Ok(Self { digest: digest.finish().as_ref().to_vec(), rows, batches })
    }

    /// By table, and by position within it.
    pub(super) fn list_entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.batches.iter().flat_map(|texts| (0..texts[0].len()).map(move |row| read_entry(texts, row)))
    }
}

/// Row by row, so that the digest does not depend on where batches end. UTF-8 never contains the byte 0xff.
fn encode_rows(texts: &[StringArray; WIDTH]) -> Vec<u8> {
    let mut encoded = Vec::new();
    for row in 0..texts[0].len() {
        for column in texts {
            encoded.extend_from_slice(find_text(column, row).unwrap_or_default().as_bytes());
            encoded.push(0xff);
        }
    }
    encoded
}

fn find_text(column: &StringArray, row: usize) -> Option<&str> {
    column.is_valid(row).then(|| column.value(row))
}

fn read_entry(texts: &[StringArray; WIDTH], row: usize) -> Entry<'_> {
    let find = |at: usize| find_text(&texts[at], row).filter(|text| !text.is_empty());
    let get = |at: usize| find(at).unwrap_or_default();
    let reference = get(13).parse().ok().map(|position| Reference {
        key: get(12),
        position,
        table: [get(0), get(14), get(15)],
        column: get(16),
    });
    Entry {
        table: [get(0), get(1), get(2)],
        is_view: get(3) == "view",
        table_comment: find(4),
        column: get(5),
        arrow_type: get(6),
        source_type: find(7),
        is_nullable: get(8) == "true",
        is_masked: get(9) == "true",
        primary: get(10).parse().ok(),
        comment: find(11),
        reference,
    }
}
