//! Both sides of the checks that need no mesh. `simulations/planted` tries them on bugs in the node.

use std::{collections::BTreeSet, rc::Rc};

use greylag_protocol::{ErrorCode, MeshError, NodeId, state::StoredVersion};

use super::*;
use crate::{model::Answer, topology::Compare, world::stored::Content};

fn split(rows: &str) -> Vec<String> {
    rows.chars().map(String::from).collect()
}

#[test]
fn rows_must_be_those_of_one_version() {
    let answers: Vec<Answer> = ["aabc", "aaxy"].map(|rows| Ok(Rc::new(split(rows)))).into();
    for (rows, is_complete, compare, is_right, is_doubled) in [
        ("cbaa", true, Compare::Rows, true, false),
        ("aaxy", true, Compare::Order, true, false),
        ("cbaa", true, Compare::Order, false, false),
        ("aab", true, Compare::Rows, false, false),
        ("aab", false, Compare::Order, true, false),
        ("aaby", true, Compare::Rows, false, false),
        ("by", false, Compare::Rows, false, false),
        ("aaa", false, Compare::Rows, false, true),
        ("aabbc", true, Compare::Rows, false, true),
        ("", true, Compare::Rows, false, false),
    ] {
        assert_eq!(right_answers::check_rows(&split(rows), is_complete, compare, &answers).is_ok(), is_right, "{rows}");
        assert_eq!(no_doubled_rows::check_rows(&split(rows), &answers).is_err(), is_doubled, "{rows}");
    }
}

#[test]
fn an_error_must_not_blame_the_statement_for_a_fault() {
    use ErrorCode::*;
    for (code, is_clear) in
        [(NoEdge, true), (Deadline, true), (Internal, false), (UnknownTable, false), (Denied, false)]
    {
        assert_eq!(
            right_answers::check_error(&MeshError::new(code, ""), &[Ok(Rc::default())]).is_ok(),
            is_clear,
            "{code}"
        );
    }
}

#[test]
fn only_nodes_that_have_not_heard_of_a_revocation_may_return_rows() {
    let aware = BTreeSet::from([0, 1]);
    for (coordinator, edge, may) in [(0, 2, false), (2, 1, false), (2, 3, true)] {
        assert_eq!(decided_rows::check_revocation(&aware, coordinator, &[edge].into()).is_ok(), may);
    }
    assert!(decided_rows::check_permitted(&[Err(MeshError::new(ErrorCode::Denied, ""))]).is_err());
    assert!(decided_rows::check_permitted(&[Ok(Rc::default())]).is_ok());
}

#[test]
fn a_counter_is_exact_and_a_term_has_one_leader() {
    let holds =
        [None, Some("1"), Some("2"), Some("3")].map(|value| acknowledged_changes::check_counter(2, value).is_ok());
    assert_eq!(holds, [false, false, true, false]);
    let mut leaders = one_leader::Leaders::default();
    let holds = [(1, 1), (2, 2), (1, 1), (2, 1)].map(|(term, node)| leaders.check_leader(term, NodeId(node)).is_ok());
    assert_eq!(holds, [true, true, true, false]);
}

#[test]
fn a_run_commits_once_with_all_rows() {
    let commit = |run, values: &[i64]| Content {
        version: StoredVersion { run, ..StoredVersion::default() },
        values: values.into(),
    };
    for (second, is_right) in [
        (commit(6, &[1, 2]), true),
        (commit(5, &[1, 2]), false),
        (commit(6, &[1]), false),
        (commit(6, &[1, 2, 2]), false),
    ] {
        assert_eq!(
            refreshed_once::check_commits(&[commit(5, &[1, 2]), second.clone()], 2).is_ok(),
            is_right,
            "{second:?}"
        );
    }
}

#[test]
fn a_statement_may_fail_only_without_a_path_or_at_a_limit() {
    let reached: BTreeSet<String> = split("ab").into_iter().collect();
    for (code, sources, holds) in [
        (ErrorCode::NoEdge, "ab", false),
        (ErrorCode::CircuitOpen, "a", false),
        (ErrorCode::Deadline, "", false),
        (ErrorCode::NoEdge, "ac", true),
        (ErrorCode::RateExceeded, "a", true),
        (ErrorCode::Denied, "a", true),
    ] {
        let sources = split(sources).into_iter().collect();
        let check = stays_available::check_failure(&MeshError::new(code, ""), &sources, &reached);
        assert_eq!(check.is_ok(), holds, "{code} {sources:?}");
    }
    assert!(stays_available::check_missing(&split("c"), &reached).is_ok());
    assert!(stays_available::check_missing(&split("cb"), &reached).is_err());
}

#[test]
fn a_write_is_in_its_tables_once_and_whole() {
    assert!(written_once::check_tables([&[0, 1, 2], &[1]]).is_ok());
    for wrong in [[&[0, 0][..], &[]], [&[1], &[1, 1]], [&[1], &[]], [&[0], &[1]]] {
        assert!(written_once::check_tables(wrong).is_err(), "{wrong:?}");
    }
    assert!(written_once::check_acknowledged(&[0], &[0, 1]).is_ok());
    assert!(written_once::check_acknowledged(&[0, 2], &[0, 1]).is_err());
    assert!(written_once::check_settled(0, [&[0], &[]], [&[0], &[]]).is_ok());
    assert!(written_once::check_settled(1, [&[0], &[]], [&[0], &[]]).is_err());
    assert!(written_once::check_settled(0, [&[0], &[]], [&[0, 2], &[]]).is_err());
}
