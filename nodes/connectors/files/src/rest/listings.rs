//! Plans the requests of a scan. Conditions become the values of placeholders and `parameters`, and the parameters that
//! `filters` declares. An `IN` or the keys of a join make a listing for each value.
//!
//! INVARIANT: the listings of a scan have each row that meets its conditions once. DataFusion checks each row again, so a
//! server may return more.

use std::collections::BTreeMap;

use arrow::datatypes::{DataType, Schema};
use datafusion::{common::ScalarValue, logical_expr::Expr};
use greylag_protocol::{MeshError, Result};
use serde_json::Value;

use super::{
    filters::{Filter, list_values, write_value},
    settings::{KEYS_MAX, TableSettings},
};
use crate::web::{Call, write_text};

/// The values of placeholders and `parameters`, by their columns.
pub(super) type Supplied = BTreeMap<String, ScalarValue>;

/// One series of pages.
#[derive(Debug, Clone)]
pub(super) struct Listing {
    pub call: Call,
    pub supplied: Supplied,
    /// Set for one of several, which keeps only the rows with this value: a lax server returns others in each.
    pub only: Option<(String, ScalarValue)>,
    /// The columns whose values have been sent by a filter of equality.
    pub filtered: Vec<String>,
}

pub(super) struct Planner<'a> {
    pub table: &'a TableSettings,
    /// The columns that the scan reads. They include those of its conditions.
    pub columns: &'a Schema,
    pub conditions: &'a [Expr],
}

impl Planner<'_> {
    /// Returns the values that the conditions allow in a column, if they list them.
    pub(super) fn list_values(&self, column: &str) -> Option<Vec<ScalarValue>> {
        let data_type: &DataType = self.columns.field_with_name(column).ok()?.data_type();
        list_values(column, data_type, self.conditions)
    }

    /// Returns each combination of values for the placeholders of a table without a parent.
    pub(super) fn list_paths(&self) -> Result<Vec<Supplied>> {
        let columns = self.table.path.placeholders.iter().map(|placeholder| placeholder.column.as_str());
        self.combine(Supplied::new(), columns)
    }

    /// Returns the listings for one value of each placeholder. A parameter whose column is read needs a condition:
    /// without one, it would have no value by which rows could be compared or joined.
    pub(super) fn plan(&self, path: Supplied) -> Result<Vec<Listing>> {
        let parameters = self.table.parameters.iter().map(|parameter| parameter.column.as_str());
        let read = parameters.filter(|column| self.columns.index_of(column).is_ok());
        let mut listings = Vec::new();
        for supplied in self.combine(path, read)? {
            listings.extend(self.add_filters(self.start_listing(supplied)?));
        }
        Ok(listings.into_iter().map(|listing| self.add_defaults(listing)).collect())
    }

    fn combine<'a>(&self, given: Supplied, columns: impl Iterator<Item = &'a str>) -> Result<Vec<Supplied>> {
        let mut combinations = vec![given];
        for column in columns {
            if combinations.first().is_none_or(|first| first.contains_key(column)) {
                continue;
            }
            let values = self.list_values(column).filter(|values| values.len() * combinations.len() <= KEYS_MAX);
            let values = values.ok_or_else(|| {
                MeshError::source_refused(format!(
                    "`{}` needs the values of `{column}`: give up to {KEYS_MAX} with `=`, `IN` or the keys of a join",
                    self.table.name
                ))
            })?;
            let extend = |mut known: Supplied, value: &ScalarValue| {
                known.insert(column.to_owned(), value.clone());
                known
            };
            let pairs = combinations.iter().flat_map(|known| values.iter().map(|value| extend(known.clone(), value)));
            combinations = pairs.collect();
        }
        Ok(combinations)
    }

    fn start_listing(&self, supplied: Supplied) -> Result<Listing> {
        let refuse = || {
            MeshError::source_refused(format!(
                "a value for a parameter of `{}` cannot be sent: it is empty, `.`, `..`, too long or a double",
                self.table.name
            ))
        };
        let url = self.table.path.fill(|column| Some(write_text(&write_value(supplied.get(column)?)?)));
        let mut call = self.table.start_call(url.ok_or_else(refuse)?);
        for Filter { column, parameter, .. } in &self.table.parameters {
            if let Some(value) = supplied.get(column) {
                call = call.with_parameter(parameter, write_value(value).ok_or_else(refuse)?);
            }
        }
        Ok(Listing { call, supplied, only: None, filtered: Vec::new() })
    }

    /// A parameter of the table's own path or body says which rows the table has, so no statement replaces it.
    fn add_filters(&self, mut listing: Listing) -> Vec<Listing> {
        for filter in &self.table.filters {
            if let Some(value) = filter.find_value(self.conditions)
                && !listing.call.has_parameter(&filter.parameter)
            {
                listing = listing.with_filter(filter, value);
            }
        }
        let mut open = self.table.filters.iter().filter(|filter| !listing.call.has_parameter(&filter.parameter));
        open.find_map(|filter| self.split(&listing, filter)).unwrap_or_else(|| vec![listing.clone()])
    }

    /// Makes a listing for each value of a filter's column, unless they are too many.
    fn split(&self, listing: &Listing, filter: &Filter) -> Option<Vec<Listing>> {
        let values = self.list_values(&filter.column)?;
        if !filter.is_equality() || values.len() > self.table.keys_max {
            return None;
        }
        let listings = values.into_iter().map(|value| {
            let narrowed = listing.clone().with_filter(filter, write_value(&value)?);
            Some(Listing { only: Some((filter.column.clone(), value)), ..narrowed })
        });
        listings.collect()
    }

    fn add_defaults(&self, mut listing: Listing) -> Listing {
        for (name, value) in &self.table.defaults {
            if !listing.call.has_parameter(name) {
                listing.call = listing.call.with_parameter(name, value.as_str().into());
            }
        }
        listing
    }
}

impl Listing {
    fn with_filter(mut self, filter: &Filter, value: Value) -> Self {
        self.filtered.extend(filter.is_equality().then(|| filter.column.clone()));
        Self { call: self.call.with_parameter(&filter.parameter, value), ..self }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::datatypes::Field;
    use datafusion::prelude::{col, lit};

    use super::*;
    use crate::{conformance_test::spec, rest::settings::Settings};

    fn list_queries(options: &[(&str, &str)], condition: Expr) -> Result<String> {
        let spec = spec(&[&[("endpoint", "https://api")], options].concat());
        let table = &Settings::parse(&spec, &spec.options)?.tables[0];
        let fields = ["s", "n", "on", "own"].map(|name| Field::new(name, DataType::Utf8, true));
        let planner = Planner { table, columns: &Schema::new(Vec::from(fields)), conditions: &[condition] };
        let mut urls = Vec::new();
        for path in planner.list_paths()? {
            urls.extend(planner.plan(path)?.into_iter().map(|listing| String::from(listing.call.url)));
        }
        Ok(urls.join(" ").replace("https://api/", ""))
    }

    #[test]
    fn only_implied_filters_become_parameters() {
        let options = [("t.path", "?own=1"), ("filters", "s=state, n >= from, n<below, on, own")];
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
            assert_eq!(
                list_queries(&options, condition.clone()).unwrap().replace("?own=1", ""),
                expected,
                "{condition}"
            );
        }
        assert!(["a=", "=b", "a<>b", "a!=b", "a==b"].iter().all(|text| Filter::parse_all(text).is_none()));
    }

    #[test]
    fn a_supplied_column_needs_a_list_of_values() {
        let either = col("s").eq(lit("a")).or(col("s").eq(lit("b/c")));
        assert_eq!(list_queries(&[("t.path", "x/{s}")], either.clone()).unwrap(), "x/a x/b%2Fc");
        let parameter = [("t.path", "x"), ("parameters", "s=q"), ("defaults", "q=z, all=1")];
        assert_eq!(list_queries(&parameter, either).unwrap(), "x?q=a&all=1 x?q=b%2Fc&all=1");
        for options in [&[("t.path", "x/{s}")][..], &parameter] {
            let error = list_queries(options, col("s").gt(lit("a"))).unwrap_err();
            assert!(error.message.contains("needs the values of `s`"), "{error}");
        }
    }
}
