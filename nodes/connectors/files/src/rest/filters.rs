//! Reads from the conditions of a scan the values that can be sent to an API.

use arrow::{datatypes::DataType, util::display::array_value_to_string};
use datafusion::{
    common::{HashSet, ScalarValue},
    logical_expr::{BinaryExpr, Expr, Operator, utils::split_binary},
};
use greylag_engine::{SearchedKeys, number};
use serde_json::Value;

/// Servers refuse long URLs.
const VALUE_BYTES_MAX: usize = 1024;

/// The server keeps the rows for which `column operator parameter` holds.
#[derive(Debug, PartialEq)]
pub(super) struct Filter {
    pub column: String,
    operator: Operator,
    pub parameter: String,
}

impl Filter {
    pub(super) fn parse_all(text: &str) -> Option<Vec<Self>> {
        text.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(Self::parse).collect()
    }

    fn parse(entry: &str) -> Option<Self> {
        let operators = [Operator::GtEq, Operator::LtEq, Operator::Gt, Operator::Lt, Operator::Eq];
        let split =
            operators.into_iter().find_map(|operator| Some((entry.split_once(&operator.to_string())?, operator)));
        let ((column, parameter), operator) = split.unwrap_or(((entry, entry), Operator::Eq));
        let column = column.trim().to_owned();
        let parameter = parameter.trim().to_owned();
        let is_name = |name: &str| !name.is_empty() && !name.contains(['<', '>', '=', '!']);
        (is_name(&column) && is_name(&parameter)).then_some(Self { column, operator, parameter })
    }

    pub(super) fn is_equality(&self) -> bool {
        self.operator == Operator::Eq
    }

    /// Returns the value for the parameter, if one of the conditions implies the filter.
    pub(super) fn find_value(&self, conditions: &[Expr]) -> Option<Value> {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq};
        let mut comparisons = conditions.iter().filter_map(|condition| read_comparison(&self.column, condition));
        comparisons.find_map(|(operator, value)| {
            let is_implied =
                operator == self.operator || matches!((operator, self.operator), (Eq | Gt, GtEq) | (Eq | Lt, LtEq));
            if is_implied { write_value(&value) } else { None }
        })
    }
}

fn is_column(operand: &Expr, column: &str) -> bool {
    operand.try_as_col().is_some_and(|own| own.name == column)
}

/// Returns how a condition compares the column with a value. The optimizer turns `flag = false` into `NOT flag`.
fn read_comparison(column: &str, condition: &Expr) -> Option<(Operator, ScalarValue)> {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if is_column(left, column) => {
            Some((*op, right.as_literal()?.clone()))
        }
        Expr::Not(operand) => is_column(operand, column).then(|| (Operator::Eq, false.into())),
        operand => is_column(operand, column).then(|| (Operator::Eq, true.into())),
    }
}

/// Returns the shortest list of values that a condition allows in a column, each once and without NULL.
pub(super) fn list_values(column: &str, data_type: &DataType, conditions: &[Expr]) -> Option<Vec<ScalarValue>> {
    let lists = conditions.iter().filter_map(|condition| read_list(column, data_type, condition));
    let mut values = lists.min_by_key(Vec::len)?;
    let mut seen = HashSet::new();
    values.retain(|value| !value.is_null() && seen.insert(value.clone()));
    Some(values)
}

/// Reads an `IN`, the `OR` that the optimizer makes of a short one, or the keys of a join.
fn read_list(column: &str, data_type: &DataType, condition: &Expr) -> Option<Vec<ScalarValue>> {
    match condition {
        Expr::InList(list) if !list.negated && is_column(&list.expr, column) => {
            list.list.iter().map(|value| value.as_literal().cloned()).collect()
        }
        Expr::ScalarFunction(_) => {
            let (_, keys) = SearchedKeys::of_condition(condition).filter(|(own, _)| own.name == column)?;
            let keys = keys.within(&(i64::MIN..=i64::MAX))?.iter();
            // A key that the column's type cannot hold matches no row.
            Some(keys.filter_map(|key| ScalarValue::from(*key).cast_to(data_type).ok()).collect())
        }
        _ => {
            let comparisons = split_binary(condition, Operator::Or).into_iter().map(|one| read_comparison(column, one));
            comparisons.map(|found| found.and_then(|(op, value)| (op == Operator::Eq).then_some(value))).collect()
        }
    }
}

/// Returns a value as JSON has it, with dates and times in ISO notation. It is `None` without a usual spelling.
pub(super) fn write_value(value: &ScalarValue) -> Option<Value> {
    let data_type = value.data_type();
    match value {
        ScalarValue::Boolean(flag) => return flag.map(Value::from),
        _ if data_type.is_integer() => return number(value).map(Value::from),
        _ if data_type.is_decimal() || data_type.is_string() => {}
        _ if matches!(data_type, DataType::Date32 | DataType::Timestamp(..)) => {}
        _ => return None,
    }
    let text = array_value_to_string(&value.to_array().ok()?, 0).ok()?;
    let is_date = text.starts_with(|c: char| c.is_ascii_digit());
    ((1..=VALUE_BYTES_MAX).contains(&text.len()) && (is_date || !data_type.is_temporal())).then(|| text.into())
}
