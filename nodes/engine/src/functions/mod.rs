//! Functions known from PostgreSQL, Trino and DuckDB that DataFusion lacks or that behave differently there. Where
//! others differ from PostgreSQL, PostgreSQL is followed; where two others differ, `tests/sql/functions.txt` says which
//! was followed.
//!
//! | module | contents |
//! |---|---|
//! | `numbers`, `numeric`, `texts`, `bytes`, `bits`, `regex`, `arrays`, `json`, `containment` | scalar functions by subject |
//! | `records` | the text of a row |
//! | `dates`, `timestamps`, `fields`, `zones`, `series`, `ticks`, `time_casts`, `formatting` | those of dates and times |
//! | `catalog`, `encodings`, `connection` | those about PostgreSQL's catalog and the client's connection |
//! | `aggregates`, `collecting`, `moments`, `one_group`, `one_percentile`, `ordered_lists`, `pair_sums`, `percentiles`, `sum_avg`, `variances` | aggregates; `quotients` rounds averages and divisions |
//! | `overloads` | more forms of DataFusion's functions, for statements |
//! | `overrides`, `parts` | DataFusion's functions with a replaced implementation, also for edges |
//! | `clauses`, `identity`, `key_set`, `unary` | functions that only plans call, like each module's `INTERNAL` ones |
//! | `snowflake` | those that only translations of Snowflake SQL call |
//! | `growth` | what each function may allocate |
//! | `reference/` | the descriptions and examples of `docs/functions.md` |
//!
//! INVARIANT: an edge that reads files has the same functions ([`WithFunctions`]), since it runs the SQL text that it
//! receives.

mod abbreviations;
mod accumulators;
pub(crate) mod aggregates;
mod arguments;
mod arrays;
mod bits;
mod bytes;
pub(crate) mod call;
pub(crate) mod catalog;
pub(crate) mod clauses;
mod collecting;
pub(crate) mod connection;
mod containment;
mod dates;
mod encodings;
pub(crate) mod escapes;
pub(crate) mod fields;
mod formatting;
pub(crate) mod growth;
pub(crate) mod identity;
mod interval_average;
pub(crate) mod json;
pub(crate) mod key_set;
mod moments;
mod moving_sum;
pub(crate) mod nesting;
pub(crate) mod network;
pub(crate) mod number_key;
pub(crate) mod numbers;
pub(crate) mod numeric;
mod one_group;
mod one_percentile;
mod ordered_lists;
pub(crate) mod overloads;
pub(crate) mod overrides;
mod pair_sums;
mod parse;
pub(crate) mod parse_interval;
pub(crate) mod parse_time;
pub(crate) mod parts;
mod percentiles;
pub(crate) mod quotients;
pub(crate) mod range;
pub(crate) mod records;
pub(crate) mod regex;
pub(crate) mod row_marks;
mod series;
pub(crate) mod snowflake;
pub(crate) mod sum_avg;
pub(crate) mod template;
mod texts;
mod ticks;
pub(crate) mod time_casts;
mod timestamps;
pub(crate) mod type_names;
pub(crate) mod unary;
mod units;
mod variances;
pub(crate) mod zones;

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use arrow::array::ArrayRef;
use datafusion::{
    common::{Result, internal_err},
    execution::{SessionStateBuilder, SessionStateDefaults},
    functions_aggregate::all_default_aggregate_functions,
    logical_expr::{AggregateUDF, ScalarUDF},
};
use greylag_protocol::text::{self, calendar, moment_at, text_at};

use self::{call::Scalar, parts::DatePart};
use crate::error::external;
pub(crate) use dates::list_date_functions;
pub(crate) use json::{Json, read as read_json};
pub(crate) use parse::{read_bytes, read_decimal, readable, without_exponent};
pub(crate) use texts::{WRITE_TEXT, name_type};

/// Aliases under which other databases have these functions. A DataFusion function that is replaced here must lose all
/// of its names: a remaining one would bring it back when a session is built from another.
const SCALAR_ALIASES: [(&str, &[&str]); 8] = [
    ("character_length", &["len"]),
    ("string_to_array", &["split", "str_split", "string_split"]),
    ("to_timestamp", &["strptime"]),
    ("uuid", &["gen_random_uuid"]),
    ("ceil", &["ceiling"]),
    // PostgreSQL's functions of these names change all elements, DataFusion's only the first.
    ("array_remove_all", &["array_remove", "list_remove"]),
    ("array_replace_all", &["array_replace", "list_replace"]),
    ("to_char", &["strftime"]),
];
const AGGREGATE_ALIASES: [(&str, &[&str]); 5] = [
    ("any_value", &["arbitrary"]),
    ("approx_percentile_cont", &["approx_percentile", "approx_quantile"]),
    ("array_agg", &["list"]),
    ("bool_and", &["every"]),
    ("var", &["variance"]),
];

/// The scalar functions of ours that statements call. Each has an entry in `reference/`.
fn list_offered() -> impl Iterator<Item = &'static Scalar> {
    let tables: [&[Scalar]; 17] = [
        &numbers::FUNCTIONS,
        &numeric::FUNCTIONS,
        &dates::FUNCTIONS,
        &dates::PARTS,
        &timestamps::FUNCTIONS,
        &zones::FUNCTIONS,
        &texts::FUNCTIONS,
        &formatting::FUNCTIONS,
        &bytes::FUNCTIONS,
        &regex::FUNCTIONS,
        &arrays::FUNCTIONS,
        &containment::FUNCTIONS,
        &catalog::FUNCTIONS,
        &encodings::FUNCTIONS,
        &json::FUNCTIONS,
        &json::edit::FUNCTIONS,
        &json::sql_path::FUNCTIONS,
    ];
    tables.into_iter().flatten()
}

/// All scalar functions that are implemented here.
fn scalars() -> impl Iterator<Item = &'static Scalar> {
    list_offered().chain(list_internal())
}

/// Those that other SQL is rewritten to.
pub(crate) fn list_internal() -> impl Iterator<Item = &'static Scalar> {
    let tables: [&[Scalar]; 19] = [
        &bits::INTERNAL,
        &bytes::INTERNAL,
        &catalog::INTERNAL,
        &clauses::INTERNAL,
        &numeric::INTERNAL,
        &fields::INTERNAL,
        &timestamps::INTERNAL,
        &time_casts::INTERNAL,
        &formatting::INTERNAL,
        &zones::INTERNAL,
        &series::INTERNAL,
        &regex::INTERNAL,
        &arrays::INTERNAL,
        &containment::INTERNAL,
        &json::INTERNAL,
        &json::sql_path::INTERNAL,
        &aggregates::LISTS,
        &percentiles::INTERNAL,
        &sum_avg::INTERNAL,
    ];
    tables.into_iter().chain(snowflake::TABLES).flatten()
}

/// Whether every session has this function under its name. Only statements get the overloads of DataFusion's.
pub(crate) fn is_registered(function: &Scalar) -> bool {
    scalars().any(|scalar| std::ptr::eq(scalar, function))
}

/// One of these functions, for use in an expression.
pub(crate) fn scalar_function(name: &str) -> Result<ScalarUDF> {
    match scalars().find(|scalar| scalar.name() == name) {
        Some(scalar) => Ok(scalar.function()),
        None => internal_err!("unknown function `{name}`"),
    }
}

/// The value of a row that is not NULL, as text.
pub(crate) fn written(array: &ArrayRef, row: usize) -> Result<String> {
    records::write_value(array, row)
}

/// The elements of a list.
fn elements(array: &ArrayRef, row: usize) -> Result<ArrayRef> {
    text::elements(array, row).map_err(external)
}

/// Whether there is an aggregate function of this name.
pub(crate) fn is_aggregate(name: &str) -> bool {
    static NAMES: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
        let mut functions = all_default_aggregate_functions();
        functions.extend(aggregates::functions().map(Arc::new));
        let aliases = functions.iter().flat_map(|function| function.aliases()).map(String::as_str);
        let added = AGGREGATE_ALIASES.iter().flat_map(|(_, aliases)| aliases.iter().copied());
        functions.iter().map(|function| function.name()).chain(aliases).chain(added).map(str::to_owned).collect()
    });
    NAMES.contains(name)
}

/// Adds DataFusion's functions and these to a session.
pub(crate) trait WithFunctions {
    /// Call this instead of `with_default_features`.
    fn with_functions(self) -> Self;
}

impl WithFunctions for SessionStateBuilder {
    fn with_functions(self) -> Self {
        let mut builder = self.with_default_features();
        add_scalars(builder.scalar_functions().get_or_insert_default());
        add_aggregates(builder.aggregate_functions().get_or_insert_default());
        builder
    }
}

fn add_scalars(functions: &mut Vec<Arc<ScalarUDF>>) {
    let mut ours = overrides::functions(functions);
    ours.push(Arc::new(DatePart::function()));
    ours.extend(scalars().map(|scalar| Arc::new(scalar.function())));
    let aliases = SCALAR_ALIASES.iter().flat_map(|(_, aliases)| *aliases);
    let taken: BTreeSet<&str> = ours.iter().map(|function| function.name()).chain(aliases.copied()).collect();
    functions.retain(|function| !taken.contains(function.name()));
    functions.extend(ours.iter().map(Arc::clone));
    for function in functions.iter_mut() {
        if let Some((_, aliases)) = SCALAR_ALIASES.iter().find(|(name, _)| *name == function.name()) {
            *function = Arc::new(ScalarUDF::clone(function).with_aliases(aliases.iter().copied()));
        }
    }
}

fn add_aggregates(functions: &mut Vec<Arc<AggregateUDF>>) {
    let lists = [collecting::array_agg_udaf(), collecting::string_agg_udaf()];
    for ours in lists.into_iter().chain(variances::list_functions()).chain(pair_sums::list_functions()) {
        functions.retain(|theirs| theirs.name() != ours.name());
        functions.push(ours);
    }
    for function in functions.iter_mut() {
        if let Some((_, aliases)) = AGGREGATE_ALIASES.iter().find(|(name, _)| *name == function.name()) {
            *function = Arc::new(AggregateUDF::clone(function).with_aliases(aliases.iter().copied()));
        }
    }
    functions.retain(|theirs| aggregates::functions().all(|ours| ours.name() != theirs.name()));
    functions.extend(aggregates::functions().map(Arc::new));
}

/// Every scalar function of this module that a plan may call, and DataFusion's, which its rules bring in.
pub(crate) fn list_scalars() -> Vec<Arc<ScalarUDF>> {
    let mut functions = SessionStateDefaults::default_scalar_functions();
    add_scalars(&mut functions);
    functions.extend(SessionStateDefaults::default_scalar_functions());
    functions.extend(overloads::list_overloads());
    functions.extend(
        [
            &identity::OPAQUE,
            &identity::DAY_COUNT,
            &identity::EXACT_CAST,
            &identity::FOR_EACH_ROW,
            &identity::BARRIER,
            &row_marks::MARK_MEMBERS,
        ]
        .map(|function| Arc::clone(function)),
    );
    functions
}

/// The same for aggregates.
pub(crate) fn list_aggregates() -> Vec<Arc<AggregateUDF>> {
    let mut functions = all_default_aggregate_functions();
    add_aggregates(&mut functions);
    functions.extend(all_default_aggregate_functions());
    functions.extend(sum_avg::functions());
    functions.push(collecting::array_agg_udaf());
    functions.push(Arc::clone(&one_percentile::ONE_PERCENTILE));
    functions
}

/// Prefix of these functions' names; the operators follow. No other function has a blank in its name.
pub(crate) const CHAIN_PREFIX: &str = "chain ";

/// Whether this is the name of such a function.
pub(crate) fn is_chain(name: &str) -> bool {
    name.starts_with(CHAIN_PREFIX)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use datafusion::{execution::SessionState, logical_expr::registry::FunctionRegistry};

    use super::*;

    #[test]
    fn a_session_made_from_another_has_the_same_functions() {
        let first = SessionStateBuilder::new().with_functions().build();
        // The registry has no fixed order, so a few runs show whether it matters.
        for _ in 0..5 {
            let again: SessionState = SessionStateBuilder::new_from_existing(first.clone()).build();
            for name in first.udfs().into_iter().collect::<BTreeSet<_>>() {
                assert_eq!(first.udf(&name).unwrap(), again.udf(&name).unwrap(), "{name}");
            }
            for name in first.aggregate_functions().keys().collect::<BTreeSet<_>>() {
                assert_eq!(first.udaf(name).unwrap(), again.udaf(name).unwrap(), "{name}");
            }
        }
    }

    #[test]
    fn names_are_not_taken_twice() {
        let names: Vec<&str> = scalars().flat_map(|scalar| scalar.names.iter().copied()).collect();
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
    }
}
