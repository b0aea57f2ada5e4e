//! `greylag export --topology`: describes a running mesh for `greylag simulate`, from its system tables alone.

use std::collections::BTreeMap;

use greylag_client::Connection;
use greylag_config::yaml::write_document;
use greylag_protocol::name::dotted;
use greylag_server::rows::texts;
use serde_json::{Map, Value, json};

use super::terminal::print_message;

const HEAD: &str =
    "# For `greylag simulate --topology FILE`. The mesh cannot tell these, so add them: each node's `config`,
# `loss` and `bandwidth_mbit` of links, and your `principals` and `statements`. See docs/simulation.md.
";
/// More generated rows would only slow the simulation down.
const ROWS_MAX: u64 = 1_000;

const NODES: &str = "SELECT id, name, labels, coalesce(allowed, ''), outbound_only FROM system.nodes \
    ORDER BY voter DESC, name, id";
const LINKS: &str = "SELECT node, peer, round_trip_us FROM system.links WHERE round_trip_us IS NOT NULL";
const COLUMNS: &str = r#"SELECT c.source, c.schema, c."table", coalesce(t.rows, -1), coalesce(t.primary_key, ''), c.name, c.type, c.nullable
    FROM system.columns c JOIN system.tables t ON t.source = c.source AND t.schema = c.schema AND t.name = c."table"
    WHERE c.source <> 'greylag' ORDER BY 1, 2, 3, c.position"#;
const UNREAD: &str =
    "SELECT name FROM system.sources WHERE name NOT IN (SELECT source FROM system.columns) ORDER BY name";

pub async fn write_topology(connection: &Connection, documents: String) -> anyhow::Result<String> {
    let (mut nodes, mut sites) = (Vec::<Value>::new(), BTreeMap::new());
    for [id, name, labels, allowed, outbound_only] in fetch_rows(connection, NODES).await? {
        let (is_taken, labels) = (nodes.iter().any(|node| node["name"] == name), parse_labels(&labels));
        let mut node = json!({ "name": if is_taken { format!("{name}-{id}") } else { name } });
        sites.insert(id, labels.get("site").or(labels.get("zone")).map_or("main", String::as_str).to_owned());
        if !labels.is_empty() {
            node["labels"] = json!(labels);
        }
        if !allowed.is_empty() {
            node["roles"] = allowed.split(',').collect();
        }
        if outbound_only == "true" {
            node["outbound_only"] = true.into();
        }
        nodes.push(node);
    }
    let (links, tables) = (describe_links(connection, &sites).await?, describe_tables(connection).await?);
    for [source] in fetch_rows(connection, UNREAD).await? {
        print_message!("greylag: warning: no table of source `{source}` is known; add them to `tables` yourself");
    }
    let topology = json!({ "nodes": nodes, "links": links, "tables": tables, "documents": documents });
    Ok(format!("{HEAD}{}", write_document(&topology).map_err(anyhow::Error::msg)?))
}

/// Half of the shortest round trip between two sites: the others include time in which a node was busy.
async fn describe_links(connection: &Connection, sites: &BTreeMap<String, String>) -> anyhow::Result<Vec<Value>> {
    let mut shortest_us = BTreeMap::new();
    for [node, peer, round_trip_us] in fetch_rows(connection, LINKS).await? {
        let (Some(from), Some(to)) = (sites.get(&node), sites.get(&peer)) else { continue };
        let shortest = shortest_us.entry([from.min(to), from.max(to)]).or_insert(f64::MAX);
        *shortest = shortest.min(round_trip_us.parse()?);
    }
    Ok(shortest_us
        .iter()
        .map(|(sites, us)| json!({ "between": sites, "latency_ms": (us / 200.0).ceil() / 10.0 }))
        .collect())
}

async fn describe_tables(connection: &Connection) -> anyhow::Result<Map<String, Value>> {
    let mut tables = Map::new();
    for [source, schema, table, rows, key, column, of_type, nullable] in fetch_rows(connection, COLUMNS).await? {
        let rows = rows.parse().unwrap_or(ROWS_MAX).min(ROWS_MAX);
        let table = tables.entry(dotted([&*source, &*schema, &*table])).or_insert_with(|| json!({ "rows": rows }));
        if key == column && ["Int32", "Int64"].contains(&of_type.as_str()) {
            table["key"] = key.into();
        }
        table["columns"][column] = if nullable == "true" { of_type } else { format!("{of_type} not null") }.into();
    }
    Ok(tables)
}

/// `a=1,b=2`. A part without `=` continues the value before it.
fn parse_labels(text: &str) -> BTreeMap<String, String> {
    let mut labels: Vec<(String, String)> = Vec::new();
    for part in text.split(',') {
        match (part.split_once('='), labels.last_mut()) {
            (Some((key, value)), _) => labels.push((key.into(), value.into())),
            (None, Some((_, value))) => value.extend([",", part]),
            (None, None) => {}
        }
    }
    labels.into_iter().collect()
}

/// No value may be NULL.
async fn fetch_rows<const N: usize>(connection: &Connection, sql: &str) -> anyhow::Result<Vec<[String; N]>> {
    let batches = connection.query(sql).await?;
    let mut columns = (0..N).map(|column| texts(&batches, column)).collect::<Result<Vec<_>, _>>()?;
    Ok((0..columns[0].len()).map(|row| std::array::from_fn(|at| std::mem::take(&mut columns[at][row]))).collect())
}
