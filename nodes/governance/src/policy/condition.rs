//! Builds conditions over a row: bottom-up, with simplifications that are always correct, sharing repeated parts, and
//! written out at the end as a [`RowFilter`], whose size is limited.
//!
//! INVARIANT: every condition built by `residual.rs` is true or false for every row, never unknown in SQL's sense.
//! Parts of it may be unknown, but only where another part decides. So `NOT` is its exact opposite.

use std::{collections::BTreeSet, rc::Rc};

use greylag_protocol::filter::{Comparison, FILTER_NODES_MAX, FilterNode, FilterValue, LikePart, RowFilter, Term};

use super::catalog::TableFacts;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    Constant(bool),
    IsNull(String),
    IsNotNull(String),
    Compare(Comparison, Term, Term),
    In(String, BTreeSet<FilterValue>),
    Like(String, Vec<LikePart>),
    Not(Shared),
    And(Vec<Shared>),
    Or(Vec<Shared>),
}

/// A condition and its number of nodes when written out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shared {
    condition: Rc<Condition>,
    size: usize,
}

impl Condition {
    fn share(self) -> Shared {
        let size = match &self {
            Condition::Not(of) => 1 + of.size,
            Condition::And(all) | Condition::Or(all) => all.iter().fold(1usize, |sum, of| sum.saturating_add(of.size)),
            Condition::In(_, values) => 1 + values.len(),
            Condition::Like(_, pattern) => 1 + pattern.len(),
            _ => 1,
        };
        Shared { condition: Rc::new(self), size }
    }
}

pub fn constant(value: bool) -> Shared {
    Condition::Constant(value).share()
}

pub fn is_null(column: &str) -> Shared {
    Condition::IsNull(column.to_owned()).share()
}

pub fn is_not_null(column: &str) -> Shared {
    Condition::IsNotNull(column.to_owned()).share()
}

pub fn compare(op: Comparison, left: Term, right: Term) -> Shared {
    Condition::Compare(op, left, right).share()
}

/// Whether the column equals one of these values, which all have one type.
pub fn is_in(column: &str, values: BTreeSet<FilterValue>) -> Shared {
    let mut values = values;
    match values.len() {
        0 => constant(false),
        1 => match values.pop_first() {
            Some(only) => compare(Comparison::Equal, Term::Column(column.to_owned()), Term::Value(only)),
            None => constant(false),
        },
        _ => Condition::In(column.to_owned(), values).share(),
    }
}

pub fn like(column: &str, pattern: Vec<LikePart>) -> Shared {
    Condition::Like(column.to_owned(), pattern).share()
}

pub fn not(of: Shared) -> Shared {
    match &*of.condition {
        Condition::Constant(value) => constant(!value),
        Condition::IsNull(column) => is_not_null(column),
        Condition::IsNotNull(column) => is_null(column),
        Condition::Not(inner) => inner.clone(),
        _ => Condition::Not(of).share(),
    }
}

pub fn and(all: impl IntoIterator<Item = Shared>) -> Shared {
    join(all, false)
}

pub fn or(all: impl IntoIterator<Item = Shared>) -> Shared {
    join(all, true)
}

/// `decisive`: the constant that decides the whole condition.
fn join(all: impl IntoIterator<Item = Shared>, decisive: bool) -> Shared {
    let mut kept: Vec<Shared> = Vec::new();
    for operand in all {
        let inner = match &*operand.condition {
            Condition::Constant(value) if *value == decisive => return operand,
            Condition::Constant(_) => continue,
            Condition::And(inner) if !decisive => inner.clone(),
            Condition::Or(inner) if decisive => inner.clone(),
            _ => vec![operand],
        };
        for operand in inner {
            if !kept.iter().any(|k| is_same(k, &operand)) {
                kept.push(operand);
            }
        }
    }
    match kept.len() {
        0 => constant(!decisive),
        1 => kept.swap_remove(0),
        _ if decisive => Condition::Or(kept).share(),
        _ => Condition::And(kept).share(),
    }
}

/// Cheap comparison: shared, or an equal leaf.
fn is_same(a: &Shared, b: &Shared) -> bool {
    Rc::ptr_eq(&a.condition, &b.condition)
        || (!matches!(&*a.condition, Condition::Not(_) | Condition::And(_) | Condition::Or(_)) && a == b)
}

impl Shared {
    /// Its value, if that is the same for every row.
    pub fn as_constant(&self) -> Option<bool> {
        match &*self.condition {
            Condition::Constant(value) => Some(*value),
            _ => None,
        }
    }

    /// The filter on this table; `None` if it would exceed the limits.
    pub fn to_filter(&self, table: &TableFacts) -> Option<RowFilter> {
        if self.size > FILTER_NODES_MAX {
            return None;
        }
        let mut nodes = Vec::with_capacity(self.size);
        self.write(table, &mut nodes);
        RowFilter::try_from(nodes).ok()
    }

    /// Appends the nodes and returns the index of the last one. The depth of policies bounds the recursion.
    fn write(&self, table: &TableFacts, nodes: &mut Vec<FilterNode>) -> u32 {
        let name = |spelling: &String| table.column(spelling).map_or(spelling, |column| &column.name).clone();
        let term = |term: &Term| match term {
            Term::Column(column) => Term::Column(name(column)),
            Term::Value(_) => term.clone(),
        };
        let node = match &*self.condition {
            Condition::Constant(value) => FilterNode::Constant(*value),
            Condition::IsNull(column) => FilterNode::IsNull(name(column)),
            Condition::IsNotNull(column) => FilterNode::IsNotNull(name(column)),
            Condition::Compare(op, left, right) => {
                FilterNode::Compare { op: *op, left: term(left), right: term(right) }
            }
            Condition::In(column, values) => {
                FilterNode::In { column: name(column), values: values.iter().cloned().collect() }
            }
            Condition::Like(column, pattern) => FilterNode::Like { column: name(column), pattern: pattern.clone() },
            Condition::Not(of) => FilterNode::Not(of.write(table, nodes)),
            Condition::And(all) => FilterNode::And(all.iter().map(|of| of.write(table, nodes)).collect()),
            Condition::Or(all) => FilterNode::Or(all.iter().map(|of| of.write(table, nodes)).collect()),
        };
        nodes.push(node);
        (nodes.len() - 1) as u32
    }
}
