//! Another engine as a contestant, driven through a Python script that times its statements.

use std::{
    ffi::OsStr,
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, bail};
use serde::Deserialize;

/// It runs in a process of its own.
pub(super) struct Contestant {
    /// With its version.
    pub(super) name: String,
    process: Child,
    output: BufReader<ChildStdout>,
}

/// A statement that has run to its last row.
pub(super) struct Timed {
    pub(super) took: Duration,
    pub(super) rows: usize,
}

/// A line of the script's output.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Reply {
    version: Option<String>,
    /// Seconds.
    took: f64,
    rows: usize,
    error: Option<String>,
}

impl Contestant {
    /// The script prints the engine's version, and then answers each line of its input with one. `None` if it does not
    /// start, which is reported.
    pub(super) fn start(name: &str, python: &Path, script: &str, arguments: &[&OsStr]) -> Option<Self> {
        let start = || {
            let mut command = Command::new(python);
            command.arg("-c").arg(script).args(arguments);
            let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
            let output = BufReader::new(process.stdout.take().context("it has no output")?);
            let mut started = Self { name: name.to_owned(), process, output };
            started.name = format!("{name} {}", started.read_reply()?.version.context("it reports no version")?);
            eprintln!("{}", started.name);
            anyhow::Ok(started)
        };
        start().inspect_err(|error| eprintln!("{name} is not measured: {error:#}")).ok()
    }

    pub(super) fn run(&mut self, sql: &str) -> anyhow::Result<Timed> {
        writeln!(self.process.stdin.as_mut().context("it has no input")?, "{}", serde_json::json!({ "sql": sql }))?;
        let reply = self.read_reply()?;
        match reply.error {
            Some(error) => bail!("{}: {error}", self.name),
            None => Ok(Timed { took: Duration::from_secs_f64(reply.took), rows: reply.rows }),
        }
    }

    fn read_reply(&mut self) -> anyhow::Result<Reply> {
        let mut line = String::new();
        if self.output.read_line(&mut line)? == 0 {
            bail!("{} has ended; are its packages installed for this Python?", self.name);
        }
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for Contestant {
    /// Waiting closes the script's input, at whose end it stops what it has started.
    fn drop(&mut self) {
        let _ = self.process.wait();
    }
}
