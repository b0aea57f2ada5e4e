//! Reads memories by statements of their owner. The search is exact: an index would choose among the rows of others.

use arrow::{
    array::{Array, AsArray, RecordBatch},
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

use super::score::{Weights, write_scores};
use crate::{
    coordinator::statements::Statements,
    policy::port::{AuthorizationRequest, ask},
};

pub struct MemoryReader<'a> {
    pub(super) service: &'a Statements,
    pub(super) session: Session,
    pub(super) table: TableName,
}

impl<'a> MemoryReader<'a> {
    pub fn open(service: &'a Statements, session: &Session) -> Result<Self> {
        let table = service.ctx.mesh.state().find_memory_table();
        let table = table.ok_or_else(|| MeshError::new(ErrorCode::NoMemorySource, "no source stores memories"))?;
        // A cache would keep what has been forgotten.
        let SessionOptions { timeout, trace, .. } = session.options;
        let options = SessionOptions { timeout, trace, skips_cache: true, ..SessionOptions::default() };
        Ok(Self { service, session: Session { options, ..session.clone() }.for_own_statements(), table })
    }

    pub(super) async fn check_access(&self) -> Result<()> {
        self.read_rows(&format!("SELECT 1 FROM {} LIMIT 0", self.write_table())).await.map(drop)
    }

    /// The model's name and the vector; `None` without an endpoint.
    pub(super) async fn embed_text(&self, text: &str) -> Result<Option<(String, Vec<f32>)>> {
        let Some(embedder) = self.get_embedder()? else { return Ok(None) };
        Ok(Some((embedder.get_model().to_owned(), embedder.embed(text).await?)))
    }

    /// Without a query, the latest.
    pub async fn find_best(&self, query: Option<&str>, limit: usize) -> Result<Vec<Recalled>> {
        let (table, rest) = (self.write_table(), format!("created DESC NULLS LAST LIMIT {limit}"));
        let Some(query) = query else {
            return self
                .read_rows(&format!("SELECT id, text, metadata, created, NULL FROM {table} ORDER BY {rest}"))
                .await;
        };
        if self.get_embedder()?.is_some() {
            self.check_access().await?;
        }
        let scores = write_scores(&table, query, self.embed_text(query).await?, Weights::Rarity);
        self.read_rows(&format!("SELECT * FROM ({scores}) AS scored WHERE score > 0 ORDER BY score DESC, {rest}")).await
    }

    /// The oldest with this score or more that were created after the first time, and not after the second.
    pub async fn find_similar(&self, text: &str, least: f64, unix_us: [i64; 2], limit: usize) -> Result<Vec<Recalled>> {
        let [after, until] =
            unix_us.map(|us| format!("TIMESTAMPTZ '{}'", timestamp_us_to_datetime(us).unwrap_or_default()));
        let rows = format!("{} WHERE created > {after} AND created <= {until}", self.write_table());
        let scores = write_scores(&rows, text, self.embed_text(text).await?, Weights::Equal);
        let sql = format!("SELECT * FROM ({scores}) AS scored WHERE score >= {least} ORDER BY created LIMIT {limit}");
        self.read_rows(&sql).await
    }

    fn get_embedder(&self) -> Result<Option<&dyn Embedder>> {
        let starting = || MeshError::new(ErrorCode::ShuttingDown, "the node has not started yet");
        Ok(self.service.ctx.embedder.get().ok_or_else(starting)?.as_deref())
    }

    fn write_table(&self) -> String {
        format!("\"{}\".{}.{}", self.table.source, self.table.schema, self.table.table)
    }

    async fn read_rows(&self, sql: &str) -> Result<Vec<Recalled>> {
        let running = self.service.run(&self.session, sql, None, None).await;
        // The caller has not named the table, so it gets the denial behind this error.
        if running.as_ref().is_err_and(|error| matches!(error.code, ErrorCode::UnknownTable | ErrorCode::NoEdge)) {
            let tables = vec![RequestedTable { table: self.table.clone(), columns: WireSchema(build_memory_schema()) }];
            ask(&self.service.ctx, &AuthorizationRequest::of(QueryId(uuid::Uuid::nil()), &self.session, tables))
                .await?;
        }
        let batches: Vec<RecordBatch> = running?.batches.try_collect().await?;
        let rows = batches.iter().filter(|batch| batch.num_rows() > 0).map(decode_rows).collect::<Option<Vec<_>>>();
        Ok(rows.ok_or_else(|| MeshError::internal("memories have other columns"))?.into_iter().flatten().collect())
    }
}

fn decode_rows(batch: &RecordBatch) -> Option<Vec<Recalled>> {
    let read = |at: usize, of: DataType| cast(batch.columns().get(at)?, &of).ok();
    let texts = [read(0, DataType::Utf8)?, read(1, DataType::Utf8)?, read(2, DataType::Utf8)?];
    let (created, score) = (read(3, DataType::Int64)?, read(4, DataType::Float64)?);
    let decode = |row| {
        let [id, text, metadata] =
            texts.each_ref().map(|of| of.is_valid(row).then(|| of.as_string::<i32>().value(row).to_owned()));
        Recalled {
            id: id.unwrap_or_default(),
            text: text.unwrap_or_default(),
            metadata,
            created_unix_us: if created.is_valid(row) { created.as_primitive::<Int64Type>().value(row) } else { 0 },
            score: score.is_valid(row).then(|| score.as_primitive::<Float64Type>().value(row)),
        }
    };
    Some((0..batch.num_rows()).map(decode).collect())
}
