//! Estimates which part of the rows a condition keeps, from what the source says about its columns. Never affects
//! results.

use arrow::datatypes::{DataType, Schema};
use datafusion::{
    common::{Column, ScalarValue, Statistics},
    logical_expr::{Expr, Operator, utils::split_conjunction},
};
use greylag_protocol::schema::Dialect;

use super::{
    convert::{BaseColumn, Operand, PARTS_MAX, Scope, operand},
    ir::Scalar,
};
use crate::{
    analyzer::logical_types::unwrap_comparison,
    numbers::{count_range, find_range, number},
};

/// Assumed parts, without statistics.
const RANGE: f64 = 0.33;
const EQUAL: f64 = 0.02;
const NULL: f64 = 0.1;
const LIKE: f64 = 0.1;
const OTHER: f64 = 0.33;
/// Part of the rows that two bounds keep at least.
const BOTH_BOUNDS_MIN: f64 = 0.001;

/// Part of the rows that a condition keeps of those that meet the `earlier` ones.
pub(crate) fn selectivity<'a>(scope: Scope<'_>, mut earlier: impl Iterator<Item = &'a Expr>, condition: &Expr) -> f64 {
    let Some(bound) = Bound::of(scope, condition) else { return part(scope, condition) };
    // `a <= x AND x <= b`: what the two leave out does not overlap.
    let opposite = earlier.find_map(|earlier| {
        Bound::of(scope, earlier).filter(|other| other.column == bound.column && other.is_least != bound.is_least)
    });
    match opposite {
        Some(other) => (bound.part + other.part - 1.0).max(BOTH_BOUNDS_MIN) / other.part.max(BOTH_BOUNDS_MIN),
        None => bound.part,
    }
}

/// Estimates the same for a whole condition from DataFusion's statistics. Its columns are named after their positions.
pub(crate) fn estimate_kept_part(condition: &Expr, schema: &Schema, statistics: &Statistics) -> f64 {
    let rows = statistics.num_rows.get_value().filter(|rows| **rows > 0);
    let columns = schema.fields().iter().zip(&statistics.column_statistics).enumerate().map(|(at, (field, known))| {
        let distinct = known.distinct_count.get_value().map(|values| *values as u64);
        BaseColumn {
            range: find_range(known),
            nulls: known.null_count.get_value().zip(rows).map(|(nulls, rows)| (*nulls as f64 / *rows as f64).min(1.0)),
            ..BaseColumn::numbered(at, field, Scalar::Literal(ScalarValue::Null), distinct)
        }
    });
    let columns: Vec<BaseColumn> = columns.collect();
    let scope = Scope { dialect: Dialect::DataFusion, columns: &columns, values_max: PARTS_MAX };
    estimate_cautiously(scope, split_conjunction(condition))
}

/// Estimates which part of the rows meets all conditions, without taking two bounds of an unknown range for a narrow one.
/// That would make a large table seem small.
pub(super) fn estimate_cautiously<'a>(scope: Scope<'_>, conditions: impl IntoIterator<Item = &'a Expr>) -> f64 {
    let has_range = |column: &&Column| scope.find(column).is_some_and(|base| base.range.is_some());
    let mut earlier: Vec<&Expr> = Vec::new();
    let mut kept = 1.0;
    for part in conditions {
        kept *= selectivity(scope, earlier.iter().copied(), part);
        if part.column_refs().iter().all(has_range) {
            earlier.push(part);
        }
    }
    kept
}

/// A comparison of a column with one end of a range.
struct Bound {
    column: Column,
    is_least: bool,
    part: f64,
}

impl Bound {
    fn of(scope: Scope<'_>, condition: &Expr) -> Option<Self> {
        let Expr::BinaryExpr(binary) = condition else { return None };
        let (column, op, value) = match (operand(scope, &binary.left)?, operand(scope, &binary.right)?) {
            (Operand::Column(column), Operand::Literal(value)) => (column, binary.op, value),
            (Operand::Literal(value), Operand::Column(column)) => (column, binary.op.swap()?, value),
            _ => return None,
        };
        let is_least = match op {
            Operator::Gt | Operator::GtEq => true,
            Operator::Lt | Operator::LtEq => false,
            _ => return None,
        };
        let below = number(value).zip(column.range).map(|(value, range)| below(range, value));
        let part = below.map_or(RANGE, |below| if is_least { 1.0 - below } else { below });
        Some(Self { column: column.column.clone(), is_least, part: part * not_null(column) })
    }
}

fn part(scope: Scope<'_>, condition: &Expr) -> f64 {
    let column = |expr| match operand(scope, expr) {
        Some(Operand::Column(column)) => Some(column),
        _ => None,
    };
    match condition {
        Expr::Alias(alias) => part(scope, &alias.expr),
        Expr::Not(inner) => 1.0 - part(scope, inner),
        Expr::IsNull(inner) => column(inner).and_then(|column| column.nulls).unwrap_or(NULL),
        Expr::IsNotNull(inner) => column(inner).map_or(1.0, not_null),
        Expr::Like(like) if like.negated => 1.0 - LIKE,
        Expr::Like(_) => LIKE,
        Expr::Between(between) => {
            let (low, high) = (between.low.as_ref().clone(), between.high.as_ref().clone());
            let (low, high) = (between.expr.as_ref().clone().gt_eq(low), between.expr.as_ref().clone().lt_eq(high));
            let within = selectivity(scope, [].into_iter(), &low) * selectivity(scope, [&low].into_iter(), &high);
            if between.negated { 1.0 - within } else { within }
        }
        Expr::InList(list) => {
            let within = (column(&list.expr).map_or(EQUAL, equal) * list.list.len() as f64).min(1.0);
            if list.negated { 1.0 - within } else { within }
        }
        Expr::BinaryExpr(binary) => match binary.op {
            Operator::And => part(scope, &binary.left) * part(scope, &binary.right),
            Operator::Or => (part(scope, &binary.left) + part(scope, &binary.right)).min(1.0),
            Operator::Eq | Operator::NotEq => {
                let equal = match (operand(scope, &binary.left), operand(scope, &binary.right)) {
                    (Some(Operand::Column(column)), Some(Operand::Literal(_)))
                    | (Some(Operand::Literal(_)), Some(Operand::Column(column))) => equal(column),
                    _ => EQUAL,
                };
                if binary.op == Operator::Eq { equal } else { 1.0 - equal }
            }
            _ => Bound::of(scope, condition).map_or(RANGE, |bound| bound.part),
        },
        other => unwrap_comparison(other).map_or(OTHER, |(_, plain)| part(scope, &plain)),
    }
}

/// Part of a range that is at most this value.
fn below((least, greatest): (i64, i64), value: i64) -> f64 {
    let width = count_range((least, greatest)) as f64;
    ((value as f64 - least as f64 + 1.0) / width).clamp(0.0, 1.0)
}

fn equal(column: &BaseColumn) -> f64 {
    column
        .distinct
        .or(column.range.map(count_range))
        .or((*column.field.data_type() == DataType::Boolean).then_some(2))
        .map_or(EQUAL, |distinct| 1.0 / distinct.max(1) as f64)
}

fn not_null(column: &BaseColumn) -> f64 {
    1.0 - column.nulls.unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::datatypes::Field;
    use datafusion::logical_expr::{col, lit};
    use greylag_protocol::schema::Dialect;

    use super::*;
    use crate::pushdown::{
        capability::{Kind, Traits},
        ir::Scalar,
    };

    fn kept(conditions: &[Expr]) -> f64 {
        let columns = [BaseColumn {
            logical_type: None,
            column: Column::from_name("x"),
            field: Arc::new(Field::new("x", DataType::Int64, true)),
            scalar: Scalar::Column { table: 0, name: "x".into() },
            traits: Traits::native(Kind::Signed),
            distinct: Some(50),
            range: Some((1, 100)),
            nulls: Some(0.0),
        }];
        let scope = Scope { dialect: Dialect::Postgres, columns: &columns, values_max: 10 };
        let parts = conditions.iter().enumerate();
        parts.map(|(at, condition)| selectivity(scope, conditions[..at].iter(), condition)).product()
    }

    #[test]
    fn parts_of_rows_follow_from_the_statistics_of_a_column() {
        let x = || col("x");
        for (conditions, expected) in [
            (vec![x().eq(lit(7_i64))], 0.02),
            (vec![x().lt_eq(lit(25_i64))], 0.25),
            (vec![lit(25_i64).gt_eq(x())], 0.25),
            (vec![x().gt(lit(80_i64))], 0.2),
            (vec![x().gt(lit(20_i64)), x().lt_eq(lit(30_i64))], 0.1),
            (vec![x().lt_eq(lit(30_i64)), x().gt(lit(20_i64))], 0.1),
            (vec![x().between(lit(21_i64), lit(30_i64))], 0.1),
            (vec![x().gt(lit(1000_i64))], 0.0),
            (vec![x().is_null()], 0.0),
            (vec![x().in_list(vec![lit(1_i64), lit(2_i64)], true)], 0.96),
            (vec![x().lt_eq(lit(50_i64)).or(x().eq(lit(9_i64)))], 0.52),
            (vec![x().lt(lit("b"))], RANGE),
        ] {
            let kept = kept(&conditions);
            assert!((kept - expected).abs() < 0.011, "{conditions:?}: {kept}");
        }
    }
}
