//! One simulated machine: what outlives its node's process, and a service manager that starts the process again.
//!
//! INVARIANT: nothing outside the process keeps its node alive, or hears from it after its power is cut.

use std::{
    cell::{Cell, RefCell},
    net::IpAddr,
    rc::Rc,
    sync::{Arc, Weak},
    time::Duration,
};

use greylag_actors::{Node, PeersKind, history::HistoryParts, ports::history::ProcessUse};
use greylag_cluster::{Environment, environment::Alone};
use greylag_config::NodeConfig;
use greylag_engine::NodeMemory;
use greylag_protocol::{MeshError, NodeId, Result};
use greylag_server::assembly::{Greylag, Host, Replacements};
use parking_lot::Mutex;
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use tokio::{
    runtime::Handle,
    sync::{RwLock, oneshot, watch},
};

use super::{
    SimDisk,
    clock::{Elapsed, MachineClock},
    connector::SimConnectors,
    folder::SimFolder,
    hosts::NoSecrets,
    network::Network,
    port::Ports,
    source::Sources,
    work::Jitter,
};
use crate::{schedule::derive_generator, topology::NodeSpec};

const CORES: usize = 2;
/// Pause before a process that has ended by itself is started again.
const RESTART_PAUSE_MS: u64 = 1_000;
/// As long as the gateways of a stopping node wait for open calls.
const CALLS_DRAIN: Duration = Duration::from_secs(5);
/// Most unsynced bytes of an appended file that survive a power cut.
const TORN_BYTES_MAX: f64 = 1_500.0;

/// What all machines share.
pub struct Surroundings {
    pub seed: u64,
    pub elapsed: Elapsed,
    pub network: Arc<Mutex<Network>>,
    pub sources: Sources,
}

pub struct Machine {
    pub index: usize,
    pub spec: NodeSpec,
    /// Read at each start. Without it the machine stays off.
    pub config: RefCell<Option<NodeConfig>>,
    /// The mesh has begun without it, and it has not been told to join yet.
    pub is_latecomer: Cell<bool>,
    pub disk: SimDisk,
    pub audit: SimFolder,
    pub clock: Arc<MachineClock>,
    pub jitter: Arc<Jitter>,
    /// The id with which it last ran.
    pub id: Cell<Option<NodeId>>,
    pub life: Cell<Life>,
    /// Why its process last ended by itself.
    pub last_error: RefCell<Option<MeshError>>,
    history: SimFolder,
    world: Rc<Surroundings>,
    random: RefCell<ChaCha8Rng>,
    phase: Cell<Phase>,
    process: RefCell<Option<Process>>,
    is_stopping: watch::Sender<bool>,
    holds: Cell<u32>,
}

/// Counts the starts of a machine's process, and the disks that it has lost.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Life {
    pub starts: u32,
    pub lost_disks: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Off { until_ms: u64 },
    On,
    Exited,
    Killed,
}

/// What [`Machine::supervise`] has noticed.
pub enum Incident {
    TornWrite,
    Exit(MeshError),
}

struct Process {
    runtime: Handle,
    node: Weak<Node>,
    memory: NodeMemory,
    /// Read-locked by each open call.
    calls: Arc<RwLock<()>>,
}

/// Keeps a machine's process from being started.
pub struct Hold(Rc<Machine>);

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.holds.update(|holds| holds - 1);
    }
}

impl Machine {
    /// Returns it with its address in `sim`.
    pub fn add(
        sim: &mut turmoil::Sim<'_>,
        index: usize,
        spec: NodeSpec,
        world: Rc<Surroundings>,
    ) -> (Rc<Self>, IpAddr) {
        let mut random = derive_generator(world.seed, &format!("machine {index}"));
        let disk = SimDisk::new(&spec.name, random.random());
        // With the number, no name can be taken for an address or for the simulation's own host.
        let host = format!("{}/{index}", spec.name.escape_debug());
        let machine = Rc::new(Self {
            index,
            spec,
            config: RefCell::default(),
            is_latecomer: Cell::new(false),
            audit: SimFolder::new(&disk),
            history: SimFolder::new(&disk),
            disk,
            clock: MachineClock::new(world.elapsed.clone()),
            jitter: Arc::new(Jitter::new(derive_generator(random.random(), "jitter"))),
            id: Cell::default(),
            life: Cell::default(),
            last_error: RefCell::default(),
            world,
            random: RefCell::new(random),
            phase: Cell::new(Phase::Off { until_ms: 0 }),
            process: RefCell::default(),
            is_stopping: watch::Sender::new(false),
            holds: Cell::new(0),
        });
        let started = machine.clone();
        sim.host(host.as_str(), move || {
            let machine = started.clone();
            async move {
                machine.last_error.replace(Box::pin(machine.run_process()).await.err());
                machine.phase.set(Phase::Exited);
                std::future::pending().await
            }
        });
        sim.crash(host.as_str());
        (machine, sim.lookup(host))
    }

    /// Ends and starts the process. Called between two steps of the simulation.
    pub fn supervise(&self, sim: &mut turmoil::Sim<'_>, host: IpAddr) -> Option<Incident> {
        let (phase, has_power, now_ms) = (self.phase.get(), self.disk.is_on(), self.world.elapsed.get());
        match phase {
            Phase::On if has_power => return None,
            Phase::Off { until_ms } if has_power => {
                if until_ms <= now_ms && self.holds.get() == 0 && self.config.borrow().is_some() {
                    self.world.network.lock().interfaces[self.index].is_powered = true;
                    self.life.update(|life| Life { starts: life.starts + 1, ..life });
                    self.is_stopping.send_replace(false);
                    self.phase.set(Phase::On);
                    sim.bounce(host);
                }
                return None;
            }
            _ => {}
        }
        // Destructors would otherwise close the log cleanly.
        self.disk.power_off();
        self.process.take();
        sim.crash(host);
        self.phase.set(Phase::Off { until_ms: now_ms + if phase == Phase::Exited { RESTART_PAUSE_MS } else { 0 } });
        if has_power {
            self.disk.reopen();
            return self.last_error.borrow().clone().filter(|_| phase == Phase::Exited).map(Incident::Exit);
        }
        self.world.network.lock().interfaces[self.index].is_powered = false;
        let survive = f64::from(self.random.borrow_mut().random_range(0..=4)) / 4.0;
        for folder in [&self.audit, &self.history] {
            let kept = (survive * TORN_BYTES_MAX) as usize;
            // A file system may have stored the new length, but not all data.
            if self.random.borrow_mut().random() {
                folder.files.cut_power(kept)
            } else {
                folder.files.tear(kept..usize::MAX)
            }
        }
        (self.disk.power_on(survive) > 0).then_some(Incident::TornWrite)
    }

    pub fn hold(self: &Rc<Self>) -> Hold {
        self.holds.update(|holds| holds + 1);
        Hold(self.clone())
    }

    /// SIGKILL.
    pub fn kill(&self) {
        self.phase.set(Phase::Killed);
    }

    /// SIGTERM.
    pub fn terminate(&self) {
        self.is_stopping.send_replace(true);
    }

    pub fn is_off(&self) -> bool {
        matches!(self.phase.get(), Phase::Off { .. })
    }

    pub fn erase_disk(&self) {
        self.disk.erase();
        self.audit.erase();
        self.history.erase();
        self.id.set(None);
        self.life.update(|life| Life { lost_disks: life.lost_disks + 1, ..life });
    }

    /// Reads from the node, if it runs.
    pub fn inspect<T>(&self, read: impl FnOnce(&Node) -> T) -> Option<T> {
        let node = self.process.borrow().as_ref()?.node.upgrade()?;
        self.disk.is_on().then(|| read(&node))
    }

    pub fn is_running(&self) -> bool {
        self.inspect(|_| ()).is_some()
    }

    pub fn measure_query_memory(&self) -> usize {
        self.process.borrow().as_ref().map_or(0, |process| process.memory.used())
    }

    /// Runs work inside the node's process, as a gateway does. `None` if the node does not run, or ends first.
    pub async fn call<F>(&self, work: impl FnOnce(Arc<Node>) -> F) -> Option<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let ((mut done, result), disk) = (oneshot::channel(), self.disk.clone());
        if let Some(process) = &*self.process.borrow() {
            let (open, work) = (process.calls.clone().try_read_owned(), work(process.node.upgrade()?));
            process.runtime.spawn(async move {
                let _open = open;
                tokio::select! {
                    biased;
                    () = done.closed() => {}
                    output = work => drop(disk.is_on().then(|| done.send(output))),
                }
            });
        } else {
            return None;
        }
        result.await.ok()
    }

    /// As `greylag node` does.
    async fn run_process(&self) -> Result<()> {
        let Some(config) = self.config.borrow().clone() else { return Ok(()) };
        self.clock.install();
        let (host, mut is_stopping) = (self.assemble_host(), self.is_stopping.subscribe());
        let started = tokio::select! {
            biased;
            _ = is_stopping.wait_for(|stops| *stops) => return Ok(()),
            started = Greylag::start_on(config, host) => started?,
        };
        let (node, calls) = (Arc::downgrade(&started.node), Arc::new(RwLock::new(())));
        let memory = started.get_memory().clone();
        self.id.set(Some(started.mesh.node()));
        self.process.replace(Some(Process { runtime: Handle::current(), node, memory, calls: calls.clone() }));
        let ended = tokio::select! {
            biased;
            _ = is_stopping.wait_for(|stops| *stops) => Ok(()),
            error = started.mesh.stopped() => Err(error),
        };
        self.process.take();
        if ended.is_ok() {
            started.finish_work().await;
        }
        let _ = tokio::time::timeout(CALLS_DRAIN, calls.write()).await;
        started.stop().await;
        ended
    }

    fn assemble_host(&self) -> Host {
        let environment = Environment {
            clock: self.clock.clone(),
            sockets: Arc::new(Ports {
                network: self.world.network.clone(),
                machine: self.index,
                disk: self.disk.clone(),
            }),
            local_discovery: Arc::new(Alone),
            disk: Arc::new(self.disk.clone()),
            scratch: Arc::new(self.disk.clone()),
            blocking: self.jitter.clone(),
            queries: self.jitter.clone(),
            seed: self.random.borrow_mut().random(),
        };
        let history = HistoryParts {
            config: self.spec.history.clone(),
            place: Arc::new(self.history.clone()),
            store: None,
            measure_process: ProcessUse::default,
        };
        let connectors = SimConnectors { sources: self.world.sources.clone(), machine: self.index };
        Host {
            environment,
            spill_dir: None,
            audit: Arc::new(self.audit.clone()),
            secrets: Arc::new(NoSecrets),
            is_durable: false,
            replacements: Replacements {
                connectors: Some(Arc::new(connectors)),
                history: Some(history),
                peers: Some(PeersKind::Stream),
                cores: Some(CORES),
            },
        }
    }
}
