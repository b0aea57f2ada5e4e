//! Reads a topology file and the files that it names. An error names line and field.

use std::{collections::BTreeMap, fs::File, io::Read, path::Path};

use anyhow::{Context, anyhow, bail, ensure};
use greylag_config::{
    parse_resources,
    yaml::{Node, parse_document},
};
use greylag_connectors::KINDS;
use greylag_governance::policy::parse_policies;
use greylag_protocol::{MeshError, Result, principal::Principal, state::Resource};
use greylag_server::cases::{flatten_error, locate_error, make_principal};

use super::{
    NODES_MAX, NodeSpec, Statement, Table, Topology,
    document::{Document, StatementEntry},
    make_administrator,
    nodes::{add_copies, apply_link, make_default_links, read_node},
};

pub(super) const BUILT_IN: &str = include_str!("../../topologies/two-sites.yaml");
const FILE_BYTES_MAX: u64 = 16 << 20;
const STATEMENTS_MAX: usize = 1_000;
/// Unless a configuration sets `expect`.
const FOUNDERS: usize = 3;

/// The built-in topology if there is no file. With `nodes`, it grows to that many.
pub fn load_topology(file: Option<&Path>, nodes: Option<usize>) -> Result<Topology> {
    let parsed = match file {
        Some(file) => parse_topology(&read_text(file)?, file.parent().unwrap_or(Path::new(".")))
            .with_context(|| format!("`{}`", file.display())),
        None => parse_topology(BUILT_IN, Path::new(".")),
    };
    let mut topology = parsed.map_err(|error| flatten_error(&error))?;
    if let Some(count) = nodes {
        add_copies(&mut topology.nodes, count).map_err(|error| flatten_error(&error))?;
    }
    Ok(topology)
}

pub(super) fn parse_topology(text: &str, folder: &Path) -> anyhow::Result<Topology> {
    let (mut document, outline): (Document, Node) = parse_document(text).map_err(anyhow::Error::msg)?;
    let locate = |field: &str, at: usize, error| locate_error(&outline, field, &at.to_string(), error);
    ensure!((1..=NODES_MAX).contains(&document.nodes.len()), "`nodes` must list 1 to {NODES_MAX} nodes");
    ensure!(document.statements.len() <= STATEMENTS_MAX, "`statements` may list at most {STATEMENTS_MAX}");

    let (mut nodes, mut sites, mut expect) = (Vec::<NodeSpec>::new(), Vec::new(), 1);
    for (at, entry) in document.nodes.iter().enumerate() {
        let (node, expected) = read_node(entry, folder, &mut sites).map_err(|error| locate("nodes", at, error))?;
        if nodes.iter().any(|other| other.name == node.name) {
            return Err(locate("nodes", at, anyhow!("two nodes are named `{}`; give each its own `name`", node.name)));
        }
        expect = expect.max(expected);
        nodes.push(node);
    }
    let unrestricted = (0..nodes.len()).filter(|node| nodes[*node].is_unrestricted());
    let founders: Vec<usize> = unrestricted.take(if expect > 1 { expect } else { FOUNDERS }).collect();
    ensure!(
        founders.len() >= expect,
        "to be founded, the mesh needs {expect} of `nodes` without `roles` and `outbound_only`"
    );

    let mut links = make_default_links(sites.len());
    for (at, entry) in document.links.iter().enumerate() {
        apply_link(entry, &sites, &mut links).map_err(|error| locate("links", at, error))?;
    }
    let resources = read_resources(&document, folder, &outline)?;
    let mut topology =
        Topology { nodes, founders, sites, links, resources, tables: Vec::new(), statements: Vec::new() };
    if let Some(source) = topology.list_sources().find(|source| !KINDS.contains(&source.kind.as_str())) {
        bail!("source `{}`: connector `{}` is not one of {}", source.name, source.kind, KINDS.join(", "));
    }
    for (name, entry) in &document.tables {
        let table = Table::read(name, entry).and_then(|table| check_table(table, &topology));
        topology.tables.push(table.map_err(|error| locate_error(&outline, "tables", name, error))?);
    }
    ensure!(!topology.tables.is_empty(), "`tables` is empty: no source is opened, so its tables must be listed");

    let people = std::mem::take(&mut document.principals).into_iter();
    let principals = people.map(|(id, person)| (id.clone(), make_principal(id, person))).collect();
    for (at, entry) in document.statements.iter().enumerate() {
        let statement = read_statement(entry, at, folder, &principals);
        topology.statements.push(statement.map_err(|error| locate("statements", at, error))?);
    }
    if topology.statements.is_empty() {
        topology.statements = topology.list_first_tables().map(|table| Statement::select_from(table, "*")).collect();
    }
    Ok(topology)
}

fn check_table(table: Table, topology: &Topology) -> anyhow::Result<Table> {
    let source = &table.name.source;
    let is_declared = topology.list_sources().any(|declared| declared.name.as_str() == source);
    ensure!(is_declared, "source `{source}` is not declared in `resources` or `documents`");
    ensure!(topology.tables.iter().all(|other| other.name != table.name), "the table is listed twice");
    Ok(table)
}

/// A later resource replaces an earlier one of its name.
fn read_resources(document: &Document, folder: &Path, outline: &Node) -> anyhow::Result<Vec<Resource>> {
    let mut declared = Vec::new();
    for (at, name) in document.resources.iter().enumerate() {
        let read = read_resource_file(&folder.join(name));
        declared.extend(read.map_err(|error| locate_error(outline, "resources", &at.to_string(), error.into()))?);
    }
    declared
        .extend(parse_resources(&document.documents, &|name| read_text(&folder.join(name))).context("`documents`")?);
    // They affect no answer, and may be about tables that are not simulated.
    declared.retain(|resource| {
        !matches!(
            resource,
            Resource::Term(_)
                | Resource::Description(_)
                | Resource::Dashboard(_)
                | Resource::Contract(_)
                | Resource::Trigger(_)
                | Resource::User(_)
                | Resource::Organisation(_)
        )
    });
    // The model knows no stored rows.
    for resource in &mut declared {
        if let Resource::View(view) = resource {
            view.materialized = None;
        }
    }
    let last: BTreeMap<_, _> = declared.iter().enumerate().map(|(at, resource)| (resource.id(), at)).collect();
    let current = declared.into_iter().enumerate().filter(|(at, resource)| last[&resource.id()] == *at);
    let mut resources: Vec<Resource> = current.map(|(_, resource)| resource).collect();
    resources.sort_by_key(Resource::turn);
    Ok(resources)
}

fn read_resource_file(file: &Path) -> Result<Vec<Resource>> {
    let text = read_text(file)?;
    if file.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("cedar")) {
        return Ok(parse_policies(&text)?.into_iter().map(|p| Resource::Policy { id: p.id, text: p.text }).collect());
    }
    parse_resources(&text, &|name| read_text(&file.with_file_name(name)))
}

fn read_statement(
    entry: &StatementEntry,
    at: usize,
    folder: &Path,
    principals: &BTreeMap<String, Principal>,
) -> anyhow::Result<Statement> {
    let sql = match (&entry.sql, &entry.file) {
        (Some(sql), None) => sql.clone(),
        (None, Some(file)) => read_text(&folder.join(file))?,
        _ => bail!("set either `sql` or `file`"),
    };
    let principal = match &entry.principal {
        Some(id) => principals.get(id).cloned().with_context(|| format!("`{id}` is not one of `principals`"))?,
        None => make_administrator(),
    };
    let name = entry.name.clone().or_else(|| entry.file.clone()).unwrap_or_else(|| format!("statements[{at}]"));
    Ok(Statement { name, sql, principal, compare: entry.compare, partial_results: entry.partial_results })
}

fn read_text(file: &Path) -> Result<String> {
    let refuse = |why: String| MeshError::invalid_resource(format!("`{}` {why}", file.display()));
    let mut bytes = Vec::new();
    let read = File::open(file).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| refuse(format!("cannot be read: {error}")))? as u64 > FILE_BYTES_MAX {
        return Err(refuse(format!("is over the limit of {FILE_BYTES_MAX} bytes")));
    }
    let text = String::from_utf8(bytes).map_err(|_| refuse("is not UTF-8; save it in that encoding".into()))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}
