//! Rewrites a `SELECT` so that MySQL and MariaDB compute with dates as the connector reads them.
//!
//! | column | problem | its value becomes |
//! |---|---|---|
//! | `DATE`, `DATETIME` | `0000-00-00` and `2024-02-31` are read as NULL | `IF(<d exists>, d, NULL)` |
//! | `TIMESTAMP` | it is sent and compared as local time, which repeats an hour | `NULLIF(UNIX_TIMESTAMP(t), 0)` |
//!
//! No index covers these expressions. So a filter, where NULL and false mean the same, also compares the bare column:
//! `d < x AND <d exists>`, and `<value of t> < n AND t <= FROM_UNIXTIME(n + <margin>)`.
//!
//! The account's own settings apply, because views depend on them. So a `TIMESTAMP` travels as Unix time, which no time
//! zone of the session changes.

use std::ops::RangeInclusive;

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use greylag_protocol::duration::DAY_SECONDS;

use super::{Grammar, mysql::MySql, select};
use crate::pushdown::{
    convert::BaseColumn,
    ir::{BinaryOp, DateColumn, IsTest, OrderKey, OutputColumn, Scalar, Select},
};

/// Unix times that `FROM_UNIXTIME` accepts in every version, with room for the margin.
const BOUND_SECONDS: RangeInclusive<i64> = 3 * DAY_SECONDS..=i32::MAX as i64 - 3 * DAY_SECONDS;

/// The columns of a scan that need this rewrite.
pub(super) fn list_dates(columns: &[BaseColumn]) -> Vec<DateColumn> {
    let describe = |column: &BaseColumn| {
        let is_instant = match column.field.data_type() {
            DataType::Date32 => false,
            DataType::Timestamp(_, zone) => zone.is_some(),
            _ => return None,
        };
        // The server counts distinct values only in indexes.
        Some(DateColumn { name: column.field.name().clone(), is_instant, is_indexed: column.distinct.is_some() })
    };
    columns.iter().filter_map(describe).collect()
}

pub(super) fn write(select: &Select) -> Option<String> {
    let dates = Dates(select);
    dates.write_extremes().or_else(|| select::write(&MySql, &dates.rewrite_select()))
}

/// The original `SELECT`, whose tables say which columns are dates.
struct Dates<'a>(&'a Select);

impl Dates<'_> {
    fn list_columns(&self) -> impl Iterator<Item = (u32, &DateColumn)> {
        let tables = std::iter::once(&self.0.from).chain(self.0.joins.iter().map(|join| &join.table));
        tables.flat_map(|table| table.dates.iter().map(|date| (table.id, date)))
    }

    fn find_date(&self, scalar: &Scalar) -> Option<&DateColumn> {
        let Scalar::Column { table, name } = scalar else { return None };
        self.list_columns().find(|(id, date)| id == table && date.name == *name).map(|(_, date)| date)
    }

    fn rewrite_select(&self) -> Select {
        let mut select = self.0.clone();
        let grouped = select.group.is_some();
        for filters in select.joins.iter_mut().map(|join| &mut join.on).chain([&mut select.filters]) {
            *filters = self.rewrite_filters(filters);
        }
        select.group.iter_mut().flatten().for_each(|key| self.rewrite_value(key, false));
        select.having.iter_mut().for_each(|condition| self.rewrite_value(condition, grouped));
        for key in select.order.iter_mut().filter(|key| grouped || !self.sorts_as_stored(&key.scalar)) {
            self.rewrite_value(&mut key.scalar, grouped);
        }
        for OutputColumn { scalar, name } in &mut select.columns {
            // The connector itself reads a date that does not exist as NULL.
            if grouped || self.find_date(scalar).is_none_or(|date| date.is_instant) {
                self.rewrite_value(scalar, grouped);
            }
            // An alias would hide the column from later clauses. The result's columns are read by position.
            while !matches!(scalar, Scalar::Column { .. }) && self.list_columns().any(|(_, date)| date.name == *name) {
                name.push('_');
            }
        }
        select
    }

    /// Whether an index has the column's order, because a filter leaves only dates that exist.
    fn sorts_as_stored(&self, column: &Scalar) -> bool {
        // MySQL may sort a join in a temporary table, into which it copies an instant as local time.
        let joins = !self.0.joins.is_empty() || self.0.filters.iter().any(|one| matches!(one, Scalar::InSelect { .. }));
        self.find_date(column).is_some_and(|date| date.is_indexed && !(date.is_instant && joins))
            && self.0.filters.iter().any(|filter| list_strict_operands(filter).contains(&column))
    }

    /// Replaces each date by its value. `grouped` says that a column outside of an aggregate is a group's key.
    fn rewrite_value(&self, scalar: &mut Scalar, grouped: bool) {
        if let Some(date) = self.find_date(scalar) {
            let value = match date.is_instant {
                true => call("NULLIF", [call("UNIX_TIMESTAMP", [scalar.clone()]), write_number(0)]),
                false => {
                    call("IF", [Scalar::And(check_exists(scalar)), scalar.clone(), Scalar::Literal(ScalarValue::Null)])
                }
            };
            // `ONLY_FULL_GROUP_BY` does not recognize a repeated expression as the key.
            *scalar = if grouped { call("min", [value]) } else { value };
            return;
        }
        match scalar {
            Scalar::Binary { left, right, .. } => {
                self.rewrite_value(left, grouped);
                self.rewrite_value(right, grouped);
            }
            Scalar::And(parts) | Scalar::Or(parts) => {
                parts.iter_mut().for_each(|part| self.rewrite_value(part, grouped))
            }
            Scalar::Not(inner) | Scalar::Is { scalar: inner, .. } | Scalar::InList { needle: inner, .. } => {
                self.rewrite_value(inner, grouped);
            }
            Scalar::Aggregate { arguments, .. } => {
                arguments.iter_mut().for_each(|argument| self.rewrite_value(argument, false))
            }
            // Nothing else that is sent to MySQL has a date as its operand.
            _ => {}
        }
    }

    /// Conditions that are all true for the same rows, and can use indexes.
    fn rewrite_filters(&self, filters: &[Scalar]) -> Vec<Scalar> {
        let mut all = Vec::with_capacity(filters.len());
        for filter in filters {
            let dates = list_strict_operands(filter).into_iter();
            let dates: Vec<_> = dates.filter(|one| self.find_date(one).is_some_and(|date| !date.is_instant)).collect();
            let mut rewritten = filter.clone();
            match &mut rewritten {
                Scalar::And(parts) => *parts = self.rewrite_filters(parts),
                Scalar::Or(parts) => {
                    let rewrite = |part| Scalar::all(self.rewrite_filters(std::slice::from_ref(part)));
                    *parts = parts.iter().filter_map(rewrite).collect();
                }
                // A semi-join, whose key is never an instant.
                Scalar::InSelect { select, .. } => **select = Dates(select).rewrite_select(),
                other if dates.is_empty() => self.rewrite_value(other, false),
                _ => {}
            }
            all.push(rewritten);
            for extra in dates.into_iter().flat_map(check_exists).chain(self.bound_instant(filter)) {
                if !all.contains(&extra) {
                    all.push(extra);
                }
            }
        }
        all
    }

    /// A range of local times that contains every row for which a comparison of an instant is true.
    fn bound_instant(&self, filter: &Scalar) -> Vec<Scalar> {
        let (column, op, values) = match filter {
            Scalar::Binary { op, left, right } => (left, *op, std::slice::from_ref(&**right)),
            Scalar::InList { needle, list, negated: false } => (needle, BinaryOp::Eq, &list[..]),
            _ => return Vec::new(),
        };
        let seconds = values.iter().filter_map(|value| match value {
            Scalar::Literal(ScalarValue::TimestampMicrosecond(Some(micros), Some(_))) => {
                Some(micros.div_euclid(1_000_000))
            }
            _ => None,
        });
        // A bound outside of the range is moved only where that admits more rows.
        let (first, last) = BOUND_SECONDS.into_inner();
        let low = seconds.clone().min().filter(|_| matches!(op, BinaryOp::Eq | BinaryOp::Gt | BinaryOp::GtEq));
        let high = seconds.max().filter(|_| matches!(op, BinaryOp::Eq | BinaryOp::Lt | BinaryOp::LtEq));
        let low =
            low.filter(|low| *low >= first).map(|low| (BinaryOp::GtEq, widen_bound(low.min(last), BinaryOp::Minus)));
        let high = high
            .filter(|high| *high < last)
            .map(|high| (BinaryOp::LtEq, widen_bound(first.max(high + 1), BinaryOp::Plus)));
        low.into_iter().chain(high).map(|(op, bound)| Scalar::binary(op, (**column).clone(), bound)).collect()
    }

    /// `SELECT min(d), max(d) FROM t` as reads of the ends of an index. `None` for any other `SELECT`.
    fn write_extremes(&self) -> Option<String> {
        let Select { from, columns, .. } = self.0;
        let whole_table = Select::from(from.clone());
        if self.0.group != Some(Vec::new())
            || *self.0 != (Select { group: Some(Vec::new()), columns: columns.clone(), ..whole_table.clone() })
        {
            return None;
        }
        let write_end = |OutputColumn { scalar, name }: &OutputColumn| {
            let Scalar::Aggregate { function, arguments, .. } = scalar else { return None };
            let column = arguments.first()?;
            let date = self.find_date(column).filter(|date| date.is_indexed && matches!(&**function, "min" | "max"))?;
            let scalar = column.clone();
            let descending = function == "max";
            let end = Select {
                filters: vec![scalar.clone().is(IsTest::NotNull)],
                order: vec![OrderKey { scalar: scalar.clone(), descending, nulls_first: !descending }],
                limit: Some(1),
                columns: vec![OutputColumn { scalar, name: date.name.clone() }],
                ..whole_table.clone()
            };
            Some(format!("({}) AS {}", write(&end)?, MySql.quote(name)))
        };
        let ends: Vec<String> = columns.iter().map(write_end).collect::<Option<_>>()?;
        (!ends.is_empty()).then(|| format!("SELECT {}", ends.join(", ")))
    }
}

/// The operands that must not be NULL for a condition to be true.
fn list_strict_operands(condition: &Scalar) -> Vec<&Scalar> {
    match condition {
        Scalar::Binary { op, left, right } if op.is_comparison() => vec![left, right],
        Scalar::InList { needle, .. } | Scalar::InSelect { needle, negated: false, .. } => vec![needle],
        Scalar::Is { scalar, test: IsTest::NotNull } => vec![scalar],
        _ => Vec::new(),
    }
}

/// Conditions that are all true if the date exists. `LAST_DAY` is NULL for the month 0.
fn check_exists(date: &Scalar) -> Vec<Scalar> {
    let (day, last_day) = (call("DAY", [date.clone()]), call("DAY", [call("LAST_DAY", [date.clone()])]));
    vec![Scalar::binary(BinaryOp::Gt, day.clone(), write_number(0)), Scalar::binary(BinaryOp::LtEq, day, last_day)]
}

/// The local time of an instant, moved outwards if the zone's offset changes within a day of it. The margin is twice
/// that change, because both the bound and a row's value may be taken for the other pass of a repeated hour.
fn widen_bound(seconds: i64, outwards: BinaryOp) -> Scalar {
    let local = |seconds| call("TO_SECONDS", [call("FROM_UNIXTIME", [write_number(seconds)])]);
    let two_days = Scalar::binary(BinaryOp::Minus, local(seconds + DAY_SECONDS), local(seconds - DAY_SECONDS));
    let change = call("ABS", [Scalar::binary(BinaryOp::Minus, two_days, write_number(2 * DAY_SECONDS))]);
    let margin = Scalar::binary(BinaryOp::Multiply, write_number(2), change);
    call("FROM_UNIXTIME", [Scalar::binary(outwards, write_number(seconds), margin)])
}

fn call<const N: usize>(name: &str, arguments: [Scalar; N]) -> Scalar {
    Scalar::Function { name: name.to_owned(), arguments: arguments.into() }
}

fn write_number(number: i64) -> Scalar {
    Scalar::Literal(number.into())
}
