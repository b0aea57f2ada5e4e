//! Decides whether a view has all rows and values of a selection, and what remains to be done with its stored rows. The
//! method is that of Goldstein and Larson, "Optimizing Queries Using Materialized Views" (2001).

use std::collections::BTreeSet;

use arrow::datatypes::DataType;
use datafusion::{
    common::tree_node::{Transformed, TreeNode},
    logical_expr::{BinaryExpr, Expr, Operator, expr::AggregateFunction, ident},
};

use super::{
    shapes::{Condition, Relation, Selection, Shapes},
    substitution::{express, implies},
};
use crate::{optimizer::calls::combine_parts, trees::rewriter};

/// Why a view cannot stand for a selection. A later variant has come closer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mismatch {
    Relations,
    Rows,
    Columns,
}

/// The rows of a view.
pub(super) struct StoredRows {
    pub relations: BTreeSet<usize>,
    pub conditions: Vec<Expr>,
    /// The values that each row has, with the stored column of each.
    pub values: Vec<(Expr, Expr)>,
}

/// A view that groups rows, seen from the input of that grouping. Its values are the keys.
pub(super) struct StoredGroups {
    rows: StoredRows,
    calls: Vec<(Expr, Expr)>,
}

/// What computes a selection from stored columns.
pub(super) struct Compensation {
    pub conditions: Vec<Condition>,
    /// The keys and the calls of an aggregate, if the rows have to be grouped. The outputs then read those.
    pub grouping: Option<(Vec<Expr>, Vec<Expr>)>,
    pub outputs: Vec<Expr>,
}

/// Sets of columns that have the same values in all rows. The first of a set stands for the others.
#[derive(Default)]
struct EqualColumns(Vec<Vec<Expr>>);

impl EqualColumns {
    fn of<'a>(shapes: &Shapes, tests: impl IntoIterator<Item = &'a Expr>) -> Self {
        let mut sets: Vec<Vec<Expr>> = Vec::new();
        for (one, other) in tests.into_iter().filter_map(|test| find_equated(shapes, test)) {
            let joined = sets.extract_if(.., |set| set.contains(one) || set.contains(other));
            let set = joined.flatten().chain([one.clone(), other.clone()]).collect();
            sets.push(set);
        }
        Self(sets)
    }

    fn has_pair(&self, (one, other): (&Expr, &Expr)) -> bool {
        self.0.iter().any(|set| set.contains(one) && set.contains(other))
    }

    fn unify(&self, value: &Expr) -> Expr {
        let mut replace = |part: Expr| {
            let first = self.0.iter().find(|set| set.contains(&part)).and_then(|set| set.first());
            Ok(first.map_or(Transformed::no(part), |first| Transformed::yes(first.clone())))
        };
        value.clone().transform_up(rewriter(&mut replace)).map_or_else(|_| value.clone(), |unified| unified.data)
    }

    fn unify_all(&self, values: &[(Expr, Expr)]) -> Vec<(Expr, Expr)> {
        values.iter().map(|(value, column)| (self.unify(value), column.clone())).collect()
    }
}

/// Returns the sides of an equality of two columns, unless equal values of their type can differ.
fn find_equated<'a>(shapes: &Shapes, test: &'a Expr) -> Option<(&'a Expr, &'a Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = test else { return None };
    let (_, data_type) = shapes.find_column(left)?;
    let (_, other_type) = shapes.find_column(right)?;
    let is_exact = !data_type.is_floating() && !data_type.is_nested() && !matches!(data_type, DataType::Interval(_));
    (is_exact && data_type == other_type).then_some((left, right))
}

/// A view that has all rows of a selection.
struct Cover {
    equal: EqualColumns,
    values: Vec<(Expr, Expr)>,
    /// The conditions of the selection that the view has not tested, over its stored columns.
    conditions: Vec<Condition>,
}

impl Cover {
    fn compute(&self, value: &Expr) -> Result<Expr, Mismatch> {
        express(&self.equal.unify(value), &self.values).ok_or(Mismatch::Columns)
    }

    fn compute_all(&self, values: &[Expr]) -> Result<Vec<Expr>, Mismatch> {
        values.iter().map(|value| self.compute(value)).collect()
    }
}

impl StoredRows {
    pub(super) fn match_selection(&self, shapes: &Shapes, wanted: &Selection) -> Result<Compensation, Mismatch> {
        let cover = self.cover(shapes, wanted)?;
        let outputs = cover.compute_all(&wanted.outputs)?;
        Ok(Compensation { conditions: cover.conditions, grouping: None, outputs })
    }

    fn cover(&self, shapes: &Shapes, wanted: &Selection) -> Result<Cover, Mismatch> {
        if self.relations != wanted.relations {
            return Err(Mismatch::Relations);
        }
        let equal = EqualColumns::of(shapes, &self.conditions);
        let wanted_equal = EqualColumns::of(shapes, wanted.conditions.iter().map(|condition| &condition.test));
        let wanted_tests: Vec<Expr> = wanted.conditions.iter().map(|condition| equal.unify(&condition.test)).collect();
        let mut own_tests = Vec::new();
        for test in &self.conditions {
            let unified = equal.unify(test);
            let is_implied = match find_equated(shapes, test) {
                Some(pair) => wanted_equal.has_pair(pair),
                None => wanted_tests.iter().any(|wanted| implies(wanted, &unified)),
            };
            if !is_implied {
                return Err(Mismatch::Rows);
            }
            own_tests.push(unified);
        }
        let values = equal.unify_all(&self.values);
        let mut conditions = Vec::new();
        for (condition, test) in wanted.conditions.iter().zip(&wanted_tests) {
            if !own_tests.iter().any(|own| implies(own, test)) {
                let test = express(test, &values).ok_or(Mismatch::Columns)?;
                conditions.push(Condition { test, guards: condition.guards });
            }
        }
        Ok(Cover { equal, values, conditions })
    }

    /// Returns the view as the groups of its input, if it has all groups that pass tests of their keys.
    pub(super) fn to_groups(&self, shapes: &Shapes) -> Option<StoredGroups> {
        let number = *self.relations.first().filter(|_| self.relations.len() == 1)?;
        let Relation::Groups { input, keys } = shapes.get_relation(number) else { return None };
        let define = |column: &Expr| shapes.find_column(column)?.0.values.first().cloned();
        let mut conditions = input.conditions.0.clone();
        for test in &self.conditions {
            let columns = test.column_refs().into_iter().map(|column| Expr::Column(column.clone()));
            let defined =
                columns.map(|column| Some((column.clone(), define(&column).filter(|key| keys.0.contains(key))?)));
            conditions.push(express(test, &defined.collect::<Option<Vec<_>>>()?)?);
        }
        let defined = self.values.iter().filter_map(|(value, stored)| Some((define(value)?, stored.clone())));
        let (values, calls) = defined.partition(|(value, _)| keys.0.contains(value));
        // A view without keys has a row even if its input has none.
        let rows = StoredRows { relations: input.relations.clone(), conditions, values };
        (!keys.0.is_empty()).then_some(StoredGroups { rows, calls })
    }
}

impl StoredGroups {
    /// Computes coarser groups of the `input` from the stored ones. Each call comes with the type of its result.
    pub(super) fn match_groups(
        &self,
        shapes: &Shapes,
        input: &Selection,
        keys: &[Expr],
        calls: &[(Expr, DataType)],
    ) -> Result<Compensation, Mismatch> {
        let cover = self.rows.cover(shapes, input)?;
        let stored_calls = cover.equal.unify_all(&self.calls);
        let name_key = |at: usize| format!("key{at}");
        let own_keys =
            cover.compute_all(keys)?.into_iter().enumerate().map(|(at, key)| key.alias(name_key(at))).collect();
        let mut outputs: Vec<Expr> = (0..keys.len()).map(|at| ident(name_key(at))).collect();
        let mut own_calls = Vec::new();
        let mut add_call = |call: Expr| {
            let name = format!("whole{}", own_calls.len());
            own_calls.push(call.alias(&name));
            ident(name)
        };
        for (value, result) in calls {
            let Expr::AggregateFunction(call) = cover.equal.unify(value) else { return Err(Mismatch::Columns) };
            let combined = combine_parts(&call, result, &mut |part, outer| {
                let (_, column) = stored_calls.iter().find(|(stored, _)| is_same_call(stored, &part))?;
                Some(add_call(outer.call(vec![column.clone()])))
            });
            outputs.push(match combined {
                Ok(Some(output)) => output,
                _ if ignores_repetitions(&call) => add_call(cover.compute(value)?),
                _ => return Err(Mismatch::Columns),
            });
        }
        Ok(Compensation { conditions: cover.conditions, grouping: Some((own_keys, own_calls)), outputs })
    }
}

fn is_same_call(stored: &Expr, wanted: &AggregateFunction) -> bool {
    matches!(stored, Expr::AggregateFunction(call) if call.func.name() == wanted.func.name() && call.params == wanted.params)
}

/// Such a call over keys gives the same result for the groups as for their rows.
fn ignores_repetitions(call: &AggregateFunction) -> bool {
    call.params.distinct || matches!(call.func.name(), "bool_and" | "bool_or" | "max" | "min")
}
