//! The nodes, sites and links of a topology file.

use std::path::Path;

use anyhow::{Context, bail, ensure};
use greylag_cluster::placement::{DOMAIN_LABEL, SITE_LABEL};
use greylag_config::{History, load, parse_value};

use super::{
    Link, NODES_MAX, NodeSpec,
    document::{LinkEntry, NodeEntry},
};

const WITHIN_SITE: Link = Link { latency_ms: 0.2, loss: 0.0, bandwidth_mbit: 10_000.0 };
const BETWEEN_SITES: Link = Link { latency_ms: 10.0, loss: 0.0, bandwidth_mbit: 1_000.0 };

/// Adds the node's site to `sites` if it is new. Also returns the `expect` of its configuration.
pub fn read_node(entry: &NodeEntry, folder: &Path, sites: &mut Vec<String>) -> anyhow::Result<(NodeSpec, usize)> {
    let mut flags: Vec<_> = entry.set.iter().map(|(key, text)| (key.clone(), parse_value(key, text))).collect();
    flags.extend(entry.name.iter().map(|name| ("name".to_owned(), name.as_str().into())));
    let file = entry.config.as_ref().map(|name| folder.join(name));
    let mut config = load(file.as_deref(), [], &flags)?.config;
    config.labels.extend(entry.labels.clone());
    config.labels.extend(entry.site.clone().map(|site| (SITE_LABEL.to_owned(), site)));
    config.validate()?;

    let site = config.labels.get(SITE_LABEL).or(config.labels.get(DOMAIN_LABEL)).map_or("main", String::as_str);
    let site = sites.iter().position(|known| known == site).unwrap_or_else(|| {
        sites.push(site.to_owned());
        sites.len() - 1
    });
    ensure!(entry.roles.as_ref().is_none_or(|roles| !roles.is_empty()), "`roles` is empty; leave it out to allow all");
    let node = NodeSpec {
        name: config.name,
        site,
        allowed: entry.roles.as_ref().map(|roles| roles.iter().map(|role| role.parse()).collect()).transpose()?,
        outbound_only: entry.outbound_only.unwrap_or(config.outbound_only),
        relays: config.relay,
        labels: config.labels,
        limits: config.limits,
        timing: config.timing,
        audit: config.audit,
        history: History { store: Default::default(), ..config.history },
    };
    let is_mixed = node.only_computes() && node.allowed.iter().flatten().count() > 1;
    ensure!(!is_mixed, "`worker` goes with no other role; `coordinator` includes it");
    Ok((node, config.expect as usize))
}

/// Adds copies of the unrestricted nodes, in turn, until there are `count` nodes.
pub fn add_copies(nodes: &mut Vec<NodeSpec>, count: usize) -> anyhow::Result<()> {
    ensure!((nodes.len()..=NODES_MAX).contains(&count), "--nodes must be from {} to {NODES_MAX}", nodes.len());
    let originals: Vec<NodeSpec> = nodes.iter().filter(|node| node.is_unrestricted()).cloned().collect();
    for (number, original) in (nodes.len() + 1..=count).zip(originals.iter().cycle()) {
        nodes.push(NodeSpec { name: format!("copy-{number}"), ..original.clone() });
    }
    Ok(())
}

pub fn make_default_links(sites: usize) -> Vec<Vec<Link>> {
    (0..sites).map(|from| (0..sites).map(|to| if from == to { WITHIN_SITE } else { BETWEEN_SITES }).collect()).collect()
}

pub fn apply_link(entry: &LinkEntry, sites: &[String], links: &mut [Vec<Link>]) -> anyhow::Result<()> {
    let [first, second] = &entry.between[..] else { bail!("`between` must name two sites") };
    let find_sites = |name: &String| match name.as_str() {
        "*" => Ok(0..sites.len()),
        _ => (sites.iter().position(|site| site == name).map(|site| site..site + 1))
            .with_context(|| format!("no node is at site `{name}`; the sites are {}", sites.join(", "))),
    };
    for (name, value, min, max) in [
        ("latency_ms", entry.latency_ms, 0.0, 10_000.0),
        ("loss", entry.loss, 0.0, 1.0),
        ("bandwidth_mbit", entry.bandwidth_mbit, 0.01, 1e6),
    ] {
        ensure!(value.is_none_or(|value| (min..=max).contains(&value)), "`{name}` must be from {min} to {max}");
    }
    let has_wildcard = first == "*" || second == "*";
    for from in find_sites(first)? {
        for to in find_sites(second)?.filter(|to| from != *to || !has_wildcard) {
            let former = links[from][to];
            links[from][to] = Link {
                latency_ms: entry.latency_ms.unwrap_or(former.latency_ms),
                loss: entry.loss.unwrap_or(former.loss),
                bandwidth_mbit: entry.bandwidth_mbit.unwrap_or(former.bandwidth_mbit),
            };
            links[to][from] = links[from][to];
        }
    }
    Ok(())
}
