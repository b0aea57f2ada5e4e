//! Translations of statements in other dialects. They depend only on the text, so all principals share them, and
//! nothing makes one stale.

use std::sync::Arc;

use greylag_ports::ByteLru;
use greylag_protocol::{
    Result,
    dialect::{StatementDialect, Translation},
};
use parking_lot::Mutex;

use crate::ports::planner::QueryEngine;

/// Bytes of the texts that one coordinator keeps; the least recently used go first.
const BYTES_MAX: usize = 16 << 20;
/// What an entry takes besides its texts, bytes.
const ENTRY_BYTES: usize = 256;

type Key = (StatementDialect, String);

#[derive(Default)]
pub struct Translations(Mutex<ByteLru<Key, Arc<Translation>>>);

impl Translations {
    pub fn find(&self, dialect: StatementDialect, text: &str) -> Option<Arc<Translation>> {
        let key = (dialect, text.to_owned());
        self.0.lock().get(&key).cloned()
    }

    /// This may compute for long: call it where it delays nobody else.
    pub fn translate(
        &self,
        engine: &dyn QueryEngine,
        dialect: StatementDialect,
        text: &str,
    ) -> Result<Arc<Translation>> {
        if let Some(known) = self.find(dialect, text) {
            return Ok(known);
        }
        let translation = Arc::new(engine.translate(dialect, text)?);
        self.keep((dialect, text.to_owned()), translation.clone());
        Ok(translation)
    }

    fn keep(&self, key: Key, translation: Arc<Translation>) {
        let (_, text) = &key;
        let bytes = text.len() + translation.sql.len() + ENTRY_BYTES;
        let mut kept = self.0.lock();
        kept.put(key, translation, bytes);
        kept.shrink_to(BYTES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_make_room() {
        let translations = Translations::default();
        let large = Arc::new(Translation { sql: "x".repeat(BYTES_MAX / 3), approximations: Vec::new() });
        let keep = |text: &str| translations.keep((StatementDialect::Prql, text.to_owned()), large.clone());
        let has = |text| translations.find(StatementDialect::Prql, text).is_some();
        ["a", "b", "b"].into_iter().for_each(keep);
        assert!(has("b") && has("a") && translations.find(StatementDialect::Snowflake, "a").is_none());
        keep("c");
        assert!(has("a") && !has("b") && has("c"));
    }
}
