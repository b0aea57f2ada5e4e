//! Dialect: translates a statement of another dialect, once, before views are expanded. All later steps, and other
//! nodes, know only the translation.

use std::sync::Arc;

use greylag_cluster::environment::Cores;
use greylag_protocol::{Result, dialect::Translation};

use super::state::Query;

/// Returns `None` if translating would hold up other work on these cores: parsers of other dialects have no budget of
/// steps.
pub async fn translate(query: &Query, cores: Cores) -> Result<Option<Arc<Translation>>> {
    let translations = &query.coordinator.translations;
    let dialect = query.session.options.dialect;
    if cores == Cores::Shared {
        return Ok(translations.find(dialect, &query.sql));
    }
    translations.translate(query.ctx().engine.as_ref(), dialect, &query.sql).map(Some)
}

/// Returns the line about the dialect in `EXPLAIN`.
pub fn describe(query: &Query, translation: Option<&Translation>) -> String {
    let name = query.session.options.dialect.name();
    let Some(translation) = translation else { return format!("{name}, not translated") };
    let mut line = format!("{name}, confidence {}", translation.name_confidence());
    for approximation in &translation.approximations {
        line += &format!("; {}: {}", approximation.construct, approximation.difference);
    }
    line
}
