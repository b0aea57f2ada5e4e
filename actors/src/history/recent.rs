//! Rows of running entries and a bounded number of finished ones. A row goes to the journal when its entry ends.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use greylag_protocol::QueryId;
use parking_lot::Mutex;

use super::{Journal, records::Waiting};

/// Cheap to clone; all clones share the same rows.
#[derive(Clone)]
pub struct Recent<R> {
    shared: Arc<Shared<R>>,
}

struct Shared<R> {
    kept_max: usize,
    journal: Arc<Journal>,
    rows: Mutex<Rows<R>>,
}

struct Rows<R> {
    next: u64,
    open: BTreeMap<u64, Keyed<R>>,
    /// Oldest first.
    past: VecDeque<Keyed<R>>,
    /// `next` at the last two calls of [`Recent::take_lasting`].
    lasting: [u64; 2],
}

/// Each statement searches all rows for its own, so their keys lie close together.
type Keyed<R> = (QueryId, Arc<R>);

impl<R: Clone + Waiting + 'static> Recent<R> {
    /// Creates a history that keeps at most `kept_max` finished rows.
    pub fn new(kept_max: usize, journal: Arc<Journal>) -> Self {
        let rows = Mutex::new(Rows { next: 0, open: BTreeMap::new(), past: VecDeque::new(), lasting: [0; 2] });
        Self { shared: Arc::new(Shared { kept_max, journal, rows }) }
    }

    /// Opens a row. It moves to the finished rows when the entry is dropped.
    pub fn open(&self, query: QueryId, row: R) -> Entry<R> {
        let mut rows = self.shared.rows.lock();
        rows.next += 1;
        let id = rows.next;
        rows.open.insert(id, (query, Arc::new(row)));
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

    pub fn list_open(&self) -> Vec<R> {
        self.shared.rows.lock().open.values().map(|(_, row)| R::clone(row)).collect()
    }

    /// The open rows that were open at the call before too, each once.
    pub fn take_lasting(&self) -> Vec<R> {
        let mut rows = self.shared.rows.lock();
        let [taken, seen] = rows.lasting;
        rows.lasting = [seen, rows.next];
        rows.open.range(taken + 1..seen + 1).map(|(_, (_, row))| R::clone(row)).collect()
    }

    /// Visits the rows of a statement, in no particular order.
    pub fn visit(&self, query: QueryId, mut look: impl FnMut(&R)) {
        let rows = self.shared.rows.lock();
        rows.open.values().chain(&rows.past).filter(|(of, _)| *of == query).for_each(|(_, row)| look(row));
    }

    /// Changes the first open row of a statement, if there is one.
    pub fn change_open(&self, query: QueryId, change: impl FnOnce(&mut R)) {
        if let Some((_, row)) = self.shared.rows.lock().open.values_mut().find(|(of, _)| *of == query) {
            change(Arc::make_mut(row));
        }
    }
}

/// An open row.
pub struct Entry<R: Clone + Waiting + 'static> {
    recent: Recent<R>,
    id: u64,
}

impl<R: Clone + Waiting + 'static> Entry<R> {
    pub fn change<T>(&self, change: impl FnOnce(&mut R) -> T) -> Option<T> {
        self.recent.shared.rows.lock().open.get_mut(&self.id).map(|(_, row)| change(Arc::make_mut(row)))
    }
}

impl<R: Clone + Waiting + 'static> Drop for Entry<R> {
    fn drop(&mut self) {
        let Shared { kept_max, journal, rows } = &*self.recent.shared;
        let mut rows = rows.lock();
        if let Some(row) = rows.open.remove(&self.id) {
            // Under the lock, so that a reader finds the row either open or in the journal.
            journal.add(row.1.clone());
            rows.past.push_back(row);
            while rows.past.len() > *kept_max {
                rows.past.pop_front();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use greylag_protocol::{NodeId, messages::control::EventRow};

    use super::*;
    use crate::history::{History, HistoryParts};

    fn open_recent() -> (Recent<EventRow>, impl Fn(u64) -> EventRow) {
        let (event, subject, detail) = Default::default();
        let row = EventRow { at_unix_ms: 0, event, subject, detail, seen_by: NodeId(1) };
        let journal = History::new(&HistoryParts::off(), NodeId(1), 0).journal;
        (Recent::new(2, journal), move |at_unix_ms| EventRow { at_unix_ms, ..row.clone() })
    }

    fn name_query(number: u64) -> QueryId {
        QueryId(uuid::Uuid::from_u128(number.into()))
    }

    fn list_times(rows: Vec<EventRow>) -> Vec<u64> {
        rows.iter().map(|row| row.at_unix_ms).collect()
    }

    #[test]
    fn keeps_what_is_open_and_a_bounded_past() {
        let (recent, row) = open_recent();
        let first = recent.open(name_query(1), row(1));
        let rest: Vec<_> = (2..=4).map(|n| recent.open(name_query(n % 2), row(n))).collect();
        first.change(|row| row.at_unix_ms = 10);
        drop(rest);
        assert_eq!(list_times(recent.rows()), [10, 4, 3]);
        let mut odd = Vec::new();
        recent.visit(name_query(1), |row| odd.push(row.at_unix_ms));
        assert_eq!(odd, [10, 3]);
        drop(first);
        assert_eq!(list_times(recent.rows()), [10, 4]);
    }

    #[test]
    fn a_lasting_row_is_taken_once() {
        let (recent, row) = open_recent();
        let (_long, brief) = (recent.open(name_query(1), row(1)), recent.open(name_query(2), row(2)));
        assert!(recent.take_lasting().is_empty());
        drop(brief);
        let _later = recent.open(name_query(3), row(3));
        assert_eq!([(); 3].map(|()| list_times(recent.take_lasting())), [vec![1], vec![3], vec![]]);
    }
}
