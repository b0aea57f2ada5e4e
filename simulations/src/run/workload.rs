//! The load under which faults happen: clients with random statements and session options, one that tries every source
//! at every coordinator, and one that changes the mesh.

use futures::future::try_join_all;
use greylag_protocol::{
    state::{RegisterOp, RegisterRequest},
    statement::{AdminCall, AdminReply, Delivery, Distribution, SessionOptions, StageOutput},
};
use rand::{Rng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use uuid::Uuid;

use super::{
    Job,
    client::Habits,
    context::{Abort, POLL_MS, Run, pause},
    judge::{Judge, make_reader},
    operator::call_admin,
};
use crate::{
    invariants::acknowledged_changes::check_counter,
    outcome::Call,
    schedule::derive_generator,
    topology::{NodeSpec, Statement, Topology},
};

pub const CLIENTS: usize = 3;
const THINK_MS_MAX: u64 = 1_500;
const COUNTER: &str = "simulation";

pub async fn run_client(judge: &Judge<'_>, client: usize) -> Result<(), Abort> {
    let run = judge.run;
    let mut random = derive_generator(run.job.seed, &format!("client {client}"));
    loop {
        pause(random.random_range(1..THINK_MS_MAX)).await;
        let Some(statement) = draw_statement(judge, &mut random).filter(|_| run.has_load.get()) else { return Ok(()) };
        let habits = draw_habits(&run.job.topology, &mut random);
        let call = judge.try_statement(&statement, habits, &run.shuffle_gateways()).await?;
        run.outcome.borrow_mut().statements.push(Call { client, ..call });
    }
}

/// Tries each source at each coordinator once, whenever the mesh has had time to notice a fault. The other clients would
/// seldom happen to use just the path that the fault has touched.
pub async fn run_prober(judge: &Judge<'_>) -> Result<(), Abort> {
    let run = judge.run;
    let mut probed_ms = None;
    while run.has_load.get() {
        let changed_ms = run.changed_ms.get();
        if probed_ms != Some(changed_ms) && run.has_noticed_at(run.now()) && run.has_fault() {
            probed_ms = Some(changed_ms);
            let gateways = run.shuffle_gateways();
            let pairs = gateways.chunks(1).flat_map(|gateway| judge.probes.iter().map(move |probe| (gateway, probe)));
            try_join_all(pairs.map(|(gateway, probe)| judge.try_statement(probe, Habits::default(), gateway))).await?;
        }
        pause(POLL_MS).await;
    }
    Ok(())
}

fn draw_statement(judge: &Judge<'_>, random: &mut ChaCha8Rng) -> Option<Statement> {
    let revoked = judge.run.revocations.borrow().len();
    if revoked == 0 || random.random_ratio(3, 4) {
        // Each seed has a favourite, so that its faults meet several runs of one statement.
        let Job { topology, seed, .. } = &judge.run.job;
        let favourite = topology.statements.choose(&mut derive_generator(*seed, "favourite"));
        return if random.random() { favourite } else { topology.statements.choose(random) }.cloned();
    }
    // The reader who has lost access last, or one who still has it.
    let principal = make_reader(revoked - usize::from(random.random_ratio(2, 3)));
    let probe = judge.probes.choose(random)?.clone();
    Some(Statement { name: format!("{} as {}", probe.name, principal.id), principal, ..probe })
}

/// Small batches and eager delivery make small results behave as large ones: rows leave before the last is read.
fn draw_habits(topology: &Topology, random: &mut ChaCha8Rng) -> Habits {
    // Machines that only compute would be idle without stages.
    let distributed_of_five = if topology.nodes.iter().any(NodeSpec::only_computes) { 4 } else { 1 };
    let is_distributed = random.random_ratio(distributed_of_five, 5);
    let delivery = [Delivery::Eager, Delivery::Eager, Delivery::Streamed, Delivery::Spooled][random.random_range(0..4)];
    let options = SessionOptions {
        delivery,
        // Stages whose sub-queries are eager keep their output, which is half of them.
        stage_output: if delivery == Delivery::Eager { StageOutput::Kept } else { StageOutput::Auto },
        distribution: if is_distributed { Distribution::Always } else { Distribution::Auto },
        // With both, it may be planned twice without any fault, which would count as rule R5.
        resumable: !is_distributed && random.random_ratio(3, 4),
        batch_rows: 200,
        ..SessionOptions::default()
    };
    Habits { options, patience_ms: random.random_ratio(1, 15).then(|| random.random_range(1..1_000)) }
}

/// Increments the counter while there is load, and reads it at another node after each pause.
pub async fn run_writer(run: &Run) -> Result<(), Abort> {
    let (mut random, mut count) = (derive_generator(run.job.seed, "writer"), 0);
    while run.has_load.get() {
        count += 1;
        increment_counter(run, count).await?;
        pause(random.random_range(1..THINK_MS_MAX)).await;
        expect_counter(run, AdminCall::ReadRegister { name: COUNTER.into() }, count).await?;
    }
    Ok(())
}

pub async fn increment_counter(run: &Run, to: u64) -> Result<(), Abort> {
    let request = Some(RegisterRequest { id: Uuid::from_u128(to.into()), after: to - 1 });
    expect_counter(
        run,
        AdminCall::ChangeRegister { name: COUNTER.into(), op: RegisterOp::Add { delta: 1 }, request },
        to,
    )
    .await
}

async fn expect_counter(run: &Run, call: AdminCall, count: u64) -> Result<(), Abort> {
    loop {
        match call_admin(run, call.clone()).await {
            Ok(AdminReply::Register { value, .. }) => return Ok(check_counter(count, value.as_deref())?),
            other => run.note(format!("a call for the register is repeated after {other:?}")),
        }
        pause(THINK_MS_MAX).await;
    }
}
