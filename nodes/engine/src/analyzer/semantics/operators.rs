//! PostgreSQL's operators where DataFusion lacks them or gives them another type. Only statements get them: the SQL that
//! edges receive has DataFusion's meaning.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, IntervalUnit};
use datafusion::{
    common::{DFSchema, Result, ScalarValue},
    functions::{core, string, unicode},
    logical_expr::{
        Expr, ExprSchemable, GetFieldAccess, cast,
        expr::Placeholder,
        lit,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr},
    },
    sql::sqlparser::ast::BinaryOperator,
};
use greylag_protocol::text::zone::Zone;

use crate::functions::{
    call::unsupported, fields::choose_extract, overloads::add_overloads, overrides::make_get_field,
    parse_time::is_relative, readable, regex::translate_for_operator, scalar_function, time_casts::read_moment,
    zones::LOCAL,
};

const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

type Planned = Result<PlannerResult<RawBinaryExpr>>;

#[derive(Debug)]
pub(crate) struct PostgresOperators;

impl ExprPlanner for PostgresOperators {
    fn plan_binary_op(&self, expr: RawBinaryExpr, schema: &DFSchema) -> Planned {
        use BinaryOperator::{
            ArrowAt, AtArrow, AtAt, AtQuestion, Custom, Divide, HashMinus, Minus, Multiply, PGBitwiseShiftLeft,
            PGBitwiseShiftRight, PGOverlap, PGRegexIMatch, PGRegexMatch, PGRegexNotIMatch, PGRegexNotMatch,
            PGStartsWith, Plus, Question, QuestionAnd, QuestionPipe, StringConcat,
        };
        let plan_typed = match &expr.op {
            Question => return call("jsonb_exists", vec![expr.left, expr.right]),
            QuestionPipe => return call("jsonb_exists_any", vec![expr.left, expr.right]),
            QuestionAnd => return call("jsonb_exists_all", vec![expr.left, expr.right]),
            HashMinus => return call("jsonb_delete_path", vec![expr.left, expr.right]),
            AtQuestion => return call("jsonb_path_exists", vec![expr.left, expr.right, lit("{}"), lit(true)]),
            AtAt => return call("jsonb_path_match", vec![expr.left, expr.right, lit("{}"), lit(true)]),
            PGStartsWith => return Ok(PlannerResult::Planned(string::starts_with().call(vec![expr.left, expr.right]))),
            PGRegexMatch | PGRegexIMatch | PGRegexNotMatch | PGRegexNotIMatch => return plan_match(expr),
            AtArrow | ArrowAt | PGOverlap | PGBitwiseShiftLeft | PGBitwiseShiftRight | Custom(_) => plan_containment,
            Plus | Minus => plan_sum,
            Multiply | Divide => plan_product,
            StringConcat if is_untyped(&expr.left) && is_untyped(&expr.right) => {
                let [left, right] = [expr.left, expr.right].map(|side| cast(side, DataType::Utf8));
                return Ok(PlannerResult::Original(RawBinaryExpr { op: StringConcat, left, right }));
            }
            StringConcat if [&expr.left, &expr.right].iter().any(|side| matches!(side, Expr::Placeholder(_))) => {
                plan_joined_placeholder
            }
            _ => return Ok(PlannerResult::Original(read_list_literal(expr, schema))),
        };
        // DataFusion reports operands without a type.
        match [&expr.left, &expr.right].map(|side| side.get_type(schema)) {
            [Ok(left), Ok(right)] => plan_typed(expr, [left, right]),
            _ => Ok(PlannerResult::Original(expr)),
        }
    }

    /// `doc['a'][0]`, and subscripts before the first element, which DataFusion counts from the end.
    fn plan_field_access(
        &self,
        mut access: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let data_type = access.expr.get_type(schema).unwrap_or(DataType::Null);
        match &mut access.field_access {
            GetFieldAccess::NamedStructField { name } if data_type.is_string() => {
                // A number in quotes is a key of an object, and a position in an array.
                let is_number = name.try_as_str().flatten().is_some_and(|key| key.parse::<i64>().is_ok());
                let function = if is_number { "json_extract_path" } else { "json_get" };
                return call(function, vec![access.expr, lit(name.clone())]);
            }
            GetFieldAccess::NamedStructField { name } if matches!(data_type, DataType::Struct(_)) => {
                return Ok(PlannerResult::Planned(make_get_field().call(vec![access.expr, lit(name.clone())])));
            }
            GetFieldAccess::ListIndex { key } if data_type.is_string() => {
                return call("json_get", vec![access.expr, std::mem::take(key)]);
            }
            GetFieldAccess::ListIndex { key } if data_type.is_list() => raise_to(key, 0)?,
            GetFieldAccess::ListRange { start, stop, .. } if data_type.is_list() => {
                raise_to(start, 1)?;
                raise_to(stop, 0)?;
            }
            _ => {}
        }
        Ok(PlannerResult::Original(access))
    }

    fn plan_extract(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        call(choose_extract(args.first().and_then(find_literal).unwrap_or_default()), args)
    }

    fn plan_substring(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        if args.len() == 3 && find_literal(&args[1]).is_some_and(|start| start.trim().parse::<i64>().is_err()) {
            return unsupported("`substring` with a pattern of SIMILAR TO whose ESCAPE is not a literal");
        }
        Ok(PlannerResult::Planned(add_overloads(unicode::substr()).call(args)))
    }

    fn plan_overlay(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        Ok(PlannerResult::Planned(add_overloads(core::overlay()).call(args)))
    }
}

fn call<T>(name: &str, args: Vec<Expr>) -> Result<PlannerResult<T>> {
    Ok(PlannerResult::Planned(scalar_function(name)?.call(args)))
}

fn find_literal(expr: &Expr) -> Option<&str> {
    expr.as_literal()?.try_as_str()?
}

fn is_untyped(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(ScalarValue::Null, _)) || matches!(expr, Expr::Placeholder(it) if it.field.is_none())
}

fn raise_to(subscript: &mut Expr, least: i64) -> Result<()> {
    if !matches!(subscript.as_literal(), Some(ScalarValue::Int64(Some(number))) if *number >= least) {
        *subscript = scalar_function("raise_subscript")?.call(vec![std::mem::take(subscript), lit(least)]);
    }
    Ok(())
}

/// In `labels = '{a,b}'`, `labels || '{c}'` and `labels || NULL`, the literal is a list.
fn read_list_literal(mut expr: RawBinaryExpr, schema: &DFSchema) -> RawBinaryExpr {
    let is_list = |side: &Expr| match side {
        Expr::Literal(ScalarValue::Null, _) => expr.op == BinaryOperator::StringConcat,
        _ => find_literal(side).is_some_and(|text| text.starts_with('{')),
    };
    let (literal, other) = match (&mut expr.left, &mut expr.right) {
        (other, literal) | (literal, other) if is_list(literal) => (literal, other),
        _ => return expr,
    };
    if let Ok(list @ DataType::List(_)) = other.get_type(schema) {
        *literal = cast(std::mem::take(literal), list);
    }
    expr
}

/// DataFusion's operator stays where it can: it turns simple patterns into `LIKE`.
fn plan_match(mut expr: RawBinaryExpr) -> Planned {
    if let Some(pattern) = find_literal(&expr.right)
        && let Some(translated) = translate_for_operator(pattern)?
    {
        expr.right = lit(translated);
        return Ok(PlannerResult::Original(expr));
    }
    let operator = expr.op.to_string();
    let flags = lit(if operator.ends_with('*') { "i" } else { "" });
    let matches = scalar_function("regexp_like")?.call(vec![expr.left, expr.right, flags]);
    Ok(PlannerResult::Planned(if operator.starts_with('!') { !matches } else { matches }))
}

/// Texts may be `jsonb`, ranges or addresses, which `logical_types` tells apart.
fn plan_containment(expr: RawBinaryExpr, types: [DataType; 2]) -> Planned {
    let operator = expr.op.to_string();
    let is_list =
        |of: &DataType| matches!(of, DataType::List(_) | DataType::LargeList(_) | DataType::FixedSizeList(..));
    match operator.as_str() {
        "@>" if types.iter().any(is_list) => call("array_includes", vec![expr.left, expr.right]),
        "<@" if types.iter().any(is_list) => call("array_includes", vec![expr.right, expr.left]),
        "&&" if types.iter().any(is_list) => call("array_overlaps", vec![expr.left, expr.right]),
        "<<" | ">>" if !types[0].is_string() => Ok(PlannerResult::Original(expr)),
        "@>" | "<@" | "&&" | "<<" | ">>" | "<<=" | ">>=" => {
            call("relate_values", vec![expr.left, expr.right, lit(operator)])
        }
        _ => Ok(PlannerResult::Original(expr)),
    }
}

/// In `$1 || id`, the placeholder is a text, and does not take the type of the other side.
fn plan_joined_placeholder(mut expr: RawBinaryExpr, types: [DataType; 2]) -> Planned {
    if types.iter().any(|own| own.is_numeric() || own.is_temporal() || *own == DataType::Boolean) {
        for side in [&mut expr.left, &mut expr.right].into_iter().filter(|side| is_untyped(side)) {
            *side = cast(std::mem::take(side), DataType::Utf8);
        }
    }
    Ok(PlannerResult::Original(expr))
}

fn plan_product(expr: RawBinaryExpr, [left, right]: [DataType; 2]) -> Planned {
    let is_span = |of: &DataType| matches!(of, DataType::Interval(_) | DataType::Duration(_));
    match expr.op {
        _ if left.is_string() && right.is_string() => unsupported(format_args!("`{}` of texts or ranges", expr.op)),
        _ if is_span(&left) == is_span(&right) => Ok(PlannerResult::Original(expr)),
        BinaryOperator::Multiply if is_span(&left) => call("interval_times", vec![expr.left, expr.right]),
        BinaryOperator::Multiply => call("interval_times", vec![expr.right, expr.left]),
        _ if is_span(&left) => call("interval_part", vec![expr.left, expr.right]),
        _ => Ok(PlannerResult::Original(expr)),
    }
}

fn plan_sum(mut expr: RawBinaryExpr, mut types: [DataType; 2]) -> Planned {
    use DataType::{Date32, Time32, Time64, Timestamp};
    let is_minus = expr.op == BinaryOperator::Minus;
    for (at, side) in [&mut expr.left, &mut expr.right].into_iter().enumerate() {
        if let Some(chosen) = choose_type(side, &types[1 - at], is_minus) {
            *side = match std::mem::take(side) {
                Expr::Placeholder(Placeholder { id, .. }) => {
                    Expr::Placeholder(Placeholder { id, field: Some(Arc::new(Field::new("", chosen.clone(), true))) })
                }
                literal => cast(literal, chosen.clone()),
            };
            types[at] = chosen;
        }
    }
    match (&types[0], &types[1], is_minus) {
        (Timestamp(..), Timestamp(..) | Date32, true) | (Date32, Timestamp(..), true) => {
            call("time_between", vec![expr.left, expr.right])
        }
        (Date32, Time32(_) | Time64(_), false) => call("date_at_time", vec![expr.left, expr.right]),
        (Time32(_) | Time64(_), Date32, false) => call("date_at_time", vec![expr.right, expr.left]),
        (Date32, DataType::Interval(_), _) => {
            expr.left = cast(expr.left, LOCAL);
            Ok(PlannerResult::Original(expr))
        }
        (DataType::Interval(_), Date32, false) => {
            expr.right = cast(expr.right, LOCAL);
            Ok(PlannerResult::Original(expr))
        }
        // Beside a date or a timestamp, a time of day is the interval since midnight.
        (Date32 | Timestamp(..), Time32(_) | Time64(_), _) => {
            expr.right = cast(expr.right, INTERVAL);
            plan_sum(expr, [types[0].clone(), INTERVAL])
        }
        (Time32(_) | Time64(_), Timestamp(..), false) => {
            expr.left = cast(expr.left, INTERVAL);
            Ok(PlannerResult::Original(expr))
        }
        (text, _, true) if text.is_string() && find_literal(&expr.left).is_none() => {
            call("jsonb_delete", vec![expr.left, expr.right])
        }
        (left, right, false) if left.is_string() && right.is_string() => unsupported("`+` of texts or ranges"),
        _ => Ok(PlannerResult::Original(expr)),
    }
}

/// The type of a text literal or a placeholder in a sum with a date, a time or an interval.
fn choose_type(side: &Expr, other: &DataType, is_minus: bool) -> Option<DataType> {
    let is_date = matches!(other, DataType::Date32 | DataType::Timestamp(..));
    let is_time = matches!(other, DataType::Time32(_) | DataType::Time64(_));
    match side {
        _ if !other.is_temporal() => None,
        Expr::Literal(ScalarValue::Utf8(Some(text)), _)
            if is_minus && is_time && read_moment(text, other, Zone::UTC).is_some() =>
        {
            Some(other.clone())
        }
        Expr::Literal(ScalarValue::Utf8(Some(text)), _) if readable(text, &LOCAL).is_some() || is_relative(text) => {
            Some(if is_date { other.clone() } else { LOCAL })
        }
        Expr::Literal(ScalarValue::Utf8(Some(text)), _)
            if *other == DataType::Date32 && text.trim().parse::<i32>().is_ok() =>
        {
            Some(DataType::Int32)
        }
        Expr::Literal(ScalarValue::Utf8(Some(_)), _) => Some(INTERVAL),
        Expr::Literal(ScalarValue::Null, _) if !is_minus && *other != DataType::Date32 => Some(INTERVAL),
        Expr::Placeholder(Placeholder { field: None, .. }) => Some(match other {
            _ if is_minus => other.clone(),
            DataType::Date32 => DataType::Int32,
            _ => INTERVAL,
        }),
        _ => None,
    }
}
