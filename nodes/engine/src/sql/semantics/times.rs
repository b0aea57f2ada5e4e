//! Literals and casts of times and intervals whose types say more than Arrow's: precisions such as `time(0)`,
//! qualifiers such as `interval day to minute`, and `time with time zone`.

use arrow::datatypes::IntervalMonthDayNano;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, DataType, DateTimeField, Expr, Ident, Interval, IntervalFields, TimezoneInfo,
    TypedString, Value,
};
use greylag_protocol::{
    MeshError, Result,
    text::{calendar::SECOND_NANOS, time},
};

use crate::{
    error::unsupported,
    functions::{
        parse_interval::{Qualifier, limit_interval, parse_interval},
        time_casts::read_time_with_offset,
    },
    sql::ast::{
        call, cast, find_arguments, find_plain_values, function_name, literal, make_number, make_text, strip_brackets,
        text,
    },
    trees::take_expr,
};

/// Fractional digits of a second in PostgreSQL.
pub(super) const SECOND_DIGITS: u64 = 6;
/// Fractional digits of a second in Arrow's intervals.
const INTERVAL_DIGITS: u64 = 9;
const TIME: DataType = DataType::Time(None, TimezoneInfo::None);

/// Rewrites a cast or a literal with a type. Call after its operand is visited.
pub(crate) fn rewrite_cast(expr: &mut Expr) -> Result<()> {
    let is_null =
        matches!(expr, Expr::Cast { expr, .. } if matches!(&**expr, Expr::Value(it) if it.value == Value::Null));
    let (Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. })) = expr else { return Ok(()) };
    match data_type {
        _ if has_offset(data_type) && !is_null => {
            return Err(MeshError::unsupported(
                "the type `time with time zone` is not supported, because no type here keeps the offset of a time of \
                 day: use `time` or `timestamptz`",
            ));
        }
        // DataFusion's nanoseconds end in 2262.
        DataType::Timestamp(digits @ None, _) => *digits = Some(SECOND_DIGITS),
        // PostgreSQL rounds, where DataFusion cuts.
        DataType::Timestamp(Some(digits @ ..SECOND_DIGITS), _) => {
            let wanted = make_number(std::mem::replace(digits, SECOND_DIGITS) as i64);
            *expr = call(Ident::new("round_timestamp"), vec![wanted, take_expr(expr)]);
        }
        DataType::Time(Some(digits @ ..SECOND_DIGITS), _) => {
            let wanted = make_number(*digits as i64);
            *expr = call(Ident::new("round_time"), vec![wanted, take_expr(expr)]);
        }
        DataType::Interval { fields, precision } => {
            let qualifier = fields.take().map(describe_fields);
            let digits = precision.take();
            rewrite_interval_cast(expr, qualifier, digits)?;
        }
        _ => {}
    }
    Ok(())
}

fn has_offset(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Time(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone))
}

fn find_text(expr: &Expr) -> Option<&str> {
    if let Expr::Value(written) = strip_brackets(expr) { text(&written.value) } else { None }
}

/// A qualifier also decides how a literal is read. Other values only lose their smaller fields.
fn rewrite_interval_cast(expr: &mut Expr, qualifier: Option<Qualifier>, digits: Option<u64>) -> Result<()> {
    let has_fields = qualifier.is_some();
    let qualifier = qualifier.unwrap_or(Qualifier::NONE);
    if let Expr::Cast { expr: value, kind, .. } = expr
        && let Some(text) = find_text(value)
    {
        match read_interval(text, qualifier, digits) {
            Ok(Some(parts)) => {
                **value = make_text(&parts);
                return Ok(());
            }
            Ok(None) if !has_fields => {}
            _ if matches!(kind, CastKind::TryCast | CastKind::SafeCast) => **value = literal(Value::Null),
            Ok(None) => return Err(reject_interval()),
            Err(error) => return Err(error),
        }
    }
    if has_fields || digits.is_some() {
        let digits = make_number(count_digits(digits).into());
        *expr = call(Ident::new("limit_interval"), vec![take_expr(expr), make_text(qualifier.last_field), digits]);
    }
    Ok(())
}

/// Writes an interval's parts with their units: DataFusion does not parse `04:05` and `P1Y`, nor most qualifiers.
pub(crate) fn rewrite_interval(interval: &mut Interval) -> Result<()> {
    let Interval { value, leading_field, leading_precision, last_field, fractional_seconds_precision } = &*interval;
    // DataFusion reads `90 MINUTE` and `'2' WEEK`, and refuses a precision of the leading field.
    let Some(text) = find_text(value) else { return Ok(()) };
    let (fields, digits) = match (leading_field, leading_precision, fractional_seconds_precision) {
        (None, ..) => (None, None),
        (Some(DateTimeField::Second), digits, None) => (Some(IntervalFields::Second), *digits),
        (Some(first), None, digits) => match find_fields(first, last_field.as_ref()) {
            Some(fields) => (Some(fields), *digits),
            None => return Ok(()),
        },
        (Some(_), Some(_), _) => return Ok(()),
    };
    match read_interval(text, fields.map_or(Qualifier::NONE, describe_fields), digits)? {
        Some(parts) => *interval = make_interval(&parts),
        None if fields.is_some() => return Err(reject_interval()),
        None => {}
    }
    Ok(())
}

fn reject_interval() -> MeshError {
    MeshError::invalid_statement(
        "an interval does not fit its qualifier: write, for example, `'1 02:03' DAY TO MINUTE`",
    )
}

fn make_interval(parts: &str) -> Interval {
    Interval {
        value: Box::new(make_text(parts)),
        leading_field: None,
        leading_precision: None,
        last_field: None,
        fractional_seconds_precision: None,
    }
}

fn count_digits(digits: Option<u64>) -> u32 {
    digits.map_or(INTERVAL_DIGITS, |digits| digits.min(SECOND_DIGITS)) as u32
}

/// The interval in Arrow's notation. `None` if the text is invalid.
fn read_interval(text: &str, qualifier: Qualifier, digits: Option<u64>) -> Result<Option<String>> {
    let Some(parts) = parse_interval(text, qualifier).filter(|parts| parts.fits_postgres()) else { return Ok(None) };
    match parts.to_interval().and_then(|given| limit_interval(given, qualifier.last_field, count_digits(digits))) {
        Some(IntervalMonthDayNano { months, days, nanoseconds }) => {
            Ok(Some(format!("{months} months {days} days {nanoseconds} nanoseconds")))
        }
        None => Err(unsupported("an interval with more than 2,562,047 hours")),
    }
}

fn find_fields(first: &DateTimeField, last: Option<&DateTimeField>) -> Option<IntervalFields> {
    use DateTimeField::{Day, Hour, Minute, Month, Second, Year};
    Some(match (first, last) {
        (Year, None) => IntervalFields::Year,
        (Month, None) => IntervalFields::Month,
        (Day, None) => IntervalFields::Day,
        (Hour, None) => IntervalFields::Hour,
        (Minute, None) => IntervalFields::Minute,
        (Year, Some(Month)) => IntervalFields::YearToMonth,
        (Day, Some(Hour)) => IntervalFields::DayToHour,
        (Day, Some(Minute)) => IntervalFields::DayToMinute,
        (Day, Some(Second)) => IntervalFields::DayToSecond,
        (Hour, Some(Minute)) => IntervalFields::HourToMinute,
        (Hour, Some(Second)) => IntervalFields::HourToSecond,
        (Minute, Some(Second)) => IntervalFields::MinuteToSecond,
        _ => return None,
    })
}

fn describe_fields(fields: IntervalFields) -> Qualifier {
    use IntervalFields::{
        Day, DayToHour, DayToMinute, DayToSecond, Hour, HourToMinute, HourToSecond, Minute, MinuteToSecond, Month,
        Second, Year, YearToMonth,
    };
    let last_field = match fields {
        Year => "year",
        Month | YearToMonth => "month",
        Day => "day",
        Hour | DayToHour => "hour",
        Minute | DayToMinute | HourToMinute => "minute",
        Second | DayToSecond | HourToSecond | MinuteToSecond => "second",
    };
    Qualifier { last_field, is_minute_to_second: fields == MinuteToSecond }
}

/// Rewrites `day + timetz '10:00-05'` and `timestamptz(day, timetz '10:00-05')`, whose results keep the offset. Call
/// before the operands are visited.
pub(crate) fn rewrite_time_with_offset(expr: &mut Expr) {
    let mut operands: Vec<&mut Expr> = match expr {
        Expr::BinaryOp { left, op: BinaryOperator::Plus, right } => vec![left.as_mut(), right.as_mut()],
        Expr::Function(function)
            if function_name(&function.name) == "timestamptz" && find_plain_values(function).is_some() =>
        {
            find_arguments(function).collect()
        }
        _ => return,
    };
    let [left, right] = &mut operands[..] else { return };
    if matches!(left, Expr::Interval(_)) || matches!(right, Expr::Interval(_)) {
        return;
    }
    let (day, (nanos, seconds)) = match (find_time_with_offset(left), find_time_with_offset(right)) {
        (None, Some(found)) => (take_expr(left), found),
        (Some(found), None) => (take_expr(right), found),
        _ => return,
    };
    let local = call(Ident::new("date_at_time"), vec![day, cast(make_text(&time(nanos)), TIME)]);
    let offset = make_interval(&format!("{} nanoseconds", i64::from(seconds) * SECOND_NANOS));
    *expr = call(Ident::new("timezone"), vec![Expr::Interval(offset), local]);
}

fn find_time_with_offset(expr: &Expr) -> Option<(i64, i32)> {
    let (written, data_type) = match strip_brackets(expr) {
        Expr::TypedString(typed) => (text(&typed.value.value)?, &typed.data_type),
        Expr::Cast { expr, data_type, .. } => (find_text(expr)?, data_type),
        _ => return None,
    };
    if has_offset(data_type) && matches!(data_type, DataType::Time(None, _)) {
        read_time_with_offset(written)
    } else {
        None
    }
}
