//! `greylag shadow`: runs each query of a workload in the mesh and at another server, and compares the rows.
//!
//! INVARIANT: the other server gets only queries that the mesh has answered, so nothing is changed there. Its address
//! may hold a password, and is in no message.

mod flight;
mod postgres;
mod snowflake;

use std::{collections::BTreeMap, path::PathBuf, process::ExitCode, time::Duration};

use anyhow::{Context, bail};
use async_trait::async_trait;
use clap::Args;
use greylag_client::Connection;
use greylag_protocol::{
    dialect::StatementDialect,
    sql::{Token, Tokens},
};
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::{
    connect::Target,
    progress::Progress,
    results::{
        compare::{self, Difference},
        rows::Rows,
    },
    sql::write_choice,
    terminal::print_line,
    translate::{Report, Statement, Workload},
};

const CONNECT_MAX: Duration = Duration::from_secs(30);
/// The verdicts, in the order of the summary.
const VERDICTS: [&str; 6] = ["same", "different", "other order", "failed here", "failed there", "skipped"];

#[derive(Debug, Args)]
pub struct ShadowArgs {
    #[command(flatten)]
    workload: Workload,
    #[command(flatten)]
    other: Other,
    /// Relative difference up to which floating-point numbers are equal
    #[arg(long, default_value = "1e-9")]
    tolerance: f64,
    /// Compare rows in any order also for statements with ORDER BY, whose keys may have ties
    #[arg(long)]
    ignore_order: bool,
    /// Most rows of a result
    #[arg(long, default_value = "100000")]
    max_rows: usize,
    /// Seconds that a statement may take at each server
    #[arg(long, default_value = "300")]
    timeout: u32,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct Other {
    /// The other server: postgres://USER@HOST/DATABASE, grpc:// or grpc+tls:// for Flight SQL, or
    /// https://ACCOUNT.snowflakecomputing.com?warehouse=W&database=D&schema=S&role=R
    #[arg(id = "other", long = "other", env = "GREYLAG_OTHER", hide_env_values = true, value_name = "URL")]
    url: String,
    /// Its password or bearer token
    #[arg(id = "other_token", long = "other-token", env = "GREYLAG_OTHER_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// Certificate authorities (PEM) to trust for it instead of the public ones
    #[arg(id = "other_ca", long = "other-ca", value_name = "FILE")]
    ca: Option<PathBuf>,
    /// A header of its Flight SQL or HTTP requests; can be repeated
    #[arg(id = "other_header", long = "other-header", value_name = "NAME=VALUE", value_parser = split_header)]
    headers: Vec<(String, String)>,
}

fn split_header(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned())).ok_or("expected NAME=VALUE")
}

#[async_trait]
trait Server: Send {
    async fn fetch(&mut self, sql: &str, rows: &mut Rows) -> anyhow::Result<()>;

    /// Stops the statement of an unfinished [`Self::fetch`], if the server would otherwise go on with it.
    async fn cancel(&mut self) {}
}

#[async_trait]
impl Server for Connection {
    async fn fetch(&mut self, sql: &str, rows: &mut Rows) -> anyhow::Result<()> {
        rows.add_batches(self.stream(sql).await?.1).await
    }
}

impl ShadowArgs {
    async fn connect_other(&self) -> anyhow::Result<Box<dyn Server>> {
        let connecting = async {
            anyhow::Ok(match self.other.url.split_once("://").map(|(scheme, _)| scheme) {
                Some("postgres" | "postgresql") => {
                    Box::new(postgres::connect(&self.other, self.timeout).await?) as Box<dyn Server>
                }
                Some("grpc" | "grpc+tls") => Box::new(flight::connect(&self.other).await?),
                Some("https" | "http") => Box::new(snowflake::connect(&self.other, self.timeout)?),
                _ => bail!("its URL must begin with postgres://, grpc://, grpc+tls:// or https://"),
            })
        };
        let connected = timeout(CONNECT_MAX, connecting).await.context("it does not respond").and_then(|server| server);
        connected.context("the other server cannot be used")
    }

    /// The rows, and the milliseconds that they took.
    async fn fetch(&self, server: &mut dyn Server, sql: &str, label: &'static str) -> anyhow::Result<(Rows, u64)> {
        let (mut rows, started) = (Rows::new(self.max_rows), Instant::now());
        let fetching = timeout(Duration::from_secs(self.timeout.into()), server.fetch(sql, &mut rows));
        let fetched = Progress::start(label).show_during(fetching).await;
        server.cancel().await;
        fetched.context("it takes longer than --timeout")??;
        Ok((rows, started.elapsed().as_millis() as u64))
    }

    /// The verdict on a statement, and its details.
    async fn judge(
        &self,
        statement: &Statement,
        here: &mut Connection,
        there: &mut dyn Server,
    ) -> (&'static str, String) {
        let translated = match greylag_dialects::translate(statement.dialect, &statement.text) {
            Ok(translation) if is_query(&translation.sql) => translation,
            Err(error) if is_query(&statement.text) || statement.dialect == StatementDialect::Prql => {
                return ("failed here", error.to_string());
            }
            _ => return ("skipped", "it is not a query".to_owned()),
        };
        let (ours, our_ms) = match self.fetch(here, &statement.text, "running here for").await {
            Ok(fetched) => fetched,
            Err(error) => return ("failed here", format!("{error:#}")),
        };
        // No server speaks PRQL by itself.
        let sent = if statement.dialect == StatementDialect::Prql { &translated.sql } else { &statement.text };
        let (theirs, their_ms) = match self.fetch(there, sent, "running there for").await {
            Ok(fetched) => fetched,
            Err(error) => return ("failed there", format!("{error:#}")),
        };
        let is_ordered = !self.ignore_order && has_order(&translated.sql);
        let constructs = translated.approximations.iter().map(|it| format!("; {} is approximate", it.construct));
        match compare::find_difference(&ours.rows, &theirs.rows, is_ordered, self.tolerance) {
            None => (
                "same",
                format!("{}, {our_ms} ms here, {their_ms} ms there", super::counted_rows(ours.rows.len() as u64)),
            ),
            Some(Difference::Order(row)) => ("other order", format!("from row {row} on")),
            Some(Difference::Rows(details)) => ("different", details + &constructs.collect::<String>()),
        }
    }
}

pub async fn run(args: ShadowArgs) -> anyhow::Result<ExitCode> {
    let statements = args.workload.read_statements()?;
    let (mut here, mut there) = (args.target.connect().await?, args.connect_other().await?);
    let mut counts = BTreeMap::from(VERDICTS.map(|verdict| (verdict, 0_u64)));
    for (at, statement) in statements.iter().enumerate() {
        here.query(&write_choice(statement.dialect)).await?;
        let (verdict, details) = args.judge(statement, &mut here, there.as_mut()).await;
        *counts.entry(verdict).or_default() += 1;
        let Statement { file, line, .. } = statement;
        match args.workload.format {
            Report::Text => print_line!("[{}/{}] {file}:{line}: {verdict}: {details}", at + 1, statements.len()),
            Report::Json => {
                print_line!("{}", json!({"file": file, "line": line, "verdict": verdict, "details": details}))
            }
        }
    }
    match args.workload.format {
        Report::Text => print_line!("{}", VERDICTS.map(|verdict| format!("{} {verdict}", counts[verdict])).join(", ")),
        Report::Json => print_line!("{}", json!({ "summary": counts })),
    }
    let agrees = counts["same"] > 0 && counts["same"] + counts["skipped"] == statements.len() as u64;
    Ok(if agrees { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn is_query(sql: &str) -> bool {
    let first = Tokens::of(sql).map(|(token, ..)| token).find(|token| *token != Token::Symbol('('));
    first.is_some_and(|word| ["select", "with", "values"].iter().any(|known| word.is(known)))
}

/// Whether it has an `ORDER BY` outside of all brackets.
fn has_order(sql: &str) -> bool {
    let mut depth = 0;
    Tokens::of(sql).any(|(token, ..)| {
        depth += i32::from(token == Token::Symbol('(')) - i32::from(token == Token::Symbol(')'));
        depth == 0 && token.is("order")
    })
}
