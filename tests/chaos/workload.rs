//! Clients that send statements all the time: TPC-H queries and scans with known answers, each with a deadline. Each
//! answer is compared row by row.
//!
//! INVARIANT: a statement ends as one of: correct, a retryable error, deadline exceeded, another error, wrong, hanging.
//! Only the first three are allowed, and a missed deadline only while a fault is active. GL4017 is allowed too, after
//! the loss of two nodes.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use arrow::array::RecordBatch;
use futures::StreamExt;
use greylag_node::{
    cli::Connection,
    tpch::{Reference, difference, queries},
};
use greylag_protocol::{
    ErrorCode, MeshError,
    statement::{Distribution, SessionOptions, StageOutput},
};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::{sync::watch, task::JoinSet};

use crate::{
    report::{Ledger, say},
    schedule::NODES,
    stage::{SCALE, Stage, gateway},
};

/// Deadline of a statement.
const DEADLINE: Duration = Duration::from_secs(15);
/// Deadline of a scan that is read slowly.
const DEADLINE_SLOW: Duration = Duration::from_secs(40);
/// A statement that has not ended this long after its deadline counts as hanging, not as waiting for a busy processor.
const HANGS_AFTER: Duration = Duration::from_secs(30);
/// Pause of a client between two statements, so that the mesh gets the machine's two cores.
const THINKING_MS: std::ops::RangeInclusive<u64> = 50..=400;
/// Pause of a slow reader between two batches.
const READING: Duration = Duration::from_millis(40);
/// Rows in a batch of a slow reader.
const SLOW_BATCH_ROWS: u32 = 1024;

/// A statement and its correct answer.
pub struct Question {
    pub name: String,
    pub sql: String,
    pub expected: Vec<RecordBatch>,
}

/// All statements: quick ones, and those with large results.
pub struct Questions {
    pub quick: Vec<Question>,
    pub large: Vec<Question>,
}

impl Questions {
    pub async fn prepare() -> anyhow::Result<Self> {
        let reference = Reference::new(SCALE)?;
        let (mut quick, mut large) = (Vec::new(), Vec::new());
        for query in queries() {
            let expected = reference.answer(query.sql).await?;
            quick.push(Question { name: format!("q{:02}", query.number), sql: query.sql.into(), expected });
        }
        for (name, sql) in [
            ("lineitem", "SELECT * FROM lineitem"),
            ("orders", "SELECT * FROM orders"),
            ("partsupp", "SELECT * FROM partsupp"),
            ("customer", "SELECT * FROM customer"),
            (
                "lines",
                "SELECT o_orderdate, l_linenumber, l_comment FROM lineitem JOIN orders ON l_orderkey = o_orderkey",
            ),
        ] {
            large.push(Question { name: name.into(), sql: sql.into(), expected: reference.answer(sql).await? });
        }
        Ok(Self { quick, large })
    }
}

/// How a client behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Habit {
    /// Uses one gateway until it fails, then another, as any Flight SQL client can.
    OneGateway,
    /// The client library with all gateways, which resumes results by itself.
    Failover,
    /// The same, for large results that it reads slowly.
    Reader,
}

/// The clients of a run. The statements of two have tasks on every node, so each kill is that of a worker too. The
/// one of them that fails over keeps the output of its stages.
const HABITS: [(Habit, Distribution); 7] = [
    (Habit::OneGateway, Distribution::Auto),
    (Habit::OneGateway, Distribution::Auto),
    (Habit::OneGateway, Distribution::Always),
    (Habit::Failover, Distribution::Auto),
    (Habit::Failover, Distribution::Always),
    (Habit::Reader, Distribution::Auto),
    (Habit::Reader, Distribution::Auto),
];

pub struct Clients {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<()>,
}

impl Clients {
    /// Unless `is_strict`, they pause while the mesh recovers: with a slow machine or binary, their load alone would make
    /// the harness's statements time out.
    pub fn start(questions: &Arc<Questions>, ledger: &Arc<Ledger>, stage: &Stage, seed: u64, is_strict: bool) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut tasks = JoinSet::new();
        for (index, (habit, distribution)) in HABITS.into_iter().enumerate() {
            let client = Client {
                habit,
                distribution,
                gateway: index % NODES,
                token: stage.token.clone(),
                paused: (!is_strict).then(|| stage.recovering.subscribe()),
                connection: None,
                questions: questions.clone(),
                ledger: ledger.clone(),
                rng: ChaCha8Rng::seed_from_u64(seed.wrapping_mul(1000) + index as u64),
            };
            tasks.spawn(client.run(stop.clone()));
        }
        Self { stop, tasks }
    }

    /// Lets every client finish its current statement.
    pub async fn stop(mut self) {
        self.stop.store(true, Ordering::SeqCst);
        while self.tasks.join_next().await.is_some() {}
    }
}

struct Client {
    habit: Habit,
    distribution: Distribution,
    /// The gateway in use, or the first of several.
    gateway: usize,
    token: String,
    paused: Option<watch::Receiver<bool>>,
    connection: Option<Connection>,
    questions: Arc<Questions>,
    ledger: Arc<Ledger>,
    rng: ChaCha8Rng,
}

impl Client {
    async fn run(mut self, stop: Arc<AtomicBool>) {
        while !stop.load(Ordering::SeqCst) {
            let questions = self.questions.clone();
            let set = if self.habit == Habit::Reader { &questions.large } else { &questions.quick };
            let question = &set[self.rng.random_range(0..set.len())];
            let deadline = if self.habit == Habit::Reader { DEADLINE_SLOW } else { DEADLINE };
            let began = Instant::now();
            let answer = tokio::time::timeout(deadline + HANGS_AFTER, self.ask(&question.sql, deadline)).await;
            self.judge(question, began, answer.ok());
            let pause = Duration::from_millis(self.rng.random_range(THINKING_MS));
            tokio::time::sleep(pause).await;
            if let Some(paused) = &mut self.paused
                && paused.wait_for(|paused| !paused).await.is_err()
            {
                return;
            }
        }
    }

    async fn ask(&mut self, sql: &str, deadline: Duration) -> Result<Vec<RecordBatch>, MeshError> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect(deadline).await?,
        };
        let (_, mut batches) = connection.stream(sql).await?;
        let mut rows = Vec::new();
        while let Some(batch) = batches.next().await {
            rows.push(batch?);
            if self.habit == Habit::Reader {
                tokio::time::sleep(READING).await;
            }
        }
        self.connection = Some(connection);
        Ok(rows)
    }

    async fn connect(&self, deadline: Duration) -> Result<Connection, MeshError> {
        let mut options =
            SessionOptions { timeout: Some(deadline), distribution: self.distribution, ..SessionOptions::default() };
        if self.habit == Habit::Failover {
            options.stage_output = StageOutput::Kept;
        }
        if self.habit == Habit::OneGateway {
            return Connection::with_options(&gateway(self.gateway).to_string(), &self.token, options).await;
        }
        options.resumable = true;
        if self.habit == Habit::Reader {
            options.batch_rows = SLOW_BATCH_ROWS;
        }
        let gateways: Vec<String> = (0..NODES).map(|i| gateway((self.gateway + i) % NODES).to_string()).collect();
        Connection::with_options(&gateways.join(","), &self.token, options).await
    }

    fn judge(&mut self, question: &Question, began: Instant, answer: Option<Result<Vec<RecordBatch>, MeshError>>) {
        let who =
            format!("{} of {:?} ({:?}) at node{}", question.name, self.habit, self.distribution, self.gateway + 1);
        let took = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let rolling = self.habit != Habit::OneGateway && self.ledger.was_rolling(began);
        self.ledger.count(|counts| {
            counts.statements += 1;
            counts.rolling_statements += u64::from(rolling);
        });
        let error = match answer {
            Some(Ok(rows)) => {
                match difference(&question.expected, &rows) {
                    Ok(found) if found.is_none() => self.ledger.count(|counts| {
                        counts.right += 1;
                        let slowest = counts.slowest_ms.entry(format!("{:?}", self.habit)).or_default();
                        *slowest = (*slowest).max(took);
                    }),
                    found => {
                        let what = format!("{who}, {took} ms: {found:?}");
                        self.ledger.offence("wrong", &what, |counts| counts.wrong += 1);
                    }
                }
                return;
            }
            Some(Err(error)) => error,
            None => {
                self.connection = None;
                self.gateway = (self.gateway + 1) % NODES;
                return self.ledger.offence("hang", &format!("{who}, {took} ms"), |counts| counts.hangs += 1);
            }
        };
        let what = format!("{who}, {took} ms: {error}");
        // After the loss of two nodes a statement is not tried at a third, also if the nemesis ended them.
        let lost_twice = error.code == ErrorCode::NodesLost && !self.ledger.was_calm(began);
        if error.is_retryable() || lost_twice {
            let code = error.code.to_string();
            self.ledger.count(|counts| *counts.retryable.entry(code).or_default() += 1);
            say(&format!("  {what}"));
        } else if error.code == ErrorCode::Deadline {
            self.ledger.count(|counts| counts.deadlines += 1);
            say(&format!("  {what}"));
        } else {
            self.ledger.offence("unexpected", &what, |counts| counts.unexpected += 1);
        }
        if rolling {
            self.ledger.offence("rolling", &what, |counts| counts.rolling_failed += 1);
        }
        if self.ledger.was_calm(began) {
            self.ledger.offence("calm", &what, |counts| counts.calm_errors += 1);
        }
        self.gateway = (self.gateway + 1 + self.rng.random_range(0..NODES - 1)) % NODES;
    }
}
