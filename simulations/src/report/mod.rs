//! The results of all seeds together. This type is the JSON report; `text` and `html` show it.

mod html;
mod map;
mod sections;
mod text;
mod timeline;

use std::{collections::BTreeMap, fs, path::Path};

use serde::Serialize;

pub use self::text::{describe_run, write_text};
use crate::{
    outcome::{Call, Ending, Episode, Finding, Outcome, coverage},
    schedule::FaultKind,
    topology::Topology,
};

/// Runs that keep their timeline: the first ones that pass, and the first ones that fail.
const PASSED_TIMELINES_MAX: usize = 3;
const FAILED_TIMELINES_MAX: usize = 20;

#[derive(Debug, Default, Serialize)]
pub struct Report {
    topology: String,
    nodes: usize,
    sites: usize,
    /// The topology as an SVG.
    #[serde(skip)]
    picture: String,
    pub interrupted: bool,
    passed: usize,
    pub failed: usize,
    simulated_ms: u64,
    processor_ms: u64,
    statements: BTreeMap<Ending, u64>,
    /// Failed statements by their code.
    errors: BTreeMap<String, ErrorCount>,
    findings: BTreeMap<String, Evidence>,
    faults: BTreeMap<FaultKind, Impact>,
    /// The number of seeds that have reached each situation.
    coverage: BTreeMap<String, usize>,
    /// The first failed run with as few faults as possible.
    shrunk: Option<Replay>,
    runs: Vec<Replay>,
}

#[derive(Debug, Serialize)]
struct Replay {
    command: String,
    has_timeline: bool,
    #[serde(flatten)]
    outcome: Outcome,
}

#[derive(Debug, Default, Serialize)]
struct Evidence {
    /// Voters and edges are placed differently from seed to seed.
    seeds: usize,
    /// A seed in which just that loss happened, and a statement over the source failed.
    seen_in_seed: Option<u64>,
    remedy: String,
}

#[derive(Debug, Serialize)]
struct ErrorCount {
    times: u64,
    first_seed: u64,
}

/// Statements count only if they met no other fault.
#[derive(Debug, Default, Serialize)]
struct Impact {
    injected: u64,
    statements: u64,
    failed: u64,
    recoveries_ms: Vec<u64>,
}

impl Report {
    pub fn new(name: String, topology: &Topology, kinds: &[FaultKind]) -> Self {
        let situations = coverage::RULES
            .iter()
            .chain(&coverage::OTHERS)
            .chain(&coverage::AVAILABILITY)
            .chain(coverage::REPEATED_TASKS.iter().map(|(situation, _)| situation));
        Self {
            topology: name,
            nodes: topology.nodes.len(),
            sites: topology.sites.len(),
            picture: map::draw_topology(topology),
            faults: kinds.iter().map(|kind| (*kind, Impact::default())).collect(),
            coverage: situations.map(|name| (name.to_string(), 0)).collect(),
            ..Self::default()
        }
    }

    pub fn add_run(&mut self, command: String, mut outcome: Outcome) {
        self.simulated_ms += outcome.simulated_ms;
        self.processor_ms += outcome.processor_ms;
        for (situation, times) in &outcome.coverage {
            *self.coverage.entry(situation.clone()).or_default() += usize::from(*times > 0);
        }
        for episode in &outcome.faults {
            let impact = self.faults.entry(episode.kind).or_default();
            impact.injected += 1;
            impact.recoveries_ms.extend(episode.recovery_ms);
        }
        for finding in &outcome.findings {
            let evidence = self.findings.entry(finding.text.clone()).or_default();
            evidence.seeds += 1;
            evidence.remedy.clone_from(&finding.remedy);
        }
        outcome.statements.iter().for_each(|call| self.add_call(call, &outcome));
        let (count, max) = match outcome.violation {
            Some(_) => (&mut self.failed, FAILED_TIMELINES_MAX),
            None => (&mut self.passed, PASSED_TIMELINES_MAX),
        };
        *count += 1;
        let has_timeline = *count <= max && outcome.measurement.is_none();
        if !has_timeline {
            (outcome.statements, outcome.events, outcome.faults, outcome.findings) = Default::default();
        }
        self.runs.push(Replay { command, has_timeline, outcome });
    }

    pub fn set_shrunk(&mut self, command: String, outcome: Outcome) {
        self.shrunk = Some(Replay { command, has_timeline: true, outcome });
    }

    /// An earlier report stays whole if this one cannot be written.
    pub fn save_files(&self, folder: &Path) -> std::io::Result<()> {
        let files = [("report.json", serde_json::to_string_pretty(self)?), ("report.html", html::write_page(self))];
        for (name, content) in files {
            let staged = folder.join(format!(".{name}.{}", std::process::id()));
            let written = fs::write(&staged, content).and_then(|()| fs::rename(&staged, folder.join(name)));
            written.inspect_err(|_| drop(fs::remove_file(&staged)))?;
        }
        Ok(())
    }

    fn add_call(&mut self, call: &Call, outcome: &Outcome) {
        let has_failed = call.ending == Ending::Failed;
        *self.statements.entry(call.ending).or_default() += 1;
        if let Some((code, _)) = call.error.as_ref().filter(|_| has_failed).and_then(|error| error.split_once(':')) {
            self.errors.entry(code.into()).or_insert(ErrorCount { times: 0, first_seed: outcome.seed }).times += 1;
        }
        let [episode] = outcome.faults.iter().filter(|episode| episode.overlaps(call)).collect::<Vec<_>>()[..] else {
            return;
        };
        let impact = self.faults.entry(episode.kind).or_default();
        impact.statements += 1;
        impact.failed += u64::from(has_failed);
        for finding in outcome.findings.iter().filter(|finding| has_failed && predicts_failure(finding, episode, call))
        {
            self.findings.entry(finding.text.clone()).or_default().seen_in_seed.get_or_insert(outcome.seed);
        }
    }
}

fn predicts_failure(finding: &Finding, episode: &Episode, call: &Call) -> bool {
    finding.nodes == episode.stopped && finding.source.as_ref().is_some_and(|source| call.sources.contains(source))
}
