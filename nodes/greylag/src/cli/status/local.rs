//! The status of a node on this machine that has no admin token, such as a restricted edge, from its status file.

use std::{
    process::ExitCode,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::ensure;
use arrow::array::{ArrayRef, RecordBatch, StringArray};
use greylag_protocol::problem::Severity;
use greylag_server::status_file::StatusFile;

use super::{
    output::{choose_exit_code, print_batch, print_remark},
    problems::print_problems,
};
use crate::cli::render::Format;

/// Prints the node's problems, links and sources. It fails if the file is out of date or has a critical problem.
pub async fn print_status(format: Format, file: &StatusFile) -> anyhow::Result<ExitCode> {
    let report = &file.report;
    let now_unix_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as u64;
    let node = format!("node {} ({})", report.name, report.node);
    let age_secs = file.measure_age(now_unix_ms).as_secs();
    ensure!(
        file.is_current(now_unix_ms),
        "{node} last reported its status {age_secs} s ago: it is not running, has stalled, or cannot write to its \
         data directory. See its log"
    );
    print_remark(format, &format!("{node}, as it saw itself {age_secs} s ago"));
    print_problems(format, &report.problems);
    let links = RecordBatch::try_from_iter([
        ("peer", make_column(&report.links, |link| link.peer.to_string())),
        ("address", make_column(&report.links, |link| link.address.clone())),
        ("state", make_column(&report.links, |link| link.state.clone())),
    ])?;
    print_batch(format, "links", links).await?;
    let sources = RecordBatch::try_from_iter([
        ("name", make_column(&report.sources, |source| source.name.clone())),
        ("status", make_column(&report.sources, |source| source.status.clone())),
    ])?;
    print_batch(format, "sources", sources).await?;
    Ok(choose_exit_code(report.problems.iter().all(|problem| problem.severity != Severity::Critical)))
}

fn make_column<T>(rows: &[T], write_cell: impl Fn(&T) -> String) -> ArrayRef {
    Arc::new(StringArray::from_iter_values(rows.iter().map(write_cell)))
}
