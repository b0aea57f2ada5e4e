//! An unpacked fixture, and nodes of this build that run in it. README.md lists its files.
//!
//! INVARIANT: no node outlives its fixture or the test's process.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    time::{Duration, Instant, SystemTime},
};

use greylag_node::demo::free_port;
use greylag_tests::{binary, stdout_of};
use serde::Deserialize;
use tempfile::TempDir;

pub const VOTERS: [&str; 3] = ["a", "b", "c"];
pub const MESH: [&str; 4] = ["a", "b", "c", "edge"];
/// In the order of their ports in record.py, which begin with these two.
const NODES: [&str; 5] = ["a", "b", "c", "edge", "single"];
const MESH_PORT: usize = 13401;
const FLIGHT_PORT: usize = 13421;
const WAIT_MAX: Duration = Duration::from_secs(90);

/// The credentials of one mesh, and what the recorded binary answered.
#[derive(Clone, Deserialize)]
pub struct Answers {
    pub key: String,
    pub revoked_key: String,
    pub admin_key: String,
    pub bearer: String,
    pub join_token: String,
    /// What `key` gets from each source, as CSV.
    pub rows: String,
    pub remote_rows: String,
    /// Statements about system tables, with their rows.
    pub state: BTreeMap<String, String>,
    pub registers: BTreeMap<String, String>,
    pub quota_used: String,
}

#[derive(Deserialize)]
struct Recording {
    mesh: Answers,
    single: Answers,
    unix_secs: i64,
}

pub struct Fixture {
    recording: Recording,
    /// The address that replaces each recorded port.
    addresses: BTreeMap<usize, String>,
    environment: Vec<(&'static str, String)>,
    nodes: BTreeMap<String, Child>,
    dir: TempDir,
}

/// The path of a file in tests/compat.
pub fn locate(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("compat").join(name)
}

/// The commits that have a fixture.
pub fn list_commits() -> Vec<String> {
    let names = fs::read_dir(locate("fixtures")).unwrap().map(|entry| entry.unwrap().file_name());
    let mut commits: Vec<_> = names.filter_map(|name| Some(name.to_str()?.strip_suffix(".tar.xz")?.into())).collect();
    commits.sort();
    commits
}

impl Fixture {
    /// Unpacks into a temporary folder, and gives the configuration files free ports.
    pub fn unpack(commit: &str) -> Self {
        println!("fixture {commit}");
        let (dir, archive) = (tempfile::tempdir().unwrap(), locate(&format!("fixtures/{commit}.tar.xz")));
        stdout_of(&Command::new("tar").arg("-xJf").arg(archive).current_dir(&dir).output().unwrap());
        let ports = (0..NODES.len()).flat_map(|index| [MESH_PORT + index, FLIGHT_PORT + index]);
        let addresses: BTreeMap<_, _> = ports.map(|old| (old, format!("127.0.0.1:{}", free_port().unwrap()))).collect();
        for node in NODES {
            let file = dir.path().join(format!("{node}.toml"));
            let mut text = fs::read_to_string(&file).unwrap();
            for (old, new) in &addresses {
                text = text.replace(&format!("127.0.0.1:{old}"), new);
            }
            fs::write(file, text).unwrap();
        }
        let recording = serde_json::from_slice(&fs::read(dir.path().join("answers.json")).unwrap()).unwrap();
        Self { recording, addresses, environment: Vec::new(), nodes: BTreeMap::new(), dir }
    }

    /// Sets the clock of all later processes to some days after the recording. Tokens and quota periods need day 0.
    pub fn set_clock(&mut self, days: i64) {
        let debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
        let places =
            [debian.as_str(), "/usr/lib64", "/usr/lib"].map(|dir| format!("{dir}/faketime/libfaketimeMT.so.1"));
        let library = places.into_iter().find(|path| Path::new(path).is_file()).expect("install libfaketime");
        let now = i64::try_from(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()).unwrap();
        self.environment = vec![
            ("LD_PRELOAD", library),
            ("FAKETIME", format!("{:+}", self.recording.unix_secs + 1 + days * 86_400 - now)),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
            ("FAKETIME_DISABLE_SHM", "1".into()),
            // Under libfaketime, the allocator's thread wakes up all the time.
            ("_RJEM_MALLOC_CONF", "background_thread:false".into()),
        ];
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Those of the mesh that this node belongs to.
    pub fn answers(&self, node: &str) -> &Answers {
        if node == "single" { &self.recording.single } else { &self.recording.mesh }
    }

    fn find_address(&self, node: &str, first_port: usize) -> &str {
        &self.addresses[&(first_port + NODES.iter().position(|name| *name == node).unwrap())]
    }

    /// `greylag` in the fixture's folder, to which all its paths are relative.
    pub fn build_command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(binary());
        command.args(arguments).current_dir(&self.dir).envs(self.environment.clone());
        command
    }

    pub fn run_offline(&self, arguments: &[&str]) -> Output {
        self.build_command(arguments).output().unwrap()
    }

    /// Runs a command against a node.
    pub fn run_as(&self, node: &str, token: &str, arguments: &[&str]) -> Output {
        let server = ["--server", self.find_address(node, FLIGHT_PORT), "--tls-ca", "tls/ca.pem", "--token", token];
        self.build_command(arguments).args(server).output().unwrap()
    }

    pub fn run_as_admin(&self, node: &str, arguments: &[&str]) -> Output {
        self.run_as(node, &self.answers(node).admin_key, arguments)
    }

    /// Starts a node with its recorded configuration and further `KEY=VALUE` settings, without waiting for it.
    pub fn start_node(&mut self, node: &str, settings: &[&str]) {
        let log = File::options().create(true).append(true).open(self.path(&format!("{node}.log"))).unwrap();
        let mut command = self.build_command(&["node", "--until-stdin-closes", "--config", &format!("{node}.toml")]);
        if node != "single" {
            command.arg(format!("--set=seeds={:?}", VOTERS.map(|voter| self.find_address(voter, MESH_PORT))));
        }
        command.args(settings.iter().map(|setting| format!("--set={setting}")));
        command.stdin(Stdio::piped()).stdout(log.try_clone().unwrap()).stderr(log);
        self.nodes.insert(node.into(), command.spawn().unwrap());
    }

    /// Sends SIGKILL to all nodes.
    pub fn kill_nodes(&mut self) {
        for mut child in std::mem::take(&mut self.nodes).into_values() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Repeats an attempt until it succeeds. Fails at once if a node exits.
    pub fn wait_for<T>(&mut self, attempt: impl Fn(&Self) -> Result<T, String>) -> T {
        let started = Instant::now();
        loop {
            let error = match attempt(self) {
                Ok(value) => return value,
                Err(error) => error,
            };
            assert!(started.elapsed() < WAIT_MAX, "{error}");
            for (node, child) in &mut self.nodes {
                assert_eq!(child.try_wait().unwrap(), None, "node {node} has exited");
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// The first result of a statement that has rows, as CSV with a header.
    pub fn wait_for_rows(&mut self, node: &str, token: &str, sql: &str) -> String {
        self.wait_for(|fixture| {
            let output = fixture.run_as(node, token, &["sql", "--format", "csv", "-c", sql]);
            let rows = String::from_utf8_lossy(&output.stdout).trim().to_owned();
            let has_rows = output.status.success() && rows.contains('\n');
            if has_rows { Ok(rows) } else { Err(format!("{sql} at {node}: {output:?}")) }
        })
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        for node in self.nodes.keys().filter(|_| std::thread::panicking()) {
            println!("log of {node}:\n{}", fs::read_to_string(self.path(&format!("{node}.log"))).unwrap_or_default());
        }
        self.kill_nodes();
    }
}
