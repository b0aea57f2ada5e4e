//! Verifies copies of any number of nodes' audit folders, without a mesh: reports every record that was changed,
//! dropped, reordered or forged, and up to which record other nodes confirm each chain.
//!
//! It makes three passes over the files, line by line: find the owner of each folder; check each chain by itself and
//! collect what it says about others; compare each chain with what others say about it. Memory is bounded by the number
//! of folders and by the constants below, not by the number of records.
//!
//! INVARIANT: an unchanged folder has no findings. If the confirmed part of a folder was changed, it has at least one
//! or is refused, unless everything that confirms it was changed as well.

mod anchors;
mod owner;
#[cfg(test)]
mod verify_test;
mod walk;

use std::{fmt, io};

use greylag_protocol::{MeshId, NodeId, QueryId, state::AuditHead};
use serde::Serialize;

pub use self::owner::owner;
use self::{anchors::Anchors, owner::Sample, walk::Walk};
use super::{
    line::Chain,
    segment::{Entries, segment_files},
    storage::AuditFiles,
    versions::find_later_format,
};

/// Most findings kept for each folder; the rest is counted.
pub const FINDINGS_MAX: usize = 1_000;

/// Most statements without an end kept for each folder; the rest is counted.
pub const UNENDED_MAX: usize = 100;

/// One node's folder, or a copy of it.
#[derive(Debug)]
pub struct Copy<'a> {
    /// Display name, such as its path.
    pub label: String,
    pub files: &'a dyn AuditFiles,
}

/// What is wrong with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Fault {
    /// It does not match its hash, or cannot be read.
    Changed,
    /// It is missing.
    Dropped,
    /// It is in the wrong place.
    Reordered,
    /// It looks right by itself, but contradicts its neighbours or an anchor.
    Forged,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fault::Changed => "changed",
            Fault::Dropped => "dropped",
            Fault::Reordered => "reordered",
            Fault::Forged => "forged",
        })
    }
}

/// One fault of a record, or of several in a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub fault: Fault,
    pub folder: String,
    /// `None`: the owner is not known.
    pub node: Option<NodeId>,
    /// Where the record is, or should have been.
    pub file: String,
    /// From 1; 0 if there is none.
    pub line: u64,
    /// First and last record affected.
    pub first: u64,
    pub last: u64,
    pub what: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { fault, folder, file, line, first, last, what, .. } = self;
        write!(f, "{fault}: ")?;
        match self.node {
            Some(node) => write!(f, "{node} ")?,
            None => f.write_str("unknown node ")?,
        }
        match first == last {
            true => write!(f, "record {first}")?,
            false => write!(f, "records {first} to {last}")?,
        }
        write!(f, " ({folder}/{file}")?;
        if *line > 0 {
            write!(f, ", line {line}")?;
        }
        write!(f, "): {what}")
    }
}

/// Up to which record a chain is confirmed, and by whom.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Vouched {
    pub upto: u64,
    pub by: String,
}

/// What was found in a folder.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ChainReport {
    pub folder: String,
    pub mesh: Option<MeshId>,
    pub node: Option<NodeId>,
    pub files: u64,
    pub records: u64,
    pub first: u64,
    pub last: u64,
    pub first_unix_ms: u64,
    pub last_unix_ms: u64,
    /// Later records can be cut off without detection. `None`: no record is confirmed.
    pub vouched: Option<Vouched>,
    /// Bytes of an incomplete last record.
    pub unfinished_bytes: u64,
    /// Bytes of incomplete writes that the node removed when it opened the folder.
    pub repaired_bytes: u64,
    /// How often the node started to write without having closed the chain before.
    pub crashes: u64,
    /// Statements whose first row may have been sent and that have no end: at most [`UNENDED_MAX`] of them.
    pub unended: Vec<QueryId>,
    pub unended_count: u64,
    /// Records with kinds, fields or values of a later release. Their hashes and positions are verified like all others.
    pub later_records: u64,
    /// Why this release cannot verify the folder: a file has a later format.
    pub refused: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    pub chains: Vec<ChainReport>,
    /// Ordered by folder, then by file.
    pub findings: Vec<Finding>,
    /// Findings over [`FINDINGS_MAX`].
    pub findings_left_out: u64,
    /// Nodes that others confirm but whose folder is not here.
    pub absent: Vec<NodeId>,
}

impl Report {
    pub fn is_clean(&self) -> bool {
        self.findings.is_empty() && self.chains.iter().all(|chain| chain.refused.is_none())
    }
}

/// Findings of one folder, bounded.
#[derive(Debug, Default)]
struct Found {
    folder: String,
    node: Option<NodeId>,
    kept: Vec<Finding>,
    left_out: u64,
}

/// A position in a folder.
#[derive(Debug, Clone, Default)]
struct Place {
    file: String,
    line: u64,
}

impl Found {
    fn add(&mut self, fault: Fault, place: &Place, first: u64, last: u64, what: String) {
        if self.kept.len() >= FINDINGS_MAX {
            self.left_out += 1;
            return;
        }
        let (folder, file) = (self.folder.clone(), place.file.clone());
        self.kept.push(Finding { fault, folder, node: self.node, file, line: place.line, first, last, what });
    }
}

/// A folder during the passes.
struct Case<'a> {
    copy: &'a Copy<'a>,
    segments: Vec<(u64, String)>,
    chain: Option<Chain>,
    found: Found,
    report: ChainReport,
}

impl<'a> Case<'a> {
    fn new(copy: &'a Copy<'a>, segments: Vec<(u64, String)>, chain: Option<Chain>) -> Self {
        let (mesh, node) = (chain.map(|c| c.mesh), chain.map(|c| c.node));
        let found = Found { folder: copy.label.clone(), node, ..Found::default() };
        let (folder, files) = (copy.label.clone(), segments.len() as u64);
        let report = ChainReport { folder, mesh, node, files, ..ChainReport::default() };
        Self { copy, segments, chain, found, report }
    }
}

/// What is known from outside the files.
#[derive(Debug, Clone, Default)]
pub struct Knowledge {
    /// Trusted heads.
    pub heads: Vec<AuditHead>,
    /// When copying of the folders began, if nodes were still writing to them: what a node says about another one after
    /// that does not prove that the other's end is missing.
    pub copied_unix_ms: Option<u64>,
}

/// Verifies these folders together.
pub fn verify(copies: &[Copy<'_>], known: &Knowledge) -> io::Result<Report> {
    let mut samples = Vec::new();
    for copy in copies {
        let segments = segment_files(copy.files)?;
        samples.push((Sample::of(copy.files, &segments)?, segments));
    }
    let meshes = samples.iter().flat_map(|(sample, _)| sample.meshes()).collect();
    let mut cases: Vec<Case<'_>> = copies
        .iter()
        .zip(samples)
        .map(|(copy, (sample, segments))| Case::new(copy, segments, sample.owner(&meshes)))
        .collect();
    let mut anchors = Anchors::given(known, cases.iter().filter_map(|case| case.chain));
    for case in &mut cases {
        case.report.refused = find_later_format(case.copy.files, &case.segments)?;
        if case.report.refused.is_none() {
            by_itself(case, &mut anchors)?;
        }
    }
    for case in cases.iter_mut().filter(|case| case.report.refused.is_none()) {
        against_others(case, &anchors)?;
    }
    let here: Vec<Chain> = cases.iter().filter_map(|case| case.chain).collect();
    let absent = anchors.targets().filter(|target| !here.contains(target)).map(|target| target.node).collect();
    let mut report = Report { absent, ..Report::default() };
    for case in cases {
        report.findings.extend(case.found.kept);
        report.findings_left_out += case.found.left_out;
        report.chains.push(case.report);
    }
    Ok(report)
}

fn by_itself(case: &mut Case<'_>, anchors: &mut Anchors) -> io::Result<()> {
    let Some(chain) = case.chain else {
        let (first, file) = case.segments.first().cloned().unwrap_or_default();
        let place = Place { file, line: 0 };
        case.found.add(Fault::Changed, &place, first, first, "no record in the folder names its owner".into());
        return Ok(());
    };
    let mut walk = Walk::new(chain, &mut case.found, &mut case.report, anchors);
    for (at, (first, name)) in case.segments.iter().enumerate() {
        walk.enter(*first, name, at + 1 == case.segments.len());
        for entry in Entries::of(case.copy.files, name)? {
            walk.step(entry?);
        }
    }
    walk.end();
    Ok(())
}

fn against_others(case: &mut Case<'_>, anchors: &Anchors) -> io::Result<()> {
    let Some(chain) = case.chain else { return Ok(()) };
    let mut check = anchors.check(chain);
    for (_, name) in &case.segments {
        for entry in Entries::of(case.copy.files, name)? {
            let entry = entry?;
            if let Ok(line) = entry.line() {
                check.pass(&line, name, entry.number);
            }
        }
    }
    check.end(&mut case.found, &mut case.report);
    Ok(())
}
