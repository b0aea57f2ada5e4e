//! What functions do with values of logical types: pass them on, compare them, or treat them as text.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::{
    common::{DFSchema, Result, ScalarValue},
    functions::unicode::character_length,
    logical_expr::{
        Expr, ExprSchemable, ScalarUDF, SortExpr, WindowFrameBound, WindowFrameUnits, cast, expr::ScalarFunction, lit,
    },
};
use greylag_protocol::{decimal::UNCONSTRAINED, text::json::is_marked};

use super::{
    functions::Operation,
    meanings::{Meaning, Operand, find_text, is_list},
    operands::{
        complete_meaning, insert_keys, make_comparable, make_partition_key, needs_keys, resolve_operands,
        unite_operands,
    },
    texts::find_common_meaning,
};
use crate::{
    catalog::logical_type::{LogicalType, Method, RangeOf, Relation, Rules, TypeOperations},
    functions::{
        call::{Scalar, unsupported},
        json::{marked, writes_arguments},
        row_marks::mark_members,
        scalar_function, snowflake,
        zones::{LOCAL, instant_type},
    },
};

/// Functions that `citext` replaces with ones that ignore the case of their second argument.
const SEARCHING: [&str; 9] = [
    "regexp_all_matches",
    "regexp_like",
    "regexp_match",
    "regexp_replace",
    "regexp_split_to_array",
    "replace",
    "split_part",
    "strpos",
    "translate",
];

pub(super) fn rewrite_scalar(expr: &mut Expr, children: &[Meaning], schema: &DFSchema) -> Result<Meaning> {
    let Expr::ScalarFunction(ScalarFunction { func, args }) = expr else { return Ok(Meaning::Plain) };
    // `jsonb_agg(DISTINCT ..)` must not quote values that are JSON already.
    if func.name().ends_with("_of_elements") && matches!(children, [list] if list.is_document()) {
        *func = Arc::new(scalar_function(&func.name().replace("elements", "values"))?);
    }
    if let Some(typed) = call_typed_function(func.name(), args, children)? {
        *expr = typed;
        return Ok(Meaning::Plain);
    }
    if snowflake::reads_marks(func.name()) {
        let is_jsonb = |meaning: &Meaning| meaning.logical_type().is_some_and(|of| of.rules == Rules::Jsonb);
        let variants =
            args.iter_mut().zip(children).filter(|(arg, meaning)| is_jsonb(meaning) && !is_list(arg, schema));
        variants.for_each(|(arg, _)| snowflake::mark_variant(arg));
    }
    if writes_arguments(func.name()) || matches!(func.name(), "json_member" | "json_of_row") {
        mark_documents(args, children, schema)?;
    }
    let name = func.name();
    let operation = format_args!("`{name}`");
    let mut operands: Vec<Operand<'_>> = args.iter_mut().zip(children).collect();
    let (one, two) = (operands.len().min(1), operands.len().min(2));
    let is_untyped = children.iter().all(|meaning| matches!(meaning, Meaning::Untyped));
    // Such an array arrives as one text, which would become one element.
    if matches!(name, "array_append" | "array_prepend")
        && let Some(of) = children.iter().filter_map(Meaning::logical_type).find(|of| of.name.ends_with("[]"))
    {
        return Err(of.refuse_operation("`||`"));
    }
    let (of, finish) = match name {
        // `x = ANY ('{a,b}')` is planned with these.
        "make_array" | "string_to_array" if is_untyped => return Ok(Meaning::Untyped),
        "coalesce" | "nvl" | "make_array" | "array_append" | "array_prepend" | "array_concat" => {
            return unite_operands(&mut operands);
        }
        "nvl2" | "if" | "iif" => return unite_operands(&mut operands[one..]),
        "snowflake_present" | "mark_members" => return Ok(children.first().cloned().unwrap_or_default()),
        "get_field" if matches!(children.first(), Some(Meaning::Plain)) => {
            return Ok(expr.to_field(schema).map_or(Meaning::Plain, |(_, member)| Meaning::of_field(&member)));
        }
        "opaque" | "array_element" | "array_slice" | "array_reverse" | "array_pop_back" | "array_pop_front"
        | "array_any_value" | "flatten" | "get_field" | "value_at_fraction" | "trim_array" | "array_or_empty" => {
            return Ok(children.first().map(Meaning::to_column).unwrap_or_default());
        }
        "array_has" | "array_has_all" | "array_has_any" | "array_position" | "array_positions" | "array_includes"
        | "array_overlaps" => {
            return make_comparable(&mut operands[..two], Relation::Equality, &operation, schema)
                .map(|()| Meaning::Plain);
        }
        "compare_elements" => {
            let is_equality =
                operands.get(2).is_some_and(|(operator, _)| matches!(find_text(operator), Some("=" | "<>")));
            if is_equality && children.first().and_then(Meaning::logical_type).is_some_and(|of| is_enum_array(of)) {
                return Ok(Meaning::Plain);
            }
            let relation = if is_equality { Relation::Equality } else { Relation::Order };
            return make_comparable(&mut operands[..two], relation, &"ANY or ALL", schema).map(|()| Meaning::Plain);
        }
        "array_remove_all"
            if operands.last().is_some_and(|(removed, _)| removed.as_literal().is_some_and(ScalarValue::is_null)) =>
        {
            return Ok(children.first().map(Meaning::to_column).unwrap_or_default());
        }
        "nullif"
        | "value_most_frequent"
        | "array_remove_all"
        | "array_replace_all"
        | "array_union"
        | "array_intersect"
        | "array_except" => {
            let Some(of) = resolve_operands(&mut operands, Relation::Equality, &operation, schema)? else {
                return Ok(find_common_meaning(&operands));
            };
            if !needs_keys(&of, Relation::Equality, &operation)? {
                insert_keys(&of, &mut operands, Relation::Equality, &operation)?;
            } else if name == "nullif" && !operands.iter().any(|(expr, _)| is_list(expr, schema)) {
                *expr = Operation::NullIf.call(&of, std::mem::take(args));
            } else {
                return Err(of.refuse_operation(operation.to_string().replace("value_most_frequent", "mode")));
            }
            (Meaning::Typed(of), None)
        }
        "greatest" | "least" => decorate_values(&mut operands, Relation::Order, name, schema)?,
        "array_min" | "array_max" | "array_sort" => decorate(&mut operands[..one], Relation::Order, name, schema)?,
        "array_distinct" => decorate(&mut operands, Relation::Equality, name, schema)?,
        "substr" | "overlay" if matches!(children, [Meaning::Bits, ..]) => return Ok(Meaning::Bits),
        "struct" => return Ok(describe_row(&operands)),
        "named_struct" => {
            let row = describe_row(&operands);
            let members: Vec<FieldRef> =
                operands.iter().skip(1).step_by(2).map(|it| describe_member(it, schema)).collect();
            *expr = mark_members(std::mem::take(expr), &members);
            return Ok(row);
        }
        _ => return check_text_function(func, &operands),
    };
    Ok(finish_call(expr, (of, finish)))
}

/// An array of enums arrives as one text, whose elements are equal if their labels are. Among the types that have a schema
/// and one text for each value, only those of four extensions are no enums.
fn is_enum_array(of: &LogicalType) -> bool {
    let element = of.name.strip_suffix("[]").and_then(|name| name.rsplit_once('.'));
    of.rules == Rules::Opaque { is_canonical: true }
        && element.is_some_and(|(_, name)| {
            !["geography", "geometry", "hstore", "ltree"].iter().any(|own| name.starts_with(own))
        })
}

/// Marks the arguments that are JSON, which a function that writes JSON would otherwise put in quotes. DataFusion drops
/// the mark of a field in arrays, sub-queries, CASE and other places.
fn mark_documents(args: &mut [Expr], children: &[Meaning], schema: &DFSchema) -> Result<()> {
    for (arg, _) in args.iter_mut().zip(children).filter(|(_, meaning)| meaning.is_document()) {
        let marking = match &*arg {
            Expr::ScalarFunction(call) if Scalar::find(&call.func).is_some_and(Scalar::gives_document) => continue,
            list if is_list(list, schema) => "json_of_documents",
            _ => "json_of_document",
        };
        *arg = scalar_function(marking)?.call(vec![std::mem::take(arg)]);
    }
    Ok(())
}

/// Returns a field that is marked as JSON if the member of a row is JSON, but has lost its mark.
fn describe_member((value, meaning): &Operand<'_>, schema: &DFSchema) -> FieldRef {
    let is_plain_text = |(_, own): (_, FieldRef)| own.data_type().is_string() && !is_marked(&own);
    let has_lost_mark = meaning.is_document() && value.to_field(schema).is_ok_and(is_plain_text);
    let field = Field::new("", DataType::Utf8, true);
    Arc::new(if has_lost_mark { marked(field) } else { field })
}

/// The call that a function or operator stands for with operands of these types, if they decide that.
fn call_typed_function(name: &str, args: &mut Vec<Expr>, children: &[Meaning]) -> Result<Option<Expr>> {
    let mut types = children.iter().filter_map(Meaning::logical_type);
    let (of, operator) = (types.next(), args.get(2).and_then(find_text).unwrap_or_default().to_owned());
    let call = |name: &str, args: Vec<Expr>| Ok(Some(scalar_function(name)?.call(args)));
    let has_bits = matches!(children, [Meaning::Bits, ..]);
    match (name, of.map(|of| &of.rules), operator.as_str()) {
        ("bit_length", ..) if has_bits => Ok(Some(character_length().call(std::mem::take(args)))),
        ("octet_length", ..) if has_bits => call("bits_octet_length", std::mem::take(args)),
        ("get_bit", ..) if has_bits => call("bits_get_bit", std::mem::take(args)),
        ("set_bit", ..) if has_bits => unsupported("`set_bit` of a bit string"),
        ("lower" | "upper", Some(Rules::Range(bounds)), _) => {
            let bound = scalar_function("range_bound")?.call([std::mem::take(args), vec![lit(name)]].concat());
            Ok(Some(cast(bound, describe_bounds(*bounds).1)))
        }
        ("relate_values", Some(Rules::Range(bounds)), _) => {
            call(name, [std::mem::take(args), vec![lit(describe_bounds(*bounds).0)]].concat())
        }
        ("relate_values", Some(Rules::Network { .. }), _) => {
            call(name, [std::mem::take(args), vec![lit("inet")]].concat())
        }
        ("relate_values", None | Some(Rules::Jsonb | Rules::MySqlJson), "@>") => {
            call("jsonb_contains", args.drain(..2).collect())
        }
        ("relate_values", None | Some(Rules::Jsonb | Rules::MySqlJson), "<@") => {
            call("jsonb_contains", args.drain(..2).rev().collect())
        }
        ("relate_values", ..) => of.map_or(Ok(None), |of| Err(of.refuse_operation(format_args!("`{operator}`")))),
        _ => Ok(None),
    }
}

/// The name of a type of such ranges, and the type of its bounds.
fn describe_bounds(of: RangeOf) -> (&'static str, DataType) {
    match of {
        RangeOf::Integer => ("int8range", DataType::Int64),
        RangeOf::Numeric => ("numrange", UNCONSTRAINED),
        RangeOf::Date => ("daterange", DataType::Date32),
        RangeOf::Timestamp => ("tsrange", LOCAL),
        RangeOf::Timestamptz => ("tstzrange", instant_type()),
    }
}

/// The type of a call's result, and what turns the result into a value of it.
type Outcome = (Meaning, Option<Operation>);

/// Prepares the arguments of a function that compares values and returns some of them.
fn decorate(operands: &mut [Operand<'_>], relation: Relation, name: &str, schema: &DFSchema) -> Result<Outcome> {
    let operation = format_args!("`{name}`");
    match resolve_operands(operands, relation, &operation, schema)? {
        Some(of) if needs_keys(&of, relation, &operation)? => {
            operands.iter_mut().for_each(|(expr, _)| Operation::Decorate.wrap(&of, expr));
            Ok((
                Meaning::Typed(of),
                Some(if relation == Relation::Order { Operation::Undecorate } else { Operation::Deduplicate }),
            ))
        }
        Some(of) => Ok((Meaning::Typed(of), None)),
        None => Ok((find_common_meaning(operands), None)),
    }
}

/// The same for a function that compares its arguments as wholes. In decorated lists, the spelling of one element would
/// decide before the value of the next.
fn decorate_values(operands: &mut [Operand<'_>], relation: Relation, name: &str, schema: &DFSchema) -> Result<Outcome> {
    match decorate(operands, relation, name, schema)? {
        (Meaning::Typed(of), Some(_)) if operands.iter().any(|(expr, _)| is_list(expr, schema)) => {
            Err(of.refuse_operation(format_args!("`{name}` of arrays")))
        }
        outcome => Ok(outcome),
    }
}

fn finish_call(call: &mut Expr, (of, finish): Outcome) -> Meaning {
    if let (Meaning::Typed(of), Some(finish)) = (&of, finish) {
        finish.wrap(of, call);
    }
    if of.logical_type().is_some_and(|of| of.decays_to_text()) { Meaning::Plain } else { of }
}

/// A row has no sort key, so it is opaque if one of its fields needs one.
fn describe_row(fields: &[Operand<'_>]) -> Meaning {
    let find_keyed = |relation| {
        let mut types = fields.iter().filter_map(|(_, meaning)| meaning.logical_type());
        types.find(|of| of.find_method(relation) != Some(Method::Text))
    };
    let rules = Rules::Opaque { is_canonical: find_keyed(Relation::Equality).is_none() };
    find_keyed(Relation::Order).map(|of| Arc::new(LogicalType::new(format!("row with {}", of.name), rules))).into()
}

/// All other functions see text. GL1005 if the source has one of this name that sees more.
fn check_text_function(function: &ScalarUDF, operands: &[Operand<'_>]) -> Result<Meaning> {
    let name = function.name();
    let first = operands.first().and_then(|(_, meaning)| meaning.logical_type());
    let second = operands.get(1).and_then(|(expr, _)| find_text(expr));
    // These would read a text as a date, with the month first.
    if (name.starts_with("extract") || matches!(name, "date_part" | "date_trunc" | "date_bin" | "age"))
        && let mut types = operands.iter().filter_map(|(_, meaning)| meaning.logical_type())
        && let Some(of) = types.find(|of| matches!(of.rules, Rules::Ambiguous(_)))
    {
        return Err(of.refuse_operation("a function of dates"));
    }
    if let Some(of) = first {
        let differs = match of.rules {
            Rules::CaseInsensitive { .. } => {
                SEARCHING.contains(&name) && second.is_none_or(|text| text.to_lowercase() != text.to_uppercase())
            }
            // `-` of two texts was planned before their types were known.
            Rules::Range(_) | Rules::Network { .. } if name == "jsonb_delete" => return Err(of.refuse_operation("`-`")),
            Rules::Opaque { .. } => {
                matches!(name, "lower" | "upper" | "character_length" | "json_get" | "regexp_like" | "host" | "isempty")
                    || name.starts_with("jsonb_")
            }
            _ => false,
        };
        if differs {
            return Err(of.refuse_operation(format_args!("`{name}`")));
        }
    }
    // In JSON, these are arrays and objects, and not their texts.
    let has_parts = |name: &str| name.ends_with("[]") || name.starts_with("composite ") || name.ends_with(".hstore");
    let mut types = operands.iter().filter_map(|(_, meaning)| meaning.logical_type());
    if let Some(of) = types.find(|of| name.contains("json") && has_parts(&of.name)) {
        return Err(of.refuse_operation(format_args!("`{name}`")));
    }
    let is_jsonb = match name {
        "json_get" | "json_get_path" | "json_extract_path" => first.is_some_and(|of| of.rules == Rules::Jsonb),
        _ => Scalar::find(function).is_some_and(Scalar::gives_jsonb),
    };
    if !is_jsonb && Scalar::find(function).is_some_and(Scalar::gives_document) {
        return Ok(Meaning::Json);
    }
    // The functions that make ranges have the names of their types.
    let made = if is_jsonb { "jsonb" } else { Some(name).filter(|name| name.ends_with("range")).unwrap_or_default() };
    Ok(Rules::find_builtin(made).map(|rules| Arc::new(LogicalType::new(made, rules))).into())
}

/// May leave a function around the aggregate, which `grouping` moves above its node.
pub(super) fn rewrite_aggregate(expr: &mut Expr, children: &[Meaning], schema: &DFSchema) -> Result<Meaning> {
    let Expr::AggregateFunction(call) = expr else { return Ok(Meaning::Plain) };
    let (name, params) = (call.func.name(), &mut call.params);
    let mut operands: Vec<Operand<'_>> = params.args.iter_mut().zip(children).collect();
    let outcome = if params.distinct && name == "array_agg" {
        // With DISTINCT, the order can only be that of the argument itself.
        let relation = if params.order_by.is_empty() { Relation::Equality } else { Relation::Sort };
        let outcome = decorate_values(&mut operands, relation, name, schema)?;
        if let (Meaning::Typed(of), Some(_)) = &outcome {
            params.order_by.iter_mut().for_each(|key| Operation::Decorate.wrap(of, &mut key.expr));
        }
        outcome
    } else {
        if !params.distinct {
            let order = &children[children.len() - params.order_by.len()..];
            rewrite_order(&mut params.order_by, order, schema)?;
        }
        rewrite_arguments(name, params.distinct, &mut operands, schema)?
    };
    Ok(finish_call(expr, outcome))
}

/// As [`rewrite_aggregate`].
pub(super) fn rewrite_window(expr: &mut Expr, children: &[Meaning], schema: &DFSchema) -> Result<Meaning> {
    let Expr::WindowFunction(call) = expr else { return Ok(Meaning::Plain) };
    let (name, params) = (call.fun.name(), &mut call.params);
    let (partition, order) = children[params.args.len()..].split_at(params.partition_by.len());
    for key in params.partition_by.iter_mut().zip(partition) {
        make_partition_key(key, &"PARTITION BY", schema)?;
    }
    let has_offset = |bound: &WindowFrameBound| !bound.is_unbounded() && *bound != WindowFrameBound::CurrentRow;
    if params.window_frame.units == WindowFrameUnits::Range
        && [&params.window_frame.start_bound, &params.window_frame.end_bound].into_iter().any(has_offset)
        && let Some((key, meaning)) = params.order_by.first().zip(order.first())
        && let Meaning::Typed(of) = complete_meaning(&key.expr, meaning, schema)
    {
        return Err(of.refuse_operation("RANGE with an offset"));
    }
    rewrite_order(&mut params.order_by, order, schema)?;
    let mut operands: Vec<Operand<'_>> = params.args.iter_mut().zip(children).collect();
    let outcome = rewrite_arguments(name, params.distinct, &mut operands, schema)?;
    Ok(finish_call(expr, outcome))
}

pub(super) fn rewrite_order(keys: &mut [SortExpr], meanings: &[Meaning], schema: &DFSchema) -> Result<()> {
    let mut keys = keys.iter_mut().map(|key| &mut key.expr).zip(meanings);
    keys.try_for_each(|key| make_comparable(&mut [key], Relation::Sort, &"ORDER BY", schema))
}

/// The arguments of an aggregate or a window function.
fn rewrite_arguments(
    name: &str,
    distinct: bool,
    operands: &mut Vec<Operand<'_>>,
    schema: &DFSchema,
) -> Result<Outcome> {
    let operation = format_args!("`{name}` of distinct values");
    match (name, distinct) {
        ("min" | "max", _) => return decorate_values(operands, Relation::Order, name, schema),
        ("count", true) | ("approx_distinct" | "grouping", _) => {
            let mut each = operands.chunks_mut(1);
            each.try_for_each(|value| make_comparable(value, Relation::Equality, &operation, schema))?;
        }
        // Its argument is a text.
        ("string_agg", _) => {}
        (_, true) => {
            if let Some(of) = resolve_operands(operands, Relation::Equality, &operation, schema)?
                && needs_keys(&of, Relation::Equality, &operation)?
            {
                return Err(of.refuse_operation(operation));
            }
        }
        ("first_value" | "last_value" | "nth_value" | "any_value" | "array_agg" | "lag" | "lead", _) => {
            // The second argument is a position, and the third a default.
            if operands.len() > 1 {
                operands.remove(1);
            }
            return Ok((unite_operands(operands)?.to_column(), None));
        }
        _ => {}
    }
    Ok((Meaning::Plain, None))
}
