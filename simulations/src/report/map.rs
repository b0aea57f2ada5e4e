//! The topology as an SVG: a box for each site with its nodes, and an arc for each link between two sites.

use greylag_cluster::placement::DOMAIN_LABEL;

use super::timeline::{escape_html, shorten};
use crate::topology::{Link, NodeSpec, Topology};

const SITE_WIDTH: usize = 250;
const SITE_GAP: usize = 20;
const LINE_HEIGHT: usize = 18;
/// Each further site that an arc spans makes it this much higher.
const ARC_STEP: usize = 34;
/// With more sites, the picture has only the arcs of the first, and their figures only as tooltips.
const FULL_SITES_MAX: usize = 5;
const LABEL_CHARS_MAX: usize = 38;
const PAGE_WIDTH: usize = 1060;

pub fn draw_topology(topology: &Topology) -> String {
    let site_count = topology.sites.len();
    let top = ARC_STEP * site_count.min(FULL_SITES_MAX) - ARC_STEP / 2;
    let boxes: Vec<Vec<String>> = (0..site_count).map(|site| describe_site(topology, site)).collect();
    let lines_max = boxes.iter().map(Vec::len).max().unwrap_or(0);
    let width = (site_count * (SITE_WIDTH + SITE_GAP)).max(PAGE_WIDTH);
    let height = top + (lines_max + 1) * LINE_HEIGHT;
    let mut svg = format!("<svg class=map role=img aria-label=\"The topology\" viewBox=\"0 0 {width} {height}\">");
    let sites_with_arcs = if site_count <= FULL_SITES_MAX { site_count } else { 1 };
    for from in 0..sites_with_arcs {
        for to in from + 1..site_count {
            svg += &draw_link(topology, from, to, top);
        }
    }
    for (site, lines) in boxes.iter().enumerate() {
        svg += &draw_site(site, lines, top);
    }
    svg + "</svg>"
}

/// Returns the name of the site, and the lines about its nodes.
fn describe_site(topology: &Topology, site: usize) -> Vec<String> {
    let mut lines = vec![format!("site {}", topology.sites[site])];
    for node in topology.list_nodes_at(site).into_iter().map(|index| &topology.nodes[index]) {
        lines.push(describe_node(node));
        let bound = topology.list_sources().filter(|source| !source.labels.is_empty() && node.can_serve(source));
        lines.extend(bound.map(|source| format!("↳ can serve {}", source.name)));
    }
    lines
}

fn describe_node(node: &NodeSpec) -> String {
    let mut parts = vec![node.name.clone()];
    parts.extend(node.labels.get(DOMAIN_LABEL).map(|zone| format!("zone {zone}")));
    parts.push(if node.may_vote() { "may vote" } else { "never votes" }.to_owned());
    if node.outbound_only {
        parts.push("dials out".to_owned());
    }
    parts.join(", ")
}

fn draw_site(site: usize, lines: &[String], top: usize) -> String {
    let left = site * (SITE_WIDTH + SITE_GAP) + 1;
    let height = lines.len() * LINE_HEIGHT + LINE_HEIGHT / 2;
    let mut svg = format!("<rect x={left} y={top} width={SITE_WIDTH} height={height} rx=6 />");
    for (number, line) in lines.iter().enumerate() {
        let weight = if number == 0 { "bold" } else { "normal" };
        let x = left + 10;
        let y = top + (number + 1) * LINE_HEIGHT;
        let shown = escape_html(&shorten(line, LABEL_CHARS_MAX));
        svg += &format!("<text x={x} y={y} font-weight={weight}>{shown}<title>{}</title></text>", escape_html(line));
    }
    svg
}

fn draw_link(topology: &Topology, from: usize, to: usize, top: usize) -> String {
    let find_middle = |site: usize| site * (SITE_WIDTH + SITE_GAP) + SITE_WIDTH / 2;
    let start = find_middle(from);
    let end = find_middle(to);
    let middle = (start + end) / 2;
    let rise = ARC_STEP * (to - from).min(FULL_SITES_MAX - 1);
    let figures = describe_link(&topology.links[from][to]);
    let title = escape_html(&format!("{} and {}: {figures}", topology.sites[from], topology.sites[to]));
    // A quadratic curve rises half as far as its control point.
    let mut svg = format!(
        "<path d=\"M{start} {top}q{} -{} {} 0\"><title>{title}</title></path>",
        middle - start,
        2 * rise,
        end - start
    );
    if topology.sites.len() <= FULL_SITES_MAX {
        svg += &format!("<text x={middle} y={} text-anchor=middle>{figures}</text>", top - rise - 4);
    }
    svg
}

fn describe_link(link: &Link) -> String {
    let figures = format!("{} ms, {} Mbit/s", link.latency_ms, link.bandwidth_mbit);
    if link.loss > 0.0 { format!("{figures}, {:.1} % loss", link.loss * 100.0) } else { figures }
}
