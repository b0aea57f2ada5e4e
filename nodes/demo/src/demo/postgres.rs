//! A private PostgreSQL server that the demo can kill: in a folder of its own that is removed at the end, on a free
//! port of loopback. It stops with the demo, however that ends.

use std::{
    io::Write,
    os::unix::{fs::OpenOptionsExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::Context;
use nix::{
    sys::signal::{Signal, kill},
    unistd::{Pid, User, geteuid},
};

use super::processes::free_port;

/// Longest wait until the server accepts connections.
const ANSWER_MAX: Duration = Duration::from_secs(30);
/// Accounts that can run the server if this process is root: PostgreSQL refuses to run as root.
const ACCOUNTS: [&str; 2] = ["postgres", "nobody"];
/// Runs a server until standard input closes for any reason. Waits until it has exited, because the next server refuses
/// to start while the process exists.
const RUN: &str = r#""$@" </dev/null & server=$!; cat >/dev/null; kill -9 $server 2>/dev/null; wait"#;
/// The server's superuser.
const USER: &str = "greylag";

pub struct PrivatePostgres {
    dir: PathBuf,
    bin: PathBuf,
    port: u16,
    /// The superuser's password: other users of this machine must not access a server that can run programs.
    password: String,
    /// The account that runs the server, if this process is root.
    account: Option<User>,
    child: Option<Child>,
}

impl PrivatePostgres {
    /// Creates a database cluster and starts it. If PostgreSQL is missing on this machine, the error says what to
    /// install.
    pub async fn start() -> anyhow::Result<Self> {
        let bin = find().context("PostgreSQL is not installed: on Debian, `apt-get install postgresql`")?;
        // The account must be able to access the folder, so a private temporary folder does not work.
        let dir = std::env::temp_dir().join(format!("greylag-postgres-{}", uuid::Uuid::new_v4()));
        std::fs::create_dir(&dir)?;
        let account = if geteuid().is_root() { ACCOUNTS.into_iter().find_map(known) } else { None };
        let mut server = Self {
            dir,
            bin,
            port: free_port()?,
            password: uuid::Uuid::new_v4().simple().to_string(),
            account,
            child: None,
        };
        let secret = server.dir.join("password");
        let file = std::fs::File::options().create_new(true).write(true).mode(0o600).open(&secret)?;
        writeln!(&file, "{}", server.password)?;
        if let Some(account) = &server.account {
            for path in [&server.dir, &secret] {
                std::os::unix::fs::chown(path, Some(account.uid.as_raw()), Some(account.gid.as_raw()))?;
            }
        }
        let data = server.data();
        let mut initdb = server.command("initdb");
        initdb.arg("-D").arg(&data).args([
            "-U",
            USER,
            "--auth=scram-sha-256",
            "--encoding=UTF8",
            "--locale=C",
            "--no-sync",
        ]);
        run(initdb.arg("--pwfile").arg(&secret))?;
        std::fs::remove_file(&secret)?;
        server.run().await?;
        Ok(server)
    }

    pub fn url(&self) -> String {
        format!("postgres://{USER}:{}@127.0.0.1:{}/postgres", self.password, self.port)
    }

    /// Starts the server on the existing data, and returns when it accepts connections.
    pub async fn run(&mut self) -> anyhow::Result<()> {
        let log = std::fs::File::options().create(true).append(true).open(self.dir.join("server.log"))?;
        let mut server = self.command("postgres");
        server.arg("-D").arg(self.data()).args(["-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories="]);
        server.args(["-c", &format!("port={}", self.port)]);
        let mut kept = self.as_account(Command::new("sh"));
        kept.args(["-c", RUN, "sh"]).arg(server.get_program()).args(server.get_args());
        kept.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log).process_group(0);
        self.child = Some(kept.spawn()?);
        let started = Instant::now();
        loop {
            match tokio_postgres::connect(&self.url(), tokio_postgres::NoTls).await {
                Ok(_) => return Ok(()),
                Err(error) if started.elapsed() > ANSWER_MAX => {
                    return Err(error).context("the demo's PostgreSQL does not accept connections");
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    }

    /// Sends SIGKILL to the server and all its child processes, as if the machine had lost power.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        let Some(mut child) = self.child.take() else { return Ok(()) };
        let pid = std::fs::read_to_string(self.data().join("postmaster.pid"))?;
        let pid = pid.lines().next().context("the PostgreSQL server has no process id")?.trim().to_owned();
        // A stopped server starts no further processes while the list is read.
        signal(&pid, Signal::SIGSTOP);
        let children = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
        let children: Vec<&str> = children.split_whitespace().collect();
        // Some may have exited in the meantime.
        for pid in [pid.as_str()].iter().chain(&children) {
            signal(pid, Signal::SIGKILL);
        }
        child.wait()?;
        // The next server refuses to start while one of them still uses the shared memory.
        let killed = Instant::now();
        while children.iter().any(|pid| runs(pid)) {
            anyhow::ensure!(killed.elapsed() < ANSWER_MAX, "a process of the killed PostgreSQL does not exit");
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    fn command(&self, program: &str) -> Command {
        self.as_account(Command::new(self.bin.join(program)))
    }

    /// Sets the account directly: `runuser` and `su` would hang when their child process is stopped.
    fn as_account(&self, mut command: Command) -> Command {
        if let Some(account) = &self.account {
            command.uid(account.uid.as_raw()).gid(account.gid.as_raw());
        }
        command.current_dir(&self.dir);
        command
    }
}

impl Drop for PrivatePostgres {
    fn drop(&mut self) {
        let _ = self.kill();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let output = command.output().with_context(|| format!("{:?} could not be run", command.get_program()))?;
    anyhow::ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// The folder with the server's programs: Debian does not put them on the PATH, other systems do.
fn find() -> Option<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let on_path = std::env::var_os("PATH").map(|path| std::env::split_paths(&path).collect::<Vec<_>>());
    let mut folders: Vec<PathBuf> = versions.map(|entry| entry.path().join("bin")).collect();
    folders.sort();
    folders.reverse();
    let complete = |folder: &Path| folder.join("initdb").is_file() && folder.join("postgres").is_file();
    folders.into_iter().chain(on_path.unwrap_or_default()).find(|folder| complete(folder))
}

/// Sends a signal to a process that may have exited.
fn signal(pid: &str, signal: Signal) {
    let _ = pid.parse().map(|pid| kill(Pid::from_raw(pid), signal));
}

/// Whether a process is still running. Zombies do not count.
fn runs(pid: &str) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, state)| !state.starts_with('Z'))
}

fn known(account: &str) -> Option<User> {
    User::from_name(account).ok().flatten()
}
