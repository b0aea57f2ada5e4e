//! How policies see views.
//!
//! A shared view is a table like any other. Any other view is permitted with its inputs, whose policies have been
//! applied already. So only the forbids and tags that name it count: one for all tables would hash a value twice. The
//! same holds for the table of a materialized view, which is the view under a second name.

use arrow::datatypes::{Fields, Schema};
use greylag_protocol::{
    level::Level,
    messages::control::{RequestedTable, TableName},
    schema::WireSchema,
    state::{ControlState, VIEWS_SCHEMA, View},
};

/// Keys in the metadata of a view's columns. They count only under the name of a view, which no source can have.
const SHARED: &str = "greylag.shared";
const STORED_IN: &str = "greylag.stored_in";

/// Describes a view for a policy decision.
pub fn describe_view(view: &View) -> RequestedTable {
    let columns = view.query.as_ref().map(|query| query.columns.0.fields().clone()).unwrap_or_default();
    describe_with(view, columns, view.sharing.is_some())
}

/// Describes a view for a reader of stored rows, who has rights to the inputs and needs no permit for the view.
pub fn describe_stored_view(view: &View, stored: Option<&WireSchema>) -> RequestedTable {
    let columns =
        stored.filter(|stored| !stored.0.fields().is_empty()).or(view.query.as_ref().map(|query| &query.columns));
    describe_with(view, columns.map(|columns| columns.0.fields().clone()).unwrap_or_default(), false)
}

fn describe_with(view: &View, columns: Fields, is_shared: bool) -> RequestedTable {
    let mut schema = Schema::new(columns);
    schema.metadata.extend(is_shared.then(|| (SHARED.to_owned(), String::new())));
    schema.metadata.extend(view.name_storage().map(|table| (STORED_IN.to_owned(), table.source)));
    RequestedTable { table: view.name_table(), columns: schema.into() }
}

/// Whether a forbid or a tag may name the view. It looks only at their texts, and may err towards yes.
pub fn may_be_named(state: &ControlState, view: &View) -> bool {
    let storage = view.materialized.as_ref().map(|how| how.source.as_str());
    let mentions = |text: &str| {
        let names_place = text.contains(VIEWS_SCHEMA) || storage.is_some_and(|source| text.contains(source));
        let has_escape = text.contains("\\u") || text.contains("\\x");
        has_escape || (names_place && [&view.name, "*", "Schema", "Source"].iter().any(|word| text.contains(word)))
    };
    let mut forbids = state.governance.policies.values().filter(|policy| policy.text.contains("forbid"));
    let mut places = state.governance.tags.values().flat_map(|places| &places.value);
    state.level >= Level::GOVERNANCE
        && (forbids.any(|policy| mentions(&policy.text)) || places.any(|place| mentions(&place.tables)))
}

pub(super) fn is_shared(columns: &WireSchema) -> bool {
    columns.0.metadata().contains_key(SHARED)
}

pub(super) fn find_storage(view: &TableName, columns: &WireSchema) -> Option<TableName> {
    Some(TableName {
        source: columns.0.metadata().get(STORED_IN)?.clone(),
        schema: "main".to_owned(),
        table: view.table.clone(),
    })
}
