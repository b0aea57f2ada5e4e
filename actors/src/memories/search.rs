//! Reads memories with statements that run as their owner. The search is exact, because an approximate index would
//! choose its candidates among the rows of all owners.

use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    compute::cast,
    datatypes::{DataType, Float64Type, Int64Type},
    temporal_conversions::timestamp_us_to_datetime,
};
use futures::TryStreamExt;
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result,
    memories::{Embedder, Recalled, build_memory_schema},
    messages::control::{RequestedTable, TableName},
    schema::WireSchema,
    statement::{Session, SessionOptions},
};
use uuid::Uuid;

use super::score::{Embedding, Weights, write_scores};
use crate::{
    coordinator::statements::Statements,
    policy::port::{AuthorizationRequest, ask},
};

const LATEST_FIRST: &str = "created DESC NULLS LAST";

/// Reads the memories of one session's principal. The policy decision adds the filter on the owner to each statement.
pub struct MemoryReader<'a> {
    pub(super) service: &'a Statements,
    pub(super) session: Session,
    pub(super) table: TableName,
}

/// A search for the memories of a period that are similar to a text.
pub struct SimilaritySearch<'a> {
    pub text: &'a str,
    pub score_min: f64,
    /// The start of the period, exclusive.
    pub after_unix_us: i64,
    /// The end of the period, inclusive.
    pub until_unix_us: i64,
    pub limit: usize,
}

impl<'a> MemoryReader<'a> {
    /// Fails if no source stores memories.
    pub fn open(service: &'a Statements, session: &Session) -> Result<Self> {
        let table = service.ctx.mesh.state().find_memory_table();
        let table = table.ok_or_else(|| MeshError::new(ErrorCode::NoMemorySource, "no source stores memories"))?;
        let options = SessionOptions {
            timeout: session.options.timeout,
            trace: session.options.trace,
            // The result cache would keep memories that have been forgotten.
            skips_cache: true,
            ..SessionOptions::default()
        };
        let session = Session { options, ..session.clone() }.for_own_statements();
        Ok(Self { service, session, table })
    }

    /// Returns the latest memories, the newest first and without scores.
    pub async fn find_latest(&self, limit: usize) -> Result<Vec<Recalled>> {
        let table = self.write_table();
        let sql =
            format!("SELECT id, text, metadata, created, NULL FROM {table} ORDER BY {LATEST_FIRST} LIMIT {limit}");
        self.read_rows(&sql).await
    }

    /// Returns the memories that the search finds, the oldest first.
    pub async fn find_similar(&self, search: SimilaritySearch<'_>) -> Result<Vec<Recalled>> {
        let SimilaritySearch { text, score_min, after_unix_us, until_unix_us, limit } = search;
        let after = write_timestamp(after_unix_us);
        let until = write_timestamp(until_unix_us);
        let rows = format!("{} WHERE created > {after} AND created <= {until}", self.write_table());
        let scores = write_scores(&rows, text, self.embed_text(text).await?, Weights::Equal);
        let sql =
            format!("SELECT * FROM ({scores}) AS scored WHERE score >= {score_min} ORDER BY created LIMIT {limit}");
        self.read_rows(&sql).await
    }

    /// Returns the memories that match a query, the best first.
    pub(super) async fn find_best(&self, query: &str, limit: usize) -> Result<Vec<Recalled>> {
        // The query of a caller who may not read memories must not reach the embedding endpoint.
        if self.get_embedder()?.is_some() {
            self.check_access().await?;
        }
        let scores = write_scores(&self.write_table(), query, self.embed_text(query).await?, Weights::Rarity);
        let sql = format!(
            "SELECT * FROM ({scores}) AS scored WHERE score > 0 ORDER BY score DESC, {LATEST_FIRST} LIMIT {limit}"
        );
        self.read_rows(&sql).await
    }

    /// Runs a statement that reads no rows, to learn whether the principal may use memories.
    pub(super) async fn check_access(&self) -> Result<()> {
        self.read_rows(&format!("SELECT 1 FROM {} LIMIT 0", self.write_table())).await?;
        Ok(())
    }

    /// Returns the embedding of a text, or `None` if this node has no embedding endpoint.
    pub(super) async fn embed_text(&self, text: &str) -> Result<Option<Embedding>> {
        let Some(embedder) = self.get_embedder()? else { return Ok(None) };
        let model = embedder.get_model().to_owned();
        let vector = embedder.embed(text).await?;
        Ok(Some(Embedding { model, vector }))
    }

    fn get_embedder(&self) -> Result<Option<&dyn Embedder>> {
        match self.service.ctx.embedder.get() {
            Some(embedder) => Ok(embedder.as_deref()),
            None => Err(MeshError::new(ErrorCode::ShuttingDown, "the node has not started yet")),
        }
    }

    fn write_table(&self) -> String {
        format!("\"{}\".{}.{}", self.table.source, self.table.schema, self.table.table)
    }

    async fn read_rows(&self, sql: &str) -> Result<Vec<Recalled>> {
        let running = self.service.run(&self.session, sql, None, None).await;
        // These errors can hide a denial. The caller has not named the table, so the denial is the more useful answer.
        if running.as_ref().is_err_and(|error| matches!(error.code, ErrorCode::UnknownTable | ErrorCode::NoEdge)) {
            self.check_permitted().await?;
        }
        let batches: Vec<RecordBatch> = running?.batches.try_collect().await?;
        let mut memories = Vec::new();
        for batch in batches.iter().filter(|batch| batch.num_rows() > 0) {
            memories.extend(decode_rows(batch).ok_or_else(|| MeshError::internal("memories have other columns"))?);
        }
        Ok(memories)
    }

    /// Asks a policy actor directly whether the principal may read the table of memories.
    async fn check_permitted(&self) -> Result<()> {
        let table = RequestedTable { table: self.table.clone(), columns: WireSchema(build_memory_schema()) };
        let request = AuthorizationRequest::of(QueryId(Uuid::nil()), &self.session, vec![table]);
        ask(&self.service.ctx, &request).await?;
        Ok(())
    }
}

fn write_timestamp(unix_us: i64) -> String {
    format!("TIMESTAMPTZ '{}'", timestamp_us_to_datetime(unix_us).unwrap_or_default())
}

/// Decodes the columns id, text, metadata, created and score. Returns `None` if one is missing or has an unfit type.
fn decode_rows(batch: &RecordBatch) -> Option<Vec<Recalled>> {
    let read_column = |position: usize, data_type: DataType| cast(batch.columns().get(position)?, &data_type).ok();
    let ids = read_column(0, DataType::Utf8)?;
    let texts = read_column(1, DataType::Utf8)?;
    let metadata = read_column(2, DataType::Utf8)?;
    let created = read_column(3, DataType::Int64)?;
    let scores = read_column(4, DataType::Float64)?;
    let decode_row = |row| Recalled {
        id: read_string(&ids, row).unwrap_or_default(),
        text: read_string(&texts, row).unwrap_or_default(),
        metadata: read_string(&metadata, row),
        created_unix_us: if created.is_valid(row) { created.as_primitive::<Int64Type>().value(row) } else { 0 },
        score: scores.is_valid(row).then(|| scores.as_primitive::<Float64Type>().value(row)),
    };
    Some((0..batch.num_rows()).map(decode_row).collect())
}

fn read_string(column: &ArrayRef, row: usize) -> Option<String> {
    column.is_valid(row).then(|| column.as_string::<i32>().value(row).to_owned())
}
