//! Calls and operators that stand for other expressions: the clock, casts by the name of their type,
//! `OVERLAPS` and `LIKE ANY`.

use datafusion::sql::sqlparser::ast::{BinaryOperator, DataType, Expr, Ident, TimezoneInfo, UnaryOperator, Value};
use greylag_protocol::Result;

use super::{
    named_arguments::order_arguments,
    type_names::{INSTANT, find_type},
};
use crate::{
    functions::template::is_strftime,
    sql::ast::{
        call, cast, find_arguments, find_plain_arguments, function_name, literal, make_number, make_text, text,
    },
    trees::take_expr,
};

const LOCAL: DataType = DataType::Timestamp(Some(6), TimezoneInfo::None);

/// DataFusion's `now()` is UTC without a time zone.
fn read_clock() -> Expr {
    call(Ident::new("timezone"), vec![make_text("UTC"), call(Ident::new("now"), Vec::new())])
}

/// Call after the arguments are visited.
pub(crate) fn rewrite_call(expr: &mut Expr) -> Result<()> {
    let Expr::Function(function) = expr else { return Ok(()) };
    order_arguments(function)?;
    let Some(count) = find_plain_arguments(function).map(<[_]>::len) else { return Ok(()) };
    let name = function_name(&function.name);
    if find_arguments(function).count() < count {
        return Ok(());
    }
    let has_quoted_percent = find_arguments(function).nth(1).is_some_and(|template| is_percent_quoted(template));
    let mut take_first = || find_arguments(function).next().map_or_else(|| literal(Value::Null), take_expr);
    *expr = match (name.as_str(), count) {
        ("now" | "current_timestamp" | "transaction_timestamp" | "statement_timestamp" | "clock_timestamp", 0) => {
            read_clock()
        }
        ("current_timestamp", 1) => call(Ident::new("round_timestamp"), vec![take_first(), read_clock()]),
        ("localtimestamp", 0) => cast(read_clock(), LOCAL),
        ("localtimestamp", 1) => call(Ident::new("round_timestamp"), vec![take_first(), cast(read_clock(), LOCAL)]),
        ("current_date" | "today", 0) => cast(read_clock(), DataType::Date),
        ("current_time" | "localtime", 0) => cast(read_clock(), DataType::Time(None, TimezoneInfo::None)),
        ("current_time" | "localtime", 1) => call(
            Ident::new("round_time"),
            vec![take_first(), cast(read_clock(), DataType::Time(None, TimezoneInfo::None))],
        ),
        ("timestamptz", 2) => {
            cast(call(Ident::new("date_at_time"), find_arguments(function).map(take_expr).collect()), INSTANT)
        }
        ("strftime" | "strptime", 2) if has_quoted_percent => {
            let mut args: Vec<Expr> = find_arguments(function).map(take_expr).collect();
            if name == "strftime" {
                call(Ident::new("write_strftime"), args)
            } else {
                // Only DataFusion's function takes several templates.
                args.extend(args.last().cloned());
                call(Ident::new(name), args)
            }
        }
        ("gen_random_uuid", 0) => cast(take_expr(expr), DataType::Uuid),
        ("jsonb_object", _) => {
            function.name = vec![Ident::new("json_object")].into();
            cast(take_expr(expr), DataType::JSONB)
        }
        ("jsonb_extract_path" | "jsonb_extract_path_text", _) => {
            let literals = find_arguments(function).take(1).filter(|first| matches!(first, Expr::Value(_)));
            literals.for_each(|document| *document = cast(take_expr(document), DataType::JSONB));
            return Ok(());
        }
        (name, 1) => match find_type(name) {
            Some(data_type) => cast(take_first(), data_type),
            None => return Ok(()),
        },
        _ => return Ok(()),
    };
    Ok(())
}

/// Whether each `%` of a template is between quotes, where `to_char` and `to_timestamp` take it for text.
fn is_percent_quoted(template: &Expr) -> bool {
    let Expr::Value(written) = template else { return false };
    text(&written.value).is_some_and(|template| template.contains('%') && !is_strftime(template))
}

/// Returns whether it was one of these operators.
pub(crate) fn rewrite_operator(expr: &mut Expr) -> bool {
    let is_negated = matches!(expr, Expr::Like { negated: true, .. } | Expr::ILike { negated: true, .. });
    let like =
        format!("{}~~{}", if is_negated { "!" } else { "" }, if matches!(expr, Expr::ILike { .. }) { "*" } else { "" });
    let quantifier = if matches!(expr, Expr::AllOp { .. }) { "ALL" } else { "ANY" };
    let match_patterns = |value: &mut Expr, patterns: &mut Expr, operator: &str, quantifier| {
        let patterns = match take_expr(patterns) {
            // `LIKE ANY ('a%', 'b%')`
            Expr::Tuple(each) => call(Ident::new("make_array"), each),
            list => list,
        };
        call(Ident::new("match_patterns"), vec![take_expr(value), patterns, make_text(operator), make_text(quantifier)])
    };
    *expr = match expr {
        Expr::Like { expr, pattern, any, escape_char: None, .. }
        | Expr::ILike { expr, pattern, any, escape_char: None, .. } => match &mut **pattern {
            patterns if *any => match_patterns(expr, patterns, &like, "ANY"),
            Expr::Function(all) if function_name(&all.name) == "all" => match find_arguments(all).next() {
                Some(patterns) => match_patterns(expr, patterns, &like, "ALL"),
                None => return false,
            },
            _ => return false,
        },
        Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right }
            if compare_op.to_string().contains('~') && !matches!(**right, Expr::Subquery(_)) =>
        {
            match_patterns(left, right, &compare_op.to_string(), quantifier)
        }
        Expr::BinaryOp { left, op: BinaryOperator::Overlaps, right } => match (&mut **left, &mut **right) {
            (Expr::Tuple(one), Expr::Tuple(other)) => {
                call(Ident::new("overlaps"), one.drain(..).chain(other.drain(..)).collect())
            }
            _ => return false,
        },
        Expr::UnaryOp { op: UnaryOperator::BitwiseNot, expr } => Expr::Nested(Box::new(Expr::BinaryOp {
            left: Box::new(take_expr(expr)),
            op: BinaryOperator::PGBitwiseXor,
            right: Box::new(cast(make_number(-1), DataType::SmallInt(None))),
        })),
        _ => return false,
    };
    true
}
