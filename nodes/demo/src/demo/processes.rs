//! The demo's nodes as operating-system processes: each starts with its own configuration file, and can be killed.
//!
//! INVARIANT: no node outlives the process that started it, however that ends: each watches a pipe from it.

use std::{
    fs::File,
    net::UdpSocket,
    ops::RangeInclusive,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::Context;
use greylag_config::NodeConfig;
use parking_lot::Mutex;

/// One node process.
pub struct NodeProcess {
    pub config: NodeConfig,
    config_file: PathBuf,
    binary: PathBuf,
    environment: Vec<(String, String)>,
    cores: Option<RangeInclusive<usize>>,
    child: Option<Child>,
}

impl NodeProcess {
    /// Writes the configuration beside the data directory without starting the node. `binary` is `greylag` itself.
    pub fn prepare(config: NodeConfig, binary: &Path) -> anyhow::Result<Self> {
        let config_file = config.data_dir.with_extension("toml");
        std::fs::create_dir_all(&config.data_dir)?;
        std::fs::write(&config_file, toml::to_string(&config)?)?;
        Ok(Self { config, config_file, binary: binary.to_owned(), environment: Vec::new(), cores: None, child: None })
    }

    /// Sets environment variables in addition to those of this process.
    #[must_use]
    pub fn with_environment(mut self, environment: Vec<(String, String)>) -> Self {
        self.environment = environment;
        self
    }

    /// Prepares another node with the same binary and environment.
    pub(super) fn prepare_sibling(&self, config: NodeConfig) -> anyhow::Result<Self> {
        Ok(Self::prepare(config, &self.binary)?.with_environment(self.environment.clone()))
    }

    /// From its next start, it runs only on this core. That needs the program `taskset`.
    pub fn pin_to(&mut self, core: usize) {
        self.pin_to_cores(core..=core);
    }

    /// Does the same for several cores.
    pub(crate) fn pin_to_cores(&mut self, cores: RangeInclusive<usize>) {
        self.cores = Some(cores);
    }

    pub fn running(&self) -> bool {
        self.child.is_some()
    }

    /// Starts the node; its log goes to a file beside its configuration.
    pub fn start(&mut self) -> anyhow::Result<()> {
        let mut command = Command::new(&self.binary);
        if let Some(cores) = &self.cores {
            command = Command::new("taskset");
            command.args(["--cpu-list", &format!("{}-{}", cores.start(), cores.end())]).arg(&self.binary);
        }
        self.start_with(command)
    }

    /// Starts the node with a command that runs its binary in another way, such as in a network namespace.
    pub fn start_with(&mut self, mut command: Command) -> anyhow::Result<()> {
        let log = File::options().create(true).append(true).open(self.log_file())?;
        let child = command
            .args(["node", "--until-stdin-closes", "--config"])
            .arg(&self.config_file)
            .envs(self.environment.iter().map(|(k, v)| (k, v)))
            .stdin(Stdio::piped())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Ctrl-C in a terminal signals the foreground process group, which must not include the nodes.
            .process_group(0)
            .spawn()
            .context("a node could not be started")?;
        self.child = Some(child);
        Ok(())
    }

    pub fn log_file(&self) -> PathBuf {
        self.config_file.with_extension("log")
    }

    /// The exit status and the end of the log, if the node has exited by itself.
    pub fn ended(&mut self) -> Option<String> {
        let status = self.child.as_mut()?.try_wait().ok()??;
        let log = std::fs::read_to_string(self.log_file()).unwrap_or_default();
        let tail: Vec<&str> = log.lines().rev().take(5).collect();
        let tail: Vec<&str> = tail.into_iter().rev().collect();
        Some(format!("node `{}` ended ({status}):\n{}", self.config.name, tail.join("\n")))
    }

    /// Process id, while it runs.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Resident memory in bytes, according to the kernel.
    pub fn resident_bytes(&self) -> Option<u64> {
        resident_bytes(self.pid()?)
    }

    /// The most that has been resident since the start.
    pub fn read_peak_bytes(&self) -> Option<u64> {
        read_memory(self.pid()?, "VmHWM:")
    }

    /// Processor time since the start, in hundredths of a second.
    pub fn read_processor_ticks(&self) -> Option<u64> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid()?)).ok()?;
        // `utime` and `stime`, counted from after the program's name.
        stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2).map(|ticks| ticks.parse::<u64>().ok()).sum()
    }

    /// Sends SIGKILL, so that the node cannot flush anything or say goodbye.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}

/// Resident memory of a process in bytes, while it runs.
pub fn resident_bytes(pid: u32) -> Option<u64> {
    read_memory(pid, "VmRSS:")
}

fn read_memory(pid: u32, field: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find(|l| l.starts_with(field))?;
    line.split_whitespace().nth(1)?.parse::<u64>().ok().map(|kib| kib * 1024)
}

/// Range for `free_port`: below the ports that systems use for outgoing connections, which could take a port before it
/// is used.
const PORTS: std::ops::Range<u16> = 20_000..32_000;

/// A port on loopback that is free for both UDP and TCP, so that it can be used for endpoints and gateways. No other
/// caller on this machine gets it while this process lives, even if its node has not started yet or was killed.
pub fn free_port() -> anyhow::Result<u16> {
    /// A socket on the odd port is the lock on the even one below it.
    static LOCKS: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    // Processes begin at different ports, so that one does not meet what the previous one has left in TIME_WAIT.
    let ports = PORTS.step_by(2);
    let first = std::process::id() as usize * 16 % ports.len();
    for port in ports.clone().skip(first).chain(ports.take(first)) {
        let Ok(lock) = UdpSocket::bind(("127.0.0.1", port + 1)) else { continue };
        let here = ("127.0.0.1", port);
        if UdpSocket::bind(here).is_ok() && std::net::TcpListener::bind(here).is_ok() {
            LOCKS.lock().push(lock);
            return Ok(port);
        }
    }
    anyhow::bail!("no free port on loopback")
}

/// Configurations of `count` nodes on loopback that form one mesh by themselves.
pub fn configurations(dir: &Path, count: usize, token: &str) -> anyhow::Result<Vec<NodeConfig>> {
    let mut configs: Vec<NodeConfig> = Vec::with_capacity(count);
    for index in 0..count {
        let name = format!("node{}", index + 1);
        let mut config = NodeConfig { mesh: "demo".into(), expect: u32::try_from(count)?, ..NodeConfig::default() };
        // Tours and benchmarks repeat their statements, and have to run them each time.
        config.cache = greylag_config::Cache::off();
        config.data_dir = dir.join(&name);
        config.name = name;
        config.listen = ([127, 0, 0, 1], free_port()?).into();
        for listen in [&mut config.flight.listen, &mut config.postgres.listen, &mut config.http.listen] {
            *listen = Some(([127, 0, 0, 1], free_port()?).into());
        }
        config.join_token = Some(token.to_owned());
        configs.push(config);
    }
    let seeds: Vec<String> = configs.iter().map(|c| c.listen.to_string()).collect();
    for config in &mut configs {
        config.seeds.clone_from(&seeds);
    }
    Ok(configs)
}
