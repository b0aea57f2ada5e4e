//! Finds in a statement's filters what lets a system table read less: texts that columns equal, and ranges of times.
//!
//! INVARIANT: every row that passes the filters meets the conditions. The filters are still applied.

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::{
    common::ScalarValue,
    logical_expr::{BinaryExpr, Expr, Operator, utils::split_conjunction},
};
use greylag_ports::planner::ScanConditions;
use greylag_protocol::messages::history::Span;

pub(super) fn find_conditions(filters: &[Expr]) -> ScanConditions {
    let mut conditions = ScanConditions::default();
    for (column, operator, value) in filters.iter().flat_map(split_conjunction).filter_map(split_comparison) {
        if let (Operator::Eq, Some(Some(text))) = (operator, value.try_as_str()) {
            conditions.texts.insert(column.to_owned(), text.to_owned());
        } else if let Some(span) = count_millis(value).and_then(|millis| bound_span(operator, millis)) {
            let known = conditions.times.entry(column.to_owned()).or_insert(Span::ALL);
            *known = known.intersect(span);
        }
    }
    conditions
}

/// With the column on the left.
fn split_comparison(filter: &Expr) -> Option<(&str, Operator, &ScalarValue)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter else { return None };
    match (left.as_ref(), right.as_ref()) {
        (column, Expr::Literal(value, _)) => Some((find_column(column)?, *op, value)),
        (Expr::Literal(value, _), column) => Some((find_column(column)?, op.swap()?, value)),
        _ => None,
    }
}

/// Also behind a cast that keeps an instant as it is. System tables have milliseconds.
fn find_column(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Column(column) => Some(&column.name),
        Expr::Cast(cast) => match cast.field.data_type() {
            DataType::Timestamp(unit, Some(_)) if *unit != TimeUnit::Second => find_column(&cast.expr),
            _ => None,
        },
        _ => None,
    }
}

/// Rounded down.
fn count_millis(value: &ScalarValue) -> Option<i64> {
    match value {
        ScalarValue::TimestampSecond(Some(count), Some(_)) => Some(count.saturating_mul(1_000)),
        ScalarValue::TimestampMillisecond(Some(count), Some(_)) => Some(*count),
        ScalarValue::TimestampMicrosecond(Some(count), Some(_)) => Some(count.div_euclid(1_000)),
        ScalarValue::TimestampNanosecond(Some(count), Some(_)) => Some(count.div_euclid(1_000_000)),
        _ => None,
    }
}

fn bound_span(operator: Operator, millis: i64) -> Option<Span> {
    let at = u64::try_from(millis).unwrap_or_default();
    match operator {
        Operator::Gt | Operator::GtEq => Some(Span { first: at, ..Span::ALL }),
        Operator::Lt | Operator::LtEq => Some(Span { last: at, ..Span::ALL }),
        Operator::Eq => Some(Span { first: at, last: at }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::{cast, col, lit};

    use super::*;

    #[test]
    fn only_what_holds_for_all_rows_is_found() {
        let micros = |count| lit(ScalarValue::TimestampMicrosecond(Some(count), Some("UTC".into())));
        let at = |unit| cast(col("at"), DataType::Timestamp(unit, Some("UTC".into())));
        let found = find_conditions(&[
            at(TimeUnit::Microsecond).gt(micros(5_999)).and(micros(9_001).gt_eq(col("at"))),
            lit("a").eq(col("query")),
        ]);
        assert_eq!((found.times["at"], found.texts["query"].as_str()), (Span { first: 5, last: 9 }, "a"));
        let others = [
            at(TimeUnit::Second).lt_eq(micros(0)),
            col("at").not_eq(micros(0)),
            col("query").gt(lit("a")),
            col("query").eq(lit("a")).or(col("at").is_null()),
        ];
        assert_eq!(find_conditions(&others), ScanConditions::default());
    }
}
