//! The summary of a report in words and tables, for the terminal and the page alike. Nothing here is escaped yet.

use greylag_protocol::ErrorCode;

use super::{FAILED_TIMELINES_MAX, Report};
use crate::outcome::{Ending, Measurement, Outcome, coverage};

#[derive(Default)]
pub struct Section {
    pub title: &'static str,
    pub lines: Vec<String>,
    /// The header first.
    pub table: Vec<Vec<String>>,
}

pub fn list_sections(report: &Report) -> Vec<Section> {
    let mut sections = vec![list_findings(report)];
    if report.runs.iter().any(|run| run.outcome.measurement.is_some()) {
        sections.push(tabulate_measurements(report));
    } else if !report.statements.is_empty() {
        sections.extend([tabulate_faults(report), tabulate_errors(report), describe_coverage(report)]);
    }
    sections.push(list_violations(report));
    sections.retain(|section| !section.lines.is_empty() || !section.table.is_empty());
    sections
}

pub fn write_verdict(report: &Report) -> String {
    let Report { passed, failed, simulated_ms, processor_ms, .. } = *report;
    format!(
        "seeds: {passed} passed, {failed} failed{}; {:.1} simulated minutes, {:.1} for each processor minute",
        if report.interrupted { ", then stopped" } else { "" },
        simulated_ms as f64 / 60e3,
        simulated_ms as f64 / processor_ms.max(1) as f64
    )
}

pub fn spell_seconds(ms: impl Into<Option<u64>>) -> String {
    ms.into().map_or_else(|| "-".into(), |ms| format!("{:.2} s", ms as f64 / 1e3))
}

fn list_findings(report: &Report) -> Section {
    let seeds = report.runs.iter().filter(|run| run.outcome.formed_ms.is_some()).count();
    let lines = report.findings.iter().map(|(text, evidence)| {
        let often = (evidence.seeds < seeds).then(|| format!(" (in {} of {seeds} seeds)", evidence.seeds));
        let seen = evidence.seen_in_seed.map(|seed| format!("; seen in seed {seed}"));
        format!("{text}{}{}\nremedy: {}", often.unwrap_or_default(), seen.unwrap_or_default(), evidence.remedy)
    });
    let mut lines: Vec<String> = lines.collect();
    if lines.is_empty() && report.passed > 0 {
        lines.push(format!(
            "the mesh survives the loss of any one node{}",
            if report.sites > 1 { " or site" } else { "" }
        ));
    }
    Section { title: "Findings", lines, ..Section::default() }
}

fn tabulate_faults(report: &Report) -> Section {
    let rows = report.faults.iter().filter(|(_, impact)| impact.injected > 0).map(|(kind, impact)| {
        let (median, max) = summarize_values(impact.recoveries_ms.clone());
        let failed = format!("{} of {}", impact.failed, impact.statements);
        vec![kind.spell(), impact.injected.to_string(), failed, spell_seconds(median), spell_seconds(max)]
    });
    let table = make_table(&["fault", "times", "statements failed", "median recovery", "longest"], rows);
    Section { title: "Faults", table, ..Section::default() }
}

fn tabulate_errors(report: &Report) -> Section {
    let [answered, partial, denied, abandoned, failed] =
        [Ending::Answered, Ending::Partial, Ending::Denied, Ending::Abandoned, Ending::Failed]
            .map(|ending| report.statements.get(&ending).copied().unwrap_or(0));
    let rows = report.errors.iter().map(|(code, count)| {
        let meaning =
            ErrorCode::ALL.iter().find(|known| known.to_string() == *code).map_or("", |known| known.summary());
        vec![code.clone(), count.times.to_string(), count.first_seed.to_string(), meaning.to_owned()]
    });
    Section {
        title: "What clients saw",
        lines: vec![format!(
            "{answered} answered, {partial} in part, {denied} denied, {failed} failed, {abandoned} abandoned on purpose"
        )],
        table: make_table(&["error", "times", "first seed", "meaning"], rows),
    }
}

fn describe_coverage(report: &Report) -> Section {
    let (reached, missed): (Vec<_>, Vec<_>) = report.coverage.iter().partition(|(_, seeds)| **seeds > 0);
    let name =
        |name: &str| if coverage::RULES.contains(&name) { format!("restart rule {name}") } else { name.to_owned() };
    let unused = report.faults.iter().filter(|(_, impact)| impact.injected == 0);
    let lists: [(&str, Vec<String>); 3] = [
        ("reached (seeds)", reached.iter().map(|(situation, seeds)| format!("{situation} ({seeds})")).collect()),
        ("never reached", missed.iter().map(|(situation, _)| name(situation)).collect()),
        ("never injected", unused.map(|(kind, _)| kind.spell()).collect()),
    ];
    let lines =
        lists.iter().filter(|(_, list)| !list.is_empty()).map(|(label, list)| format!("{label}: {}", list.join(", ")));
    Section { title: "Coverage", lines: lines.collect(), ..Section::default() }
}

fn tabulate_measurements(report: &Report) -> Section {
    type Read = fn(&Outcome, &Measurement) -> Option<u64>;
    let figures: [(&str, Read); 7] = [
        ("forming the mesh, ms", |outcome, _| outcome.formed_ms),
        ("idle: packets a second", |_, of| Some(of.idle_packets_per_second)),
        ("idle: bytes a second", |_, of| Some(of.idle_bytes_per_second)),
        ("idle: bytes a second from the busiest node", |_, of| Some(of.busiest_bytes_per_second)),
        ("leader killed: until a change commits, ms", |_, of| of.commit_ms),
        ("leader killed: until all sources answer, ms", |_, of| of.answer_ms),
        ("leader restarted: until the mesh is whole, ms", |_, of| of.return_ms),
    ];
    let rows = figures.into_iter().map(|(name, read)| {
        let values = report.runs.iter().filter_map(|run| Some(read(&run.outcome, run.outcome.measurement.as_ref()?)));
        let (median, max) = summarize_values(values.map(|value| value.unwrap_or(u64::MAX)).collect());
        let spell = |value: Option<u64>| value.filter(|v| *v < u64::MAX).map_or("over 30 s".into(), |v| v.to_string());
        vec![name.to_owned(), spell(median), spell(max)]
    });
    Section { title: "Measurements", table: make_table(&["figure", "median", "highest"], rows), ..Section::default() }
}

fn list_violations(report: &Report) -> Section {
    let mut lines = Vec::new();
    let failed = report.runs.iter().filter_map(|run| Some((run, run.outcome.violation.as_ref()?)));
    for (run, violation) in failed.take(FAILED_TIMELINES_MAX) {
        let seed = run.outcome.seed;
        let mut line =
            format!("seed {seed} breaks {}: {}\nreplay: {}", violation.invariant, violation.message, run.command);
        if let Some(shrunk) = report.shrunk.as_ref().filter(|shrunk| shrunk.outcome.seed == seed) {
            line += &format!("\nshrunk: {}", shrunk.command);
            line.extend(
                shrunk.outcome.faults.iter().map(|e| format!("\n  at {}: {}", spell_seconds(e.began_ms), e.text)),
            );
        }
        lines.push(line);
    }
    if report.failed > lines.len() {
        lines.push(format!("{} more are in report.json", report.failed - lines.len()));
    }
    Section { title: "Broken invariants", lines, ..Section::default() }
}

/// Empty without rows.
pub fn make_table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> Vec<Vec<String>> {
    let table: Vec<_> = std::iter::once(header.iter().map(|name| name.to_string()).collect()).chain(rows).collect();
    if table.len() > 1 { table } else { Vec::new() }
}

/// Median and maximum.
fn summarize_values(mut values: Vec<u64>) -> (Option<u64>, Option<u64>) {
    values.sort_unstable();
    (values.get(values.len() / 2).copied(), values.last().copied())
}
