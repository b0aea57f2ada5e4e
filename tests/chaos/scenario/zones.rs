//! Grows three nodes in one zone to seven in three zones, and then kills the first zone. No statement may fail while the
//! mesh spreads itself, and all must succeed again soon after the loss.

use std::time::{Duration, Instant};

use anyhow::Context;
use greylag_protocol::statement::AdminCall;

use super::{PATIENCE, load::Load};
use crate::{
    report::say,
    schedule::NODES,
    stage::{Cast, Stage},
};

pub const CAST: Cast = Cast { founders: 3, zones: Some(["a", "a", "a", "b", "c", "b", "c"]), has_databases: false };

/// Longest time from the loss until each statement has succeeded at each node that is left.
const RECOVERY_MAX: Duration = Duration::from_secs(5);
/// How long statements must go on succeeding after that.
const AFTERWARDS: Duration = Duration::from_secs(3);
/// Returns a row if the mesh itself sees no loss of a zone that would stop anything.
const IS_SPREAD: &str = "SELECT 1 FROM system.problems HAVING count(*) = 0";

pub async fn lose_first_zone(stage: &Stage, load: &Load<'_>, leniency: u32) -> anyhow::Result<()> {
    let founders = 0..CAST.founders;
    let others = CAST.founders..NODES;
    load.await_answers(founders.clone(), PATIENCE).await?;
    let growing = async {
        for node in others.clone() {
            stage.join(node).await?;
            say(&format!("{} has joined", Stage::name(node)));
        }
        stage.wait_rows(0, IS_SPREAD, PATIENCE).await.map(drop)
    };
    let tally = load.run_during(founders.clone(), growing).await.context("while the mesh grows")?;
    say(&format!("the mesh has spread; {} statements, the slowest {} ms", tally.statements, tally.slowest.as_millis()));
    load.await_answers(others.clone(), PATIENCE).await?;

    for node in founders {
        stage.node(node).kill();
    }
    let killed = Instant::now();
    load.await_answers(others.clone(), PATIENCE).await?;
    let recovery = killed.elapsed();
    println!(r#"{{"scenario":"zones","recovery_ms":{}}}"#, recovery.as_millis());
    anyhow::ensure!(recovery <= RECOVERY_MAX * leniency, "statements succeeded after {} ms", recovery.as_millis());

    let changing = async {
        tokio::time::sleep(AFTERWARDS).await;
        let call = AdminCall::CreateJoinToken { uses: 1, ttl_secs: 1, allowed: None };
        stage.failover(others.start).await?.admin(&call).await.context("the mesh cannot be changed")?;
        Ok(())
    };
    load.run_during(others.clone(), changing).await.context("without the first zone").map(drop)
}
