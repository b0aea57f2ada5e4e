//! A report as one page that loads nothing and runs no script.

use super::{
    Replay, Report,
    sections::{list_sections, make_table, spell_seconds, write_verdict},
    timeline::{draw_timeline, escape_html},
};
use crate::outcome::{Ending, Outcome};

const STYLE: &str = include_str!("report.css");
const LEGEND: &str = "<p class=legend><i class=fault></i>fault <i class=recovery></i>recovery <i class=answered></i>answered \
    <i class=partial></i>in part <i class=denied></i>denied or abandoned <i class=failed></i>failed. Point at a bar for details.</p>";

pub fn write_page(report: &Report) -> String {
    let (title, verdict) = (escape_html(&format!("Simulation of {}", report.topology)), write_verdict(report));
    let mut page = format!(
        "<!doctype html>\n<html lang=en><meta charset=utf-8><meta name=viewport content=\"width=device-width\">\
         <meta http-equiv=Content-Security-Policy content=\"default-src 'none'; style-src 'unsafe-inline'\">\
         <title>{title}</title><style>{STYLE}</style>\n<h1>{title}</h1>\
         <p class=\"verdict {}\">Nodes: {}; sites: {}; {verdict}</p>\n",
        if report.failed > 0 { "failed" } else { "answered" },
        report.nodes,
        report.sites,
    );
    page += &report.picture;
    let mut sections = list_sections(report);
    // A terminal shows the end of its text, a page the beginning.
    sections.rotate_right(usize::from(report.failed > 0));
    for section in sections {
        let items: String = section.lines.iter().map(|line| format!("<li>{}</li>", escape_html(line))).collect();
        page += &format!("<h2>{}</h2><ul>{items}</ul>{}\n", section.title, write_table(&section.table));
    }
    let mut runs: Vec<_> = report.runs.iter().filter(|run| run.has_timeline).collect();
    runs.sort_by_key(|run| run.outcome.violation.is_none());
    page.extend(report.shrunk.iter().map(|run| write_run(run, ", shrunk")));
    page.extend(runs.iter().map(|run| write_run(run, "")));
    page + "</html>\n"
}

fn write_run(Replay { command, outcome, .. }: &Replay, suffix: &str) -> String {
    let violation =
        outcome.violation.as_ref().map(|v| format!("<p class=\"verdict failed\">{}</p>", escape_html(&v.message)));
    format!(
        "<h2>Seed {}{suffix}</h2><p><code>{}</code></p>{}{}{LEGEND}<details><summary>Faults, events and errors in order</summary>{}</details>\n",
        outcome.seed,
        escape_html(command),
        violation.unwrap_or_default(),
        draw_timeline(outcome),
        write_table(&list_events(outcome)),
    )
}

fn list_events(outcome: &Outcome) -> Vec<Vec<String>> {
    let mut events: Vec<(u64, String)> = outcome.events.iter().map(|event| (event.at_ms, event.text.clone())).collect();
    for episode in &outcome.faults {
        let recovery =
            episode.recovery_ms.map(|ms| format!("; recovered after {}", spell_seconds(ms))).unwrap_or_default();
        events.push((episode.began_ms, format!("fault {}: {}", episode.number, episode.text)));
        events.extend(episode.ended_ms.map(|at| (at, format!("fault {} ends{recovery}", episode.number))));
    }
    for call in outcome.statements.iter().filter(|call| call.ending == Ending::Failed) {
        events.push((call.ended_ms, format!("`{}` fails: {}", call.name, call.error.as_deref().unwrap_or_default())));
    }
    events.sort();
    make_table(&["time", "event"], events.into_iter().map(|(at, text)| vec![spell_seconds(at), text]))
}

fn write_table(rows: &[Vec<String>]) -> String {
    let write_row = |(at, row): (usize, &Vec<String>)| {
        let tag = if at == 0 { "th" } else { "td" };
        format!(
            "<tr>{}</tr>",
            row.iter().map(|cell| format!("<{tag}>{}</{tag}>", escape_html(cell))).collect::<String>()
        )
    };
    format!("<table>{}</table>", rows.iter().enumerate().map(write_row).collect::<String>())
}
