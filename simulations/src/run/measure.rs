//! `--measure`: the traffic of an idle mesh, and how long it takes to get over the crash of its leader.

use super::{
    context::{Abort, Run, limit_time, pause},
    judge::Judge,
    workload::increment_counter,
};
use crate::{invariants::sources_answer::check_whole, outcome::Measurement};

/// Until the audit heads of the set-up are committed.
const SETTLE_MS: u64 = 11_000;
const IDLE_SECONDS: u64 = 10;
const RECOVERY_MS_MAX: u64 = 30_000;

pub async fn measure_mesh(judge: &Judge<'_>) {
    let run = judge.run;
    pause(SETTLE_MS).await;
    run.world.network.lock().interfaces.iter_mut().for_each(|each| (each.sent_packets, each.sent_bytes) = (0, 0));
    pause(IDLE_SECONDS * 1_000).await;
    let interfaces = run.world.network.lock().interfaces.clone();
    let bytes = interfaces.iter().map(|interface| interface.sent_bytes / IDLE_SECONDS);

    let hold = run.find_leader().inspect(|leader| leader.kill()).map(|leader| leader.hold());
    pause(2).await;
    let (commit_ms, answer_ms) =
        tokio::join!(time_step(run, increment_counter(run, 1)), time_step(run, judge.await_sources(None, u64::MAX)));
    drop(hold);
    let return_ms = time_step(run, async { Ok(run.await_check(u64::MAX, || check_whole(&run.machines)).await?) }).await;
    run.outcome.borrow_mut().measurement = Some(Measurement {
        idle_packets_per_second: interfaces.iter().map(|interface| interface.sent_packets).sum::<u64>() / IDLE_SECONDS,
        idle_bytes_per_second: bytes.clone().sum(),
        busiest_bytes_per_second: bytes.max().unwrap_or(0),
        commit_ms,
        answer_ms,
        return_ms,
    });
}

async fn time_step(run: &Run, step: impl Future<Output = Result<(), Abort>>) -> Option<u64> {
    let began_ms = run.now();
    run.require(limit_time(RECOVERY_MS_MAX, step).await?);
    Some(run.now() - began_ms)
}
