//! After the faults: the mesh must recover by itself within a time limit, and then every answer at every gateway must
//! be correct.

use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, stream};
use greylag_node::tpch::difference;

use crate::{
    report::{Ledger, say},
    schedule::NODES,
    stage::{Stage, everybody, placed_roles},
    workload::{Question, Questions},
};

/// Longest time from the end of the last fault until all nodes are up, all roles are held, and each gateway answers.
pub const HEALED_MAX: Duration = Duration::from_secs(60);
/// Asked in turn, the gateways of a busy machine use up half of that. All at once, their statements would time out.
const GATEWAYS_AT_ONCE: usize = 3;
/// Time for paused clients to begin, so that the next fault meets their statements.
const RAMP_UP: Duration = Duration::from_secs(1);
/// Returns a row if every source is ready.
const ALL_READY: &str = "SELECT count(*) FROM system.sources HAVING bool_and(status = 'ready')";
/// A statement that reads from every source.
pub const ALL_SOURCES: &str = "SELECT n_name, count(*) AS n, sum(ps_availqty) AS q FROM lineitem \
    JOIN orders ON l_orderkey = o_orderkey JOIN customer ON o_custkey = c_custkey \
    JOIN nation ON c_nationkey = n_nationkey \
    JOIN partsupp ON ps_partkey = l_partkey AND ps_suppkey = l_suppkey GROUP BY n_name";

/// Waits until the mesh has recovered, as seen from every gateway. Returns the time that took, or what is still
/// missing.
pub async fn whole(stage: &Stage) -> anyhow::Result<Duration> {
    let began = Instant::now();
    let await_gateway = |index| async move {
        for sql in
            [everybody(NODES), placed_roles(NODES), ALL_READY.to_owned(), format!("SELECT 1 FROM ({ALL_SOURCES}) t")]
        {
            let left = HEALED_MAX.saturating_sub(began.elapsed());
            stage.wait_rows(index, &sql, left).await?;
        }
        anyhow::Ok(())
    };
    stage.recovering.send_replace(true);
    let outcome = stream::iter(0..NODES).map(Ok).try_for_each_concurrent(GATEWAYS_AT_ONCE, await_gateway).await;
    stage.recovering.send_replace(false);
    outcome.map(|()| began.elapsed())
}

/// Waits for recovery between faults, for faults that need a healthy mesh.
pub async fn settle(stage: &Stage, ledger: &Ledger) {
    match whole(stage).await {
        Ok(took) => say(&format!("settled after {} ms", took.as_millis())),
        Err(error) => {
            ledger.offence("stuck", &format!("the mesh did not recover: {error:#}"), |counts| counts.stuck += 1);
        }
    }
    tokio::time::sleep(RAMP_UP).await;
}

/// Runs every statement once, at the gateways in turn.
pub async fn verify_statements(stage: &Stage, questions: &Questions, ledger: &Ledger) {
    for (question, index) in questions.quick.iter().chain(&questions.large).zip((0..NODES).cycle()) {
        verify_answer(stage, index, question, ledger).await;
    }
}

/// Runs every statement at every gateway.
pub async fn verify_gateways(stage: &Stage, questions: &Questions, ledger: &Ledger) {
    for index in 0..NODES {
        for question in questions.quick.iter().chain(&questions.large) {
            verify_answer(stage, index, question, ledger).await;
        }
    }
}

/// No fault is active, so every error counts.
async fn verify_answer(stage: &Stage, index: usize, question: &Question, ledger: &Ledger) {
    ledger.count(|counts| counts.statements += 1);
    let what = format!("{} at node{} without a fault", question.name, index + 1);
    match stage.ask(index, &question.sql).await {
        Ok(rows) => match difference(&question.expected, &rows) {
            Ok(found) if found.is_none() => ledger.count(|counts| counts.right += 1),
            found => ledger.offence("wrong", &format!("{what}: {found:?}"), |counts| counts.wrong += 1),
        },
        Err(error) => ledger.offence("calm", &format!("{what}: {error:#}"), |counts| counts.calm_errors += 1),
    }
}
