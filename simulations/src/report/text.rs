//! A report for the terminal. The caller escapes control characters.

use super::{
    Report,
    sections::{list_sections, write_verdict},
};
use crate::outcome::Outcome;

pub fn describe_run(outcome: &Outcome) -> String {
    let Outcome { seed, trace, simulated_ms, faults, statements, .. } = outcome;
    let verdict =
        outcome.violation.as_ref().map_or("ok".into(), |violation| format!("FAILED ({})", violation.invariant));
    let (seconds, faults, statements) = (simulated_ms / 1_000, faults.len(), statements.len());
    format!("seed {seed}: {verdict} after {seconds} s; faults {faults}, statements {statements}, trace {trace}")
}

pub fn write_text(report: &Report) -> String {
    let mut text = String::new();
    for section in list_sections(report) {
        text += &format!("{}\n", section.title);
        text.extend(section.lines.iter().map(|line| format!("  {}\n", line.replace('\n', "\n    "))));
        let measure_column = |at: usize| section.table.iter().map(|row| row[at].len()).max().unwrap_or(0);
        for row in &section.table {
            let cells: String =
                row.iter().enumerate().map(|(at, cell)| format!("  {cell:0$}", measure_column(at))).collect();
            text += &format!("{}\n", cells.trim_end());
        }
        text.push('\n');
    }
    text + &write_verdict(report)
}
