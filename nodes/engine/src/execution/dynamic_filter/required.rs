//! Reads the keys of a join from the filter that DataFusion makes of them.

use std::{cmp::Ordering, collections::BTreeMap, sync::Arc};

use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{BinaryExpr, CaseExpr, CastExpr, Column, DynamicFilterPhysicalExpr, InListExpr, Literal},
    },
};

use crate::pushdown::source_query::Keys;

/// What a join requires of a row of its probe side.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Required {
    /// No row can match.
    NoRows,
    /// By position of the column. Nothing is required of the others.
    Columns(BTreeMap<usize, Keys>),
}

impl Default for Required {
    fn default() -> Self {
        Self::Columns(BTreeMap::new())
    }
}

impl Required {
    /// Reads a filter. Parts that say nothing about single columns, such as a look-up in the join's hash table, require
    /// nothing.
    pub(super) fn of(filter: &Arc<dyn PhysicalExpr>) -> Result<Self> {
        if let Some(dynamic) = filter.downcast_ref::<DynamicFilterPhysicalExpr>() {
            return Self::of(&dynamic.current()?);
        }
        if let Some(literal) = filter.downcast_ref::<Literal>() {
            return Ok(match literal.value() {
                ScalarValue::Boolean(Some(false)) => Self::NoRows,
                _ => Self::default(),
            });
        }
        if let Some(binary) = filter.downcast_ref::<BinaryExpr>() {
            return Ok(match binary.op() {
                Operator::And => Self::of(binary.left())?.and(Self::of(binary.right())?),
                Operator::Or => Self::of(binary.left())?.or(Self::of(binary.right())?),
                op => bound(binary.left(), *op, binary.right()),
            });
        }
        if let Some(list) = filter.downcast_ref::<InListExpr>() {
            return Ok(members(list));
        }
        if let Some(case) = filter.downcast_ref::<CaseExpr>() {
            // One branch for each partition of the join.
            let mut any = case.else_expr().map_or(Ok(Self::NoRows), Self::of)?;
            for (_, then) in case.when_then_expr() {
                any = any.or(Self::of(then)?);
            }
            return Ok(any);
        }
        Ok(Self::default())
    }

    /// Requires both.
    pub(crate) fn and(self, other: Self) -> Self {
        let (Self::Columns(mut columns), Self::Columns(others)) = (self, other) else { return Self::NoRows };
        for (column, keys) in others {
            let known = columns.entry(column).or_default();
            let fewer = match (&known.values, &keys.values) {
                (Some(known), Some(keys)) => keys.len() < known.len(),
                (known, _) => known.is_none(),
            };
            if fewer {
                known.values = keys.values;
            }
            known.set = match (known.set.take(), keys.set) {
                (Some(one), Some(other)) => Some(if one.len() <= other.len() { one } else { other }),
                (one, other) => one.or(other),
            };
            known.distinct = known.distinct.max(keys.distinct);
            known.least = either(known.least.take(), keys.least, Ordering::Greater);
            known.greatest = either(known.greatest.take(), keys.greatest, Ordering::Less);
        }
        Self::Columns(columns)
    }

    /// Requires one of them.
    fn or(self, other: Self) -> Self {
        let (mut columns, others) = match (self, other) {
            (Self::NoRows, other) => return other,
            (one, Self::NoRows) => return one,
            (Self::Columns(columns), Self::Columns(others)) => (columns, others),
        };
        columns.retain(|column, _| others.contains_key(column));
        for (column, keys) in others {
            let Some(known) = columns.get_mut(&column) else { continue };
            known.set = None;
            known.values = known.values.take().zip(keys.values).map(|(mut values, more)| {
                values.extend(more);
                distinct(values)
            });
            let both = |known: Option<ScalarValue>, new, order| known.zip(new).and_then(|(a, b)| nearer(a, b, order));
            known.least = both(known.least.take(), keys.least, Ordering::Less);
            known.greatest = both(known.greatest.take(), keys.greatest, Ordering::Greater);
        }
        Self::Columns(columns)
    }

    pub(crate) fn one(column: usize, keys: Keys) -> Self {
        Self::Columns(BTreeMap::from([(column, keys)]))
    }
}

/// The value that stands in this order to the other one. `None` if they cannot be compared.
fn nearer(one: ScalarValue, other: ScalarValue, order: Ordering) -> Option<ScalarValue> {
    Some(if one.partial_cmp(&other)? == order { one } else { other })
}

fn either(one: Option<ScalarValue>, other: Option<ScalarValue>, order: Ordering) -> Option<ScalarValue> {
    match (one, other) {
        (Some(one), Some(other)) => nearer(one, other, order),
        (one, other) => one.or(other),
    }
}

/// The column under casts. `attach` has checked that they keep every value.
fn column(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    match expr.downcast_ref::<CastExpr>() {
        Some(cast) => column(cast.expr()),
        None => expr.downcast_ref::<Column>().map(Column::index),
    }
}

fn bound(left: &Arc<dyn PhysicalExpr>, op: Operator, right: &Arc<dyn PhysicalExpr>) -> Required {
    let (Some(column), Some(value)) = (column(left), right.downcast_ref::<Literal>()) else {
        return Required::default();
    };
    let value = Some(value.value().clone()).filter(|value| !value.is_null());
    match op {
        Operator::GtEq => Required::one(column, Keys { least: value, ..Keys::default() }),
        Operator::LtEq => Required::one(column, Keys { greatest: value, ..Keys::default() }),
        _ => Required::default(),
    }
}

/// The members of `column IN (...)`, or of each column in `struct(column, ...) IN (...)`.
fn members(list: &InListExpr) -> Required {
    let values = || list.list().iter().filter_map(|member| member.downcast_ref::<Literal>()).map(Literal::value);
    if list.negated() || values().count() != list.len() {
        return Required::default();
    }
    let of = |values| Keys { values: Some(distinct(values)), ..Keys::default() };
    if let Some(column) = column(list.expr()) {
        return Required::one(column, of(values().cloned().collect()));
    }
    let Some(row) = list.expr().downcast_ref::<ScalarFunctionExpr>() else { return Required::default() };
    let mut columns = BTreeMap::new();
    for (at, argument) in row.args().iter().enumerate() {
        let part = |row: &ScalarValue| match row {
            ScalarValue::Struct(row) => ScalarValue::try_from_array(row.columns().get(at)?, 0).ok(),
            _ => None,
        };
        if let (Some(column), Some(values)) = (column(argument), values().map(part).collect()) {
            columns.insert(column, of(values));
        }
    }
    Required::Columns(columns)
}

/// In ascending order, each once, without NULL, which equals nothing.
pub(super) fn distinct(mut values: Vec<ScalarValue>) -> Vec<ScalarValue> {
    values.retain(|value| !value.is_null());
    values.sort_by(|one, other| one.partial_cmp(other).unwrap_or(Ordering::Equal));
    values.dedup();
    values
}
