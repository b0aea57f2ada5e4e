//! What a node tells the owner of its machine, who may have no credentials: its links, its sources and its problems.
//!
//! INVARIANT: a report asks no other node, so that of a restricted edge has only what the edge knows anyway.

use greylag_protocol::{NodeId, problem::Problem};
use serde::{Deserialize, Serialize};

use super::{
    core::{self, Signs},
    finding::fit_on_line,
    signs,
    survey::Survey,
};
use crate::NodeCtx;

/// The states of a link, as reports and metrics name them.
pub(super) const DIRECT: &str = "connected";
pub(super) const RELAYED: &str = "relayed";
pub(super) const LOST: &str = "lost";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeReport {
    pub node: NodeId,
    pub name: String,
    /// The most urgent problems come first.
    pub problems: Vec<Problem>,
    pub links: Vec<LinkReport>,
    pub sources: Vec<SourceReport>,
}

/// The link to one other member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LinkReport {
    pub peer: NodeId,
    pub address: String,
    /// The state is `connected`, `relayed` or `lost`.
    pub state: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SourceReport {
    pub name: String,
    /// The status is one of those in `system.sources`.
    pub status: String,
}

impl NodeReport {
    pub fn read(ctx: &NodeCtx) -> Self {
        let signs = signs::read_all(ctx, Survey::default());
        let sources = signs
            .sources
            .iter()
            .map(|source| SourceReport { name: source.name.to_string(), status: source.status.as_str().to_owned() });
        Self {
            node: ctx.node,
            name: signs.state.member(ctx.node).map(|member| fit_on_line(&member.name)).unwrap_or_default(),
            problems: core::list_findings(&signs).into_iter().map(|finding| finding.problem).collect(),
            links: list_links(&signs),
            sources: sources.collect(),
        }
    }
}

/// Lists the links that this node should have.
pub(super) fn list_links(signs: &Signs) -> Vec<LinkReport> {
    let is_relayed = |peer| signs.nodes.get(&signs.me).is_some_and(|own| own.relayed.contains_key(&peer));
    let mut links = Vec::new();
    for peer in signs.list_peers() {
        let state = if signs.missing_links.contains_key(&peer.id) {
            LOST
        } else if is_relayed(peer.id) {
            RELAYED
        } else {
            DIRECT
        };
        links.push(LinkReport { peer: peer.id, address: peer.address.clone(), state: state.to_owned() });
    }
    links
}
