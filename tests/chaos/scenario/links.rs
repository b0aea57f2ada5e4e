//! Cuts each single link of five nodes and a restricted edge in turn. No statement may fail or wait long.

use std::time::Duration;

use anyhow::Context;

use super::{
    PATIENCE,
    load::{Load, Tally},
};
use crate::{
    net::{Place, Suffering},
    report::say,
    schedule::EDGE,
    stage::{Cast, Stage},
};

pub const CAST: Cast = Cast { founders: 5, zones: None, has_databases: false };

/// Longest time that a statement may take.
const STATEMENT_MAX: Duration = Duration::from_secs(3);
/// How long a link stays cut after a relay has taken it over.
const RELAYED_FOR: Duration = Duration::from_secs(1);
const SOME_RELAYED: &str = "SELECT 1 FROM system.links WHERE relayed_by IS NOT NULL";
const ALL_DIRECT: &str = "SELECT 1 FROM system.links HAVING bool_and(state = 'connected')";

pub async fn cut_each_link(stage: &Stage, load: &Load<'_>, leniency: u32) -> anyhow::Result<()> {
    let nodes = 0..CAST.founders;
    load.await_answers(nodes.clone(), PATIENCE).await?;
    let members: Vec<usize> = nodes.clone().chain([EDGE]).collect();
    let mut total = Tally::default();
    for (position, one) in members.iter().enumerate() {
        for other in &members[position + 1..] {
            let link = format!("{} and {}", stage.node(*one).config().name, stage.node(*other).config().name);
            let tally = load.run_during(nodes.clone(), cut_and_heal(stage, *one, *other)).await;
            let tally = tally.with_context(|| format!("without the link between {link}"))?;
            say(&format!("{link}: {} statements, the slowest {} ms", tally.statements, tally.slowest.as_millis()));
            total = total.add(tally);
        }
    }
    println!(r#"{{"scenario":"links","statements":{},"slowest_ms":{}}}"#, total.statements, total.slowest.as_millis());
    anyhow::ensure!(total.slowest <= STATEMENT_MAX * leniency, "a statement took {} ms", total.slowest.as_millis());
    Ok(())
}

async fn cut_and_heal(stage: &Stage, one: usize, other: usize) -> anyhow::Result<()> {
    for (node, peer) in [(one, other), (other, one)] {
        stage
            .network
            .set(node, &Suffering { deaf_to: [Place::Node(peer).address()].into(), ..Suffering::default() })?;
    }
    stage.wait_rows(one, SOME_RELAYED, PATIENCE).await?;
    tokio::time::sleep(RELAYED_FOR).await;
    for node in [one, other] {
        stage.network.set(node, &Suffering::default())?;
    }
    stage.wait_rows(one, ALL_DIRECT, PATIENCE).await.map(drop)
}
