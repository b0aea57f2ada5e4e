//! A materialized view's table is decided on as the tables that its rows came from, with their policies and tags.
//!
//! A row filter cannot be applied to a sum, so a reader whom policies restrict gets the view's query instead.
//!
//! INVARIANT: stored rows go only to a principal who may see every row and value that went into them, and only in the
//! version whose inputs were decided on. What else lies in a writable source, but memories, is for administrators.

use std::collections::BTreeMap;

use arrow::datatypes::Schema;
use greylag_governance::policy::{describe_stored_view, may_be_named};
use greylag_protocol::{
    messages::control::{RequestedTable, TableName},
    obligation::TableObligation,
    principal::Principal,
    schema::WireSchema,
    state::{ControlState, Input, Publication, View},
};

pub fn is_stored(state: &ControlState, table: &TableName) -> bool {
    state.is_writable(&table.source) || state.find_publication(table).is_some()
}

/// The tables with the inputs of published ones in their place, sorted and each once. Views that went into
/// stored rows are included if policies name them, and `is_governed` says so.
pub(super) fn substitute_inputs(
    state: &ControlState,
    tables: &[RequestedTable],
    is_governed: impl Fn(&View) -> bool,
) -> Vec<RequestedTable> {
    let plain = tables.iter().filter(|requested| state.find_publication(&requested.table).is_none());
    let mut all: BTreeMap<_, _> = plain.map(|requested| (requested.table.clone(), requested.columns.clone())).collect();
    for input in
        tables.iter().filter_map(|requested| state.find_publication(&requested.table)).flat_map(|of| &of.inputs)
    {
        add_columns(all.entry(input.table.clone()).or_insert_with(|| input.columns.clone()), &input.columns);
    }
    for stored in tables {
        for view in list_named_views(state, &stored.table).into_iter().filter(|view| is_governed(view)) {
            let described = describe_stored_view(view, (view.name == stored.table.table).then_some(&stored.columns));
            all.entry(described.table).or_insert(described.columns);
        }
    }
    all.into_iter().map(|(table, columns)| RequestedTable { table, columns }).collect()
}

/// Lists the view that has published a table, and the views that it uses, as far as policies may name them.
pub(super) fn list_named_views<'a>(state: &'a ControlState, table: &TableName) -> Vec<&'a View> {
    let Some(view) = state.find_publication(table).and(state.views.get(&table.table)) else { return Vec::new() };
    let mut views = view.value.list_used(&state.views);
    views.push(&view.value);
    views.retain(|view| may_be_named(state, view));
    views
}

/// Gives a stored table the row filter and the masks of its view.
pub(super) fn copy_view_obligation(state: &ControlState, table: &TableName, obligations: &mut Vec<TableObligation>) {
    if state.find_publication(table).is_some()
        && let Some(of_view) = obligations.iter().find(|of| of.table.is_view() && of.table.table == table.table)
    {
        obligations.push(TableObligation { table: table.clone(), ..of_view.clone() });
    }
}

/// A column that was dropped since still has its policies.
pub fn add_columns(WireSchema(known): &mut WireSchema, WireSchema(other): &WireSchema) {
    let more = other.fields().iter().filter(|field| known.field_with_name(field.name()).is_err());
    let fields: Vec<_> = known.fields().iter().chain(more).cloned().collect();
    *known = Schema::new_with_metadata(fields, known.metadata().clone()).into();
}

/// Whether something is kept back of what was read.
pub fn is_restricted(input: &Input, obligations: &[TableObligation]) -> bool {
    obligations.iter().filter(|obligation| obligation.table == input.table).any(|obligation| {
        let mut columns =
            obligation.masks.iter().map(|mask| &mask.column).chain(obligation.hidden.iter().map(|of| &of.column));
        obligation.filter.is_some() || columns.any(|column| input.read.contains(column))
    })
}

/// Why a table may not be read although its inputs may.
pub(super) fn find_refusal(
    state: &ControlState,
    reader: &Principal,
    table: &TableName,
    obligations: &[TableObligation],
) -> Option<String> {
    let restricts_used_view = |of: &TableObligation| {
        of.table.is_view()
            && of.table.table != table.table
            && list_named_views(state, table).iter().any(|view| view.name == of.table.table)
    };
    let hides_inputs = |published: &Publication| {
        published.inputs.iter().any(|input| is_restricted(input, obligations))
            || obligations.iter().any(restricts_used_view)
    };
    match state.find_publication(table) {
        Some(published)
            if published.inputs.iter().any(|input| state.find_role_source(&input.table.source).is_some()) =>
        {
            Some(format!("`{table}` has rows of a source with `user_role`; read `views.{}` instead", table.table))
        }
        Some(published) => hides_inputs(published).then(|| {
            format!("policies hide rows or values that went into `{table}`; read `views.{}` instead", table.table)
        }),
        None if state.is_memory_table(table) => None,
        None => (state.is_writable(&table.source) && !state.shows_unpublished(&table.source, reader))
            .then(|| format!("no materialized view has published `{table}`")),
    }
}
