//! `system.relations`: one graph of sources, tables, keys, views, dashboards, terms and readers. An edge leads from what
//! is used to what uses it.
//!
//! INVARIANT: the reader may know of both ends of every edge. Only administrators see who else has read a table.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arrow::array::RecordBatch;
use futures::TryStreamExt;
use greylag_protocol::{
    Result,
    messages::{
        control::{Action, TableName},
        history::{Selection, Span},
    },
    name::part,
    owner::Owner,
    principal::Principal,
    state::{ControlState, ViewQuery},
};

use super::{
    cells::{Cell, batch},
    columns::{
        Column,
        Kind::{Text, Time},
    },
    declared::{list_dashboards, may_show},
    known::{Known, KnownTable},
    references::list_references,
};
use crate::{NodeCtx, history::RequestRecord, recorder::scan_records};

pub const RELATIONS: &[Column] = &[
    ("from_kind", Text, false),
    ("from_name", Text, false),
    ("relation", Text, false),
    ("to_kind", Text, false),
    ("to_name", Text, false),
    ("detail", Text, true),
    ("at", Time, true),
];

/// Pairs of a table and a reader; further ones are left out.
const READS_MAX: usize = 100_000;

/// Kind and name.
type End = (&'static str, String);
type Tables<'a> = BTreeMap<&'a TableName, &'a KnownTable>;

#[derive(Default)]
struct Graph(Vec<Vec<Cell>>);

pub async fn list_relations(ctx: &Arc<NodeCtx>, known: &Known, reader: &Principal) -> Result<RecordBatch> {
    let (state, mut graph) = (ctx.mesh.state(), Graph::default());
    let tables: Tables<'_> = known.tables.iter().map(|table| (&table.name, table)).collect();
    for table in &known.tables {
        match table.kind() {
            "table" => graph.add(("source", table.name.source.clone()), "contains", name_table(table), None),
            "view" => graph.add_view(table, &state, &tables),
            _ => {}
        }
        graph.add_terms(table);
    }
    let sources: BTreeSet<&String> = known.tables.iter().map(|table| &table.name.source).collect();
    for description in sources.into_iter().filter_map(|source| state.metadata.descriptions.get(source)) {
        for term in &description.value.terms {
            graph.add(("term", term.clone()), "describes", ("source", description.value.name.clone()), None);
        }
    }
    for reference in list_references(&known.tables) {
        let pairs = reference.key.columns.iter().map(|(own, key)| format!("{} = {}", part(key), part(own)));
        let (key, user) = (name_table(&known.tables[reference.to]), name_table(&known.tables[reference.from]));
        graph.add(key, "referenced by", user, Some(pairs.collect::<Vec<_>>().join(", ")));
    }
    for (dashboard, _) in list_dashboards(&state) {
        let panels = dashboard.panels.iter().filter(|panel| may_show(panel, known, reader));
        let shown: BTreeSet<&TableName> = panels.flat_map(|panel| &panel.tables).collect();
        for table in shown.into_iter().filter_map(|name| tables.get(name)) {
            graph.add(name_table(table), "shown in", ("dashboard", dashboard.name.clone()), None);
        }
    }
    graph.add_readers(ctx, &tables, reader).await?;
    batch("relations", graph.0)
}

fn name_table(table: &KnownTable) -> End {
    (table.kind(), table.name.to_string())
}

impl Graph {
    fn add(&mut self, from: End, relation: &str, to: End, detail: Option<String>) {
        self.add_at(from, relation, to, detail, None);
    }

    fn add_at(&mut self, from: End, relation: &str, to: End, detail: Option<String>, at_unix_ms: Option<u64>) {
        let ends = [from.0.into(), from.1.into(), relation.into(), to.0.into(), to.1.into()];
        self.0.push(ends.into_iter().chain([detail.into(), Cell::from_time(at_unix_ms)]).collect());
    }

    /// The tables and views that it names itself.
    fn add_view(&mut self, view: &KnownTable, state: &ControlState, tables: &Tables<'_>) {
        let find_query = |view: &KnownTable| state.views.get(&view.name.table)?.value.query.as_ref();
        let Some(query) = find_query(view) else { return };
        let inner = tables.values().filter(|other| other.kind() == "view" && query.uses(&other.name.table));
        let inner: Vec<&KnownTable> = inner.copied().collect();
        let is_through_view =
            |table| inner.iter().filter_map(|view| find_query(view)).any(|q| q.tables.contains(table));
        let own = query.tables.iter().filter(|table| names_table(query, table) || !is_through_view(table));
        for used in own.filter_map(|table| tables.get(table)).chain(&inner) {
            self.add(name_table(used), "feeds", name_table(view), None);
        }
    }

    /// `detail` is the column, if a term is about one.
    fn add_terms(&mut self, table: &KnownTable) {
        let columns = table.columns.fields().iter().map(|field| field.name().as_str());
        for column in columns.filter(|column| !table.is_hidden(column)).map(Some).chain([None]) {
            for term in table.find_description(column).iter().flat_map(|description| &description.terms) {
                self.add(("term", term.clone()), "describes", name_table(table), column.map(str::to_owned));
            }
        }
    }

    async fn add_readers(&mut self, ctx: &Arc<NodeCtx>, tables: &Tables<'_>, reader: &Principal) -> Result<()> {
        let mut latest: BTreeMap<(End, String, Option<String>), u64> = BTreeMap::new();
        let mut scan = scan_records::<RequestRecord>(ctx.clone(), Selection { span: Span::ALL, query: None });
        while let Some(requests) = scan.try_next().await? {
            let reads = requests.iter().filter(|request| request.permitted && request.action == Action::Select);
            for read in reads.filter(|read| Owner::from(&read.principal).admits(reader)) {
                for table in read.tables.iter().filter_map(|name| tables.get(name)).filter(|t| t.kind() == "table") {
                    let key =
                        (name_table(table), read.principal.id.clone(), read.principal.organisation().map(Into::into));
                    if latest.len() < READS_MAX || latest.contains_key(&key) {
                        latest.entry(key).and_modify(|at| *at = read.at_unix_ms.max(*at)).or_insert(read.at_unix_ms);
                    }
                }
            }
        }
        for ((table, principal, organisation), at) in latest {
            self.add_at(table, "read by", ("principal", principal), organisation, Some(at));
        }
        Ok(())
    }
}

/// A view's text has the full names of its tables, in quotes.
fn names_table(query: &ViewQuery, table: &TableName) -> bool {
    let parts = [&table.source, &table.schema, &table.table].map(|part| format!("\"{}\"", part.replace('"', "\"\"")));
    query.text.contains(&parts.join("."))
}
