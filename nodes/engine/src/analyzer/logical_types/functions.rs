//! The functions that the rule puts into plans. Statements cannot call them.

use std::{borrow::Cow, collections::HashSet, sync::Arc};

use arrow::{
    array::{
        Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, IntervalMonthDayNanoArray, ListArray, StringArray,
    },
    buffer::OffsetBuffer,
    compute::{cast, kernels::cmp::eq, nullif},
    datatypes::{
        DataType, DurationMicrosecondType, Field, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit,
        TimeUnit,
    },
};
use datafusion::{
    common::{Result, ScalarValue, internal_err, tree_node::Transformed},
    logical_expr::{
        ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
        binary_expr, lit,
    },
    physical_expr_common::datum::apply_cmp,
};
use greylag_protocol::text::calendar::DAY_NANOS;
use serde::{Deserialize, Serialize};

use super::keys::TypeValues;
use crate::catalog::logical_type::{LogicalType, Rules, TypeOperations};

pub(super) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
/// The sort key of an interval: its length in nanoseconds.
const LENGTH: DataType = DataType::Decimal128(30, 0);
const MONTH_DAYS: i128 = 30;
/// Between sort key and value.
const SEPARATOR: char = '\0';

/// Those with one argument apply to each element of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Operation {
    /// The canonical text of a text.
    Read,
    /// The same, or NULL.
    TryRead,
    SortKey,
    /// The sort key with the value behind it, so that `max` can return both: decorate-sort-undecorate.
    Decorate,
    Undecorate,
    /// Undecorates a list, and keeps the first of equal elements.
    Deduplicate,
    /// Compares a value with a constant, or with any of several for `=`. Unlike sort keys, this can be pushed down.
    Compare(#[serde(with = "crate::portable")] Operator),
    NullIf,
    /// Removes trailing blanks.
    Trim,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct TypedFunction {
    pub(super) of: Arc<LogicalType>,
    pub(super) operation: Operation,
    name: String,
    #[serde(skip, default = "crate::analyzer::recipes::accept_any_arguments")]
    signature: Signature,
}

impl Operation {
    pub(super) fn call(self, of: &Arc<LogicalType>, args: Vec<Expr>) -> Expr {
        let verb = match self {
            Self::Read => "read",
            Self::TryRead => "try_read",
            Self::SortKey => "sort_key",
            Self::Decorate => "decorate",
            Self::Undecorate => "undecorate",
            Self::Deduplicate => "deduplicate",
            Self::Compare(op) => &op.to_string(),
            Self::NullIf => "nullif",
            Self::Trim => "trim",
        };
        let (name, signature) = (format!("{}.{verb}", of.name), Signature::variadic_any(Volatility::Immutable));
        ScalarUDF::new_from_impl(TypedFunction { of: Arc::clone(of), operation: self, name, signature }).call(args)
    }

    pub(super) fn wrap(self, of: &Arc<LogicalType>, expr: &mut Expr) {
        *expr = self.call(of, vec![std::mem::take(expr)]);
    }
}

pub(super) fn find_call(expr: &Expr) -> Option<(&TypedFunction, &[Expr])> {
    let Expr::ScalarFunction(call) = expr else { return None };
    Some((call.func.inner().downcast_ref()?, &call.args))
}

/// Whether a function is one of these: they allocate at most a few times the size of their arguments.
pub(crate) fn is_ours(function: &ScalarUDF) -> bool {
    function.inner().is::<TypedFunction>()
}

/// Whether this is a call of these functions that no row can make fail.
pub(crate) fn is_total(expr: &Expr) -> bool {
    find_call(expr).is_some_and(|(function, args)| match function.operation {
        Operation::Read => matches!(args, [Expr::Placeholder(_)]),
        Operation::Trim => true,
        Operation::SortKey | Operation::Compare(_) => function.knows_all_values(),
        _ => false,
    })
}

/// Whether this is a cast of a column's text to a logical type.
pub(crate) fn may_reject_text(expr: &Expr) -> bool {
    find_call(expr).is_some_and(|(function, _)| function.operation == Operation::Read && expr.any_column_refs())
}

/// Reads a literal that has taken the place of a placeholder in an optimised plan.
pub(crate) fn fold_constant(expr: Expr) -> Result<Transformed<Expr>> {
    if let Some((function, [Expr::Literal(value, _)])) = find_call(&expr)
        && matches!(function.operation, Operation::Read | Operation::Trim)
        && let Some(text) = value.try_as_str().flatten()
        && let Some(converted) = function.convert_text(function.operation, text)?
    {
        return Ok(Transformed::yes(lit(converted.as_ref())));
    }
    Ok(Transformed::no(expr))
}

/// A comparison with constants as the statement wrote it, and the type by whose rules it is meant.
pub(crate) fn unwrap_comparison(expr: &Expr) -> Option<(&LogicalType, Expr)> {
    let (TypedFunction { of, operation: Operation::Compare(op), .. }, [value, constants @ ..]) = find_call(expr)?
    else {
        return None;
    };
    Some(match constants {
        [constant] => (of, binary_expr(value.clone(), *op, constant.clone())),
        _ => (of, value.clone().in_list(constants.to_vec(), false)),
    })
}

impl ScalarUDFImpl for TypedFunction {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        let Some(first) = args.first() else { return internal_err!("`{}` has no argument", self.name) };
        Ok(match (self.operation, find_element(first), self.of.rules == Rules::Interval) {
            (Operation::Compare(_), ..) => DataType::Boolean,
            (Operation::NullIf, ..) => first.clone(),
            (_, Some(element), _) => DataType::new_list(self.return_type(std::slice::from_ref(element))?, true),
            (Operation::SortKey, _, true) => LENGTH,
            (Operation::Undecorate | Operation::Deduplicate, _, true) => INTERVAL,
            _ => DataType::Utf8,
        })
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_constant = call.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let rows = if is_constant { 1 } else { call.number_rows };
        let [values, others @ ..] = &call.args[..] else { return internal_err!("`{}` has no argument", self.name) };
        let values = values.to_array(rows)?;
        let result = match (self.operation, others) {
            (Operation::Compare(op), _) => self.compare_constants(&values, op, others)?,
            (Operation::NullIf, [other]) => {
                let other = self.convert(Operation::SortKey, &other.to_array(rows)?)?;
                nullif(&values, &eq(&self.convert(Operation::SortKey, &values)?, &other)?)?
            }
            (Operation::Deduplicate, _) => self.convert(Operation::Undecorate, &deduplicate_lists(&values)?)?,
            (operation, _) => self.convert(operation, &values)?,
        };
        Ok(if is_constant { ScalarValue::try_from_array(&result, 0)?.into() } else { result.into() })
    }
}

impl TypedFunction {
    /// Whether every value that a source prints has a sort key. Other texts then get NULL: the optimizer copies
    /// conditions to columns of plain text that are joined with such values, where those texts find no partner.
    fn knows_all_values(&self) -> bool {
        matches!(self.of.rules, Rules::Enum(_) | Rules::CaseInsensitive { .. } | Rules::Network { .. })
    }

    fn convert(&self, operation: Operation, values: &ArrayRef) -> Result<ArrayRef> {
        if let Some(element) = find_element(values.data_type()) {
            let lists = cast(values, &DataType::new_list(element.clone(), true))?;
            let (_, offsets, elements, nulls) = lists.as_list::<i32>().clone().into_parts();
            let elements = self.convert(operation, &elements)?;
            let field = Arc::new(Field::new_list_field(elements.data_type().clone(), true));
            return Ok(Arc::new(ListArray::try_new(field, offsets, elements, nulls)?));
        }
        if self.of.rules == Rules::Interval {
            return convert_intervals(operation, values);
        }
        let texts = cast(values, &DataType::Utf8)?;
        let texts = texts.as_string::<i32>().iter();
        let converted = texts.map(|text| text.map_or(Ok(None), |text| self.convert_text(operation, text)));
        Ok(Arc::new(converted.collect::<Result<StringArray>>()?))
    }

    fn convert_text<'a>(&self, operation: Operation, text: &'a str) -> Result<Option<Cow<'a, str>>> {
        let of = &self.of;
        Ok(match operation {
            Operation::Read => Some(of.read_text(text).ok_or_else(|| of.reject_text())?),
            Operation::TryRead => of.read_text(text),
            Operation::Trim => Some(text.trim_end_matches(' ').into()),
            Operation::Undecorate => text.split_once(SEPARATOR).map(|(_, value)| value.into()),
            _ => match of.make_key(text) {
                Some(key) if operation == Operation::Decorate => Some(format!("{key}{SEPARATOR}{text}").into()),
                Some(key) => Some(key.into()),
                None if self.knows_all_values() => None,
                None => return Err(of.refuse_operation("comparing a value in an unknown notation")),
            },
        })
    }

    fn compare_constants(&self, values: &ArrayRef, op: Operator, constants: &[ColumnarValue]) -> Result<ArrayRef> {
        if let Rules::Opaque { .. } = self.of.rules {
            return Err(self.of.refuse_operation(format_args!("`{op}` in a condition that the source does not check")));
        }
        let keys = self.convert(Operation::SortKey, values)?;
        if keys.is_empty() {
            return Ok(Arc::new(BooleanArray::new_null(0)));
        }
        let constants = constants
            .iter()
            .map(|constant| ScalarValue::try_from_array(&self.convert(Operation::SortKey, &constant.to_array(1)?)?, 0));
        let constants = constants.collect::<Result<Vec<_>>>()?;
        if let [constant] = &constants[..] {
            return apply_cmp(op, &keys.into(), &constant.clone().into())?.into_array(values.len());
        }
        let wanted: HashSet<Option<&str>> = constants.iter().map(|key| key.try_as_str().flatten()).collect();
        let otherwise = (!wanted.contains(&None)).then_some(false);
        let found =
            keys.as_string::<i32>().iter().map(|key| wanted.contains(&Some(key?)).then_some(true).or(otherwise));
        Ok(Arc::new(found.collect::<BooleanArray>()))
    }
}

pub(super) fn find_element(data_type: &DataType) -> Option<&DataType> {
    match data_type {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => Some(item.data_type()),
        _ => None,
    }
}

fn convert_intervals(operation: Operation, values: &ArrayRef) -> Result<ArrayRef> {
    if operation == Operation::Undecorate {
        let texts = cast(values, &DataType::Utf8)?;
        let intervals = texts.as_string::<i32>().iter().map(|text| {
            let mut parts = text?.split(SEPARATOR).skip(1);
            let (months, days) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
            Some(IntervalMonthDayNano::new(months, days, parts.next()?.parse().ok()?))
        });
        return Ok(Arc::new(intervals.collect::<IntervalMonthDayNanoArray>()));
    }
    let intervals: IntervalMonthDayNanoArray = match values.data_type() {
        // As nanoseconds alone, the time between two timestamps would end at 292 years.
        DataType::Duration(TimeUnit::Microsecond) => values.as_primitive::<DurationMicrosecondType>().unary(|micros| {
            let day = DAY_NANOS / 1_000;
            IntervalMonthDayNano::new(0, (micros / day) as i32, micros % day * 1_000)
        }),
        _ => cast(values, &INTERVAL)?.as_primitive::<IntervalMonthDayNanoType>().clone(),
    };
    if operation == Operation::SortKey {
        let lengths: Decimal128Array = intervals.unary(measure_interval);
        return Ok(Arc::new(lengths.with_data_type(LENGTH)));
    }
    let decorated = intervals.iter().map(|interval| {
        let IntervalMonthDayNano { months, days, nanoseconds } = interval?;
        let key = measure_interval(interval?) ^ i128::MIN;
        Some(format!("{key:032x}{SEPARATOR}{months}{SEPARATOR}{days}{SEPARATOR}{nanoseconds}"))
    });
    Ok(Arc::new(decorated.collect::<StringArray>()))
}

fn measure_interval(interval: IntervalMonthDayNano) -> i128 {
    let days = i128::from(interval.months) * MONTH_DAYS + i128::from(interval.days);
    days * i128::from(DAY_NANOS) + i128::from(interval.nanoseconds)
}

/// Keeps the first element with each sort key in lists of decorated values.
fn deduplicate_lists(lists: &ArrayRef) -> Result<ArrayRef> {
    let lists = cast(lists, &DataType::new_list(DataType::Utf8, true))?;
    let (field, offsets, elements, nulls) = lists.as_list::<i32>().clone().into_parts();
    let elements: Vec<Option<&str>> = elements.as_string::<i32>().iter().collect();
    let (mut kept, mut lengths) = (Vec::<Option<&str>>::new(), Vec::new());
    for ends in offsets.windows(2) {
        let mut seen = HashSet::new();
        let list = elements[ends[0] as usize..ends[1] as usize].iter().copied();
        kept.extend(list.filter(|text| seen.insert(text.and_then(|text| text.split(SEPARATOR).next()))));
        lengths.push(seen.len());
    }
    Ok(Arc::new(ListArray::try_new(
        field,
        OffsetBuffer::from_lengths(lengths),
        Arc::new(StringArray::from(kept)),
        nulls,
    )?))
}
