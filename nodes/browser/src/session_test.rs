#![expect(clippy::unwrap_used)]

use std::sync::Arc;

use arrow::array::{ArrayRef, Decimal128Array, Float64Array, Int64Array, RecordBatch, StringArray, UInt64Array};
use greylag_protocol::{
    frame::{FrameHead, FrameKind},
    ipc::{Compression, Encoder},
};
use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::{Value, json};

use crate::session::Session;

fn make_batch(columns: Vec<ArrayRef>) -> RecordBatch {
    let named = columns.into_iter().enumerate().map(|(at, column)| (format!("c{at}"), column, true));
    RecordBatch::try_from_iter_with_nullable(named).unwrap()
}

fn write_frame(kind: FrameKind, payload: &[u8]) -> Vec<u8> {
    [&FrameHead::of(kind, payload).unwrap().encode()[..], payload].concat()
}

/// A response from row `first` on, in batches of `size` rows. Its resume points are row numbers.
fn write_response(rows: &RecordBatch, first: usize, size: usize) -> Vec<u8> {
    let mut encoder = Encoder::new(rows.schema(), Compression::Lz4).unwrap();
    let mut bytes = write_frame(FrameKind::Schema, &encoder.schema().unwrap());
    for start in (first..rows.num_rows()).step_by(size) {
        let end = rows.num_rows().min(start + size);
        bytes.extend(write_frame(FrameKind::Reply, end.to_string().as_bytes()));
        bytes.extend(write_frame(FrameKind::Batch, &encoder.batch(&rows.slice(start, end - start)).unwrap()));
    }
    bytes.extend(write_frame(FrameKind::Trailer, &[]));
    bytes
}

fn read_piece(session: &mut Session, piece: &[u8]) -> Value {
    serde_json::from_slice(&session.read_response(piece).unwrap()).unwrap()
}

fn load(columns: Vec<ArrayRef>) -> Session {
    let mut session = Session::default();
    assert_eq!(read_piece(&mut session, &write_response(&make_batch(columns), 0, 1000))["isComplete"], true);
    session
}

fn ask(session: &mut Session, request: Value) -> Value {
    serde_json::from_slice(&session.answer_request(request.to_string().as_bytes()).unwrap()).unwrap()
}

fn read_column(session: &mut Session, column: usize) -> Value {
    let cells = json!({"first": 0, "count": 1000, "firstColumn": column, "columnCount": 1, "charsMax": 30});
    ask(session, json!({ "cells": cells })).as_array().unwrap().iter().map(|row| row[0].clone()).collect()
}

fn sort_column(column: ArrayRef, descending: bool) -> Value {
    let mut session = load(vec![column]);
    ask(&mut session, json!({"sort": {"column": 0, "descending": descending}}));
    read_column(&mut session, 0)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(29), failure_persistence: None, ..Default::default() })]

    #[test]
    fn a_response_that_is_cut_anywhere_resumes_without_a_lost_or_doubled_row(
        values in prop::collection::vec(any::<Option<i64>>(), 0..40), size in 1..9usize, piece in 1..200usize,
        cut in any::<prop::sample::Index>(),
    ) {
        let rows = make_batch(vec![Arc::new(Int64Array::from(values.clone()))]);
        let (whole, mut session, mut progress) = (write_response(&rows, 0, size), Session::default(), json!({}));
        for piece in whole[..cut.index(whole.len())].chunks(piece) {
            progress = read_piece(&mut session, piece);
            prop_assert_eq!(&progress["isComplete"], false);
        }
        ask(&mut session, json!({"reconnect": {}}));
        let first = progress["resume"].as_str().map_or(0, |point| point.parse().unwrap());
        prop_assert_eq!(&read_piece(&mut session, &write_response(&rows, first, 3))["isComplete"], true);
        let texts: Vec<_> = values.iter().map(|value| value.map(|value| value.to_string())).collect();
        prop_assert_eq!(read_column(&mut session, 0), json!(texts));
    }

    #[test]
    fn a_damaged_response_never_panics(at in any::<prop::sample::Index>(), byte in any::<u8>()) {
        let mut bytes = write_response(&make_batch(vec![Arc::new(StringArray::from(vec!["a", "bb", "ccc"]))]), 0, 2);
        *at.get_mut(&mut bytes) = byte;
        let mut session = Session::default();
        if let Err(error) = session.read_response(&bytes) {
            prop_assert!(!error.message.is_empty());
        }
        let _ = session.answer_request(br#"{"csv": {"first": 0, "count": 9}}"#);
    }
}

#[test]
fn sorting_follows_the_values_not_their_text() {
    let floats = Float64Array::from(vec![Some(-f64::NAN), None, Some(10.0), Some(-2.5), Some(9.0), Some(-30.0)]);
    assert_eq!(sort_column(Arc::new(floats.clone()), false), json!(["-30", "-2.5", "9", "10", "NaN", null]));
    assert_eq!(sort_column(Arc::new(floats), true), json!(["NaN", "10", "9", "-2.5", "-30", null]));
    let close = UInt64Array::from(vec![u64::MAX, u64::MAX - 1, 2]);
    assert_eq!(sort_column(Arc::new(close), false), json!(["2", "18446744073709551614", "18446744073709551615"]));
    let money = Decimal128Array::from(vec![1000, -5, 999]).with_precision_and_scale(9, 2).unwrap();
    assert_eq!(sort_column(Arc::new(money), false), json!(["-0.05", "9.99", "10.00"]));
    assert_eq!(sort_column(Arc::new(StringArray::from(vec!["é", "a", "Z"])), false), json!(["Z", "a", "é"]));
}

#[test]
fn a_chart_keeps_one_peak_among_many_rows() {
    let values = (0..50_000).map(|row| if row == 31_337 { 900.0 } else { 1.0 });
    let mut session = load(vec![Arc::new(Float64Array::from_iter_values(values))]);
    let points = ask(&mut session, json!({"plot": {"y": [0], "buckets": 10}}));
    assert_eq!((&points["isReduced"], points["x"].as_array().unwrap().len()), (&json!(true), 10));
    assert_eq!(points["series"][0]["values"][6], json!([1.0, 900.0, 5899.0]));
}

#[test]
fn a_chart_of_texts_has_a_series_for_each_group_and_counts_what_it_leaves_out() {
    let mut session = load(vec![
        Arc::new(StringArray::from(vec!["north", "south", "north", "east"])),
        Arc::new(StringArray::from(vec![Some("a"), Some("a"), None, Some("a")])),
        Arc::new(Decimal128Array::from(vec![150, 200, 325, 1]).with_precision_and_scale(9, 2).unwrap()),
    ]);
    let points = ask(&mut session, json!({"plot": {"x": 0, "by": 1, "y": [2], "buckets": 2}}));
    assert_eq!((&points["labels"], &points["rowsLeftOut"]), (&json!(["north", "south"]), &json!(1)));
    assert_eq!(points["series"][1], json!({"name": "NULL", "values": [[3.25, 3.25, 3.25], null]}));
    let refused = session.answer_request(br#"{"plot": {"y": [0], "buckets": 2}}"#).unwrap_err();
    assert_eq!(refused.message, "`c0` has no numbers to draw");
}

#[test]
fn exported_text_cannot_become_a_formula() {
    let mut session =
        load(vec![Arc::new(StringArray::from(vec!["=cmd()", "plain"])), Arc::new(Int64Array::from(vec![-1, 2]))]);
    let csv = String::from_utf8(session.answer_request(br#"{"csv": {"first": 0, "count": 9}}"#).unwrap()).unwrap();
    assert_eq!(csv.replace('"', "").lines().collect::<Vec<_>>(), ["c0,c1", "'=cmd(),-1", "plain,2"]);
}

#[test]
fn a_result_cannot_resume_with_other_columns() {
    let numbers = write_response(&make_batch(vec![Arc::new(Int64Array::from(vec![1]))]), 0, 1);
    let mut session = Session::default();
    read_piece(&mut session, &numbers[..numbers.len() - 1]);
    ask(&mut session, json!({"reconnect": {}}));
    let texts = write_response(&make_batch(vec![Arc::new(StringArray::from(vec!["x"]))]), 0, 1);
    assert!(session.read_response(&texts).unwrap_err().message.contains("other columns"));
}
