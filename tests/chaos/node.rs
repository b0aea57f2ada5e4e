//! One node of the mesh: a process in its own namespace, with a small disk of its own and a wall clock that can be
//! changed.

use std::{
    fs::File,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::Context;
use greylag_config::NodeConfig;
use greylag_node::demo;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use crate::net::{Network, Place, run};

/// Size of a node's disk, which holds its log, its snapshots and spilled rows.
const DISK_MIB: u64 = 96;
/// Where Debian installs libfaketime, which changes a process's wall clock.
const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";
/// The file that fills the disk.
const BALLAST: &str = "ballast";
/// Pause between two checks of a process.
const LOOK: Duration = Duration::from_millis(20);

pub struct NodeProcess {
    process: demo::NodeProcess,
    index: usize,
    binary: PathBuf,
    /// Whether the node should run. If it exits while this is set, it has failed.
    pub desired: bool,
}

impl NodeProcess {
    /// Creates the disk and writes the configuration. Does not start the node.
    pub fn prepare(
        config: NodeConfig,
        index: usize,
        binary: &Path,
        mut environment: Vec<(String, String)>,
    ) -> anyhow::Result<Self> {
        std::fs::create_dir_all(&config.data_dir)?;
        let disk = config.data_dir.as_os_str();
        let size = format!("size={DISK_MIB}m");
        run(std::process::Command::new("mount").args(["-t", "tmpfs", "-o", &size, "greylag-chaos"]).arg(disk))?;
        if has_clock() {
            let clock = config.data_dir.with_extension("clock");
            std::fs::write(&clock, "+0\n")?;
            let settings = [
                ("LD_PRELOAD", FAKETIME),
                ("FAKETIME_TIMESTAMP_FILE", &*clock.to_string_lossy()),
                ("FAKETIME_CACHE_DURATION", "1"),
                ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
                ("FAKETIME_DISABLE_SHM", "1"),
                // Under libfaketime, the allocator's thread wakes up all the time.
                ("_RJEM_MALLOC_CONF", "background_thread:false"),
                ("NO_FAKE_STAT", "1"),
            ];
            environment.extend(settings.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        let process = demo::NodeProcess::prepare(config, binary)?.with_environment(environment);
        Ok(Self { process, index, binary: binary.to_owned(), desired: false })
    }

    pub fn config(&self) -> &NodeConfig {
        &self.process.config
    }

    pub fn start(&mut self, network: &Network) -> anyhow::Result<()> {
        self.process.start_with(network.command(Place::Node(self.index), &self.binary))?;
        self.desired = true;
        Ok(())
    }

    /// How the node exited, if it has. From then on it no longer counts as running.
    pub fn died(&mut self) -> Option<String> {
        let how = self.process.ended()?;
        // Killing a process that has exited only forgets it.
        let _ = self.process.kill();
        Some(how)
    }

    pub fn runs(&self) -> bool {
        self.process.running()
    }

    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let pid = self.process.pid().context("the node is not running")?;
        Ok(kill(Pid::from_raw(pid.try_into()?), signal)?)
    }

    /// Sends SIGKILL, which also ends a stopped process.
    pub fn kill(&mut self) {
        self.desired = false;
        let _ = self.process.kill();
    }

    /// Sends SIGTERM. Use `gone` to wait for the exit.
    pub fn terminate(&mut self) -> anyhow::Result<()> {
        self.desired = false;
        self.signal(Signal::SIGTERM)
    }

    /// Whether the process has exited.
    pub fn gone(&mut self) -> bool {
        !self.runs() || self.died().is_some()
    }

    /// Sets the node's wall clock to this many seconds from the true time.
    pub fn set_clock(&self, seconds: i64) -> anyhow::Result<()> {
        let clock = self.config().data_dir.with_extension("clock");
        // Written to another file first: the node could read a partial number.
        let partial = clock.with_extension("partial");
        std::fs::write(&partial, format!("{seconds:+}\n"))?;
        Ok(std::fs::rename(partial, clock)?)
    }

    /// Fills the node's disk completely.
    pub fn fill_disk(&self) -> anyhow::Result<u64> {
        use std::io::Write;
        let mut ballast = File::options().create(true).append(true).open(self.config().data_dir.join(BALLAST))?;
        let mut written = 0;
        for size in [1 << 20, 4096, 1] {
            let block = vec![0_u8; size];
            while ballast.write_all(&block).is_ok() {
                written += size as u64;
            }
        }
        Ok(written)
    }

    pub fn free_disk(&self) -> anyhow::Result<()> {
        Ok(std::fs::remove_file(self.config().data_dir.join(BALLAST))?)
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        self.kill();
        let _ = run(std::process::Command::new("umount").arg("-l").arg(&self.config().data_dir));
    }
}

/// Whether this machine has libfaketime.
pub fn has_clock() -> bool {
    Path::new(FAKETIME).is_file()
}

/// Polls until the condition holds. Returns false if it does not within this time.
pub async fn until(within: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let started = Instant::now();
    while !condition() {
        if started.elapsed() >= within {
            return false;
        }
        tokio::time::sleep(LOOK).await;
    }
    true
}
