//! Plans of statements that are repeated. A plan is kept from the second time on that its text comes: statements that
//! come once would only displace the others.
//!
//! Planning a small statement can take longer than running it. Every statement is still authorized. The cache keeps no
//! plans that contain the current time, that read `system` tables or that take more than 2 MiB, none of texts longer
//! than 16 KiB, and none of `EXPLAIN`, `DESCRIBE` and `SHOW TABLES`.
//!
//! INVARIANT: a plan is returned only for the same text, values, options, obligations and schemas, decided on since the
//! last change of policies.

use std::{collections::BTreeSet, sync::Arc};

use arrow::array::RecordBatch;
use greylag_ports::ByteLru;
use greylag_protocol::{
    Epoch, SourceName, obligation::TableObligation, row_bytes::batch_bytes, schema::SourceSchema,
    statement::SessionOptions,
};
use parking_lot::Mutex;

use crate::ports::{
    planner::{Fallback, PlanRequest},
    worker::WorkerLayout,
};

/// Texts remembered, with plans or without.
const TEXTS_MAX: usize = 512;
/// Longest text remembered, bytes.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// Bytes of all plans kept. The operators that plans keep for their next runs may take several times as much.
const BYTES_MAX: usize = 32 << 20;
/// Largest plan kept, bytes.
pub const PLAN_BYTES_MAX: usize = 2 << 20;
/// Plans of one text. Principals who may see different rows have plans of their own.
const PLANS_MAX: usize = 8;

/// Everything that a plan depends on.
pub struct PlanKey {
    text: String,
    values: Option<RecordBatch>,
    uses: Arc<Uses>,
}

#[derive(PartialEq)]
struct Uses {
    options: SessionOptions,
    fallback: Fallback,
    workers: WorkerLayout,
    schemas: Vec<Schema>,
    missing: BTreeSet<SourceName>,
    /// The materialized views that were offered.
    stored: Vec<String>,
    obligations: Vec<TableObligation>,
    salt: Arc<[u8]>,
    /// The last change that decisions depend on.
    decided_since: Epoch,
}

/// A source's schema as the catalog holds it: read again, it is another one.
struct Schema(Arc<SourceSchema>);

impl PartialEq for Schema {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl PlanKey {
    pub fn of(request: &PlanRequest, decided_since: Epoch) -> Self {
        let read = request.grant.tables().iter().filter_map(|table| {
            let source = SourceName::new(table.source.clone()).ok()?;
            request.catalog.sources.get(&source).cloned().map(Schema)
        });
        let uses = Uses {
            options: request.options.for_planning(),
            fallback: request.fallback,
            workers: request.workers.clone(),
            schemas: read.collect(),
            missing: request.catalog.missing.clone(),
            stored: request.catalog.stored.list_identities(),
            obligations: request.grant.obligations().to_vec(),
            salt: request.grant.salt().clone(),
            decided_since,
        };
        Self { text: request.statement.text().to_owned(), values: request.parameters.clone(), uses: Arc::new(uses) }
    }

    /// The same without values: the key of the statement's generic plan.
    pub fn generic(&self, request: &PlanRequest) -> Self {
        Self { text: request.statement.shape().to_owned(), values: None, uses: self.uses.clone() }
    }
}

/// What is known of a key.
pub enum Known<T> {
    /// Its text comes for the first time.
    Nothing,
    /// Its text has come before.
    Text,
    Plan(T),
}

pub struct PlanCache<T>(Mutex<Texts<T>>);

/// The plans of each text, the oldest first.
type Texts<T> = ByteLru<String, Vec<Entry<T>>>;

struct Entry<T> {
    values: Option<RecordBatch>,
    uses: Arc<Uses>,
    plan: T,
    /// Size of the plan and the values.
    bytes: usize,
}

impl<T> Entry<T> {
    fn is_for(&self, values: &Option<RecordBatch>, uses: &Uses) -> bool {
        self.uses.as_ref() == uses && self.values == *values
    }
}

fn count_bytes<T>(entries: &[Entry<T>]) -> usize {
    entries.iter().map(|entry| entry.bytes).sum()
}

impl<T> Default for PlanCache<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> PlanCache<T> {
    pub fn get(&self, key: &PlanKey) -> Known<T> {
        let mut texts = self.0.lock();
        let Some(entries) = texts.get(&key.text) else { return Known::Nothing };
        let found = entries.iter().find(|entry| entry.is_for(&key.values, &key.uses));
        found.map_or(Known::Text, |entry| Known::Plan(entry.plan.clone()))
    }

    /// Remembers the text.
    pub fn note(&self, key: PlanKey) {
        if key.text.len() <= TEXT_BYTES_MAX {
            self.change(|texts| texts.update(key.text, |entries| count_bytes(entries)));
        }
    }

    /// Keeps a plan that takes about this many bytes.
    pub fn put(&self, key: PlanKey, plan: T, bytes: usize) {
        let PlanKey { text, values, uses } = key;
        let bytes = bytes + values.as_ref().map_or(0, batch_bytes) as usize;
        if text.len() > TEXT_BYTES_MAX || bytes > PLAN_BYTES_MAX {
            return;
        }
        let entry = Entry { values, uses, plan, bytes };
        self.change(|texts| {
            let mut replaced = None;
            texts.update(text, |entries| {
                if let Some(at) = entries.iter().position(|other| other.is_for(&entry.values, &entry.uses)) {
                    replaced = Some(entries.remove(at));
                } else if entries.len() >= PLANS_MAX {
                    replaced = Some(entries.remove(0));
                }
                entries.push(entry);
                count_bytes(entries)
            });
            replaced
        });
    }

    /// Makes a change, and removes what has not been used for longest if there is too much.
    fn change<R>(&self, change: impl FnOnce(&mut Texts<T>) -> R) {
        let mut texts = self.0.lock();
        let replaced = change(&mut texts);
        let mut displaced = Vec::new();
        while texts.len() > TEXTS_MAX || texts.bytes() > BYTES_MAX {
            let Some(entries) = texts.evict() else { break };
            displaced.extend(entries);
        }
        drop(texts);
        // Dropping a plan may take long.
        drop((replaced, displaced));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::panic, clippy::unwrap_used)]
    use arrow::array::{ArrayRef, StringArray};

    use super::*;

    fn key(text: &str, decided_since: u64) -> PlanKey {
        let uses = Uses {
            options: SessionOptions::default(),
            fallback: Fallback::default(),
            workers: WorkerLayout::default(),
            schemas: Vec::new(),
            missing: BTreeSet::new(),
            stored: Vec::new(),
            obligations: Vec::new(),
            salt: Arc::from([]),
            decided_since: Epoch(decided_since),
        };
        PlanKey { text: text.to_owned(), values: None, uses: Arc::new(uses) }
    }

    fn shown(cache: &PlanCache<u32>, text: &str, decided_since: u64) -> String {
        match cache.get(&key(text, decided_since)) {
            Known::Nothing => "nothing".to_owned(),
            Known::Text => "text".to_owned(),
            Known::Plan(plan) => plan.to_string(),
        }
    }

    #[test]
    fn a_text_is_remembered_first_and_its_plan_kept_later() {
        let cache = PlanCache::default();
        assert_eq!(shown(&cache, "a", 1), "nothing");
        // Two that come at the same time both find nothing.
        cache.note(key("a", 1));
        cache.note(key("a", 1));
        assert_eq!(shown(&cache, "a", 1), "text");
        cache.put(key("a", 1), 7, 1);
        assert_eq!(shown(&cache, "a", 1), "7");
    }

    #[test]
    fn each_use_of_a_text_has_its_own_plan_and_the_oldest_goes_first() {
        let cache = PlanCache::default();
        for epoch in 0..=PLANS_MAX as u64 {
            cache.put(key("a", epoch), epoch as u32, 1);
        }
        cache.put(key("a", 3), 33, 1);
        assert_eq!(shown(&cache, "a", 0), "text");
        assert_eq!([1, 3, PLANS_MAX as u64].map(|epoch| shown(&cache, "a", epoch)), ["1", "33", "8"]);
    }

    #[test]
    fn long_texts_and_large_plans_and_values_are_not_kept() {
        let cache = PlanCache::default();
        let text = "x".repeat(TEXT_BYTES_MAX + 1);
        cache.put(key(&text, 1), 1, 1);
        cache.note(key(&text, 1));
        assert_eq!(shown(&cache, &text, 1), "nothing");
        cache.put(key("a", 1), 1, PLAN_BYTES_MAX + 1);
        assert_eq!(shown(&cache, "a", 1), "nothing");
        let value: ArrayRef = Arc::new(StringArray::from(vec!["x".repeat(PLAN_BYTES_MAX)]));
        let values = Some(RecordBatch::try_from_iter([("$1", value)]).unwrap());
        cache.put(PlanKey { values, ..key("a", 1) }, 1, 1);
        assert_eq!(shown(&cache, "a", 1), "nothing");
    }

    #[test]
    fn large_plans_displace_others() {
        let cache = PlanCache::default();
        cache.put(key("a", 1), 1, 1);
        let room = BYTES_MAX / PLAN_BYTES_MAX;
        (0..room).for_each(|number| cache.put(key(&number.to_string(), 1), 2, PLAN_BYTES_MAX));
        assert_eq!([shown(&cache, "a", 1), shown(&cache, "0", 1)], ["nothing", "2"]);
        // The same once more takes no more room.
        cache.put(key("0", 1), 3, PLAN_BYTES_MAX);
        assert_eq!([shown(&cache, "0", 1), shown(&cache, "1", 1)], ["3", "2"]);
        cache.put(key("b", 1), 4, 1);
        assert_eq!([shown(&cache, "2", 1), shown(&cache, "0", 1)], ["nothing", "3"]);
    }
}
