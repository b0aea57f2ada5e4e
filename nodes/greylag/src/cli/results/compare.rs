//! Compares two results. Names of columns do not count. A column in which either side has a floating-point number is
//! compared with a tolerance, and all others exactly.

use std::cmp::Ordering;

use super::rows::Cell;

/// Most rows of each side that are compared with each other after sorting has left them without a partner.
const LEFT_OVER_MAX: usize = 1_000;

#[derive(Debug, PartialEq, Eq)]
pub enum Difference {
    /// The same rows, in another order from this one on.
    Order(usize),
    Rows(String),
}

struct Rules {
    /// For each column.
    is_float: Vec<bool>,
    tolerance: f64,
}

impl Rules {
    fn are_equal(&self, one: &[Cell], other: &[Cell]) -> bool {
        one.iter().zip(other).zip(&self.is_float).all(|((one, other), is_float)| {
            let is_near = |(a, b): (f64, f64)| {
                a.is_nan() && b.is_nan()
                    || (a - b).is_finite() && (a - b).abs() <= self.tolerance * a.abs().max(b.abs())
            };
            one.compare(other, *is_float).is_eq()
                || *is_float && one.find_float().zip(other.find_float()).is_some_and(is_near)
        })
    }

    /// Exact columns come first, so that partners stand at the same places.
    fn order(&self, one: &[Cell], other: &[Cell]) -> Ordering {
        let by = |as_float: bool| {
            let cells = one.iter().zip(other).zip(&self.is_float).filter(|(_, is_float)| **is_float == as_float);
            cells
                .map(|((one, other), _)| one.compare(other, as_float))
                .find(|order| order.is_ne())
                .unwrap_or(Ordering::Equal)
        };
        by(false).then_with(|| by(true))
    }

    /// The rows of each side that the other lacks.
    fn find_unmatched<'a>(&self, sides: [&'a [Vec<Cell>]; 2]) -> [Vec<&'a [Cell]>; 2] {
        let [mut ours, mut theirs] = sides.map(|rows| {
            let mut sorted: Vec<&[Cell]> = rows.iter().map(Vec::as_slice).collect();
            sorted.sort_by(|one, other| self.order(one, other));
            sorted.into_iter().peekable()
        });
        let (mut only_ours, mut only_theirs) = (Vec::new(), Vec::new());
        while let (Some(one), Some(other)) = (ours.peek(), theirs.peek()) {
            if self.are_equal(one, other) {
                ours.next();
                theirs.next();
            } else if self.order(one, other).is_lt() {
                only_ours.extend(ours.next());
            } else {
                only_theirs.extend(theirs.next());
            }
        }
        only_ours.extend(ours);
        only_theirs.extend(theirs);
        // A tiny difference in one floating-point column can change the order of the next.
        if only_ours.len().max(only_theirs.len()) <= LEFT_OVER_MAX {
            only_ours.retain(|one| {
                let partner = only_theirs.iter().position(|other| self.are_equal(one, other));
                partner.map(|at| only_theirs.remove(at)).is_none()
            });
        }
        [only_ours, only_theirs]
    }
}

pub fn find_difference(
    ours: &[Vec<Cell>],
    theirs: &[Vec<Cell>],
    is_ordered: bool,
    tolerance: f64,
) -> Option<Difference> {
    let all = || ours.iter().chain(theirs);
    let width = all().next()?.len();
    if let Some(other) = all().find(|row| row.len() != width) {
        return Some(Difference::Rows(format!("{width} columns here, {} there", other.len())));
    }
    let is_float = (0..width).map(|at| all().any(|row| matches!(row[at], Cell::Float(_)))).collect();
    let rules = Rules { is_float, tolerance };
    let unmatched = rules.find_unmatched([ours, theirs]);
    let examples = unmatched.iter().zip(["here", "there"]).filter_map(|(rows, side)| {
        let cells: Vec<String> = rows.first()?.iter().map(Cell::to_string).collect();
        Some(format!("; {} only {side}, such as ({})", rows.len(), cells.join(", ")))
    });
    match examples.collect::<String>() {
        none if none.is_empty() && !is_ordered => None,
        none if none.is_empty() => {
            let first = ours.iter().zip(theirs).position(|(one, other)| !rules.are_equal(one, other));
            first.map(|at| Difference::Order(at + 1))
        }
        examples => Some(Difference::Rows(format!("rows: {} here, {} there{examples}", ours.len(), theirs.len()))),
    }
}
