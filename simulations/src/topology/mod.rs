//! A mesh to simulate, checked and complete: it names no file, so a child process can be given it as JSON.

mod document;
mod domains;
mod load;
#[cfg(test)]
mod load_test;
mod nodes;
mod table;

use std::collections::BTreeMap;

use greylag_config::{Audit, History, Limits, Timing};
use greylag_protocol::{
    principal::{ADMIN_ROLE, Principal, PrincipalKind},
    state::{Allowed, AllowedRoles, Resource, SourceSpec},
};
use serde::{Deserialize, Serialize};

pub use self::{domains::Growth, load::load_topology, table::Table};

pub const NODES_MAX: usize = 50;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Topology {
    pub nodes: Vec<NodeSpec>,
    /// The nodes that found the mesh. The others join it.
    pub founders: Vec<usize>,
    pub sites: Vec<String>,
    /// By the two sites.
    pub links: Vec<Vec<Link>>,
    /// Dependencies first.
    pub resources: Vec<Resource>,
    pub tables: Vec<Table>,
    pub statements: Vec<Statement>,
}

/// Holds only the parts of a configuration that cannot reach a real port, file or server.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeSpec {
    pub name: String,
    pub site: usize,
    pub allowed: AllowedRoles,
    pub outbound_only: bool,
    /// The key `relay` of its configuration.
    pub relays: bool,
    pub labels: BTreeMap<String, String>,
    pub limits: Limits,
    pub timing: Timing,
    pub audit: Audit,
    pub history: History,
}

/// Each direction has these values.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Link {
    pub latency_ms: f64,
    pub loss: f64,
    pub bandwidth_mbit: f64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Statement {
    pub name: String,
    pub sql: String,
    pub principal: Principal,
    pub compare: Compare,
    pub partial_results: bool,
}

/// What must equal the model's answer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Compare {
    #[default]
    Rows,
    Order,
    Nothing,
}

impl Topology {
    pub fn list_sources(&self) -> impl Iterator<Item = &SourceSpec> {
        self.resources.iter().filter_map(|resource| match resource {
            Resource::Source(source) => Some(source),
            _ => None,
        })
    }

    /// One table of each source that has any.
    pub fn list_first_tables(&self) -> impl Iterator<Item = &Table> {
        self.list_sources().filter_map(|source| self.tables.iter().find(|t| t.name.source == source.name.as_str()))
    }

    pub fn list_nodes_at(&self, site: usize) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].site == site).collect()
    }
}

impl NodeSpec {
    pub fn serves_clients(&self) -> bool {
        self.allows(&Allowed::Coordinator)
    }

    pub fn may_vote(&self) -> bool {
        self.allows(&Allowed::Voter) && !self.outbound_only
    }

    pub fn is_unrestricted(&self) -> bool {
        self.allowed.is_none() && !self.outbound_only
    }

    /// Returns whether the node is a restricted worker.
    pub fn only_computes(&self) -> bool {
        self.allowed.as_ref().is_some_and(|allowed| allowed.contains(&Allowed::Worker))
    }

    fn allows(&self, role: &Allowed) -> bool {
        self.allowed.as_ref().is_none_or(|allowed| allowed.contains(role))
    }
}

impl Statement {
    /// `SELECT columns FROM table`, by the administrator.
    pub fn select_from(table: &Table, columns: &str) -> Self {
        let sql = format!("SELECT {columns} FROM {}", table.quote_name());
        let name = format!("{columns} of {}", table.name);
        Self { name, sql, principal: make_administrator(), compare: Compare::Rows, partial_results: false }
    }
}

pub fn make_administrator() -> Principal {
    make_service("simulation", ADMIN_ROLE)
}

pub fn make_service(id: &str, role: &str) -> Principal {
    Principal { id: id.into(), kind: PrincipalKind::Service, roles: vec![role.into()], attributes: BTreeMap::new() }
}
