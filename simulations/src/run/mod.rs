//! Runs one seed in this process: forms the mesh, runs clients under faults, heals, and checks the invariants.
//! Operator, clients and faults are tasks of one more turmoil host, which reaches every machine without the network.

mod client;
mod context;
mod faults;
mod inserter;
mod judge;
mod measure;
mod monitor;
mod operator;
mod phases;
mod reach;
mod refresher;
mod workload;

use std::{
    rc::Rc,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use greylag_protocol::{MeshError, Result};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use self::context::Run;
use crate::{
    invariants::no_panic,
    outcome::{Outcome, coverage},
    schedule::{Fault, derive_generator},
    topology::Topology,
    world::{
        clock::{EPOCH, Elapsed},
        counters::Counters,
        machine::{Incident, Machine, Surroundings},
        network::Network,
        source::create_sources,
        trace,
    },
};

/// One step of the simulation; latencies are rounded up to it. turmoil wakes every host at every step.
const TICK_MS: u64 = 5;
const MEASURING_TICK_MS: u64 = 1;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Job {
    pub topology: Topology,
    pub seed: u64,
    /// How long faults begin.
    pub length_ms: u64,
    pub faults: Vec<Fault>,
    /// Measures the idle mesh and the loss of its leader instead.
    pub measures: bool,
}

/// The thread must have an entropy guard. Fails if the mesh refuses a resource or a statement of the topology.
pub fn run_seed(job: Job, elapsed: Elapsed, mut report_progress: impl FnMut(u64)) -> Result<Outcome> {
    no_panic::watch_panics();
    let counters = Counters::default();
    let _recording = metrics::set_default_local_recorder(&counters);
    let tick_ms = if job.measures { MEASURING_TICK_MS } else { TICK_MS };
    let mut builder = turmoil::Builder::new();
    builder.rng_seed(job.seed).epoch(UNIX_EPOCH + EPOCH).tick_duration(Duration::from_millis(tick_ms));
    let mut sim = builder.simulation_duration(Duration::MAX).enable_random_order().build();
    let network = Arc::new(Mutex::new(Network::new(&job.topology, derive_generator(job.seed, "network"))));
    let world = Rc::new(Surroundings { seed: job.seed, elapsed, network, sources: create_sources(&job.topology) });
    let specs = job.topology.nodes.iter().cloned().enumerate();
    let hosts: Vec<_> = specs.map(|(index, spec)| Machine::add(&mut sim, index, spec, world.clone())).collect();
    let run = Rc::new(Run::new(job, world.clone(), hosts.iter().map(|(machine, _)| machine.clone()).collect()));
    let played = run.clone();
    sim.client("simulation", async move {
        played.end(phases::play_phases(&played).await);
        Ok(())
    });

    while !run.is_over() {
        let now_ms = run.now();
        world.network.lock().advance_to(now_ms);
        for (machine, host) in &hosts {
            match machine.supervise(&mut sim, *host) {
                Some(Incident::TornWrite) => run.cover(coverage::TORN_WRITE, 1),
                Some(Incident::Exit(error)) => run.note(format!("{} exits: {error}", machine.spec.name)),
                None => {}
            }
        }
        let stepped = sim.step();
        run.require(no_panic::check_panics());
        if let Err(error) = stepped {
            run.end(Err(MeshError::internal(format!("the simulation has failed: {error}")).into()));
        }
        world.elapsed.set(now_ms + tick_ms);
        if now_ms.is_multiple_of(1_000) {
            report_progress(now_ms);
        }
    }
    // The nodes' destructors expect a runtime, and the process is about to end.
    std::mem::forget(sim);
    coverage::RULES
        .iter()
        .for_each(|rule| run.cover(rule, counters.sum("greylag_subquery_attempts_total", "rule", rule)));
    run.cover(coverage::STAGES, counters.sum("greylag_stage_bytes_total", "direction", "received").min(1));
    for (situation, cause) in coverage::REPEATED_TASKS {
        run.cover(situation, counters.sum("greylag_repeated_tasks_total", "cause", cause));
    }
    Ok(Outcome { trace: format!("{:016x}", trace::summary().hash), ..run.take_outcome()? })
}
