//! Rows of running entries and a bounded number of finished ones, as shown by `system.queries` and `system.subqueries`.
//! Used for display only.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use greylag_protocol::QueryId;
use parking_lot::Mutex;

/// Cheap to clone; all clones share the same rows.
#[derive(Debug)]
pub struct Recent<R> {
    shared: Arc<Shared<R>>,
}

#[derive(Debug)]
struct Shared<R> {
    kept_max: usize,
    rows: Mutex<Rows<R>>,
}

#[derive(Debug)]
struct Rows<R> {
    next: u64,
    open: BTreeMap<u64, Keyed<R>>,
    /// Oldest first.
    past: VecDeque<Keyed<R>>,
}

/// Each statement searches all rows for its own, so their keys lie close together.
type Keyed<R> = (QueryId, Box<R>);

impl<R> Clone for Recent<R> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone() }
    }
}

impl<R: Clone> Recent<R> {
    /// Creates a history that keeps at most `kept_max` finished rows.
    pub fn new(kept_max: usize) -> Self {
        let rows = Mutex::new(Rows { next: 0, open: BTreeMap::new(), past: VecDeque::new() });
        Self { shared: Arc::new(Shared { kept_max, rows }) }
    }

    /// Opens a row. It moves to the finished rows when the entry is dropped.
    pub fn open(&self, query: QueryId, row: R) -> Entry<R> {
        let mut rows = self.shared.rows.lock();
        rows.next += 1;
        let id = rows.next;
        rows.open.insert(id, (query, Box::new(row)));
        Entry { recent: self.clone(), id }
    }

    /// An entry whose changes are ignored: rows are numbered from 1.
    pub fn without_row(&self) -> Entry<R> {
        Entry { recent: self.clone(), id: 0 }
    }

    /// Open rows, then finished ones, each newest first.
    pub fn rows(&self) -> Vec<R> {
        let rows = self.shared.rows.lock();
        rows.open.values().rev().chain(rows.past.iter().rev()).map(|(_, row)| R::clone(row)).collect()
    }

    /// Visits the rows of a statement, in no particular order.
    pub fn visit(&self, query: QueryId, mut look: impl FnMut(&R)) {
        let rows = self.shared.rows.lock();
        rows.open.values().chain(&rows.past).filter(|(of, _)| *of == query).for_each(|(_, row)| look(row));
    }
}

/// An open row.
#[derive(Debug)]
pub struct Entry<R: Clone> {
    recent: Recent<R>,
    id: u64,
}

impl<R: Clone> Entry<R> {
    pub fn change<T>(&self, change: impl FnOnce(&mut R) -> T) -> Option<T> {
        self.recent.shared.rows.lock().open.get_mut(&self.id).map(|(_, row)| change(row))
    }
}

impl<R: Clone> Drop for Entry<R> {
    fn drop(&mut self) {
        let mut rows = self.recent.shared.rows.lock();
        if let Some(row) = rows.open.remove(&self.id) {
            rows.past.push_back(row);
            while rows.past.len() > self.recent.shared.kept_max {
                rows.past.pop_front();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_what_is_open_and_a_bounded_past() {
        let (recent, query) = (Recent::new(2), |n| QueryId(uuid::Uuid::from_u128(n)));
        let first = recent.open(query(1), 1);
        let rest: Vec<_> = (2..=4).map(|n| recent.open(query(n % 2), n)).collect();
        first.change(|row| *row = 10);
        drop(rest);
        assert_eq!(recent.rows(), [10, 4, 3]);
        let mut odd = Vec::new();
        recent.visit(query(1), |row| odd.push(*row));
        assert_eq!(odd, [10, 3]);
        drop(first);
        assert_eq!(recent.rows(), [10, 4]);
    }
}
