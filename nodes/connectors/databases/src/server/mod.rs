//! Code shared by the connectors to database servers: connection options, the time limits of a statement, column
//! builders, and the task that forwards batches. It contains no database's protocol.

pub(crate) mod columns;
mod guard;
mod limits;
mod options;
mod pump;
mod reloading;

use arrow::datatypes::{Field, Schema};
use greylag_protocol::{decimal::find_narrow_type, schema::SourceSchema};

pub(crate) use guard::check_is_query;
pub(crate) use limits::{Expiry, label_comment, server_timeout_ms};
pub(crate) use options::{Place, ServerOptions};
pub(crate) use pump::{Producer, pump};
pub(crate) use reloading::Reloading;

/// Longest comment of a table or column that is kept, characters.
const COMMENT_CHARS_MAX: usize = 1_000;

/// What a server says about a table or column, in words. `None` if nothing.
pub(crate) fn comment(text: &str) -> Option<String> {
    let text = text.trim();
    (!text.is_empty()).then(|| text.chars().take(COMMENT_CHARS_MAX).collect())
}

/// Gives all decimals at most 38 digits, for clients that cannot read Arrow's `Decimal256`.
pub(crate) fn narrow_decimals(mut source: SourceSchema) -> SourceSchema {
    for table in &mut source.tables {
        let fields = table.columns.0.fields().iter().map(|field| match find_narrow_type(field) {
            Some(narrow) => Field::new(field.name(), narrow, field.is_nullable()),
            None => Field::clone(field),
        });
        table.columns =
            Schema::new_with_metadata(fields.collect::<Vec<_>>(), table.columns.0.metadata().clone()).into();
    }
    source
}
