//! Makes the rows of `system.relations`: one graph of sources, tables, columns, keys, views, dashboards, terms and
//! readers. An edge leads from what is used to what uses it.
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
    lineage::Lineage,
    messages::{
        control::{Action, TableName},
        history::{Selection, Span},
    },
    name::{part, quote_identifier},
    owner::Owner,
    principal::Principal,
    state::{ControlState, ViewQuery},
    statement::Session,
};

use super::{
    dashboards::{list_dashboards, may_show},
    known::{Known, KnownTable, TableKind},
    references::list_references,
    view_lineage::trace_views,
};
use crate::{
    NodeCtx,
    coordinator::Coordinator,
    history::RequestRecord,
    recorder::scan_records,
    system_catalog::{
        UnixMs,
        catalog::{RELATIONS, RelationsRow},
    },
};

/// The most pairs of a table and a reader that are shown. Further ones are left out.
const READS_MAX: usize = 100_000;

pub async fn list_relations(coordinator: &Arc<Coordinator>, known: &Known, session: &Session) -> Result<RecordBatch> {
    let ctx = &coordinator.ctx;
    let reader = &session.principal;
    let state = ctx.mesh.state();
    let tables = known.tables.iter().map(|table| (&table.name, table)).collect();
    let mut graph = Graph { state: &state, known, tables, edges: Vec::new() };
    for table in &known.tables {
        match table.kind() {
            TableKind::View if table.written.is_none() => {
                graph.add_view_inputs(table);
                graph.add_storage(table);
            }
            TableKind::Table | TableKind::View => {
                graph.add(Vertex::new("source", &table.name.source), "contains", table.into(), None)
            }
            TableKind::System => {}
        }
        graph.add_table_terms(table);
        if let Some(written) = &table.written {
            graph.add_written_inputs(table, &written.lineage);
            graph.add_origins(table, &written.lineage);
        }
    }
    for (name, lineage) in trace_views(coordinator, session, known).await? {
        if let Some(view) = graph.find_table(&name) {
            graph.add_origins(view, &lineage);
        }
    }
    graph.add_source_terms();
    graph.add_foreign_keys();
    graph.add_dashboards(reader);
    graph.add_readers(ctx, reader).await?;
    RELATIONS.build_batch(graph.edges)
}

/// An object at one end of an edge.
struct Vertex {
    kind: &'static str,
    name: String,
}

impl Vertex {
    fn new(kind: &'static str, name: &str) -> Self {
        Self { kind, name: name.to_owned() }
    }
}

impl From<&KnownTable> for Vertex {
    fn from(table: &KnownTable) -> Self {
        Self { kind: table.kind().as_str(), name: table.name.to_string() }
    }
}

/// A table, and a principal that has read it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Read {
    table: String,
    principal: String,
    organisation: Option<String>,
}

struct Graph<'a> {
    state: &'a ControlState,
    known: &'a Known,
    /// The known tables by their names.
    tables: BTreeMap<&'a TableName, &'a KnownTable>,
    edges: Vec<RelationsRow>,
}

impl<'a> Graph<'a> {
    fn add(&mut self, from: Vertex, relation: &'static str, to: Vertex, detail: Option<String>) {
        self.edges.push(RelationsRow {
            from_kind: from.kind,
            from_name: from.name,
            relation,
            to_kind: to.kind,
            to_name: to.name,
            detail,
            at: None,
        });
    }

    fn find_table(&self, name: &TableName) -> Option<&'a KnownTable> {
        self.tables.get(name).copied()
    }

    fn find_query(&self, view: &KnownTable) -> Option<&'a ViewQuery> {
        self.state.views.get(&view.name.table)?.value.query.as_ref()
    }

    /// Adds the tables and views that a view names itself, but not the tables that it only reads through other views.
    fn add_view_inputs(&mut self, view: &KnownTable) {
        let Some(query) = self.find_query(view) else { return };
        let mut inner_views: Vec<&KnownTable> = self.tables.values().copied().collect();
        inner_views.retain(|other| other.name.is_view() && query.uses(&other.name.table));
        let inner_queries: Vec<&ViewQuery> = inner_views.iter().filter_map(|inner| self.find_query(inner)).collect();
        for name in &query.tables {
            let is_read_by_inner_view = inner_queries.iter().any(|inner| inner.tables.contains(name));
            if is_read_by_inner_view && !names_table(query, name) {
                continue;
            }
            if let Some(table) = self.find_table(name) {
                self.add(table.into(), "feeds", view.into(), None);
            }
        }
        for inner in inner_views {
            self.add(inner.into(), "feeds", view.into(), None);
        }
    }

    /// Adds the tables that statements have read for a table or view of a writable source.
    fn add_written_inputs(&mut self, written: &KnownTable, lineage: &Lineage) {
        for name in &lineage.tables {
            if let Some(table) = self.find_table(name) {
                self.add(table.into(), "feeds", written.into(), None);
            }
        }
    }

    fn add_origins(&mut self, table: &KnownTable, lineage: &Lineage) {
        let find_column = |table: &KnownTable, name: &str| {
            let is_known = table.columns.field_with_name(name).is_ok() && !table.is_hidden(name);
            is_known.then(|| Vertex::new("column", &table.name.column(name)))
        };
        for (column, origins) in &lineage.columns {
            for origin in origins {
                let from = self.find_table(&origin.table).and_then(|input| find_column(input, &origin.column));
                if let Some((from, to)) = from.zip(find_column(table, column)) {
                    self.add(from, "flows into", to, Some(origin.derivation.as_str().to_owned()));
                }
            }
        }
    }

    /// Adds the table that stores the rows of a materialized view.
    fn add_storage(&mut self, view: &KnownTable) {
        let storage = self.state.views.get(&view.name.table).and_then(|declared| declared.value.name_storage());
        if let Some(table) = storage.and_then(|name| self.find_table(&name)) {
            self.add(view.into(), "feeds", table.into(), Some("stores its rows".to_owned()));
        }
    }

    /// Adds the terms of a table's columns, and then those of the table itself.
    fn add_table_terms(&mut self, table: &KnownTable) {
        for field in table.columns.fields() {
            if !table.is_hidden(field.name()) {
                self.add_terms(table, Some(field.name()));
            }
        }
        self.add_terms(table, None);
    }

    fn add_terms(&mut self, table: &KnownTable, column: Option<&str>) {
        let Some(description) = table.find_description(column) else { return };
        for term in &description.terms {
            self.add(Vertex::new("term", term), "describes", table.into(), column.map(str::to_owned));
        }
    }

    /// Adds the terms of each source of which the reader may know a table.
    fn add_source_terms(&mut self) {
        let sources: BTreeSet<&String> = self.known.tables.iter().map(|table| &table.name.source).collect();
        for source in sources {
            let Some(description) = self.state.metadata.descriptions.get(source) else { continue };
            for term in &description.value.terms {
                self.add(Vertex::new("term", term), "describes", Vertex::new("source", &description.value.name), None);
            }
        }
    }

    fn add_foreign_keys(&mut self) {
        let tables = &self.known.tables;
        for reference in list_references(tables) {
            let pairs = reference.key.columns.iter();
            let conditions: Vec<String> = pairs.map(|(own, key)| format!("{} = {}", part(key), part(own))).collect();
            let referenced = &tables[reference.to];
            let referring = &tables[reference.from];
            self.add(referenced.into(), "referenced by", referring.into(), Some(conditions.join(", ")));
        }
    }

    fn add_dashboards(&mut self, reader: &Principal) {
        for (dashboard, _) in list_dashboards(self.state) {
            let panels = dashboard.panels.iter().filter(|panel| may_show(panel, self.known, reader));
            let shown: BTreeSet<&TableName> = panels.flat_map(|panel| &panel.tables).collect();
            for name in shown {
                if let Some(table) = self.find_table(name) {
                    self.add(table.into(), "shown in", Vertex::new("dashboard", &dashboard.name), None);
                }
            }
        }
    }

    /// Adds the principals that have selected from the tables of sources, according to the history.
    async fn add_readers(&mut self, ctx: &Arc<NodeCtx>, reader: &Principal) -> Result<()> {
        let mut latest_reads = BTreeMap::new();
        let mut scan = scan_records::<RequestRecord>(ctx.clone(), Selection { span: Span::ALL, query: None });
        while let Some(requests) = scan.try_next().await? {
            for request in requests {
                let is_read = request.permitted && request.action == Action::Select;
                if is_read && Owner::from(&request.principal).admits(reader) {
                    self.note_reads(&request, &mut latest_reads);
                }
            }
        }
        for (read, at_unix_ms) in latest_reads {
            self.edges.push(RelationsRow {
                from_kind: TableKind::Table.as_str(),
                from_name: read.table,
                relation: "read by",
                to_kind: "principal",
                to_name: read.principal,
                detail: read.organisation,
                at: Some(UnixMs(at_unix_ms)),
            });
        }
        Ok(())
    }

    /// Keeps the time of the request for each of its tables, unless a later read is known.
    fn note_reads(&self, request: &RequestRecord, latest_reads: &mut BTreeMap<Read, u64>) {
        let tables = request.tables.iter().filter_map(|name| self.find_table(name));
        for table in tables.filter(|table| table.kind() == TableKind::Table) {
            let read = Read {
                table: table.name.to_string(),
                principal: request.principal.id.clone(),
                organisation: request.principal.organisation().map(str::to_owned),
            };
            if let Some(at_unix_ms) = latest_reads.get_mut(&read) {
                *at_unix_ms = request.at_unix_ms.max(*at_unix_ms);
            } else if latest_reads.len() < READS_MAX {
                latest_reads.insert(read, request.at_unix_ms);
            }
        }
    }
}

/// Whether the view's own text names the table. That text has the full names of its tables, in quotes.
fn names_table(query: &ViewQuery, table: &TableName) -> bool {
    let parts = [&table.source, &table.schema, &table.table].map(|part| quote_identifier(part));
    query.text.contains(&parts.join("."))
}
