//! The checks that the demo and the benchmarks rely on. They are tested here, so that their crate is compiled only once.

use std::{sync::Arc, time::Duration};

use arrow::array::{Int64Array, RecordBatch};
use greylag_node::{
    bench::Times,
    demo::internals::{ATTACKS, chain, flip, knows, missing},
    tpch::{Difference, difference},
};
use serde_json::{Value, json};

#[test]
fn a_secret_is_found_as_bytes_and_as_digits() {
    let token = "gl1.00.id.0aff";
    assert!(knows(&[1, 0x0a, 0xff, 2], token).unwrap());
    assert!(knows(b"x0affx", token).unwrap());
    assert!(!knows(&[0x0a, 1, 0xff], token).unwrap());
    assert!(knows(&[], "gl1.00.id.").is_err());
}

#[test]
fn attacks_are_short_to_write() {
    for attack in ATTACKS {
        let sql = (attack.sql)();
        assert!(sql.len() < 1 << 18, "{}: {} bytes", attack.name, sql.len());
    }
    assert_eq!(chain("1", "+", 3), "1+1+1");
}

#[test]
fn a_change_is_shown_with_statements_on_both_sides() {
    let change = json!({ "kind": "change", "what": "policy p", "epoch_before": 4, "epoch_after": 5 });
    let statement =
        |epoch: u64| json!({ "kind": "statement", "who": { "principal": "ada" }, "decision": { "epoch": epoch } });
    let missing = |records: &[Value]| missing(records, "p", (4, 5), "ada");
    assert_eq!(missing(&[change.clone(), statement(4), statement(5)]), None);
    assert!(missing(&[statement(4), statement(5)]).unwrap().contains("the change"));
    assert!(missing(&[change.clone(), statement(5)]).unwrap().contains("before"));
    assert!(missing(&[change, statement(3)]).unwrap().contains("after"));
}

#[test]
fn one_bit_of_one_statement_is_flipped() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("audit-1.ndjson");
    let text =
        "{\"record\":{\"kind\":\"opened\"}}\n{\"record\":{\"kind\":\"statement\",\"who\":{\"principal\":\"berta\"}}}\n";
    std::fs::write(&file, text).unwrap();
    assert_eq!(flip(&[dir.path().to_owned()]).unwrap(), (file.clone(), 2));
    let bytes = std::fs::read(&file).unwrap();
    let flipped: Vec<usize> = (0..text.len()).filter(|at| bytes[*at] != text.as_bytes()[*at]).collect();
    assert_eq!((bytes.len(), flipped.len()), (text.len(), 1));
    assert!(serde_json::from_slice::<Value>(bytes.split(|b| *b == b'\n').nth(1).unwrap()).is_ok());
}

fn batch(values: &[i64]) -> RecordBatch {
    RecordBatch::try_from_iter([("a", Arc::new(Int64Array::from(values.to_vec())) as _)]).unwrap()
}

#[test]
fn counts_what_is_lost_and_what_is_doubled() {
    let expected = batch(&[1, 2, 2]);
    let found = difference(std::slice::from_ref(&expected), &[batch(&[2, 1, 1, 3])]).unwrap();
    assert_eq!(found, Difference { lost: 1, doubled: 2 });
    assert!(difference(&[expected], &[batch(&[2, 1]), batch(&[2])]).unwrap().is_none());
}

#[test]
fn queries_that_the_peer_fails_are_left_out_of_the_mean() {
    let mut times = Times::default();
    for (contestant, query, ms) in [("us", 1, 80), ("us", 2, 10), ("us", 3, 1), ("Duck 1", 1, 10), ("Duck 1", 2, 20)] {
        times.add(contestant, query, Duration::from_millis(ms));
    }
    let (workload, measured, _) = times.compare("scans", "us", "Duck", "");
    assert_eq!([workload, measured], ["scans, against Duck 1", "2.00x over 2 queries; worst q1 8.0x, q2 0.5x"]);
    assert_eq!(times.compare("scans", "us", "Trino", "").1, "not measured");
}
