//! DuckDB as a contestant, driven through a Python script that times its statements.

use std::{
    ffi::OsStr,
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, bail};
use serde::Deserialize;

/// DuckDB in a process of its own.
pub(super) struct DuckDb {
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

/// A line of the script's output.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Reply {
    version: Option<String>,
    /// Seconds.
    took: f64,
    error: Option<String>,
}

impl DuckDb {
    /// The script prints DuckDB's version, and then answers each line of its input with one.
    pub(super) fn start(python: &Path, script: &str, arguments: &[&OsStr]) -> anyhow::Result<Self> {
        let mut command = Command::new(python);
        command.arg("-c").arg(script).args(arguments);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let (input, output) = (process.stdin.take(), process.stdout.take());
        let (Some(input), Some(output)) = (input, output) else { bail!("it has no input or output") };
        let mut duckdb = Self { process, input, output: BufReader::new(output) };
        let version = duckdb.reply()?.version.context("it did not report its version")?;
        eprintln!("DuckDB {version}");
        Ok(duckdb)
    }

    pub(super) fn run(&mut self, sql: &str) -> anyhow::Result<Duration> {
        writeln!(self.input, "{}", serde_json::json!({ "sql": sql }))?;
        let reply = self.reply()?;
        match reply.error {
            Some(error) => bail!("DuckDB: {error}"),
            None => Ok(Duration::from_secs_f64(reply.took)),
        }
    }

    fn reply(&mut self) -> anyhow::Result<Reply> {
        let mut line = String::new();
        if self.output.read_line(&mut line)? == 0 {
            bail!("DuckDB has ended; are its packages installed for this Python?");
        }
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for DuckDb {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
