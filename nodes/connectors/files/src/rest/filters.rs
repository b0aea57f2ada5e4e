//! Turns the conditions of a scan into the parameters that option `filters` declares.
//!
//! INVARIANT: the listings of a scan have all rows that meet its conditions. DataFusion checks each row again, so a
//! server may return more.

use arrow::{datatypes::DataType, util::display::array_value_to_string};
use datafusion::{
    common::ScalarValue,
    logical_expr::{BinaryExpr, Expr, Operator, utils::split_binary},
};
use url::Url;

/// Values of an `IN` that are requested one by one. With more, the table is read whole.
const VALUES_MAX: usize = 32;
/// Servers refuse long URLs.
const VALUE_BYTES_MAX: usize = 1024;

/// The server keeps the rows for which `column operator parameter` holds.
#[derive(Debug, PartialEq)]
pub(super) struct Filter {
    column: String,
    operator: Operator,
    parameter: String,
}

/// One series of pages.
#[derive(Debug, Clone)]
pub(super) struct Listing {
    pub url: Url,
    /// Set for one of several, which keeps only the rows with this value: a lax server returns others in each.
    pub only: Option<(String, ScalarValue)>,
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

    /// The value for the parameter, if the condition implies the filter.
    fn find_value<'a>(&self, condition: &'a Expr) -> Option<&'a ScalarValue> {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq};
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
        let is_implied = *op == self.operator || matches!((op, self.operator), (Eq | Gt, GtEq) | (Eq | Lt, LtEq));
        if is_implied && self.is_about(left) { right.as_literal() } else { None }
    }

    /// The values, if the condition is an `IN` or the `OR` that the optimizer makes of a short one.
    fn list_values<'a>(&self, condition: &'a Expr) -> Option<Vec<&'a ScalarValue>> {
        match condition {
            _ if self.operator != Operator::Eq => None,
            Expr::InList(in_list) if !in_list.negated && self.is_about(&in_list.expr) => {
                in_list.list.iter().map(Expr::as_literal).collect()
            }
            _ => split_binary(condition, Operator::Or).into_iter().map(|one| self.find_value(one)).collect(),
        }
    }

    fn is_about(&self, operand: &Expr) -> bool {
        operand.try_as_col().is_some_and(|column| column.name == self.column)
    }

    /// A parameter of the table's own path says which rows the table has, so no statement replaces it.
    fn is_unset(&self, url: &Url) -> bool {
        url.query_pairs().all(|(name, _)| name != self.parameter)
    }
}

pub(super) fn plan_listings(mut url: Url, filters: &[Filter], conditions: &[Expr]) -> Vec<Listing> {
    for filter in filters {
        let mut values = conditions
            .iter()
            .flat_map(|condition| filter.find_value(condition).cloned().or_else(|| find_flag(filter, condition)));
        if let Some(text) = values.find_map(|value| write_value(&value))
            && filter.is_unset(&url)
        {
            url = set_parameter(url, &filter.parameter, &text);
        }
    }
    let split = |filter: &Filter, condition| {
        let values =
            filter.list_values(condition).filter(|values| values.len() <= VALUES_MAX && filter.is_unset(&url))?;
        let distinct = values.iter().enumerate().filter(|(at, value)| !values[..*at].contains(value));
        let listings = distinct.map(|(_, value)| {
            let url = set_parameter(url.clone(), &filter.parameter, &write_value(value)?);
            Some(Listing { url, only: Some((filter.column.clone(), ScalarValue::clone(value))) })
        });
        listings.collect()
    };
    let listings = filters.iter().find_map(|filter| conditions.iter().find_map(|condition| split(filter, condition)));
    listings.unwrap_or_else(|| vec![Listing { url, only: None }])
}

/// The optimizer turns `flag = false` into `NOT flag`.
fn find_flag(filter: &Filter, condition: &Expr) -> Option<ScalarValue> {
    let (operand, value) = if let Expr::Not(inner) = condition { (&**inner, false) } else { (condition, true) };
    (filter.operator == Operator::Eq && filter.is_about(operand)).then(|| value.into())
}

/// Dates and times in ISO notation. `None` for values without a usual spelling.
fn write_value(value: &ScalarValue) -> Option<String> {
    let data_type = value.data_type();
    let is_plain = data_type.is_integer() || data_type.is_decimal() || data_type.is_string();
    if !is_plain && !matches!(data_type, DataType::Boolean | DataType::Date32 | DataType::Timestamp(..)) {
        return None;
    }
    let text = array_value_to_string(&value.to_array().ok()?, 0).ok()?;
    let is_date = text.starts_with(|c: char| c.is_ascii_digit());
    ((1..=VALUE_BYTES_MAX).contains(&text.len()) && (is_date || !data_type.is_temporal())).then_some(text)
}

/// Sets a query parameter, in place of any value that it has. Other parameters keep their spelling, which a server may
/// have signed.
pub(super) fn set_parameter(mut url: Url, name: &str, value: &str) -> Url {
    let is_other = |pair: &&str| url::form_urlencoded::parse(pair.as_bytes()).any(|(own, _)| own != name);
    let others = url.query().unwrap_or_default().split('&').filter(is_other).collect::<Vec<_>>().join("&");
    url.set_query(Some(&others));
    url.query_pairs_mut().append_pair(name, value);
    url
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use datafusion::prelude::{col, lit};

    use super::*;

    #[test]
    fn only_implied_filters_become_parameters() {
        let filters = Filter::parse_all("s=state, n >= from, n<below, on, own").unwrap();
        for (condition, expected) in [
            (col("s").eq(lit("a&b")), "&state=a%26b"),
            (col("s").not_eq(lit("a")), ""),
            (col("s").eq(lit("")), ""),
            (col("s").in_list(vec![lit("a"), lit("b"), lit("a")], false), "&state=a &state=b"),
            (col("s").in_list(vec![lit("a"), lit("b")], true), ""),
            (col("s").eq(lit("a")).or(col("n").eq(lit(1))), ""),
            (col("n").gt(lit(5)), "&from=5"),
            (col("n").eq(lit(5)), "&from=5"),
            (col("n").lt_eq(lit(5)), ""),
            (col("n").lt(lit(5)), "&below=5"),
            (!col("on"), "&on=false"),
            (col("own").eq(lit(2)), ""),
        ] {
            let listings =
                plan_listings(Url::parse("https://api/?own=1").unwrap(), &filters, std::slice::from_ref(&condition));
            let queries: Vec<_> =
                listings.iter().map(|one| one.url.query().unwrap().strip_prefix("own=1").unwrap()).collect();
            assert_eq!(queries.join(" "), expected, "{condition}");
        }
        assert!(["a=", "=b", "a<>b", "a!=b", "a==b"].iter().all(|text| Filter::parse_all(text).is_none()));
    }
}
