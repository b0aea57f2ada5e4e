//! An engine for a language of five words. `stream a b`: all rows of `a`, then of `b`, as they come. `collect a b`: the
//! same, but nothing comes out before all has gone in. `build a`: as `stream`, but the plan says that it can use
//! nothing before the end. `together a a`: as `stream`, in one snapshot. `some a 5`: the first five rows. `system t`: a
//! system table. `panic in planning`, `panic in running`: what they say. `compute in planning`, `compute in running`:
//! computes without waiting until it has to stop; `stubborn in planning`, `stubborn in running`: until [`GIVE_IN`].
//! `parts a a`: as `together`, as parts of one table. `beside a`: as `stream`, at a coordinator with an edge of `a`.
//! `union a b`: as `stream`, without the sources that are missing.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};
use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, SourceName,
    messages::{
        control::{Action, TableName},
        edge::TablePart,
    },
    statement::BatchStream,
};

use super::{
    source::{AFTER, schema},
    worker_test::Counting,
};
use crate::{
    ports::{
        planner::{
            Catalog, Estimate, ExecutablePlan, KeysetPlan, Openings, ParsedStatement, PlanRequest, QueryEngine,
            RestAfter, SubqueryOpener, SubqueryPlan, SystemTables, Undivided,
        },
        worker::{Exchange, TaskSet},
    },
    stop,
};

pub struct FakeEngine;

/// Ends what is stubborn.
pub static GIVE_IN: AtomicBool = AtomicBool::new(false);

/// What `words` say of this step.
fn compute(words: &[&str], step: &str) -> Result<()> {
    match words {
        ["compute", "in", when] if *when == step => loop {
            stop::check()?;
            std::hint::spin_loop();
        },
        ["stubborn", "in", when] if *when == step => {
            while !GIVE_IN.load(Ordering::Relaxed) {
                std::hint::spin_loop();
            }
        }
        _ => {}
    }
    Ok(())
}

fn words(sql: &str) -> Vec<&str> {
    sql.split_whitespace().collect()
}

fn sources<'a>(words: &[&'a str]) -> Vec<&'a str> {
    match words {
        ["stream" | "collect" | "build" | "keyed" | "together" | "parts" | "beside" | "union", sources @ ..] => {
            sources.to_vec()
        }
        ["some", source, _] => vec![source],
        _ => Vec::new(),
    }
}

#[derive(Debug)]
struct FakeStatement {
    sql: String,
    redacted: String,
}

impl ParsedStatement for FakeStatement {
    fn text(&self) -> &str {
        &self.sql
    }

    fn action(&self) -> Action {
        Action::Select
    }

    fn redacted(&self) -> &str {
        &self.redacted
    }

    fn has_union(&self) -> bool {
        self.sql.starts_with("union ")
    }

    fn is_explain(&self) -> bool {
        false
    }

    fn tables(&self, catalog: &Catalog) -> Result<Vec<TableName>> {
        let words = words(&self.sql);
        let mut tables = Vec::new();
        for source in sources(&words) {
            let name = SourceName::new(source)?;
            if let Some(error) = catalog.unavailable.get(&name) {
                return Err(error.clone());
            }
            if !catalog.sources.contains_key(&name) {
                return Err(MeshError::new(ErrorCode::UnknownTable, format!("table `{source}` is not known")));
            }
            tables.push(TableName { source: source.into(), schema: "main".into(), table: "t".into() });
        }
        if let ["system", table] = words[..] {
            tables.push(TableName { source: "greylag".into(), schema: "system".into(), table: table.into() });
        }
        tables.sort();
        tables.dedup();
        Ok(tables)
    }

    fn candidates(&self, catalog: &Catalog) -> Vec<TableName> {
        let known = |source: &&&str| SourceName::new(**source).is_ok_and(|name| catalog.sources.contains_key(&name));
        let table = |source: &&str| TableName { source: (*source).into(), schema: "main".into(), table: "t".into() };
        sources(&words(&self.sql)).iter().filter(known).map(table).collect()
    }
}

#[async_trait]
impl QueryEngine for FakeEngine {
    fn get_build(&self) -> Option<&str> {
        Some("fake")
    }

    fn open_tasks(&self, _: NodeId, _: Arc<dyn SubqueryOpener>, _: Arc<dyn Exchange>) -> Result<Arc<dyn TaskSet>> {
        Ok(Arc::new(Counting::new()))
    }

    fn parse(&self, sql: &str) -> Result<Arc<dyn ParsedStatement>> {
        let redacted = words(sql).into_iter().map(|word| if word.parse::<u64>().is_ok() { "?" } else { word });
        let redacted = redacted.collect::<Vec<_>>().join(" ");
        Ok(Arc::new(FakeStatement { sql: sql.to_owned(), redacted }))
    }

    async fn plan(&self, request: &PlanRequest) -> Result<Arc<dyn ExecutablePlan>> {
        let words = words(request.statement.text());
        assert_ne!(words, ["panic", "in", "planning"], "told to");
        compute(&words, "planning")?;
        let mut sources = sources(&words);
        sources.retain(|source| request.catalog.missing.iter().all(|missing| missing.as_str() != *source));
        let subqueries = sources.iter().enumerate().map(|(ordinal, source)| {
            Ok(SubqueryPlan {
                keyset: (words[0] == "keyed").then(keyset),
                ordinal: ordinal as u32,
                source: SourceName::new(*source)?,
                sql: format!("SELECT k, v FROM t /* {source} */"),
                schema: schema(),
                blocks_consumer: words[0] == "build",
                estimate: Some(Estimate { rows: 1_000, bytes: 64_000 }),
                in_snapshot: matches!(words[0], "together" | "parts").then_some(Openings::Once),
                definitions: Vec::new(),
                undivided: Undivided::Shown { ordinal: ordinal as u32, sql: None },
                part: (words[0] == "parts" && !request.fallback.whole_tables).then_some(TablePart {
                    index: ordinal as u32,
                    count: sources.len() as u32,
                    row_groups: None,
                }),
                shown: None,
            })
        });
        let schema = match words[..] {
            ["system", table] => {
                let schemas = request.system.schemas();
                let found = schemas.into_iter().find(|(name, _)| *name == table);
                found.map(|(_, schema)| schema).ok_or_else(|| MeshError::new(ErrorCode::UnknownTable, "no such"))?
            }
            _ => schema(),
        };
        let subqueries = subqueries.collect::<Result<_>>()?;
        let words = words.iter().map(ToString::to_string).collect();
        Ok(Arc::new(FakePlan { words, schema, subqueries, system: request.system.clone() }))
    }
}

/// The made-up rows in the order of their first column.
fn keyset() -> KeysetPlan {
    KeysetPlan { column: 0, schema: "main".into(), table: "t".into(), rest: Arc::new(Rest) }
}

#[derive(Debug)]
struct Rest;

impl RestAfter for Rest {
    fn sql(&self, key: i64) -> Result<String> {
        Ok(format!("{AFTER}{key}"))
    }
}

struct FakePlan {
    words: Vec<String>,
    schema: SchemaRef,
    subqueries: Vec<SubqueryPlan>,
    system: Arc<dyn SystemTables>,
}

impl ExecutablePlan for FakePlan {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn parameters(&self) -> SchemaRef {
        Arc::new(Schema::empty())
    }

    fn subqueries(&self) -> Vec<SubqueryPlan> {
        self.subqueries.clone()
    }

    fn bytes(&self) -> usize {
        self.words.iter().map(String::len).sum()
    }

    fn largest_source(&self) -> Option<&SourceName> {
        (self.words[0] == "beside").then(|| &self.subqueries[0].source)
    }

    fn execute(&self, opener: Arc<dyn SubqueryOpener>) -> Result<BatchStream> {
        let words: Vec<&str> = self.words.iter().map(String::as_str).collect();
        assert_ne!(words, ["panic", "in", "running"], "told to");
        if let ["system", table] = words[..] {
            let (system, table) = (self.system.clone(), table.to_owned());
            return Ok(futures::stream::once(async move { system.rows(&table).await }).boxed());
        }
        if let ["compute" | "stubborn", ..] = words[..] {
            let words = self.words.clone();
            return Ok(futures::stream::once(async move {
                let words: Vec<&str> = words.iter().map(String::as_str).collect();
                compute(&words, "running").map(|()| RecordBatch::new_empty(schema()))
            })
            .boxed());
        }
        let scans = futures::stream::iter(self.subqueries.clone());
        let rows = scans.then(move |scan| {
            let opener = opener.clone();
            async move { opener.open(&scan).await }
        });
        let rows = rows.try_flatten();
        Ok(match words[..] {
            ["collect", ..] => futures::stream::once(rows.try_collect::<Vec<RecordBatch>>())
                .map_ok(|batches| futures::stream::iter(batches.into_iter().map(Ok)))
                .try_flatten()
                .boxed(),
            ["some", _, count] => {
                let left = count.parse::<usize>().unwrap_or_default();
                let some = rows.try_take_rows(left);
                some.boxed()
            }
            _ => rows.boxed(),
        })
    }
}

/// `LIMIT`.
trait TakeRows: futures::Stream<Item = Result<RecordBatch>> + Sized {
    fn try_take_rows(self, rows: usize) -> impl futures::Stream<Item = Result<RecordBatch>> {
        let mut stream = Box::pin(self);
        let mut left = rows;
        futures::stream::poll_fn(move |cx| {
            if left == 0 {
                return std::task::Poll::Ready(None);
            }
            stream.as_mut().poll_next(cx).map_ok(|batch| {
                let batch = batch.slice(0, left.min(batch.num_rows()));
                left -= batch.num_rows();
                batch
            })
        })
    }
}

impl<S: futures::Stream<Item = Result<RecordBatch>>> TakeRows for S {}
