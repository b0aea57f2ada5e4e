//! Adds to a lower bound on a truncated timestamp the bound that it implies for the timestamp itself. A source can then
//! use an index or skip files, even if it cannot compute the truncation.
//!
//! ```text
//! WHERE opened::date >= '2026-03-02'
//! WHERE opened::date >= '2026-03-02' AND opened >= '2026-03-02 00:00'
//! ```

use std::sync::Arc;

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::{
    common::{Column, DFSchema, ExprSchema, Result, ScalarValue, tree_node::Transformed},
    logical_expr::{BinaryExpr, Expr, Filter, LogicalPlan, Operator, Projection, lit},
};
use greylag_protocol::duration::DAY_MS;

use crate::analyzer::semantics::time_zone::is_instant;

const DAY_MICROS: i64 = DAY_MS as i64 * 1_000;
/// Bounds lie within so many days of 1970, where timestamps of every unit and of every source can express them.
const DAYS_MAX: i64 = 100_000;

/// The rows that a condition is about: those of a table, perhaps with expressions that were computed from them once.
struct Scanned<'a> {
    table: &'a DFSchema,
    computed: Option<&'a Projection>,
}

/// A value that is never later than a column, and is NULL only where that is.
struct Truncated {
    column: Column,
    /// Whether it is a local time of an instant, which may be ahead by less than a day.
    is_shifted: bool,
}

pub(super) fn add_implied_bounds(plan: LogicalPlan) -> Result<LogicalPlan> {
    let bounded = plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::Filter(filter) = &node else { return Ok(Transformed::no(node)) };
        let (computed, scan) = match filter.input.as_ref() {
            LogicalPlan::Projection(projection) => (Some(projection), &projection.input),
            _ => (None, &filter.input),
        };
        let scanned = Scanned { table: scan.schema(), computed };
        let implied = matches!(**scan, LogicalPlan::TableScan(_)).then(|| scanned.imply(&filter.predicate));
        let Some(implied) = implied.flatten() else { return Ok(Transformed::no(node)) };
        let mut input = LogicalPlan::Filter(Filter::try_new(implied, Arc::clone(scan))?);
        if let Some(Projection { expr, schema, .. }) = computed {
            input = LogicalPlan::Projection(Projection::try_new_with_schema(
                expr.clone(),
                Arc::new(input),
                Arc::clone(schema),
            )?);
        }
        Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(filter.predicate.clone(), Arc::new(input))?)))
    });
    Ok(bounded?.data)
}

impl Scanned<'_> {
    /// Returns a condition on plain columns that all rows meet which meet this one.
    fn imply(&self, condition: &Expr) -> Option<Expr> {
        match condition {
            Expr::Alias(alias) => self.imply(&alias.expr),
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
                [left, right].into_iter().filter_map(|part| self.imply(part)).reduce(Expr::and)
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
                let Expr::IsNull(missing) = right.as_ref() else { return None };
                Some(self.imply(left)?.or(Expr::Column(self.find_truncated(missing)?.column).is_null()))
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::GtEq | Operator::Gt, right }) => {
                let Truncated { column, is_shifted } = self.find_truncated(left)?;
                let micros = count_micros(right.as_literal()?)? - if is_shifted { DAY_MICROS } else { 0 };
                let data_type = self.table.field_from_column(&column).ok()?.data_type();
                let DataType::Timestamp(_, zone) = data_type else { return None };
                // Whole seconds can be converted to any unit.
                let bound = ScalarValue::TimestampSecond(Some(micros.div_euclid(1_000_000)), zone.clone());
                Some(Expr::Column(column).gt_eq(lit(bound.cast_to(data_type).ok()?)))
            }
            _ => None,
        }
    }

    fn find_truncated(&self, value: &Expr) -> Option<Truncated> {
        let mut is_shifted = false;
        let mut is_truncated = false;
        let mut computed = self.computed;
        let mut value = value;
        loop {
            value = match value {
                Expr::Alias(alias) => &alias.expr,
                Expr::Column(column) => match computed.take() {
                    Some(projection) => projection.expr.get(projection.schema.maybe_index_of_column(column)?)?,
                    None => {
                        let data_type = self.table.field_from_column(column).ok()?.data_type();
                        let is_zoned = is_shifted || is_instant(data_type);
                        return is_truncated.then(|| Truncated { column: column.clone(), is_shifted: is_zoned });
                    }
                },
                Expr::Cast(cast) if matches!(cast.field.data_type(), DataType::Date32 | DataType::Timestamp(..)) => {
                    is_truncated |= *cast.field.data_type() == DataType::Date32;
                    &cast.expr
                }
                Expr::ScalarFunction(call) => match (call.name(), &call.args[..]) {
                    ("date_trunc", [Expr::Literal(unit, _), time]) if !unit.is_null() => {
                        is_truncated = true;
                        time
                    }
                    ("timezone", [time]) if !is_shifted => {
                        is_shifted = true;
                        time
                    }
                    _ => return None,
                },
                _ => return None,
            };
        }
    }
}

fn count_micros(bound: &ScalarValue) -> Option<i64> {
    let micros = match bound {
        ScalarValue::Date32(days) => i64::from((*days)?).checked_mul(DAY_MICROS)?,
        other => match (other.data_type(), other.cast_to(&DataType::Int64).ok()?) {
            (DataType::Timestamp(unit, _), ScalarValue::Int64(Some(ticks))) => match unit {
                TimeUnit::Second => ticks.checked_mul(1_000_000)?,
                TimeUnit::Millisecond => ticks.checked_mul(1_000)?,
                TimeUnit::Microsecond => ticks,
                TimeUnit::Nanosecond => ticks.div_euclid(1_000),
            },
            _ => return None,
        },
    };
    ((micros / DAY_MICROS).abs() < DAYS_MAX).then_some(micros)
}
