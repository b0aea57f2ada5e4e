//! Estimates how many rows an input of a join has, and how many a join by equality keeps.

use std::sync::Arc;

use datafusion::{
    common::{JoinType, Result},
    logical_expr::{Expr, FetchType, LogicalPlan},
};
use greylag_protocol::schema::{Dialect, SourceSchema};

use super::{CONDITION, Joins};
use crate::{
    numbers::count_range,
    optimizer::common_tables::nodes::CommonScan,
    pushdown::{self, RemotePlan, SEMI_SELECTIVITY, groups},
};

/// Estimated rows of a plan, and what is known of its columns.
#[derive(Debug, Clone)]
pub(crate) struct Cardinality {
    pub(crate) rows: f64,
    /// Rows before any condition.
    pub(super) whole: f64,
    /// By the column's position.
    distinct: Vec<Option<Distinct>>,
    /// The source that returns all of it.
    source: Option<Arc<SourceSchema>>,
}

/// The number of different values of a column.
#[derive(Debug, Clone, Copy)]
struct Distinct {
    values: u64,
    /// False if there are at most so many.
    is_counted: bool,
}

impl Cardinality {
    /// `None` if a source does not say how many rows it has.
    pub(crate) fn of(plan: &LogicalPlan) -> Result<Option<Self>> {
        crate::limits::stop::check()?;
        if let Some(scan) = CommonScan::find(plan) {
            return Ok(scan.size.clone());
        }
        if let Some(remote) = pushdown::of_one_source(plan)? {
            return Ok(Self::of_remote(&remote));
        }
        let size = match plan {
            LogicalPlan::Projection(projection) => Self::of(&projection.input)?.map(|size| {
                let columns = projection.expr.iter().map(|expr| size.of_column(&projection.input, expr));
                Self { distinct: columns.collect(), source: None, ..size }
            }),
            LogicalPlan::Aggregate(aggregate) => Self::of(&aggregate.input)?.and_then(|size| {
                let keys = aggregate.group_expr.iter().map(|key| size.of_column(&aggregate.input, key));
                let mut distinct: Vec<Option<Distinct>> = keys.collect();
                let values: Vec<Option<u64>> = distinct.iter().map(|key| key.map(|key| key.values)).collect();
                let rows = groups(Some(size.rows), &values)?;
                distinct.resize(aggregate.schema.fields().len(), None);
                Some(Self { rows, whole: rows, distinct, source: None })
            }),
            LogicalPlan::Join(join) => match join.join_type {
                JoinType::Inner => Joins::known(plan, 2)?.map(|joins| joins.size(plan)),
                JoinType::LeftSemi | JoinType::LeftAnti => {
                    Self::of(&join.left)?.map(|size| size.keeping(SEMI_SELECTIVITY))
                }
                JoinType::Left => match (Self::of(&join.left)?, Self::of(&join.right)?) {
                    (Some(left), Some(right)) => {
                        let distinct = left.distinct.iter().chain(&right.distinct).copied().collect();
                        Some(Self { distinct, source: None, ..left })
                    }
                    _ => None,
                },
                _ => None,
            },
            LogicalPlan::Union(union) => {
                let sizes = union.inputs.iter().map(|input| Self::of(input)).collect::<Result<Option<Vec<_>>>>()?;
                sizes.and_then(|sizes| sizes.into_iter().reduce(Self::unite))
            }
            LogicalPlan::Window(window) => Self::of(&window.input)?.map(|mut size| {
                size.distinct.resize(window.schema.fields().len(), None);
                Self { source: None, ..size }
            }),
            LogicalPlan::Filter(filter) => Self::of(&filter.input)?.map(|size| size.keeping(CONDITION)),
            LogicalPlan::Limit(limit) => Self::of(&limit.input)?.map(|size| match limit.get_fetch_type() {
                Ok(FetchType::Literal(Some(fetch))) => Self { rows: size.rows.min(fetch as f64), ..size },
                _ => size,
            }),
            // Sorts, aliases and guards keep rows and columns.
            other => match other.inputs()[..] {
                [input] if input.schema().fields().len() == other.schema().fields().len() => Self::of(input)?,
                _ => None,
            },
        };
        Ok(size)
    }

    fn of_remote(remote: &RemotePlan) -> Option<Self> {
        let rows = remote.rows?;
        let whole = remote.rows_whole.unwrap_or(rows).max(rows);
        let most = whole as u64;
        let distinct = remote.output.iter().map(|expr| {
            let Expr::Column(column) = expr else { return None };
            let base = remote.base.iter().find(|base| base.column == *column)?;
            let counted = base.distinct.map(|values| Distinct { values, is_counted: true });
            counted.or_else(|| {
                let values = count_range(base.range?).min(most);
                Some(Distinct { values, is_counted: false })
            })
        });
        Some(Self { rows, whole, distinct: distinct.collect(), source: Some(Arc::clone(&remote.source)) })
    }

    /// Of joined inputs: a column of the result is one of an input.
    pub(super) fn joined<'a>(rows: f64, columns: impl Iterator<Item = Option<(&'a Self, usize)>>) -> Self {
        let distinct = columns.map(|column| column.and_then(|(size, at)| size.distinct[at]));
        Self { rows, whole: rows, distinct: distinct.collect(), source: None }
    }

    /// With only these columns.
    pub(crate) fn select(&self, columns: &[usize]) -> Self {
        let distinct = columns.iter().map(|at| self.distinct.get(*at).copied().flatten()).collect();
        Self { rows: self.rows, whole: self.whole, distinct, source: None }
    }

    /// The inputs of a union mostly have the same values.
    fn unite(self, other: Self) -> Self {
        let larger = |(one, other): (Option<Distinct>, Option<Distinct>)| {
            Some(Distinct { values: one?.values.max(other?.values), is_counted: false })
        };
        let distinct = self.distinct.into_iter().zip(other.distinct).map(larger).collect();
        Self { rows: self.rows + other.rows, whole: self.whole + other.whole, distinct, source: None }
    }

    fn keeping(self, part: f64) -> Self {
        Self { rows: (self.rows * part).max(1.0), source: None, ..self }
    }

    fn of_column(&self, input: &LogicalPlan, expr: &Expr) -> Option<Distinct> {
        match expr {
            Expr::Alias(alias) => self.of_column(input, &alias.expr),
            Expr::Column(column) => self.distinct[input.schema().maybe_index_of_column(column)?],
            _ => None,
        }
    }
}

/// Part of all pairs of rows whose values in these columns are equal. A column is its input's size and its position.
pub(super) fn equal(left: Option<(&Cardinality, usize)>, right: Option<(&Cardinality, usize)>) -> f64 {
    let (Some((left, l)), Some((right, r))) = (left, right) else { return CONDITION };
    let values = match (left.distinct[l], right.distinct[r]) {
        (Some(l), Some(r)) if l.is_counted && r.is_counted => l.values.max(r.values) as f64,
        // Most joins are by a key of the smaller table.
        (l, r) => {
            let (smaller, larger) = if left.whole <= right.whole { (l, r) } else { (r, l) };
            smaller.or(larger).map_or(left.whole.min(right.whole), |distinct| distinct.values as f64)
        }
    };
    1.0 / values.max(1.0)
}

/// Whether one database returns all inputs.
pub(super) fn is_one_database(sizes: &[Cardinality]) -> bool {
    let mut sources = sizes.iter().map(|size| size.source.as_ref());
    let Some(Some(first)) = sources.next() else { return false };
    first.dialect != Dialect::DataFusion
        && sources.all(|source| source.is_some_and(|source| source.source == first.source))
}
