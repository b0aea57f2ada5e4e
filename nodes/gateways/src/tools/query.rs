//! `query`, `sample_table` and `explain`.

use arrow::array::RecordBatch;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    dialect::StatementDialect,
    sql::{Command, Handler, writes::is_write},
    statement::Session,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    ANSWER_BYTES_MAX, Tools, cut_text, describe_error, drop_empty,
    page::{Cursor, Page, PageLimits},
    take_fitting,
};
use crate::parameters::read_json_row;

const SAMPLE_ROWS: usize = 5;

/// The arguments of a tool that takes only a statement.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Statement {
    sql: String,
    parameters: Option<Vec<Value>>,
    dialect: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Query {
    sql: String,
    parameters: Option<Vec<Value>>,
    dialect: Option<String>,
    rows: Option<usize>,
    cursor: Option<String>,
    preview: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Sample {
    table: String,
    rows: Option<usize>,
}

impl Statement {
    /// Session, text and parameters. GL1006 for a command: a model can be talked into anything by the data that it
    /// reads.
    pub(super) fn check(self, session: &Session) -> Result<(Session, String, Option<RecordBatch>)> {
        if is_write(&self.sql) || matches!(Command::parse(&self.sql, Handler::Coordinator)?, Some(Command::Admin(_))) {
            return Err(MeshError::new(ErrorCode::ReadOnly, "tools run only queries, whatever their caller's rights"));
        }
        let mut session = session.clone();
        if let Some(name) = self.dialect {
            session.options.dialect = name
                .parse::<StatementDialect>()
                .map_err(|why| MeshError::invalid_resource(format!("`dialect`: {why}")))?;
        }
        Ok((session, self.sql, read_json_row(&self.parameters.unwrap_or_default())?))
    }
}

impl Tools<'_> {
    pub(super) async fn query(self, Query { sql, parameters, dialect, rows, cursor, preview }: Query) -> Result<Value> {
        let statement = Statement { sql, parameters, dialect };
        if preview == Some(true) {
            return self.preview_cost(statement).await;
        }
        let cursor = cursor.filter(|cursor| !cursor.is_empty()).map(|cursor| cursor.parse()).transpose()?;
        let page = self.read_page(statement, &cursor.unwrap_or_default(), PageLimits::for_model(rows)?).await?;
        let mut answer = page.write();
        if let Some(next) = page.next {
            answer["next_cursor"] = json!(next.to_string());
        }
        Ok(answer)
    }

    /// The first rows of a query, for a caller whose credential is known to cover that.
    pub(crate) async fn read_first_page(self, sql: &str, limits: PageLimits) -> Result<Page> {
        let statement = Statement { sql: sql.to_owned(), parameters: None, dialect: None };
        self.read_page(statement, &Cursor::default(), limits).await
    }

    async fn read_page(self, statement: Statement, after: &Cursor, limits: PageLimits) -> Result<Page> {
        let (mut session, sql, parameters) = statement.check(self.session)?;
        // The next page needs the rows in the same order.
        session.options.resumable = true;
        Page::read(self.service.execute(&session, &sql, parameters).await?, after, limits).await
    }

    async fn preview_cost(self, statement: Statement) -> Result<Value> {
        let (session, sql, parameters) = statement.check(self.session)?;
        let preview = self.service.preview(&session, &sql, parameters).await?;
        let estimate = preview.cost.map(|cost| {
            json!({
                "rows_read": cost.rows,
                "bytes_read": cost.bytes,
                "credits": cost.microcredits as f64 / 1e6,
                "is_complete": cost.is_complete,
            })
        });
        let is_withheld = estimate.is_none() && preview.refusal.is_none();
        Ok(drop_empty(json!({
            "would_run": preview.refusal.is_none(),
            "refusal": preview.refusal.as_ref().map(describe_error),
            "estimate": estimate,
            "no_estimate": is_withheld.then_some("an estimate would tell of rows or values that policies keep back"),
        })))
    }

    pub(super) async fn sample_table(self, Sample { table, rows }: Sample) -> Result<Value> {
        let (limits, table) = (PageLimits::for_model(rows.or(Some(SAMPLE_ROWS)))?, self.find_table(&table).await?);
        let sql = format!("SELECT * FROM {} LIMIT {}", table.write(), limits.rows);
        let running = self.service.execute(&self.session.for_own_statements(), &sql, None).await?;
        Ok(Page::read(running, &Cursor::default(), limits).await?.write())
    }

    pub(super) async fn explain(self, statement: Statement) -> Result<Value> {
        let (session, sql, parameters) = statement.check(self.session)?;
        let running = self.service.execute(&session, &format!("EXPLAIN {sql}"), parameters).await?;
        let limits = PageLimits { rows: 500, bytes: 64 * ANSWER_BYTES_MAX, chars: ANSWER_BYTES_MAX / 4 };
        let rows = Page::read(running, &Cursor::default(), limits).await?.rows;
        let parts = rows.iter().filter_map(|row| match &row[..] {
            [Value::String(part), Value::String(text), ..] if part != "logical_plan" => {
                Some(json!({ "part": cut_text(part, 100), "text": text }))
            }
            _ => None,
        });
        let (plan, left_out) = take_fitting(parts.collect(), ANSWER_BYTES_MAX - 512);
        Ok(drop_empty(json!({ "plan": plan, "parts_left_out": (left_out > 0).then_some(left_out) })))
    }
}
