//! `greylag source check`: compares what a source computes with what the mesh computes from the source's plain rows.
//!
//! Each probe runs over the table itself, and over `(SELECT column FROM table LIMIT n)` with more rows than the table
//! has. Nothing is pushed down past a limit, so the source only reads there.
//!
//! INVARIANT: the command sends only queries, which are authorized like any other of its user.

mod probes;

use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use greylag_client::Connection;
use greylag_protocol::{
    ErrorCode, MeshError,
    name::{dotted, quote_identifier},
    text::written,
};
use serde_json::json;

use self::probes::{Column, quote_text};
use super::{
    connect::Target,
    progress::Progress,
    results::{
        compare::{Difference, find_difference},
        rows::{Cell, Rows},
    },
    terminal::print_line,
    translate::Report,
};

#[derive(Debug, Args)]
pub struct SourceArgs {
    #[command(subcommand)]
    command: SourceCommand,
}

#[derive(Debug, Subcommand)]
enum SourceCommand {
    /// Run about 20 queries for each column, with and without push-down, and compare their rows. The exit code is 1 if
    /// any differ or fail
    Check(CheckArgs),
}

#[derive(Debug, Args)]
struct CheckArgs {
    /// The source
    name: String,
    /// Check only this table; can be repeated
    #[arg(long = "table", value_name = "[SCHEMA.]TABLE")]
    tables: Vec<String>,
    /// Skip tables with more rows
    #[arg(long, default_value = "100000")]
    max_rows: u32,
    #[arg(long, value_enum, default_value = "text")]
    format: Report,
    #[command(flatten)]
    target: Target,
}

enum Verdict {
    Same,
    Different(String),
    Failed(anyhow::Error),
    Skipped(String),
}

#[derive(Default)]
struct Counts {
    same: u64,
    different: u64,
    failed: u64,
    skipped: u64,
}

struct Check {
    args: CheckArgs,
    connection: Connection,
    counts: Counts,
}

pub async fn run(args: SourceArgs) -> anyhow::Result<ExitCode> {
    let SourceCommand::Check(args) = args.command;
    let connection = args.target.connect().await?;
    connection.query("SET greylag.cache = off").await?;
    // A server of an earlier release refuses this option, and rewrites nothing.
    let _ = connection.query("SET greylag.rewrite = off").await;
    let mut check = Check { args, connection, counts: Counts::default() };
    let columns = check.list_columns().await?;
    let tables: Vec<_> = columns.chunk_by(|one, other| one[..2] == other[..2]).collect();
    for (at, columns) in tables.iter().enumerate() {
        let [schema, table, _] = &columns[0];
        let parts = [check.args.name.as_str(), schema, table];
        if check.args.format == Report::Text {
            print_line!("[{}/{}] {}", at + 1, tables.len(), dotted(parts));
        }
        let table = parts.map(quote_identifier).join(".");
        check.check_table(&table, columns).await;
    }
    let Counts { same, different, failed, skipped } = check.counts;
    let summary = json!({"summary": {"same": same, "different": different, "failed": failed, "skipped": skipped}});
    match check.args.format {
        Report::Text => print_line!("{same} same, {different} different, {failed} failed, {skipped} skipped"),
        Report::Json => print_line!("{summary}"),
    }
    Ok(if same > 0 && different + failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

impl Check {
    /// Returns the schema, the table and the name of each column to check.
    async fn list_columns(&self) -> anyhow::Result<Vec<[String; 3]>> {
        let CheckArgs { name: source, tables, .. } = &self.args;
        let sql = format!(
            r#"SELECT "schema", "table", name FROM system.columns WHERE source = {} AND readable ORDER BY 1, 2, position"#,
            quote_text(source)
        );
        let mut columns = self.fetch_texts(&sql).await?;
        ensure!(!columns.is_empty(), "`{source}` is no source with a table that you may read; see `greylag status`");
        let is_in = |[schema, table, _]: &[String; 3], name: &str| name == table || name == format!("{schema}.{table}");
        for table in tables {
            ensure!(columns.iter().any(|column| is_in(column, table)), "`{source}` has no table `{table}`");
        }
        columns.retain(|column| tables.is_empty() || tables.iter().any(|table| is_in(column, table)));
        Ok(columns)
    }

    fn write_unpushed(&self, table: &str, column: &str) -> String {
        format!("(SELECT {column} FROM {table} LIMIT {})", u64::from(self.args.max_rows) + 1)
    }

    async fn check_table(&mut self, table: &str, columns: &[[String; 3]]) {
        let surplus = format!("SELECT 1 FROM {table} LIMIT 1 OFFSET {}", self.args.max_rows);
        match self.fetch_texts::<1>(&surplus).await {
            Ok(rows) if rows.is_empty() => {}
            Ok(_) => return self.report(table, Verdict::Skipped("it has more rows than --max-rows".to_owned())),
            Err(error) => return self.report(table, Verdict::Failed(error)),
        }
        for [.., name] in columns {
            let name = quote_identifier(name);
            match Progress::start("checking a column for").show_during(self.check_column(table, &name)).await {
                Ok(verdicts) => verdicts.into_iter().for_each(|(sql, verdict)| self.report(&sql, verdict)),
                Err(error) => self.report(&format!("{table}.{name}"), Verdict::Failed(error)),
            }
        }
    }

    async fn check_column(&self, table: &str, name: &str) -> anyhow::Result<Vec<(String, Verdict)>> {
        let unpushed = self.write_unpushed(table, name);
        let (schema, _) = self.connection.stream(&format!("SELECT {name} FROM {table} LIMIT 0")).await?;
        let data_type = schema.fields().first().context("the result has no column")?.data_type();
        let counted = format!("SELECT {name}::text, count(*) FROM {unpushed} t WHERE {name} IS NOT NULL GROUP BY 1");
        let mut column = Column { name, data_type, values: Vec::new() };
        if !data_type.is_nested() {
            for [text, rows] in self.fetch_texts(&counted).await? {
                column.values.push((text, rows.parse()?));
            }
        }
        let mut verdicts = Vec::new();
        let references = column.write_probes(&unpushed, &unpushed);
        for (probe, reference) in column.write_probes(table, &unpushed).into_iter().zip(references) {
            let verdict = self.judge(&probe, &reference).await.unwrap_or_else(|error| Some(Verdict::Failed(error)));
            verdicts.extend(verdict.map(|verdict| (probe, verdict)));
        }
        Ok(verdicts)
    }

    /// Returns `None` if the mesh has no such operation for the column's type.
    async fn judge(&self, probe: &str, reference: &str) -> anyhow::Result<Option<Verdict>> {
        let expected = match self.fetch_rows(reference).await {
            Err(error) if error.downcast_ref().is_some_and(is_about_types) => return Ok(None),
            expected => expected?,
        };
        let compare = |rows: Vec<Vec<Cell>>| find_difference(&expected, &rows, false, 0.0);
        let Some(Difference::Rows(details)) = compare(self.fetch_rows(probe).await?) else {
            return Ok(Some(Verdict::Same));
        };
        Ok(Some(match compare(self.fetch_rows(reference).await?) {
            Some(_) => Verdict::Skipped("the table has changed meanwhile".to_owned()),
            None => Verdict::Different(details),
        }))
    }

    async fn fetch_rows(&self, sql: &str) -> anyhow::Result<Vec<Vec<Cell>>> {
        let mut rows = Rows::new(self.args.max_rows as usize);
        rows.add_batches(self.connection.stream(sql).await?.1).await?;
        Ok(rows.rows)
    }

    async fn fetch_texts<const N: usize>(&self, sql: &str) -> anyhow::Result<Vec<[String; N]>> {
        let mut rows = Vec::new();
        for batch in self.connection.query(sql).await? {
            for row in 0..batch.num_rows() {
                let texts = batch.columns().iter().map(|column| written(column, row)).collect::<Result<Vec<_>, _>>()?;
                rows.push(texts.try_into().ok().context("the result has other columns than were selected")?);
            }
        }
        Ok(rows)
    }

    /// Counts a verdict on a table, a column or a statement, and prints it unless all is well.
    fn report(&mut self, subject: &str, verdict: Verdict) {
        let (count, verdict, details) = match verdict {
            Verdict::Same => {
                self.counts.same += 1;
                return;
            }
            Verdict::Different(details) => (&mut self.counts.different, "different", details),
            Verdict::Failed(error) => (&mut self.counts.failed, "failed", format!("{error:#}")),
            Verdict::Skipped(reason) => (&mut self.counts.skipped, "skipped", reason),
        };
        *count += 1;
        match self.args.format {
            Report::Text => print_line!("  {verdict}: {subject}\n    {details}"),
            Report::Json => print_line!("{}", json!({"subject": subject, "verdict": verdict, "details": details})),
        }
    }
}

fn is_about_types(error: &MeshError) -> bool {
    matches!(error.code, ErrorCode::InvalidStatement | ErrorCode::Unsupported)
}
