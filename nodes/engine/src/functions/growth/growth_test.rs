//! Checks the table against DataFusion: every function has an entry, and no function allocates more than its entry
//! says.
#![allow(clippy::unwrap_used, clippy::panic)]

use std::{collections::BTreeSet, sync::Arc};

use arrow::array::{ArrayRef, Int64Array, StringArray};
use datafusion::{common::ScalarValue, execution::SessionStateDefaults, logical_expr::ColumnarValue};

use super::*;

#[test]
fn every_function_of_datafusion_has_a_row_and_every_row_a_function() {
    let scalar: BTreeSet<String> =
        SessionStateDefaults::default_scalar_functions().iter().map(|f| f.name().to_owned()).collect();
    let table: BTreeSet<String> = TABLE.iter().flat_map(|(_, names)| *names).map(|name| name.to_string()).collect();
    assert_eq!(scalar, table, "read what the function allocates, then add it to the table");
    assert_eq!(table.len(), TABLE.iter().map(|(_, names)| names.len()).sum::<usize>(), "the table has a duplicate");

    let aggregates = SessionStateDefaults::default_aggregate_functions();
    assert_eq!(
        aggregates.iter().map(|f| f.name()).collect::<BTreeSet<_>>(),
        AGGREGATES.into_iter().collect(),
        "read what the aggregate keeps of a batch, then add it to the list"
    );
    let windows = SessionStateDefaults::default_window_functions();
    assert_eq!(windows.iter().map(|f| f.name()).collect::<BTreeSet<_>>(), WINDOWS.into_iter().collect());
    let lambdas = SessionStateDefaults::default_higher_order_functions();
    assert_eq!(lambdas.iter().map(|f| f.name()).collect::<BTreeSet<_>>(), LAMBDAS.into_iter().collect());
}

fn texts(texts: &[&str]) -> ColumnarValue {
    ColumnarValue::Array(Arc::new(StringArray::from(texts.to_vec())) as ArrayRef)
}

fn integers(integers: &[i64]) -> ColumnarValue {
    ColumnarValue::Array(Arc::new(Int64Array::from(integers.to_vec())) as ArrayRef)
}

fn constant(value: impl Into<ScalarValue>) -> ColumnarValue {
    ColumnarValue::Scalar(value.into())
}

#[test]
fn what_is_charged_follows_the_arguments() {
    let bytes = |function: &str, args: &[ColumnarValue], rows| Growth::of(function).unwrap().bytes(args, rows);
    // The function, its arguments, the least that must be charged, and the most that is reasonable.
    let cases = [
        ("repeat", vec![texts(&["xx", ""]), integers(&[1000, 1 << 60])], 2000, 8000),
        ("repeat", vec![constant("x"), constant(1_i64 << 40)], 1 << 40, 2 << 40),
        ("repeat", vec![constant("x"), constant(-1_i64)], 0, 1000),
        ("repeat", vec![texts(&["x", "x"]), constant(i64::MAX)], u64::MAX / 2, u64::MAX),
        ("lpad", vec![texts(&["x", "x"]), constant(1000_i64)], 2000, 20_000),
        ("replace", vec![texts(&["aaaa", "bbbb"]), constant("a"), constant("xxxxxxxxxx")], 44, 1000),
        ("array_repeat", vec![integers(&[1, 2]), constant(1000_i64)], 16_000, 200_000),
        ("range", vec![constant(0_i64), constant(i64::MAX)], u64::MAX / 2, u64::MAX),
        ("range", vec![integers(&[0, 10]), constant(1000_i64), constant(10_i64)], 1600, 20_000),
        ("range", vec![constant(0_i64), constant(-1000_i64)], 0, 1000),
        ("concat", vec![texts(&["a", "b"]), constant("x".repeat(1000))], 2000, 6000),
        ("abs", vec![integers(&[1, 2])], 0, 0),
    ];
    for (function, args, least, most) in cases {
        let rows = if args.iter().any(|arg| matches!(arg, ColumnarValue::Array(_))) { 2 } else { 1 };
        let charged = bytes(function, &args, rows);
        assert!((least..=most).contains(&charged), "{function}: {charged} is not in {least}..={most}");
    }
}
