//! The clients of a scenario: one at each node, which never fails over. Their statements are short, so that the time
//! of one is that of the mesh's reaction.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use anyhow::Context;
use arrow::array::RecordBatch;
use greylag_node::tpch::{Reference, difference};

use crate::{
    stage::{SCALE, Stage},
    workload::Question,
};

/// One for each source, and a join of two. `shop` is behind the restricted edge.
const STATEMENTS: [(&str, &str); 4] = [
    ("shop", "SELECT c_custkey, c_name FROM customer WHERE c_custkey <= 500"),
    ("lake", "SELECT p_partkey, p_name FROM part WHERE p_partkey <= 200"),
    ("office", "SELECT n_name FROM nation"),
    (
        "shop and office",
        "SELECT n_name, count(*) AS n FROM customer JOIN nation ON c_nationkey = n_nationkey GROUP BY n_name",
    ),
];
/// Pause of a client between two statements.
const THINKING: Duration = Duration::from_millis(100);

pub struct Load<'a> {
    stage: &'a Stage,
    questions: Vec<Question>,
}

/// What the clients have seen.
#[derive(Debug, Clone, Copy, Default)]
pub struct Tally {
    pub statements: u64,
    pub slowest: Duration,
}

impl Tally {
    pub fn add(self, other: Self) -> Self {
        Self { statements: self.statements + other.statements, slowest: self.slowest.max(other.slowest) }
    }
}

impl<'a> Load<'a> {
    pub async fn prepare(stage: &'a Stage) -> anyhow::Result<Self> {
        let reference = Reference::new(SCALE)?;
        let mut questions = Vec::new();
        for (name, sql) in STATEMENTS {
            questions.push(Question { name: name.into(), sql: sql.into(), expected: reference.answer(sql).await? });
        }
        Ok(Self { stage, questions })
    }

    /// Runs statements at these nodes until `work` is done. The first error or wrong answer ends both.
    pub async fn run_during(
        &self,
        nodes: Range<usize>,
        work: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<Tally> {
        let is_done = std::cell::Cell::new(false);
        let run_client = async |node: usize| {
            let mut tally = Tally::default();
            for question in self.questions.iter().cycle().skip(node).take_while(|_| !is_done.get()) {
                let began = Instant::now();
                self.ask(node, question).await?;
                tally = tally.add(Tally { statements: 1, slowest: began.elapsed() });
                tokio::time::sleep(THINKING).await;
            }
            anyhow::Ok(tally)
        };
        let clients = futures::future::try_join_all(nodes.map(&run_client));
        let working = async { work.await.map(|()| is_done.set(true)) };
        let (tallies, ()) = tokio::try_join!(clients, working)?;
        Ok(tallies.into_iter().fold(Tally::default(), Tally::add))
    }

    /// Repeats each statement at each of these nodes until it is answered. A wrong answer ends the wait at once.
    pub async fn await_answers(&self, nodes: Range<usize>, within: Duration) -> anyhow::Result<()> {
        let await_answer = async |(node, question): (usize, &Question)| {
            let rows = self.stage.wait_rows(node, &question.sql, within).await?;
            check_answer(question, &rows)
        };
        let pairs = nodes.flat_map(|node| self.questions.iter().map(move |question| (node, question)));
        futures::future::try_join_all(pairs.map(&await_answer)).await.map(drop)
    }

    async fn ask(&self, node: usize, question: &Question) -> anyhow::Result<()> {
        let answered = self.stage.ask(node, &question.sql).await.and_then(|rows| check_answer(question, &rows));
        answered.with_context(|| format!("`{}` at {}", question.name, Stage::name(node)))
    }
}

fn check_answer(question: &Question, rows: &[RecordBatch]) -> anyhow::Result<()> {
    let found = difference(&question.expected, rows)?;
    anyhow::ensure!(found.is_none(), "the answer of `{}` is wrong: {found:?}", question.name);
    Ok(())
}
