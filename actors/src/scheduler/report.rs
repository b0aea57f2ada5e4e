//! The result of a run, and the form in which it enters the Raft log.
//!
//! INVARIANT: the log and its backups contain no values of rows, but those that the metrics of contracts publish.

use greylag_protocol::{
    ErrorCode, MeshError,
    state::{Finding, Publication},
};

use crate::lineage::Output;

/// Longest message of an error or a finding in the log.
const MESSAGE_CHARS_MAX: usize = 400;

/// The result of a run that has not failed.
#[derive(Default)]
pub(super) struct Report {
    /// One finding for each promise of the contract that was checked.
    pub findings: Vec<Finding>,
    /// The version of a materialized view that statements should read from now on.
    pub published: Option<Publication>,
    /// The stored table, if the node reports lineage.
    pub output: Option<Output>,
}

impl Report {
    /// Returns GL3016 for the first finding that keeps rows from being published.
    pub(super) fn find_breach(&self) -> Option<MeshError> {
        let finding = self.findings.iter().find(|finding| finding.blocks_publishing())?;
        let kind = finding.kind.as_str();
        let detail = finding.detail.as_deref().unwrap_or_default();
        let message = match &finding.name {
            Some(name) => format!("{kind} `{name}`: {detail}"),
            None => format!("{kind}: {detail}"),
        };
        Some(MeshError::new(ErrorCode::ContractBreached, message))
    }
}

/// Replaces the message of an execution error, because it may quote a value.
pub(super) fn omit_values(error: MeshError) -> MeshError {
    if error.code != ErrorCode::Execution {
        return error;
    }
    MeshError { message: "a value could not be computed; run the query itself to see which".to_owned(), ..error }
}

pub(super) fn shorten_error(error: MeshError) -> MeshError {
    MeshError { message: shorten(&error.message), ..error }
}

pub(super) fn shorten_finding(finding: Finding) -> Finding {
    Finding { detail: finding.detail.as_deref().map(shorten), ..finding }
}

pub(super) fn shorten(message: &str) -> String {
    message.chars().take(MESSAGE_CHARS_MAX).collect()
}
