//! Checks the nodes' audit folders for the governance tour, as files and without the mesh: they must contain a policy
//! change with both epochs, and `greylag audit verify` must report a modified record.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use serde_json::Value;

/// Pause between two reads of the files.
const LOOK: Duration = Duration::from_millis(50);

/// Segments of a folder, the oldest first; none before the node has written anything.
fn segments(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if !folder.exists() {
        return Ok(Vec::new());
    }
    let entries = std::fs::read_dir(folder).with_context(|| format!("`{}`", folder.display()))?;
    let mut files = entries.map(|entry| entry.map(|entry| entry.path())).collect::<Result<Vec<_>, _>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "ndjson"));
    files.sort();
    Ok(files)
}

/// All records of all folders. Skips a last line that is still being written.
fn records(folders: &[PathBuf]) -> anyhow::Result<Vec<Value>> {
    let mut records = Vec::new();
    for file in folders.iter().map(|folder| segments(folder)).collect::<anyhow::Result<Vec<_>>>()?.concat() {
        let text = std::fs::read_to_string(&file)?;
        let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        records.extend(lines.filter_map(|line| line.get("record").cloned()));
    }
    Ok(records)
}

/// Waits until the folders contain the change of a policy from one epoch to the other, and statements of the principal
/// that were decided before and after it.
pub async fn shows_change(
    folders: &[PathBuf],
    policy: &str,
    (before, after): (u64, u64),
    principal: &str,
    patience: Duration,
) -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        let why = match missing(&records(folders)?, policy, (before, after), principal) {
            None => return Ok(()),
            Some(why) => why,
        };
        ensure!(started.elapsed() < patience, "the audit log has no {why}");
        tokio::time::sleep(LOOK).await;
    }
}

pub fn missing(records: &[Value], policy: &str, (before, after): (u64, u64), principal: &str) -> Option<&'static str> {
    let of = |kind: &'static str| records.iter().filter(move |record| record["kind"] == kind);
    let change = of("change").find(|record| {
        let names_it = record["what"].as_str().is_some_and(|what| what.contains(policy));
        names_it && record["epoch_before"].as_u64() == Some(before) && record["epoch_after"].as_u64() == Some(after)
    });
    if change.is_none() {
        return Some("record of the change with both epochs");
    }
    let decided = |is: &dyn Fn(u64) -> bool| {
        of("statement").any(|record| {
            record["who"]["principal"] == principal && record["decision"]["epoch"].as_u64().is_some_and(is)
        })
    };
    if !decided(&|epoch| epoch <= before) {
        return Some("statement that was decided before the change");
    }
    (!decided(&|epoch| epoch >= after)).then_some("statement that was decided after the change")
}

/// Copies the folders, verifies the copies, flips one bit in a record, and verifies them again. Returns the finding for
/// that record, or an error if there is none.
pub fn finds_tampering(copies: &Path, folders: &[PathBuf]) -> anyhow::Result<String> {
    let mut copied = Vec::new();
    for (at, folder) in folders.iter().enumerate() {
        let copy = copies.join(format!("node{}", at + 1));
        std::fs::create_dir_all(&copy)?;
        for file in segments(folder)? {
            std::fs::copy(&file, copy.join(file.file_name().context("an audit file has no name")?))?;
        }
        copied.push(copy);
    }
    let (clean, output) = verify(&copied)?;
    ensure!(clean, "unmodified copies have findings: {output}");
    let (file, line) = flip(&copied)?;
    let (clean, output) = verify(&copied)?;
    ensure!(!clean, "a flipped bit in line {line} of `{}` was not detected", file.display());
    let name = file.file_name().and_then(|name| name.to_str()).context("an audit file has no name")?;
    let finding = output.lines().find(|found| found.contains(name) && found.contains(&line.to_string()));
    finding.map(str::to_owned).with_context(|| format!("no finding names line {line} of `{name}`: {output}"))
}

fn verify(folders: &[PathBuf]) -> anyhow::Result<(bool, String)> {
    let done = Command::new(std::env::current_exe()?).args(["audit", "verify"]).args(folders).output()?;
    let output = String::from_utf8_lossy(&done.stdout).into_owned() + &String::from_utf8_lossy(&done.stderr);
    match done.status.code() {
        Some(0) => Ok((true, output)),
        Some(1) => Ok((false, output)),
        other => bail!("`greylag audit verify` ended with {other:?}: {output}"),
    }
}

/// Flips a bit in the principal's name in a statement's record, so that the line is still valid JSON. Returns the file
/// and the line number.
pub fn flip(folders: &[PathBuf]) -> anyhow::Result<(PathBuf, usize)> {
    for file in folders.iter().map(|folder| segments(folder)).collect::<anyhow::Result<Vec<_>>>()?.concat() {
        let mut bytes = std::fs::read(&file)?;
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let mut at = 0;
        for (number, line) in text.split_inclusive('\n').enumerate() {
            let (kind, name) = ("\"kind\":\"statement\"", "\"principal\":\"");
            if let (true, Some(found)) = (line.contains(kind), line.find(name)) {
                bytes[at + found + name.len()] ^= 1;
                std::fs::write(&file, bytes)?;
                return Ok((file, number + 1));
            }
            at += line.len();
        }
    }
    bail!("the audit log contains no statement")
}
