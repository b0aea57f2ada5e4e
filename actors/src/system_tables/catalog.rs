//! Makes the rows of `system.tables`, `system.columns`, `system.views` and `system.terms`.
//!
//! INVARIANT: a row is about a table that the reader may know of, and names no column that is hidden from the reader.

use std::collections::BTreeSet;

use arrow::array::RecordBatch;
use greylag_governance::policy::Tagging;
use greylag_protocol::{
    MeshError, Result, SourceName,
    principal::Principal,
    state::{ControlState, Description},
};

use super::{
    known::{Known, KnownTable},
    lists::join_unless_empty,
};
use crate::{
    NodeCtx,
    policy::port::find_view_owner,
    system_catalog::catalog::{COLUMNS, ColumnsRow, TABLES, TERMS, TablesRow, TermsRow, VIEWS, ViewsRow},
};

pub fn list_tables(known: &Known, reader: &Principal) -> Result<RecordBatch> {
    let mut rows: Vec<TablesRow> = known.tables.iter().map(describe_table).collect();
    // Only administrators see the errors of a source, because they may contain the names of hosts and files.
    if reader.is_admin() {
        rows.extend(known.unavailable.iter().map(|(source, error)| describe_unavailable_source(source, error)));
    }
    TABLES.build_batch(rows)
}

fn describe_table(table: &KnownTable) -> TablesRow {
    let visibility = &table.visibility;
    let description = table.find_description(None);
    let rows = table.get_schema().and_then(|schema| schema.rows);
    let columns = table.columns.fields().iter().filter(|field| table.can_name(field.name()));
    TablesRow {
        source: table.name.source.clone(),
        schema: table.name.schema.clone(),
        name: table.name.table.clone(),
        kind: table.kind().as_str(),
        rows: if visibility.whole { rows } else { None },
        bytes: table.show_bytes(),
        columns: columns.count() as u32,
        primary_key: join_unless_empty(table.primary_key(), ","),
        error: describe_unsupported_columns(table),
        comment: table.comment.clone(),
        owner: description.and_then(|description| description.owner.clone()),
        terms: join_terms(description),
        readable: visibility.readable,
        filtered_by: join_distinct(&visibility.filtered_by),
    }
}

/// Names the columns that are left out because of their types, except hidden ones.
fn describe_unsupported_columns(table: &KnownTable) -> Option<String> {
    let mut left_out = Vec::new();
    for (column, type_name) in &table.get_schema()?.unsupported {
        if !table.is_hidden(column) {
            left_out.push(format!("column `{column}`: type `{type_name}`"));
        }
    }
    join_unless_empty(&left_out, ", ").map(|columns| format!("left out: {columns}"))
}

fn describe_unavailable_source(source: &SourceName, error: &MeshError) -> TablesRow {
    TablesRow {
        source: source.to_string(),
        schema: String::new(),
        name: String::new(),
        kind: "source",
        rows: None,
        bytes: None,
        columns: 0,
        primary_key: None,
        error: Some(error.to_string()),
        comment: None,
        owner: None,
        terms: String::new(),
        readable: false,
        filtered_by: None,
    }
}

pub fn list_columns(ctx: &NodeCtx, known: &Known) -> Result<RecordBatch> {
    let state = ctx.mesh.state();
    let tagging: Vec<Tagging> =
        state.governance.tags.iter().flat_map(|(tag, places)| Tagging::of(tag, &places.value)).collect();
    COLUMNS.build_batch(known.tables.iter().flat_map(|table| describe_columns(table, &tagging, &state)))
}

/// Describes the columns of one table that a statement of the reader can name.
fn describe_columns(table: &KnownTable, tagging: &[Tagging], state: &ControlState) -> Vec<ColumnsRow> {
    let tags = table.list_tags(tagging, state);
    let mut rows = Vec::new();
    for (index, (field, tags)) in table.columns.fields().iter().zip(tags).enumerate() {
        let name = field.name();
        if !table.can_name(name) {
            continue;
        }
        let description = table.find_description(Some(name));
        let masks = table.list_masks(name).iter();
        let index_in_key = table.primary_key().iter().position(|column| column == name);
        rows.push(ColumnsRow {
            source: table.name.source.clone(),
            schema: table.name.schema.clone(),
            table: table.name.table.clone(),
            name: name.clone(),
            position: rows.len() as u32 + 1,
            arrow_type: field.data_type().to_string(),
            source_type: table.get_native_column(index).map(|native| native.type_name.clone()),
            nullable: field.is_nullable(),
            primary_key: index_in_key.map(|index| index as u32 + 1),
            tags,
            masked: table.is_masked(name),
            comment: table.find_comment(index).or_else(|| table.describe_system_column(name)),
            owner: description.and_then(|description| description.owner.clone()),
            terms: join_terms(description),
            mask: join_distinct(masks.clone().map(|mask| &mask.mask)),
            masked_by: join_distinct(masks.flat_map(|mask| &mask.policies)),
            logical_type: table.find_logical_type(index),
            readable: table.visibility.readable && table.visibility.forbidden.binary_search(name).is_err(),
        });
    }
    rows
}

/// Lists the views that the reader may know of.
pub async fn list_views(ctx: &NodeCtx, known: &Known, reader: &Principal) -> Result<RecordBatch> {
    let state = ctx.mesh.state();
    let mut rows = Vec::new();
    for table in known.tables.iter().filter(|table| table.name.is_view()) {
        let Some(view) = state.views.get(&table.name.table) else { continue };
        let measures: Vec<String> = view.value.measures.iter().map(|(name, sql)| format!("{name} = {sql}")).collect();
        let is_checked = reader.is_admin() && view.value.sharing.is_some();
        let loss = if is_checked { find_view_owner(ctx, &state, &view.value).await.err() } else { None };
        rows.push(ViewsRow {
            name: view.value.name.clone(),
            version: view.version,
            description: table.comment.clone(),
            measures: measures.join("\n"),
            sql: table.show_view_sql(reader).map(str::to_owned),
            shared_by: view.value.sharing.as_ref().and_then(|sharing| Some(sharing.owner.as_ref()?.id.clone())),
            problem: loss.map(|error| error.message),
        });
    }
    VIEWS.build_batch(rows)
}

pub fn list_terms(state: &ControlState) -> Result<RecordBatch> {
    TERMS.build_batch(state.metadata.terms.iter().map(|(name, term)| TermsRow {
        name: name.clone(),
        version: term.version,
        definition: term.value.definition.clone(),
        owner: term.value.owner.clone(),
    }))
}

fn join_terms(description: Option<&Description>) -> String {
    description.map(|description| description.terms.join(",")).unwrap_or_default()
}

/// Sorts and joins the distinct items, or returns `None` if there are none.
fn join_distinct<'a>(items: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let distinct: BTreeSet<String> = items.into_iter().cloned().collect();
    join_unless_empty(&Vec::from_iter(distinct), ", ")
}
