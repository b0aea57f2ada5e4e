//! Named limits and their current use, as shown in `system.bounds`. Every limit is counted here, so that an operator
//! can see which one is reached and which setting controls it.
//!
//! INVARIANT: `used` never exceeds `max` through [`Bound::reserve`]. Only [`Bound::take`] may exceed it, for resources
//! that are also bounded in another way.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicU64, Ordering},
};

use greylag_protocol::{NodeId, messages::control::BoundRow};
use parking_lot::Mutex;

/// All limits of a node that are in use.
#[derive(Debug, Default)]
pub struct Bounds(Mutex<Vec<Weak<Bound>>>);

/// One limit. It is listed as long as a reference to it exists.
#[derive(Debug)]
pub struct Bound {
    /// Key of the setting.
    name: &'static str,
    /// The source or peer the limit applies to, if there are several.
    of: String,
    max: u64,
    used: AtomicU64,
    peak: AtomicU64,
    refused: AtomicU64,
}

impl Bounds {
    pub fn open(&self, name: &'static str, of: impl Into<String>, max: u64) -> Arc<Bound> {
        let bound = Bound::named(name, of, max);
        self.list(&bound);
        bound
    }

    /// Lists a limit that was created elsewhere.
    pub fn list(&self, bound: &Arc<Bound>) {
        let mut all = self.0.lock();
        let bound = Arc::downgrade(bound);
        all.retain(|listed| listed.strong_count() > 0);
        if !all.iter().any(|listed| listed.ptr_eq(&bound)) {
            all.push(bound);
        }
    }

    pub fn is_any_used(&self) -> bool {
        self.0.lock().iter().filter_map(Weak::upgrade).any(|bound| bound.used() > 0)
    }

    pub fn rows(&self, node: NodeId) -> Vec<BoundRow> {
        let all = self.0.lock();
        let mut rows: Vec<BoundRow> = all.iter().filter_map(Weak::upgrade).map(|bound| bound.row(node)).collect();
        rows.sort_by(|a, b| (&a.name, &a.of).cmp(&(&b.name, &b.of)));
        rows
    }
}

/// One unit taken from a limit until this is dropped.
#[derive(Debug)]
pub struct Taken(Arc<Bound>);

impl Drop for Taken {
    fn drop(&mut self) {
        self.0.release(1);
    }
}

impl Bound {
    /// Creates a limit that can be listed: see [`Bounds::list`].
    pub fn named(name: &'static str, of: impl Into<String>, max: u64) -> Arc<Self> {
        Arc::new(Self { name, of: of.into(), ..Self::of(max) })
    }

    /// Creates a limit that is not listed.
    pub fn of(max: u64) -> Self {
        let zero = AtomicU64::default;
        Self { name: "", of: String::new(), max, used: zero(), peak: zero(), refused: zero() }
    }

    /// Takes `amount` if it fits; otherwise counts a rejection.
    pub fn reserve(&self, amount: u64) -> bool {
        let fits = |used: u64| used.checked_add(amount).filter(|sum| *sum <= self.max);
        match self.used.fetch_update(Ordering::AcqRel, Ordering::Acquire, fits) {
            Ok(before) => {
                self.peak.fetch_max(before + amount, Ordering::Relaxed);
                true
            }
            Err(_) => {
                self.refuse();
                false
            }
        }
    }

    /// Takes `amount` even if it exceeds the limit.
    pub fn take(&self, amount: u64) {
        let before = self.used.fetch_add(amount, Ordering::AcqRel);
        self.peak.fetch_max(before + amount, Ordering::Relaxed);
    }

    /// Takes one unit until the returned guard is dropped, even if it exceeds the limit.
    pub fn taken(self: &Arc<Self>) -> Taken {
        self.take(1);
        Taken(self.clone())
    }

    /// Takes one unit until the returned guard is dropped, if it fits; otherwise counts a rejection.
    pub fn try_taken(self: &Arc<Self>) -> Option<Taken> {
        self.reserve(1).then(|| Taken(self.clone()))
    }

    pub fn release(&self, amount: u64) {
        self.used.fetch_sub(amount, Ordering::AcqRel);
    }

    /// Counts a rejection that was decided elsewhere.
    pub fn refuse(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Acquire)
    }

    pub fn max(&self) -> u64 {
        self.max
    }

    fn row(&self, node: NodeId) -> BoundRow {
        BoundRow {
            node,
            name: self.name.to_owned(),
            of: self.of.clone(),
            max: self.max,
            used: self.used(),
            peak: self.peak.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_counts_what_it_gives_and_what_it_refuses_while_somebody_keeps_it() {
        let bounds = Bounds::default();
        let bound = bounds.open("limits.a", "x", 10);
        let other = bounds.open("limits.a", "", 1);
        assert!(bound.reserve(6) && !bound.reserve(5) && bound.reserve(4));
        bound.release(3);
        other.take(2);
        let row = |of: &str, max, used, peak, refused| BoundRow {
            node: NodeId(1),
            name: "limits.a".to_owned(),
            of: of.to_owned(),
            max,
            used,
            peak,
            refused,
        };
        assert_eq!(bounds.rows(NodeId(1)), vec![row("", 1, 2, 2, 0), row("x", 10, 7, 10, 1)]);
        drop(other);
        assert_eq!(bounds.rows(NodeId(1)).len(), 1);
        let last: Vec<Taken> = std::iter::from_fn(|| bound.try_taken()).collect();
        assert_eq!((last.len(), bound.used()), (3, 10));
        let beyond = bound.taken();
        assert_eq!(bound.used(), 11);
        drop((last, beyond));
        assert_eq!(bound.used(), 7);
    }
}
