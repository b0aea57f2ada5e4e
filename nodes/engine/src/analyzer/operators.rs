//! Extends DataFusion's SQL planner with operators and syntax that map to our functions.

use std::sync::Arc;

use arrow::datatypes::{DECIMAL256_MAX_PRECISION, DataType, Field, FieldRef, TimeUnit};
use datafusion::{
    common::{DFSchema, Result, ScalarValue, tree_node::TreeNode},
    functions_aggregate::percentile_cont::percentile_cont_udaf,
    logical_expr::{
        Expr, ExprSchemable, WindowFunctionDefinition, cast, lit,
        planner::{ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr, RawWindowExpr, TypePlanner},
    },
    sql::sqlparser::ast,
};
use greylag_protocol::decimal::UNCONSTRAINED;

use super::{
    logical_types::plan_type,
    semantics::{
        decimal_casts::ANY_SCALE, exact::choose_number_type, numbers::find_integer, wide::plan_wide_operation,
    },
};
use crate::functions::{aggregates, call::unsupported, json, numbers::is_wide, parts::DatePart};

/// Precision and scale of the decimal that a plain `numeric` is until the analyzer knows its value's digits.
const DECIMAL_DIGITS: u8 = 38;
const TEXT_SCALE: i8 = 10;
/// The most places of a `numeric(p, s)` that has more digits than Arrow's decimals.
const PLACES_MAX: i64 = 38;
/// The fewest bits of a `float(n)` that is a `double precision`.
const DOUBLE_BITS_MIN: u64 = 25;
/// The digits of the largest unsigned integer.
const UNSIGNED_DIGITS: u8 = 20;
/// Arrow shifts a dividend by four places more than its divisor has, and cannot shift by more than 38.
const FINE_SCALE_MIN: i8 = 35;

#[derive(Debug)]
pub(crate) struct Planner;

impl ExprPlanner for Planner {
    /// Plans `->`, `->>`, `#>` and `#>>`, and arithmetic whose operand types only PostgreSQL accepts.
    fn plan_binary_op(&self, mut expr: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        // The planner would fail to derive the type before the analyzer could correct it.
        if !matches!(expr.op, ast::BinaryOperator::And | ast::BinaryOperator::Or)
            && schema.fields().iter().any(|field| is_wide(field.data_type()))
            && let Some(call) = plan_wide_operation(&expr.op.to_string(), [&mut expr.left, &mut expr.right], schema)
        {
            return Ok(PlannerResult::Planned(call));
        }
        let Some(function) = json::of_operator(&expr.op.to_string()) else { return arithmetic(expr, schema) };
        Ok(match expr.left.get_type(schema)? {
            DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View | DataType::Null => {
                PlannerResult::Planned(function.function().call(vec![expr.left, expr.right]))
            }
            _ => PlannerResult::Original(expr),
        })
    }

    fn plan_extract(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        Ok(PlannerResult::Planned(DatePart::function().call(args)))
    }

    fn plan_aggregate(&self, mut expr: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        // Its arguments have to equal the keys.
        expr.args.iter_mut().filter(|_| expr.func.name() != "grouping").for_each(name_with_casts);
        Ok(if aggregates::is_ours(&expr.func) {
            PlannerResult::Planned(aggregates::planned(expr)?)
        } else {
            PlannerResult::Original(expr)
        })
    }

    fn plan_window(&self, mut expr: RawWindowExpr) -> Result<PlannerResult<RawWindowExpr>> {
        expr.args.iter_mut().chain(&mut expr.partition_by).for_each(name_with_casts);
        match &expr.func_def {
            WindowFunctionDefinition::AggregateUDF(function)
                if function.name().ends_with("_cont") && aggregates::is_ours(function) =>
            {
                expr.func_def = WindowFunctionDefinition::AggregateUDF(percentile_cont_udaf());
                Ok(PlannerResult::Original(expr))
            }
            WindowFunctionDefinition::AggregateUDF(function) if aggregates::is_ours(function) => {
                unsupported(format_args!("`{}` as a window function", function.name()))
            }
            _ => Ok(PlannerResult::Original(expr)),
        }
    }
}

/// DataFusion names a column after its expression without casts, so `max(x::text)` and `max(x)` would be the same
/// column.
fn name_with_casts(arg: &mut Expr) {
    let casts =
        arg.exists(|expr| Ok(matches!(expr, Expr::Cast(cast) if find_integer(cast).is_none()))).unwrap_or_default();
    if casts {
        let name = arg.to_string();
        *arg = std::mem::take(arg).alias(name);
    }
}

/// An integer literal beyond `bigint` is a `numeric`. DataFusion makes it an unsigned integer while it fits one.
fn read_long_integer(operand: &mut Expr) {
    if let Expr::Literal(ScalarValue::UInt64(Some(number)), _) = operand
        && i64::try_from(*number).is_err()
    {
        *operand = lit(ScalarValue::Decimal128(Some(i128::from(*number)), UNSIGNED_DIGITS, 0));
    }
}

/// Divides with 76 digits if the divisor has so many places that DataFusion cannot even derive the quotient's type.
fn divide_by_fine_decimal(division: &mut RawBinaryExpr, schema: &DFSchema) -> Option<Expr> {
    let DataType::Decimal128(precision, scale @ FINE_SCALE_MIN..) = division.right.get_type(schema).ok()? else {
        return None;
    };
    division.right = cast(std::mem::take(&mut division.right), DataType::Decimal256(precision, scale));
    plan_wide_operation("/", [&mut division.left, &mut division.right], schema)
}

/// `'5' + 1`: a text literal takes the type of the other operand.
fn arithmetic(mut expr: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
    let is_text = |expr: &Expr| matches!(expr, Expr::Literal(ScalarValue::Utf8(Some(_)), _));
    use ast::BinaryOperator::{Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Plus};
    if matches!(expr.op, Eq | NotEq | Lt | LtEq | Gt | GtEq) && is_text(&expr.left) != is_text(&expr.right) {
        let RawBinaryExpr { left, right, .. } = &mut expr;
        let (text, other) = if is_text(left) { (left, right) } else { (right, left) };
        match (other.get_type(schema), truth(text)) {
            (Ok(DataType::Boolean), Some(truth)) => *text = lit(truth),
            (Ok(interval @ DataType::Interval(_)), _) => *text = cast(std::mem::take(text), interval),
            _ => {}
        }
    }
    if !matches!(expr.op, Plus | Minus | Multiply | Divide | Modulo) {
        return Ok(PlannerResult::Original(expr));
    }
    [&mut expr.left, &mut expr.right].into_iter().for_each(read_long_integer);
    if expr.op == Divide
        && let Some(quotient) = divide_by_fine_decimal(&mut expr, schema)
    {
        return Ok(PlannerResult::Planned(quotient));
    }
    if is_text(&expr.left) != is_text(&expr.right) {
        let (text, other) = match is_text(&expr.left) {
            true => (&mut expr.left, &expr.right),
            false => (&mut expr.right, &expr.left),
        };
        let other = other.get_type(schema)?;
        if other.is_numeric() {
            // The literal may need more digits than the other operand has.
            let digits = text.as_literal().and_then(ScalarValue::try_as_str).flatten().unwrap_or_default();
            let to = match other {
                DataType::Int64 if digits.parse::<i32>().is_ok() => DataType::Int32,
                other => choose_number_type(digits, &other).unwrap_or(other),
            };
            *text = cast(std::mem::take(text), to);
        }
    }
    Ok(PlannerResult::Original(expr))
}

/// The truth value that a text literal stands for beside a `boolean`.
fn truth(text: &Expr) -> Option<bool> {
    let Expr::Literal(ScalarValue::Utf8(Some(text)), _) = text else { return None };
    match text.trim().to_ascii_lowercase().as_str() {
        "t" | "true" | "y" | "yes" | "on" | "1" => Some(true),
        "f" | "false" | "n" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// `json` is a text that is marked as JSON. So are logical types, with marks of their own.
#[derive(Debug)]
pub(super) struct Types;

impl TypePlanner for Types {
    fn plan_type_field(&self, sql_type: &ast::DataType) -> Result<Option<FieldRef>> {
        Ok(match sql_type {
            ast::DataType::JSON => Some(Arc::new(json::marked(Field::new("json", DataType::Utf8, true)))),
            ast::DataType::Timestamp(digits, ast::TimezoneInfo::Tz | ast::TimezoneInfo::WithTimeZone) => {
                let unit = if *digits == Some(9) { TimeUnit::Nanosecond } else { TimeUnit::Microsecond };
                Some(Arc::new(Field::new("timestamptz", DataType::Timestamp(unit, Some("UTC".into())), true)))
            }
            ast::DataType::Custom(name, _) if name.to_string().eq_ignore_ascii_case("jsonpath") => {
                Some(Arc::new(Field::new("jsonpath", DataType::Utf8, true)))
            }
            ast::DataType::Float(ast::ExactNumberInfo::None | ast::ExactNumberInfo::Precision(DOUBLE_BITS_MIN..)) => {
                Some(Arc::new(Field::new("float8", DataType::Float64, true)))
            }
            // A time has microsecond precision.
            ast::DataType::Time(..) => {
                Some(Arc::new(Field::new("time", DataType::Time64(TimeUnit::Microsecond), true)))
            }
            ast::DataType::Array(ast::ArrayElemTypeDef::SquareBracket(element, None)) if is_plain_numeric(element) => {
                Some(Arc::new(Field::new("", DataType::new_list(UNCONSTRAINED, true), true)))
            }
            // Clients write `numeric(1000, 15)` for any number with 15 places. One that does not fit is an error.
            ast::DataType::Numeric(ast::ExactNumberInfo::PrecisionAndScale(digits, places @ 0..=PLACES_MAX))
            | ast::DataType::Decimal(ast::ExactNumberInfo::PrecisionAndScale(digits, places @ 0..=PLACES_MAX))
                if *digits > DECIMAL256_MAX_PRECISION.into() =>
            {
                Some(Arc::new(Field::new("", DataType::Decimal256(DECIMAL256_MAX_PRECISION, *places as i8), true)))
            }
            _ if is_plain_numeric(sql_type) => {
                Some(Arc::new(Field::new(ANY_SCALE, DataType::Decimal128(DECIMAL_DIGITS, TEXT_SCALE), true)))
            }
            other => plan_type(other),
        })
    }
}

fn is_plain_numeric(sql_type: &ast::DataType) -> bool {
    use ast::{
        DataType::{Decimal, Numeric},
        ExactNumberInfo,
    };
    matches!(sql_type, Numeric(ExactNumberInfo::None) | Decimal(ExactNumberInfo::None))
}
