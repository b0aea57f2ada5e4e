//! Finds out whether stored rows can still be judged by the names of their inputs.
//!
//! Somebody who renames a column moves its mask to the new name. Stored rows would then be judged by the former name,
//! which nothing protects any more. That takes a change of the table and a change of policies, so either of them alone
//! leaves the rows readable.
//!
//! INVARIANT: after policies or tags have changed, stored rows are served only if a schema that was read since then
//! shows the same table with the same columns, and if the views in between are unchanged.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use async_trait::async_trait;
use greylag_protocol::{
    Epoch, SourceName,
    level::Level,
    messages::control::TableName,
    schema::{Dialect, LOGICAL_TYPE_MARK, SourceSchema, TableSchema, WireSchema},
    state::{ControlState, Input, InputOrigin, Organisation, Publication, Role, View},
};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::{NodeCtx, ports::planner::Catalog};

/// A handle of `Role::Coordinator`.
#[async_trait]
pub trait CurrentSchemas: Send + Sync + 'static {
    /// Returns the source's schema as it was at this epoch or later, unless the source is away.
    async fn read_since(&self, source: &SourceName, epoch: Epoch) -> Option<Arc<SourceSchema>>;
}

/// Describes what a table's name stands for now.
pub fn describe_origin(state: &ControlState, table: &TableName, schema: &SourceSchema) -> Option<InputOrigin> {
    let mut origin = InputOrigin::default();
    origin.table = digest_table(state, schema, find_table(schema, table)?)?;
    origin.rules = digest_rules(state, table);
    (state.level >= Level::GOVERNANCE).then_some(origin)
}

/// Records the views that a materialized view uses. What an input has inherited from an upstream view's rows stays.
pub fn note_used_views(state: &ControlState, view: &View, inputs: &mut [Input]) {
    let Some(origin) = inputs.iter_mut().find_map(|input| input.origin.as_mut()) else { return };
    for used in view.list_used(&state.views) {
        origin.views.entry(used.name.clone()).or_insert_with(|| digest_view(used));
    }
}

/// Whether two refreshes have read the same table, so that one can add to the rows of the other.
pub fn is_same_input(earlier: &Input, later: &Input) -> bool {
    let origins = earlier.origin.as_ref().zip(later.origin.as_ref());
    earlier.table == later.table
        && origins.is_none_or(|(earlier, later)| earlier.table == later.table)
        && has_columns_in_place(earlier, &later.columns)
}

/// Whether the views and tables behind stored rows still are what a catalog and this state have under their names.
pub fn has_present_inputs(state: &ControlState, publication: &Publication, catalog: &Catalog) -> bool {
    let is_present = |input: &Input| {
        let schema = catalog.sources.values().find(|schema| schema.source.as_str() == input.table.source)?;
        let table = find_table(schema, &input.table)?;
        let columns = WireSchema(table.every_column());
        let has_same_type = |name: &String| {
            let [former, present] = [&input.columns, &columns].map(|of| of.0.field_with_name(name).ok());
            former.map(describe_type) == present.map(describe_type)
        };
        let is_same_table = digest_table(state, schema, table)? == input.origin.as_ref()?.table;
        Some(is_same_table && has_columns_in_place(input, &columns) && input.read.iter().all(has_same_type))
    };
    !has_changed_view(state, publication) && publication.inputs.iter().all(|input| is_present(input) == Some(true))
}

/// The logical type of an enum has its labels.
fn describe_type(field: &Field) -> (&DataType, Option<&String>) {
    (field.data_type(), field.metadata().get(LOGICAL_TYPE_MARK))
}

pub async fn is_in_doubt(ctx: &NodeCtx, state: &ControlState, publication: &Publication) -> bool {
    for input in &publication.inputs {
        let has_same_rules =
            input.origin.as_ref().is_some_and(|origin| origin.rules == digest_rules(state, &input.table));
        if !has_same_rules && (has_changed_view(state, publication) || !is_unchanged(ctx, state, input).await) {
            return true;
        }
    }
    false
}

fn has_changed_view(state: &ControlState, publication: &Publication) -> bool {
    let mut recorded = publication.inputs.iter().flat_map(|input| &input.origin).flat_map(|origin| &origin.views);
    recorded.any(|(name, digest)| state.views.get(name).is_none_or(|view| digest_view(&view.value) != *digest))
}

fn digest_view(view: &View) -> String {
    digest_json(&json!([view.query.as_ref().map(|query| &query.text), view.measures]))
}

async fn is_unchanged(ctx: &NodeCtx, state: &ControlState, input: &Input) -> bool {
    let Some(source) = state.sources.keys().find(|name| name.as_str() == input.table.source) else { return false };
    let Some(schemas) = ctx.directory.handle::<dyn CurrentSchemas>(&Role::Coordinator) else { return false };
    let Some(schema) = schemas.read_since(source, state.governance.decided_since).await else {
        // Rows without an origin cannot tell whether policies have changed. They keep outlasting their source.
        return input.origin.is_none();
    };
    let Some(table) = find_table(&schema, &input.table) else { return false };
    let is_same_table = |origin: &InputOrigin| digest_table(state, &schema, table).as_ref() == Some(&origin.table);
    input.origin.as_ref().is_none_or(is_same_table) && has_columns_in_place(input, &WireSchema(table.every_column()))
}

/// A column at another position, or of another generation, may be another column under the same name.
fn has_columns_in_place(input: &Input, columns: &WireSchema) -> bool {
    if input.columns.find_generation().is_some_and(|former| former != columns.find_generation().unwrap_or_default()) {
        return false;
    }
    let mut read =
        input.columns.0.fields().iter().enumerate().filter(|(_, field)| input.read.binary_search(field.name()).is_ok());
    read.all(|(position, field)| columns.0.fields().get(position).is_some_and(|now| now.name() == field.name()))
}

fn find_table<'a>(schema: &'a SourceSchema, name: &TableName) -> Option<&'a TableSchema> {
    schema.tables.iter().find(|table| table.schema == name.schema && table.name == name.table)
}

fn digest_table(state: &ControlState, schema: &SourceSchema, table: &TableSchema) -> Option<String> {
    let spec = &state.sources.get(&schema.source)?.spec;
    let place = spec.list_placing_options();
    // The definition of a PostgreSQL table begins with its oid, which a new table of the same name does not have.
    let oid = if schema.dialect == Dialect::Postgres { table.definition.split('/').next() } else { None };
    let mut facts = vec![json!(spec.kind), json!(place), json!(oid)];
    // A sealed URL can be replaced without a change of the options.
    facts.extend(state.find_sealed(&schema.source, "url").map(|url| json!(url.id)));
    Some(digest_json(&facts.into()))
}

/// The policies and tags of other organisations are left out, since they cannot reach the table.
fn digest_rules(state: &ControlState, table: &TableName) -> String {
    let others: Vec<&Organisation> = state
        .organisations
        .values()
        .map(|known| &known.value)
        .filter(|known| !known.owns_identifier(&table.source))
        .collect();
    let can_reach = |name: &str| !others.iter().any(|other| other.owns_name(name));
    let policies = state.governance.policies.iter().filter(|(id, _)| can_reach(id));
    let policies: Vec<_> = policies.map(|(id, policy)| (id, policy.version, policy.changed_unix_ms)).collect();
    let tags: Vec<_> = state.governance.tags.iter().filter(|(tag, _)| can_reach(tag)).collect();
    digest_json(&json!([policies, tags]))
}

pub(super) fn digest_json(value: &Value) -> String {
    hex::encode(&digest(&SHA256, value.to_string().as_bytes()).as_ref()[..16])
}
