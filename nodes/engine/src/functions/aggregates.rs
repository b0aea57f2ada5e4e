//! Aggregates that DataFusion lacks, built from those that it has: `mode` finds the most frequent value in the sorted
//! result of `array_agg`. They therefore use as much memory as their values take, and charge it.
//!
//! These aggregates are replaced while a statement is planned ([`planned`]).

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use arrow::{
    array::{Array, ArrayRef, AsArray, BinaryArray, UInt32Array},
    compute::{SortOptions, take},
    datatypes::DataType,
};
use datafusion::{
    common::{Result, ScalarValue, plan_err},
    functions_aggregate::{count::count_udaf, first_last::first_value_udaf},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, Expr, Signature, SortExpr, Volatility, cast,
        expr::AggregateFunction, function::AccumulatorArgs, lit, planner::RawAggregateExpr,
    },
};

use super::{
    arguments::Arguments,
    call::{
        Gives,
        Kind::{Double, List},
        Scalar, failed, form, scalar, unsupported,
    },
    collecting::{array_agg_udaf, string_agg_udaf},
    growth::Growth::{self, Arguments as Times},
    json,
    one_percentile::{ONE_PERCENTILE, read_fraction},
    percentiles::read_doubles,
    scalar_function,
};
use crate::floats::make_comparator;

/// Names, and whether the function supports `WITHIN GROUP`.
const NAMES: [(&str, bool); 19] = [
    ("arg_max", false),
    ("arg_min", false),
    ("count_if", false),
    ("countif", false),
    ("group_concat", false),
    ("json_agg", false),
    ("json_group_array", false),
    ("json_object_agg", false),
    ("jsonb_agg", false),
    ("jsonb_object_agg", false),
    ("listagg", true),
    ("max_by", false),
    ("min_by", false),
    ("mode", true),
    ("percentile_cont", true),
    ("quantile_cont", true),
    ("percentile_disc", true),
    ("quantile_disc", true),
    ("json_group_object", false),
];

/// Functions that make one value of the sorted list of a group.
pub(super) static LISTS: [Scalar; 3] = [
    scalar!(Times(4), "join_pairs" => form(&[List], Gives::Computed(|types| element_type(&[element_type(types)?])), join_pairs)),
    scalar!(Growth::PICKED, "value_at_fraction" => form(&[List, Double], Gives::Computed(element_type), at_fraction),
        form(&[List, List], Gives::Computed(|types| Ok(DataType::new_list(element_type(types)?, true))), at_fractions)),
    scalar!(Times(2), "value_most_frequent" => form(&[List], Gives::Computed(element_type), most_frequent)),
];

pub(super) fn functions() -> impl Iterator<Item = AggregateUDF> {
    NAMES.into_iter().map(|(name, within_group)| {
        let signature = Signature::variadic_any(Volatility::Immutable);
        AggregateUDF::new_from_impl(Planned { name, within_group, signature })
    })
}

/// Whether an aggregate is one of these.
pub(crate) fn is_ours(function: &AggregateUDF) -> bool {
    function.inner().downcast_ref::<Planned>().is_some()
}

/// Builds the equivalent from DataFusion's aggregates, under the name in the statement.
pub(crate) fn planned(call: RawAggregateExpr) -> Result<Expr> {
    let name = call.func.name().to_owned();
    let title = original(&call).schema_name().to_string();
    let ordered_list = |value: &Expr| {
        aggregate(array_agg_udaf(), &call, vec![value.clone()], order(&call, value), present(&call, &[value]))
    };
    let expr = match (name.as_str(), call.args.as_slice()) {
        ("count_if" | "countif", [condition]) => {
            let filter = match call.filter.as_deref() {
                Some(filter) => filter.clone().and(condition.clone()),
                None => condition.clone(),
            };
            if call.distinct {
                return unsupported(format_args!("`{name}` with DISTINCT"));
            }
            aggregate(count_udaf(), &call, vec![lit(1_i64)], Vec::new(), Some(filter))
        }
        ("max_by" | "min_by" | "arg_max" | "arg_min", [value, by]) => {
            let first = vec![by.clone().sort(name.ends_with("min") || name.starts_with("min"), false)];
            // `arg_max` skips rows without a value, `max_by` returns NULL for them.
            let present = if name.starts_with("arg") { present(&call, &[value, by]) } else { present(&call, &[by]) };
            aggregate(first_value_udaf(), &call, vec![value.clone()], first, present)
        }
        ("mode", [value]) => scalar_function("value_most_frequent")?.call(vec![ordered_list(value)]),
        ("percentile_disc" | "quantile_disc", [value, fraction]) => {
            scalar_function("value_at_fraction")?.call(vec![ordered_list(value), fraction.clone()])
        }
        ("percentile_cont" | "quantile_cont", [value, fraction]) => {
            let is_descending = call.order_by.first().is_some_and(|key| !key.asc);
            match read_fraction(fraction) {
                Some(fraction) if !is_descending && !call.distinct => {
                    let arguments = vec![value.clone(), lit(fraction)];
                    aggregate(Arc::clone(&ONE_PERCENTILE), &call, arguments, Vec::new(), filter(&call))
                }
                _ => {
                    let values =
                        aggregate(array_agg_udaf(), &call, vec![value.clone()], Vec::new(), present(&call, &[value]));
                    scalar_function("value_between")?.call(vec![values, fraction.clone(), lit(is_descending)])
                }
            }
        }
        ("group_concat", [value]) => texts(&call, value, lit(","))?,
        ("group_concat", [value, between]) => texts(&call, value, between.clone())?,
        ("listagg", args) => {
            // With WITHIN GROUP, the sort key comes first.
            let args = if call.order_by.is_empty() { args } else { args.get(1..).unwrap_or_default() };
            match args {
                [Expr::Literal(ScalarValue::Utf8(_), _)] if !call.order_by.is_empty() => {
                    return plan_err!("the order of `listagg` is written as WITHIN GROUP (ORDER BY ..)");
                }
                [value] => texts(&call, value, lit(""))?,
                [value, between] => texts(&call, value, between.clone())?,
                _ => return plan_err!("function `listagg` takes a value and a delimiter"),
            }
        }
        ("json_agg" | "jsonb_agg" | "json_group_array", [value]) => of_json(&call, value)?,
        ("json_object_agg" | "jsonb_object_agg" | "json_group_object", [key, value]) => {
            if call.distinct {
                return unsupported(format_args!("`{name}` with DISTINCT"));
            }
            let member = scalar_function("json_member")?.call(vec![key.clone(), value.clone()]);
            let members = aggregate(array_agg_udaf(), &call, vec![member], call.order_by.clone(), filter(&call));
            scalar_function(&format!("{}_of_members", json::kind_of(&name)))?.call(vec![members])
        }
        _ => return plan_err!("function `{name}` does not take {} arguments", call.args.len()),
    };
    Ok(expr.alias(title))
}

/// `json_agg` and similar ones. Values are converted to JSON before they are aggregated, so that values that are JSON
/// already are not quoted.
fn of_json(call: &RawAggregateExpr, value: &Expr) -> Result<Expr> {
    let join = |what: &str| scalar_function(&format!("{}_of_{what}", json::kind_of(call.func.name())));
    if call.distinct {
        let values = aggregate(array_agg_udaf(), call, vec![value.clone()], order(call, value), filter(call));
        return Ok(join("elements")?.call(vec![values]));
    }
    let value = scalar_function("to_json")?.call(vec![value.clone()]);
    let values = aggregate(array_agg_udaf(), call, vec![value], call.order_by.clone(), filter(call));
    Ok(join("values")?.call(vec![values]))
}

fn texts(call: &RawAggregateExpr, value: &Expr, between: Expr) -> Result<Expr> {
    let value = cast(value.clone(), DataType::Utf8);
    Ok(aggregate(string_agg_udaf(), call, vec![value, between], call.order_by.clone(), filter(call)))
}

/// The requested order, or the order of the values.
fn order(call: &RawAggregateExpr, value: &Expr) -> Vec<SortExpr> {
    if call.order_by.is_empty() { vec![value.clone().sort(true, false)] } else { call.order_by.clone() }
}

fn filter(call: &RawAggregateExpr) -> Option<Expr> {
    call.filter.as_deref().cloned()
}

/// The call's filter, and that none of these values is NULL.
fn present(call: &RawAggregateExpr, values: &[&Expr]) -> Option<Expr> {
    let present = values.iter().map(|value| Expr::clone(value).is_not_null());
    filter(call).into_iter().chain(present).reduce(Expr::and)
}

fn aggregate(
    function: Arc<AggregateUDF>,
    call: &RawAggregateExpr,
    args: Vec<Expr>,
    order_by: Vec<SortExpr>,
    filter: Option<Expr>,
) -> Expr {
    let filter = filter.map(Box::new);
    Expr::AggregateFunction(AggregateFunction::new_udf(function, args, call.distinct, filter, order_by, None))
}

fn original(call: &RawAggregateExpr) -> Expr {
    let RawAggregateExpr { func, args, distinct, filter, order_by, null_treatment } = call.clone();
    Expr::AggregateFunction(AggregateFunction::new_udf(func, args, distinct, filter, order_by, null_treatment))
}

fn element_type(types: &[DataType]) -> Result<DataType> {
    match types.first() {
        Some(DataType::List(item) | DataType::LargeList(item)) => Ok(item.data_type().clone()),
        _ => plan_err!("expected a list"),
    }
}

/// Selects one element of each list, by its index in the list.
fn chosen(args: &Arguments, place: impl Fn(usize, usize, &ArrayRef) -> Option<Result<usize>>) -> Result<ArrayRef> {
    let lists = args.column(0)?;
    let Some(lists) = lists.as_list_opt::<i32>() else { return unsupported("a list with 64-bit offsets") };
    let (values, offsets) = (lists.values(), lists.value_offsets());
    let places = (0..args.rows).map(|row| {
        let list = if lists.len() == 1 { 0 } else { row };
        let (Some(from), Some(to)) = (offsets.get(list), offsets.get(list + 1)) else { return Ok(None) };
        let (from, to) = (*from as usize, *to as usize);
        if lists.is_null(list) || from == to {
            return Ok(None);
        }
        let place = place(row, to - from, &values.slice(from, to - from)).transpose()?;
        Ok(place.and_then(|place| u32::try_from(from + place).ok()))
    });
    Ok(take(values, &places.collect::<Result<UInt32Array>>()?, None)?)
}

/// Joins pairs of a value and the delimiter that stands before it. A pair whose value is NULL is left out.
fn join_pairs(args: &Arguments) -> Result<ArrayRef> {
    let join = |pairs: ArrayRef| -> Result<Option<Vec<u8>>> {
        let mut joined: Option<Vec<u8>> = None;
        for pair in pairs.as_list_opt::<i32>().into_iter().flat_map(|pairs| pairs.iter()).flatten() {
            let pair = arrow::compute::cast(&pair, &DataType::Binary)?;
            let mut pieces = pair.as_binary::<i32>().iter();
            let Some(value) = pieces.next().flatten() else { continue };
            if let Some(before) = &mut joined {
                before.extend(pieces.next().flatten().unwrap_or_default());
            }
            joined.get_or_insert_default().extend(value);
        }
        Ok(joined)
    };
    args.each::<Vec<u8>, BinaryArray>(|row| join(args.list(0, row)?).transpose())
}

fn at_fraction(args: &Arguments) -> Result<ArrayRef> {
    chosen(args, |row, length, _| Some(find_fraction(args.double(1, row)?, length)))
}

fn at_fractions(args: &Arguments) -> Result<ArrayRef> {
    let Some(lists) = args.column(0)?.as_list_opt::<i32>() else { return unsupported("a list with 64-bit offsets") };
    let list_places = |row| {
        let length = args.list(0, row).filter(|values| !values.is_empty())?.len();
        let first = lists.value_offsets()[args.index(0, row)] as usize;
        let find_place = |fraction| find_fraction(fraction, length).map(|place| (first + place) as u32);
        let fractions = read_doubles(&args.list(1, row)?);
        Some(fractions.and_then(|all| all.iter().map(|fraction| fraction.map(find_place).transpose()).collect()))
    };
    args.lists(list_places, |places: Vec<Option<u32>>| Ok(take(lists.values(), &UInt32Array::from(places), None)?))
}

/// The position of the first of so many values at which a fraction of them is reached.
fn find_fraction(fraction: f64, length: usize) -> Result<usize> {
    if !(0.0..=1.0).contains(&fraction) {
        return failed("a fraction of `percentile_disc` is not between 0 and 1");
    }
    Ok(((fraction * length as f64).ceil() as usize).clamp(1, length) - 1)
}

/// The first element of the longest run of equal values.
fn most_frequent(args: &Arguments) -> Result<ArrayRef> {
    chosen(args, |_, length, values| {
        let compare = match make_comparator(values, values, SortOptions::default()) {
            Ok(compare) => compare,
            Err(error) => return Some(Err(error.into())),
        };
        let (mut best, mut best_length, mut start) = (0, 0, 0);
        for place in 0..length {
            if compare(start, place).is_ne() {
                start = place;
            }
            if place + 1 - start > best_length {
                (best, best_length) = (start, place + 1 - start);
            }
        }
        Some(Ok(best))
    })
}

/// Placeholder for an aggregate until it has been planned.
#[derive(Debug)]
struct Planned {
    name: &'static str,
    within_group: bool,
    signature: Signature,
}

impl PartialEq for Planned {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Planned {}

impl Hash for Planned {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl AggregateUDFImpl for Planned {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        unsupported(format_args!("`{}` here", self.name))
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        unsupported(format_args!("`{}` here", self.name))
    }

    fn supports_within_group_clause(&self) -> bool {
        self.within_group
    }
}
