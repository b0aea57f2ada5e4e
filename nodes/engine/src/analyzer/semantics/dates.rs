//! A date plus an interval is a timestamp: `DATE '2024-01-01' + INTERVAL '36 hours'` is noon of the next day.
//! DataFusion returns a date and loses the hours.
//!
//! A column of dates is still compared as dates if the interval has whole days: the comparison can then be pushed down
//! or use an index, with the same result.

use std::sync::Arc;

use arrow::datatypes::{DataType, IntervalMonthDayNano, TimeUnit};
use datafusion::{
    common::{DFSchema, Result},
    logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, cast},
    scalar::ScalarValue,
};
use greylag_protocol::text::{calendar::SECOND_NANOS, zone::Zone};

use super::exact::choose_number_type;
use crate::functions::{call::Scalar, fields::choose_extract, scalar_function, time_casts::read_moment};

const TIMESTAMP: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);

fn is_date(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Date32 | DataType::Date64)
}

/// Casts the date in a sum with an interval to a timestamp, and a timestamp whose unit is too coarse for it.
pub(super) fn exact(sides: &mut [&mut Expr; 2], schema: &DFSchema) -> bool {
    let (at, time) = match [&sides[0], &sides[1]].map(|side| side.get_type(schema).ok()) {
        [Some(time), Some(DataType::Interval(_))] => (0, time),
        [Some(DataType::Interval(_)), Some(time)] => (1, time),
        _ => return false,
    };
    let has_seconds = matches!(sides[1 - at].as_literal(), Some(ScalarValue::IntervalMonthDayNano(Some(by))) if by.nanoseconds % SECOND_NANOS == 0);
    let finer = match time {
        DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone) if !has_seconds => {
            DataType::Timestamp(TimeUnit::Microsecond, zone)
        }
        date if is_date(&date) => TIMESTAMP,
        _ => return false,
    };
    *sides[at] = cast(std::mem::take(sides[at]), finer);
    true
}

/// Gives a choice between dates and timestamps one type.
pub(super) fn unite(choices: &mut [&mut Expr], schema: &DFSchema) -> bool {
    texts_beside(choices, schema) | same_unit(choices, schema)
}

/// `date_part('year', d) = 2024` compares exact numbers, so that it can become a range of `d`.
pub(super) fn compare_whole_part(sides: &mut [&mut Expr; 2], schema: &DFSchema) -> Result<bool> {
    let is_whole = sides
        .each_ref()
        .map(|side| matches!(side, Expr::Literal(..)) && side.get_type(schema).is_ok_and(|of| of.is_integer()));
    for (at, side) in sides.iter_mut().enumerate() {
        if let Expr::ScalarFunction(call) = side
            && is_whole[1 - at]
            && call.name() == "date_part"
            && Scalar::find(&call.func).is_some()
            && let Some(field) = call.args.first().and_then(|field| field.as_literal()?.try_as_str()?)
        {
            call.func = Arc::new(scalar_function(choose_extract(field))?);
            return Ok(true);
        }
    }
    Ok(false)
}

/// Converts the sides of a comparison with dates and times to types that compare correctly.
pub(super) fn comparable(sides: &mut [&mut Expr], schema: &DFSchema) -> bool {
    texts_beside(sides, schema) | (alike(sides, schema) || align_units(sides, schema))
}

/// Gives dates and timestamps, or times of day, a common unit. Only their types decide.
pub(super) fn align_units(sides: &mut [&mut Expr], schema: &DFSchema) -> bool {
    same_unit(sides, schema) || widen_times(sides, schema)
}

/// Casts text literals to the time type on the other side. DataFusion would use nanoseconds, which end in 2262.
fn texts_beside(sides: &mut [&mut Expr], schema: &DFSchema) -> bool {
    let is_text = |side: &Expr| matches!(side, Expr::Literal(ScalarValue::Utf8(Some(_)), _));
    if !sides.iter().any(|side| is_text(side)) {
        return false;
    }
    let time = sides.iter().find_map(|side| {
        let found = side.get_type(schema).ok()?;
        matches!(found, DataType::Timestamp(..) | DataType::Time64(_) | DataType::Time32(_)).then_some(found)
    });
    let Some(time) = time else { return false };
    for side in sides.iter_mut().filter(|side| is_text(side)) {
        let to = side.as_literal().map_or_else(|| time.clone(), |text| choose_text_type(text, &time));
        **side = cast(std::mem::take(*side), to);
    }
    true
}

/// The type that a text is read as beside a value of this type: one with more digits if the text needs them.
pub(crate) fn choose_text_type(text: &ScalarValue, beside: &DataType) -> DataType {
    let finer = match beside {
        DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone) => {
            DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
        }
        DataType::Time32(_) => DataType::Time64(TimeUnit::Microsecond),
        _ => {
            let number = text.try_as_str().flatten().and_then(|text| choose_number_type(text, beside));
            return number.unwrap_or_else(|| beside.clone());
        }
    };
    let read = |to: &DataType| read_moment(text.try_as_str()??, to, Zone::UTC)?.cast_to(&finer).ok();
    let is_exact = read(beside).is_some_and(|cut| Some(cut) == read(&finer));
    if is_exact { beside.clone() } else { finer }
}

/// Compares times of day in the finest of their units. DataFusion would refuse.
fn widen_times(sides: &mut [&mut Expr], schema: &DFSchema) -> bool {
    let times = sides.iter().map(|side| match side.get_type(schema).ok()? {
        time @ (DataType::Time32(unit) | DataType::Time64(unit)) => Some((unit, time)),
        _ => None,
    });
    let Some(times) = times.collect::<Option<Vec<_>>>() else { return false };
    let Some((finest, common)) = times.iter().max() else { return false };
    for (side, _) in sides.iter_mut().zip(&times).filter(|(_, (unit, _))| unit != finest) {
        **side = cast(std::mem::take(*side), common.clone());
    }
    times.iter().any(|(unit, _)| unit != finest)
}

/// Compares as dates if all timestamps among the sides are whole days.
fn alike(sides: &mut [&mut Expr], schema: &DFSchema) -> bool {
    let types: Vec<Option<DataType>> = sides.iter().map(|side| side.get_type(schema).ok()).collect();
    let dates = types.iter().flatten().filter(|data_type| **data_type == DataType::Date32).count();
    if dates == 0 || dates == sides.len() {
        return false;
    }
    let days: Option<Vec<Expr>> = sides
        .iter()
        .zip(&types)
        .map(|(side, data_type)| match data_type {
            Some(DataType::Date32) => Some((**side).clone()),
            _ => whole_days(side, schema),
        })
        .collect();
    let Some(days) = days else { return false };
    for (side, day) in sides.iter_mut().zip(days) {
        **side = day;
    }
    true
}

/// Compares dates and timestamps of different units as microseconds: DataFusion would use nanoseconds, which end in
/// 2262.
fn same_unit(sides: &mut [&mut Expr], schema: &DFSchema) -> bool {
    let types: Option<Vec<DataType>> = sides.iter().map(|side| side.get_type(schema).ok()).collect();
    let Some(types) = types else { return false };
    let zones: Vec<_> = types
        .iter()
        .filter_map(|data_type| match data_type {
            DataType::Timestamp(_, zone) => Some(zone),
            _ => None,
        })
        .collect();
    // Beside an instant, a local time becomes one.
    let Some(zone) = zones.iter().max_by_key(|zone| zone.is_some()) else { return false };
    let known = |data_type: &DataType| is_date(data_type) || matches!(data_type, DataType::Timestamp(..));
    if !types.iter().all(known) || types.iter().all(|one| *one == types[0]) {
        return false;
    }
    let common = DataType::Timestamp(TimeUnit::Microsecond, (*zone).clone());
    for (side, data_type) in sides.iter_mut().zip(&types) {
        if *data_type != common {
            **side = cast(std::mem::take(*side), common.clone());
        }
    }
    true
}

/// `date + interval` as a date, if that loses nothing.
fn whole_days(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    match expr {
        Expr::Cast(cast) if *cast.field.data_type() == TIMESTAMP => {
            (cast.expr.get_type(schema).ok()? == DataType::Date32).then(|| (*cast.expr).clone())
        }
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Plus | Operator::Minus), right }) => {
            let (date, interval) = if is_whole(right) { (left, right) } else { (right, left) };
            if !is_whole(interval) || (*op == Operator::Minus && std::ptr::eq(interval, left)) {
                return None;
            }
            let date = Box::new(whole_days(date, schema)?);
            Some(Expr::BinaryExpr(BinaryExpr::new(date, *op, interval.clone())))
        }
        _ => None,
    }
}

/// Whether this is an interval of months and days only.
fn is_whole(expr: &Expr) -> bool {
    matches!(
        expr,
        Expr::Literal(
            ScalarValue::IntervalMonthDayNano(Some(IntervalMonthDayNano { nanoseconds: 0, .. }))
                | ScalarValue::IntervalYearMonth(Some(_)),
            _
        )
    )
}
