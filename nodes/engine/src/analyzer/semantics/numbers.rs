//! Keeps exact numbers exact. `8.05` is a decimal, as in the standard, and is compared with a decimal column digit by
//! digit; where a double meets a decimal, both become doubles. DataFusion would cast the double to a decimal with 15
//! fractional digits, in comparisons, IN, CASE, UNION and function arguments.
//!
//! The rule runs before DataFusion's type coercion, which then finds the types equal. It also makes the other decisions
//! that depend on types: how many digits a quotient has (`exact`), how a cast rounds (`rounding`), and the result of a
//! date plus an interval (`dates`).

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Column, DFSchema, Result,
        config::ConfigOptions,
        tree_node::{Transformed, TreeNode},
    },
    functions_nested::expr_fn::{array_any_value, array_max, array_sort, make_array},
    logical_expr::{
        BinaryExpr, Cast, Expr, ExprSchemable, Join, LogicalPlan, LogicalPlanBuilder, Operator, Subquery, Union, cast,
        expr::{InSubquery, ScalarFunction, SetComparison},
        lit,
        type_coercion::other::get_coerce_type_for_case_expression,
        utils::merge_schema,
    },
    optimizer::{AnalyzerRule, analyzer::type_coercion::TypeCoercionRewriter},
    scalar::ScalarValue,
};

use super::{
    calls, dates, decimal_casts, exact, rounding, texts, unsigned,
    wide::{plan_wide_operation, widen_decimals},
};
use crate::{
    analyzer::decorrelate::{outer_types, update_lateral_types},
    functions::{
        clauses::compare_nested,
        numbers::is_wide,
        overloads::{ADOPTING, adopts_literals, is_overloaded, resolve_overload},
    },
    limits::stop::check,
    trees::{is_nested, rewrite_keeping_names, rewriter},
};

/// Functions that return one of their arguments.
pub(crate) const CHOOSING: [&str; 8] =
    ["coalesce", "greatest", "ifnull", "least", "make_array", "nullif", "nvl", "nvl2"];

#[derive(Debug)]
pub(crate) struct ExactNumbers;

impl AnalyzerRule for ExactNumbers {
    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        Ok(corrected(plan)?.data)
    }

    fn name(&self) -> &str {
        "exact_numbers"
    }
}

/// Corrects inputs first, then sub-queries, which use the types of this node's columns, then the node's own
/// expressions.
fn corrected(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    check()?;
    let plan = match plan {
        LogicalPlan::Join(join) => correct_sides(join)?,
        plan => plan.map_children(corrected)?,
    };
    let has_new_inputs = plan.transformed;
    plan.transform_data(|plan| {
        let schema = merge_schema(&plan.inputs());
        let plan = plan.map_subqueries(|subquery| outer_types(subquery, &schema)?.transform_data(corrected))?;
        let plan = plan.transform_data(|plan| {
            rewrite_keeping_names(plan, &mut |expr| expr.transform_up(rewriter(&mut |expr| expression(expr, &schema))))
        })?;
        let plan = plan.transform_data(|plan| match plan {
            LogicalPlan::Join(join) => keys(join),
            LogicalPlan::Union(union) => branches(union)?.transform_data(unite_types),
            plan => unsigned::columns(plan),
        })?;
        if plan.transformed || has_new_inputs { plan.map_data(LogicalPlan::recompute_schema) } else { Ok(plan) }
    })
}

/// The right side of a LATERAL join needs the corrected types of the left side.
fn correct_sides(mut join: Join) -> Result<Transformed<LogicalPlan>> {
    let left = corrected(Arc::unwrap_or_clone(join.left))?;
    join.left = Arc::new(left.data);
    if left.transformed {
        update_lateral_types(&mut join)?;
    }
    let right = corrected(Arc::unwrap_or_clone(join.right))?;
    join.right = Arc::new(right.data);
    Ok(Transformed::new_transformed(LogicalPlan::Join(join), left.transformed || right.transformed))
}

/// Corrects one expression whose children are corrected. Type mismatches are left to DataFusion, which reports them.
pub(crate) fn expression(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    match expr {
        Expr::BinaryExpr(binary) => binary_expression(binary, schema),
        Expr::ScalarFunction(call) if is_overloaded(&call.func) => choose_overload(call, schema).map(Transformed::yes),
        Expr::Between(between) if is_nested(&between.low, schema) || is_nested(&between.high, schema) => {
            let above = compare_nested(Expr::clone(&between.expr), Operator::GtEq, *between.low);
            let within = above.and(compare_nested(*between.expr, Operator::LtEq, *between.high));
            Ok(Transformed::yes(if between.negated { !within } else { within }))
        }
        Expr::Between(mut between) => {
            let mut sides = [between.expr.as_mut(), between.low.as_mut(), between.high.as_mut()];
            let changed = alike(&mut sides, schema) | dates::comparable(&mut sides, schema);
            Ok(Transformed::new_transformed(Expr::Between(between), changed))
        }
        Expr::InList(mut list) => {
            let mut sides: Vec<&mut Expr> = std::iter::once(list.expr.as_mut()).chain(&mut list.list).collect();
            let changed =
                read_as_reals(&mut sides, schema) | alike(&mut sides, schema) | dates::comparable(&mut sides, schema);
            let zeros = is_float(&list.expr, schema) && list.list.iter().any(is_zero);
            if zeros {
                // A list of more than three values is looked up by bit pattern, where -0.0 differs from 0.0.
                list.list.extend([0.0_f64, -0.0].map(|zero| Expr::Literal(ScalarValue::Float64(Some(zero)), None)));
            }
            Ok(Transformed::new_transformed(Expr::InList(list), changed || zeros))
        }
        Expr::Case(mut case) => {
            let mut results: Vec<&mut Expr> = case.when_then_expr.iter_mut().map(|(_, then)| then.as_mut()).collect();
            results.extend(case.else_expr.as_deref_mut());
            let mut changed = texts::adopt_literals(&mut results, schema, DataType::is_list)
                | choose_reals(&mut results, schema)
                | alike(&mut results, schema)
                | dates::unite(&mut results, schema)
                | settle_first_result(&mut results, schema);
            if let Some(operand) = &mut case.expr {
                let whens = case.when_then_expr.iter_mut().map(|(when, _)| when.as_mut());
                let mut compared: Vec<&mut Expr> = std::iter::once(operand.as_mut()).chain(whens).collect();
                changed |= alike(&mut compared, schema) | dates::align_units(&mut compared, schema);
            }
            Ok(Transformed::new_transformed(Expr::Case(case), changed))
        }
        Expr::ScalarFunction(mut call) if CHOOSING.contains(&call.func.name()) => {
            let compares = call.name() == "nullif";
            let mut args: Vec<&mut Expr> = call.args.iter_mut().collect();
            let changed = (!compares && choose_reals(&mut args, schema))
                | alike(&mut args, schema)
                | dates::unite(&mut args, schema);
            // DataFusion's function takes NULL within an array for the least value.
            if call.name() == "greatest" && call.args.iter().any(|arg| is_nested(arg, schema)) {
                return Ok(Transformed::yes(choose_greatest(call.args, schema)));
            }
            // DataFusion would compute a random value once to test it, and once more to return it.
            if matches!(call.name(), "coalesce" | "nvl") && call.args.iter().rev().skip(1).any(Expr::is_volatile) {
                return Ok(Transformed::yes(array_any_value(make_array(call.args))));
            }
            Ok(Transformed::new_transformed(Expr::ScalarFunction(call), changed))
        }
        expr if unsigned::is_count(&expr) => Ok(Transformed::yes(cast(expr, DataType::Int32))),
        Expr::ScalarFunction(call) => calls::correct(call, schema),
        Expr::Cast(_) | Expr::TryCast(_) => Ok(cast_expression(expr, schema)),
        Expr::InSubquery(InSubquery { mut expr, mut subquery, negated }) => {
            let changed = column(&mut expr, &mut subquery, schema)?;
            Ok(Transformed::new_transformed(Expr::InSubquery(InSubquery { expr, subquery, negated }), changed))
        }
        Expr::SetComparison(SetComparison { mut expr, mut subquery, op, quantifier }) => {
            let changed = column(&mut expr, &mut subquery, schema)?;
            let compared = SetComparison { expr, subquery, op, quantifier };
            Ok(Transformed::new_transformed(Expr::SetComparison(compared), changed))
        }
        expr => Ok(Transformed::no(expr)),
    }
}

fn cast_expression(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    match expr {
        Expr::Cast(to) if to.field.data_type().is_decimal() => decimal_casts::correct(to, schema),
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Float64 && matches!(*cast.expr, Expr::Literal(..)) => {
            let is_exact = cast.expr.get_type(schema).is_ok_and(|data_type| is_decimal(&data_type));
            let value = if is_exact { double(*cast.expr) } else { Expr::Cast(cast) };
            Transformed::new_transformed(value, is_exact)
        }
        // An `integer` literal, which other rules have to see as one.
        Expr::Cast(cast) if find_integer(&cast).is_some() => {
            Transformed::yes(lit(ScalarValue::Int32(find_integer(&cast))))
        }
        Expr::Cast(mut cast) if cast.field.data_type().is_string() => {
            let changed = texts::written(&mut cast.expr, schema);
            Transformed::new_transformed(Expr::Cast(cast), changed)
        }
        Expr::Cast(mut cast) if rounding::holds_integers(cast.field.data_type()) => {
            let changed = round(&mut cast.expr, schema);
            Transformed::new_transformed(Expr::Cast(cast), changed)
        }
        Expr::TryCast(mut cast) if rounding::holds_integers(cast.field.data_type()) => {
            let changed = round(&mut cast.expr, schema);
            Transformed::new_transformed(Expr::TryCast(cast), changed)
        }
        expr => Transformed::no(expr),
    }
}

fn choose_overload(mut call: ScalarFunction, schema: &DFSchema) -> Result<Expr> {
    resolve_overload(&mut call, schema)?;
    if !ADOPTING.contains(&call.name()) {
        return Ok(Expr::ScalarFunction(call));
    }
    texts::adopt_literals(&mut call.args.iter_mut().collect::<Vec<_>>(), schema, adopts_literals);
    Ok(expression(Expr::ScalarFunction(call), schema)?.data)
}

fn binary_expression(mut binary: BinaryExpr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    use Operator::{
        Divide, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Plus,
    };
    if let (Ok(left), Ok(right)) = (binary.left.get_type(schema), binary.right.get_type(schema))
        && left == right
        && (left.is_integer() || left.is_floating())
        && binary.op != Operator::StringConcat
    {
        // Computing the type of a long chain at each of its operators is expensive, so other operators skip it.
        return Ok(Transformed::no(Expr::BinaryExpr(binary)));
    }
    let mut sides = [binary.left.as_mut(), binary.right.as_mut()];
    match binary.op {
        Lt | LtEq | Gt | GtEq if is_nested(sides[1], schema) => {
            Ok(Transformed::yes(compare_nested(*binary.left, binary.op, *binary.right)))
        }
        Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom => {
            let changed = dates::compare_whole_part(&mut sides, schema)?
                | alike(&mut sides, schema)
                | (!sides.iter().any(|side| is_exact_as_real(side)) && wide(&mut sides, schema))
                | dates::comparable(&mut sides, schema)
                | texts::same_bytes(&mut sides, schema)
                | exact::comparable(&mut sides, schema);
            Ok(Transformed::new_transformed(Expr::BinaryExpr(binary), changed))
        }
        Divide | Modulo if unsigned::divided(&mut sides, schema) => Ok(Transformed::yes(Expr::BinaryExpr(binary))),
        Plus | Minus | Multiply | Divide | Modulo => {
            if !matches!(binary.op, Plus | Minus)
                && let [left, right] = &mut sides
                && let Some(call) = plan_wide_operation(&binary.op.to_string(), [left, right], schema)
            {
                return Ok(Transformed::yes(call));
            }
            if alike(&mut sides, schema) | wide(&mut sides, schema) || dates::exact(&mut sides, schema) {
                return Ok(Transformed::yes(Expr::BinaryExpr(binary)));
            }
            Ok(exact::arithmetic(binary, schema))
        }
        Operator::StringConcat => {
            let changed = texts::same_bytes(&mut sides, schema) || texts::joined(&mut sides, schema);
            Ok(Transformed::new_transformed(Expr::BinaryExpr(binary), changed))
        }
        _ => Ok(Transformed::no(Expr::BinaryExpr(binary))),
    }
}

/// A CASE has the type of its first result until it is coerced, but the expressions around it need its real one now.
fn settle_first_result(results: &mut [&mut Expr], schema: &DFSchema) -> bool {
    let Ok(types) = results.iter().map(|result| result.get_type(schema)).collect::<Result<Vec<_>>>() else {
        return false;
    };
    let Some(first) = types.iter().position(|data_type| !data_type.is_null()) else { return false };
    match get_coerce_type_for_case_expression(&types, None) {
        Some(common) if common != types[first] && (common.is_numeric() || common.is_string()) => {
            *results[first] = cast(std::mem::take(results[first]), common);
            true
        }
        _ => false,
    }
}

/// Whether it is an integer literal that a `real` holds without rounding.
fn is_exact_as_real(expr: &Expr) -> bool {
    matches!(expr.as_literal(), Some(ScalarValue::Int64(Some(number))) if number.unsigned_abs() <= 1 << f32::MANTISSA_DIGITS)
}

/// In `x IN (0.1, 0.2)` of a `real`, the constants are of that type too. A single one is compared as a double.
fn read_as_reals(sides: &mut [&mut Expr], schema: &DFSchema) -> bool {
    let [value, items @ ..] = sides else { return false };
    let is_exact = |item: &&mut Expr| item.as_literal().is_some_and(|number| !number.data_type().is_floating());
    let is_real = value.get_type(schema).is_ok_and(|data_type| data_type == DataType::Float32);
    if !is_real || items.len() < 2 || !items.iter().all(is_exact) {
        return false;
    }
    for item in items.iter_mut().filter(|item| !is_zero(item)) {
        **item = cast(double(std::mem::take(*item)), DataType::Float32);
    }
    true
}

/// Chooses among arrays or rows. `array_max` skips the members of a row that are NULL, so rows are sorted.
fn choose_greatest(values: Vec<Expr>, schema: &DFSchema) -> Expr {
    if values.iter().any(|value| matches!(value.get_type(schema), Ok(DataType::Struct(_)))) {
        return array_any_value(array_sort(make_array(values), lit("DESC"), lit("NULLS FIRST")));
    }
    array_max(make_array(values))
}

/// A choice among decimals and a `real` is a `real`, whereas they are compared as doubles.
fn choose_reals(values: &mut [&mut Expr], schema: &DFSchema) -> bool {
    let types: Vec<DataType> = values.iter().map(|value| value.get_type(schema).unwrap_or(DataType::Null)).collect();
    if !types.contains(&DataType::Float32) || types.contains(&DataType::Float64) {
        return false;
    }
    for (value, _) in values.iter_mut().zip(&types).filter(|(_, own)| is_decimal(own)) {
        **value = cast(double(std::mem::take(*value)), DataType::Float32);
    }
    types.iter().any(is_decimal)
}

fn is_decimal(data_type: &DataType) -> bool {
    data_type.is_decimal()
}

fn is_float(expr: &Expr, schema: &DFSchema) -> bool {
    expr.get_type(schema).is_ok_and(|data_type| data_type.is_floating())
}

/// Whether this is a literal zero, possibly under a cast.
fn is_zero(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(value, _) => value.cast_to(&DataType::Float64).is_ok_and(|value| match value {
            ScalarValue::Float64(Some(value)) => value == 0.0,
            _ => false,
        }),
        Expr::Cast(cast) => is_zero(&cast.expr),
        Expr::Negative(value) => is_zero(value),
        _ => false,
    }
}

/// Casts decimals to doubles if there is a double among the expressions, or else to the kind of the widest.
fn alike(exprs: &mut [&mut Expr], schema: &DFSchema) -> bool {
    let mut changed = exact::keep_quoted_digits(exprs, schema);
    let types: Vec<DataType> = exprs.iter().map(|expr| expr.get_type(schema).unwrap_or(DataType::Null)).collect();
    if !types.iter().any(DataType::is_floating) {
        return widen_decimals(exprs, &types) | changed;
    }
    for (expr, data_type) in exprs.iter_mut().zip(&types) {
        if is_decimal(data_type) {
            **expr = double(std::mem::take(*expr));
            changed = true;
        }
    }
    changed
}

/// Casts a `real` and an integer to double, which has enough digits for both.
fn wide(sides: &mut [&mut Expr; 2], schema: &DFSchema) -> bool {
    let types = [&sides[0], &sides[1]].map(|side| side.get_type(schema).unwrap_or(DataType::Null));
    let mixed = types.contains(&DataType::Float32) && types.iter().any(DataType::is_integer);
    if mixed {
        sides.iter_mut().for_each(|side| **side = cast(std::mem::take(*side), DataType::Float64));
    }
    mixed
}

fn double(expr: Expr) -> Expr {
    if let Expr::Literal(ScalarValue::Decimal128(Some(digits), _, scale), _) = &expr
        && let Ok(value) = format!("{digits}e{}", -i16::from(*scale)).parse::<f64>()
    {
        // Parses the literal to get the nearest double; dividing by a power of ten can be off by one.
        return Expr::Literal(ScalarValue::Float64(Some(value)), None);
    }
    cast(expr, DataType::Float64)
}

fn round(value: &mut Expr, schema: &DFSchema) -> bool {
    let Ok(from) = value.get_type(schema) else { return false };
    match rounding::rounded(value.clone(), &from) {
        Some(rounded) => {
            *value = rounded;
            true
        }
        None => false,
    }
}

/// Aligns a value with the sub-query column that it is compared with.
fn column(value: &mut Expr, subquery: &mut Subquery, schema: &DFSchema) -> Result<bool> {
    let Ok(value_type) = value.get_type(schema) else { return Ok(false) };
    let column_type = subquery.subquery.schema().field(0).data_type().clone();
    // This stands for the sub-query's column, which the value's schema does not have.
    let mut listed = cast(lit(ScalarValue::Null), column_type.clone());
    if dates::align_units(&mut [value, &mut listed], schema) {
        let common = listed.get_type(schema)?;
        if common != column_type {
            convert_list(subquery, |column| cast(column, common.clone()))?;
        }
        return Ok(true);
    }
    let is_exact = is_decimal(&value_type) || value_type.is_integer();
    if is_exact && column_type.is_floating() || value_type == DataType::Float32 && column_type.is_integer() {
        *value = double(std::mem::take(value));
        return Ok(true);
    }
    if value_type.is_floating() && is_decimal(&column_type) {
        convert_list(subquery, double)?;
        return Ok(true);
    }
    Ok(false)
}

/// Converts the only column of a sub-query.
fn convert_list(subquery: &mut Subquery, convert: impl FnOnce(Expr) -> Expr) -> Result<()> {
    let column = Column::from(subquery.subquery.schema().qualified_field(0));
    let name = column.name.clone();
    let converted = convert(Expr::Column(column)).alias(name);
    subquery.subquery =
        Arc::new(LogicalPlanBuilder::from(Arc::clone(&subquery.subquery)).project([converted])?.build()?);
    Ok(())
}

/// Converts the decimal columns of a plan. `convert` gets the position, the column and its type.
fn convert_decimals(
    plan: Arc<LogicalPlan>,
    convert: impl Fn(usize, Expr, &DataType) -> Option<Expr>,
) -> Result<LogicalPlan> {
    let columns = plan.schema().iter().enumerate().map(|(at, (qualifier, field))| {
        let column = Expr::Column(Column::from((qualifier, field)));
        if is_decimal(field.data_type())
            && let Some(converted) = convert(at, column.clone(), field.data_type())
        {
            // Columns are unqualified in the plans this is used for.
            converted.alias(field.name())
        } else {
            column
        }
    });
    let columns: Vec<Expr> = columns.collect();
    LogicalPlanBuilder::from(Arc::unwrap_or_clone(plan)).project(columns)?.build()
}

/// Aligns the pairs of columns that a join compares.
fn keys(mut join: Join) -> Result<Transformed<LogicalPlan>> {
    let mut changed = false;
    for (left, right) in &mut join.on {
        let (Ok(left_type), Ok(right_type)) = (left.get_type(join.left.schema()), right.get_type(join.right.schema()))
        else {
            continue;
        };
        if is_decimal(&left_type) && right_type.is_floating() {
            *left = double(std::mem::take(left));
            changed = true;
        } else if left_type.is_floating() && is_decimal(&right_type) {
            *right = double(std::mem::take(right));
            changed = true;
        }
    }
    Ok(Transformed::new_transformed(LogicalPlan::Join(join), changed))
}

/// A union has the types of its first branch until it is coerced, but the nodes above it need its real ones now.
fn unite_types(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Union(union) = plan else { return Ok(Transformed::no(plan)) };
    let has_its_types = |input: &Arc<LogicalPlan>| {
        input
            .schema()
            .fields()
            .iter()
            .zip(union.schema.fields())
            .all(|(own, united)| own.data_type() == united.data_type())
    };
    if union.inputs.iter().all(has_its_types) {
        return Ok(Transformed::no(LogicalPlan::Union(union)));
    }
    // The union's own types are those from before the corrections, and must not take part.
    let union = Union::try_new_with_loose_types(union.inputs)?;
    TypeCoercionRewriter::coerce_union(union).map(Transformed::yes)
}

/// Aligns the columns that a union combines.
fn branches(union: Union) -> Result<Transformed<LogicalPlan>> {
    let types =
        |at: usize| union.inputs.iter().filter_map(move |input| Some(input.schema().fields().get(at)?.data_type()));
    let find_mixed = |one: fn(&DataType) -> bool, other: fn(&DataType) -> bool| -> Vec<bool> {
        (0..union.schema.fields().len()).map(|at| types(at).any(one) && types(at).any(other)).collect()
    };
    let with_doubles = find_mixed(DataType::is_floating, is_decimal);
    let with_wide = find_mixed(is_wide, |own| matches!(own, DataType::Decimal128(..)));
    if !with_doubles.contains(&true) && !with_wide.contains(&true) {
        return Ok(Transformed::no(LogicalPlan::Union(union)));
    }
    let convert = |at: usize, column: Expr, own: &DataType| match *own {
        _ if with_doubles[at] => Some(double(column)),
        DataType::Decimal128(precision, scale) if with_wide[at] => {
            Some(cast(column, DataType::Decimal256(precision, scale)))
        }
        _ => None,
    };
    let inputs = union.inputs.into_iter().map(|input| convert_decimals(input, convert).map(Arc::new));
    let union = Union::try_new_with_loose_types(inputs.collect::<Result<_>>()?)?;
    Ok(Transformed::yes(LogicalPlan::Union(union)))
}

pub(crate) fn find_integer(cast: &Cast) -> Option<i32> {
    let (DataType::Int32, Some(ScalarValue::Int64(number))) = (cast.field.data_type(), cast.expr.as_literal()) else {
        return None;
    };
    i32::try_from((*number)?).ok()
}
