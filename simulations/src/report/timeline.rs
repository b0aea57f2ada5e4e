//! One run as an SVG: a lane for each fault, above a lane for each client.

use super::sections::spell_seconds;
use crate::outcome::{Ending, Outcome};

const LABELS_WIDTH: f64 = 330.0;
const PLOT_WIDTH: f64 = 700.0;
const LANE_HEIGHT: usize = 20;
const LABEL_CHARS_MAX: usize = 48;

pub fn draw_timeline(outcome: &Outcome) -> String {
    let total_ms = outcome.simulated_ms.max(1);
    let place = |ms: u64| LABELS_WIDTH + PLOT_WIDTH * ms as f64 / total_ms as f64;
    let draw_bar = |lane: usize, class: &str, from_ms: u64, to_ms: u64, title: &str| {
        let (x, width, y) = (place(from_ms), (place(to_ms) - place(from_ms)).max(1.5), (lane + 1) * LANE_HEIGHT + 3);
        let title = escape_html(&format!("{} for {}: {title}", spell_seconds(from_ms), spell_seconds(to_ms - from_ms)));
        format!("<rect class={class} x={x:.1} y={y} width={width:.1} height=14><title>{title}</title></rect>")
    };
    let clients = outcome.statements.iter().map(|call| call.client + 1).max().unwrap_or(0);
    let height = (outcome.faults.len() + clients + 1) * LANE_HEIGHT;
    let mut svg =
        format!("<svg role=img aria-label=\"Timeline of seed {}\" viewBox=\"0 0 1060 {height}\">", outcome.seed);
    for ms in (0..=total_ms).step_by(total_ms.div_ceil(120_000) as usize * 10_000) {
        let x = place(ms);
        svg +=
            &format!("<path d=\"M{x:.1} 16V{height}\"/><text x={x:.1} y=12 text-anchor=middle>{} s</text>", ms / 1_000);
    }
    for (lane, episode) in outcome.faults.iter().enumerate() {
        let ended_ms = episode.ended_ms.unwrap_or(total_ms);
        svg += &draw_label(lane, &format!("{}. {}", episode.number, episode.text));
        svg += &draw_bar(lane, "fault", episode.began_ms, ended_ms, &episode.text);
        svg.extend(episode.recovery_ms.map(|ms| draw_bar(lane, "recovery", ended_ms, ended_ms + ms, "recovery")));
    }
    svg.extend((0..clients).map(|client| draw_label(outcome.faults.len() + client, &format!("client {}", client + 1))));
    for call in &outcome.statements {
        let class = match call.ending {
            Ending::Answered => "answered",
            Ending::Partial => "partial",
            Ending::Denied | Ending::Abandoned => "denied",
            Ending::Failed => "failed",
        };
        let error = call.error.as_deref().unwrap_or_default();
        let title = format!("{} at {}, {} rows\n{error}", call.name, call.nodes.join(", then "), call.rows);
        svg += &draw_bar(outcome.faults.len() + call.client, class, call.began_ms, call.ended_ms, title.trim_end());
    }
    svg + "</svg>"
}

fn draw_label(lane: usize, text: &str) -> String {
    let shown = shorten(text, LABEL_CHARS_MAX);
    format!("<text y={}>{}</text>", (lane + 1) * LANE_HEIGHT + 14, escape_html(&shown))
}

pub fn shorten(text: &str, chars_max: usize) -> String {
    text.char_indices().nth(chars_max).map_or(text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// For the content of an element, not for an attribute.
pub fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
