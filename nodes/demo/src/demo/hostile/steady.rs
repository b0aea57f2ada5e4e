//! The steady client: it repeats a few small queries, checks their results, and records how long each took.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Context;
use arrow::array::RecordBatch;
use greylag_client::Connection;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::task::JoinHandle;

use crate::tpch::{Reference, difference};

/// Small statements over the two sources that everybody may read.
const STATEMENTS: [&str; 3] = [
    "SELECT o_totalprice, o_orderdate FROM orders WHERE o_orderkey = 33",
    "SELECT c_name, o_totalprice FROM customer JOIN orders ON o_custkey = c_custkey WHERE c_custkey = 4",
    "SELECT l_returnflag, count(*) AS n FROM lineitem GROUP BY l_returnflag",
];
/// Pause between two statements.
const THINKS: Duration = Duration::from_millis(20);
/// A reply that takes longer counts as an error.
const PATIENCE: Duration = Duration::from_secs(60);
/// Least number of replies by which each attack is judged.
const ANSWERS_MIN: usize = 3;

/// How the client was served during one attack.
#[derive(Debug, Clone, Serialize)]
pub struct Lap {
    #[serde(rename = "steady_answers")]
    pub answers: usize,
    #[serde(rename = "steady_p99_ms")]
    pub p99_ms: u64,
    #[serde(rename = "steady_errors")]
    pub errors: usize,
    #[serde(rename = "steady_error", skip_serializing_if = "Option::is_none")]
    pub first_error: Option<String>,
}

type Answers = Arc<Mutex<Vec<Result<Duration, String>>>>;

pub struct Steady {
    answers: Answers,
    request: JoinHandle<()>,
}

impl Steady {
    /// Checks one round of results, then starts to repeat the queries.
    pub async fn start(server: &str, key: &str, reference: &Reference) -> anyhow::Result<Self> {
        let connection = Connection::open(server, key).await?;
        let mut questions = Vec::new();
        for sql in STATEMENTS {
            questions.push((sql, reference.answer(sql).await?));
        }
        for (sql, expected) in &questions {
            ask(&connection, sql, expected).await.map_err(anyhow::Error::msg).context("before any attack")?;
        }
        let answers = Answers::default();
        let request = tokio::spawn(keep_asking(connection, questions, answers.clone()));
        Ok(Self { answers, request })
    }

    pub fn mark(&self) -> usize {
        self.answers.lock().len()
    }

    /// The replies since `mark`. Waits until there are at least `ANSWERS_MIN`.
    pub async fn since(&self, mark: usize) -> Lap {
        while self.answers.lock().len() < mark + ANSWERS_MIN && !self.request.is_finished() {
            tokio::time::sleep(THINKS).await;
        }
        let answers = self.answers.lock();
        let lap = &answers[mark..];
        let mut times: Vec<Duration> = lap.iter().filter_map(|answer| answer.as_ref().ok().copied()).collect();
        times.sort_unstable();
        let p99 = times.get((times.len() * 99).div_ceil(100).saturating_sub(1)).copied().unwrap_or_default();
        let mut errors = lap.iter().filter_map(|answer| answer.as_ref().err());
        let first_error = errors.next().cloned();
        Lap {
            answers: times.len(),
            p99_ms: p99.as_millis() as u64,
            errors: errors.count() + usize::from(first_error.is_some()),
            first_error,
        }
    }

    pub async fn stop(&self) {
        self.request.abort();
    }
}

async fn keep_asking(connection: Connection, questions: Vec<(&'static str, Vec<RecordBatch>)>, answers: Answers) {
    for (sql, expected) in questions.iter().cycle() {
        let answer = ask(&connection, sql, expected).await;
        answers.lock().push(answer);
        tokio::time::sleep(THINKS).await;
    }
}

async fn ask(connection: &Connection, sql: &str, expected: &[RecordBatch]) -> Result<Duration, String> {
    let began = Instant::now();
    let answer = tokio::time::timeout(PATIENCE, connection.query(sql)).await;
    let rows = answer.map_err(|_| format!("no reply within {} s", PATIENCE.as_secs()))?.map_err(|e| e.to_string())?;
    match difference(expected, &rows) {
        Ok(found) if found.is_none() => Ok(began.elapsed()),
        Ok(found) => Err(format!("a wrong result for `{sql}`: {found:?}")),
        Err(error) => Err(error.to_string()),
    }
}
