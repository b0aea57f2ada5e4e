//! Tests of the catalog's decisions.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use greylag_protocol::{
    Epoch, ErrorCode, MeshError, NodeId, SourceName,
    schema::{Dialect, SourceSchema},
};

use super::core::{CatalogCore, Declared, Event, Fetch, Recall, Recalled};

const TTL: u64 = 60_000;

fn name(name: &str) -> SourceName {
    SourceName::new(name).unwrap()
}

fn declared(source: &str, version: u64, edges: &[u64]) -> Declared {
    Declared { name: name(source), version, edges: edges.iter().copied().map(NodeId).collect() }
}

fn schema(source: &str) -> Arc<SourceSchema> {
    Arc::new(SourceSchema {
        source: name(source),
        kind: "sqlite".into(),
        dialect: Dialect::Sqlite,
        version: "3".into(),
        default_schema: "main".into(),
        tables: Vec::new(),
    })
}

fn fetch(source: &str, edge: u64, ticket: u64) -> Fetch {
    Fetch { source: name(source), edge: NodeId(edge), ticket }
}

fn got(source: &str, ticket: u64) -> Event {
    Event::Fetched { source: name(source), ticket, result: Ok(schema(source)) }
}

fn failed(source: &str, ticket: u64) -> Event {
    let error = MeshError::new(ErrorCode::SourceUnreachable, "down");
    Event::Fetched { source: name(source), ticket, result: Err(error) }
}

#[test]
fn reads_once_and_again_when_old() {
    let mut core = CatalogCore::new(TTL);
    assert_eq!(core.on(0, Event::State(Epoch(1), vec![declared("a", 1, &[1, 2])])), [fetch("a", 1, 1)]);
    assert!(core.view().pending.contains(&name("a")));
    // Neither the same state nor another tick starts a second read.
    assert!(core.on(1, Event::State(Epoch(1), vec![declared("a", 1, &[1, 2])])).is_empty());
    assert!(core.on(2, Event::Tick).is_empty());
    assert!(core.on(10, got("a", 1)).is_empty());
    let view = core.view();
    assert!(view.pending.is_empty() && view.catalog.sources.contains_key(&name("a")));
    assert_eq!(core.due_ms(), Some(10 + TTL));
    assert_eq!(core.on(10 + TTL, Event::Tick), [fetch("a", 1, 2)]);
    assert!(core.view().catalog.sources.contains_key(&name("a")), "the old one serves while the new one is read");
}

#[test]
fn a_source_is_unavailable_until_it_has_listed_its_tables() {
    let mut core = CatalogCore::new(TTL);
    core.on(0, Event::State(Epoch(1), vec![declared("a", 1, &[1])]));
    assert!(core.view().catalog.unavailable[&name("a")].is_retryable());
    core.on(10, got("a", 1));
    assert!(core.view().catalog.unavailable.is_empty());
}

#[test]
fn another_edge_is_asked_after_a_failure() {
    let mut core = CatalogCore::new(TTL);
    core.on(0, Event::State(Epoch(1), vec![declared("a", 1, &[1, 2])]));
    assert_eq!(core.on(5, failed("a", 1)), [fetch("a", 2, 2)], "at once");
    assert_eq!(core.view().catalog.unavailable[&name("a")].code, ErrorCode::SourceUnreachable);
    assert!(core.view().reading.contains(&name("a")));
    // After both edges have failed there is a wait, and a longer one after the next round.
    assert!(core.on(10, failed("a", 2)).is_empty());
    assert_eq!(core.due_ms(), Some(10 + 200));
    assert_eq!(core.on(10 + 200, Event::Tick), [fetch("a", 1, 3)]);
    assert_eq!(core.on(300, failed("a", 3)), [fetch("a", 2, 4)]);
    core.on(310, failed("a", 4));
    assert_eq!(core.due_ms(), Some(310 + 400));
    // A statement that needs the schema does not wait for the next attempt.
    assert_eq!(core.on(311, Event::Refresh), [fetch("a", 1, 5)]);
    core.on(320, got("a", 5));
    assert!(core.view().failures.is_empty());
}

#[test]
fn a_failure_leaves_an_older_schema_serving() {
    let mut core = CatalogCore::new(TTL);
    core.on(0, Event::State(Epoch(1), vec![declared("a", 1, &[1])]));
    core.on(1, got("a", 1));
    core.on(1 + TTL, Event::Tick);
    core.on(2 + TTL, failed("a", 2));
    let view = core.view();
    assert!(view.catalog.sources.contains_key(&name("a")) && view.catalog.unavailable.is_empty());
    assert!(view.failures.contains_key(&name("a")));
}

#[test]
fn an_answer_about_an_older_version_is_dropped() {
    let mut core = CatalogCore::new(TTL);
    core.on(0, Event::State(Epoch(1), vec![declared("a", 1, &[1])]));
    assert_eq!(core.on(1, Event::State(Epoch(1), vec![declared("a", 2, &[1])])), [fetch("a", 1, 2)]);
    core.on(2, got("a", 1));
    assert!(core.view().catalog.sources.is_empty(), "the reply was for version 1");
    core.on(3, got("a", 2));
    assert!(core.view().catalog.sources.contains_key(&name("a")));
    // A schema of another source does not count either.
    core.on(4, Event::State(Epoch(1), vec![declared("a", 3, &[1])]));
    core.on(5, Event::Fetched { source: name("a"), ticket: 3, result: Ok(schema("b")) });
    assert!(core.view().catalog.unavailable.contains_key(&name("a")));
}

#[test]
fn no_edge_is_said_at_once_and_healed_by_the_next_state() {
    let mut core = CatalogCore::new(TTL);
    assert!(core.on(0, Event::State(Epoch(1), vec![declared("a", 1, &[])])).is_empty());
    assert_eq!(core.view().catalog.unavailable[&name("a")].code, ErrorCode::NoEdge);
    assert_eq!(core.due_ms(), None);
    assert_eq!(core.on(9, Event::State(Epoch(1), vec![declared("a", 1, &[4])])), [fetch("a", 4, 1)]);
    core.on(10, got("a", 1));
    assert!(core.on(11, Event::State(Epoch(1), Vec::new())).is_empty());
    assert!(core.view().catalog.sources.is_empty(), "a dropped source is forgotten");
}

#[test]
fn the_read_that_follows_the_first_edge_is_the_first() {
    let mut core = CatalogCore::new(TTL);
    core.on(0, Event::State(Epoch(1), vec![declared("a", 1, &[])]));
    assert!(!core.view().is_first_read(&name("a")), "nothing is read without an edge");
    core.on(1, Event::State(Epoch(2), vec![declared("a", 1, &[4])]));
    assert!(core.view().is_first_read(&name("a")));
    core.on(2, failed("a", 1));
    assert_eq!(core.on(3, Event::Renew(name("a"))), [fetch("a", 4, 2)]);
    assert!(!core.view().is_first_read(&name("a")), "the source itself has failed");
    core.on(4, got("a", 2));
    assert_eq!(core.on(5, Event::Renew(name("a"))), [fetch("a", 4, 3)]);
    assert!(!core.view().is_first_read(&name("a")), "an older schema is known");
}

#[test]
fn what_has_changed_is_read_again_at_once_and_not_taken_from_an_older_reading() {
    let mut core = CatalogCore::new(TTL);
    core.on(0, Event::State(Epoch(1), vec![declared("a", 1, &[1])]));
    core.on(1, got("a", 1));
    let requested = core.view().refreshes;
    assert_eq!(core.on(2, Event::Renew(name("a"))), [fetch("a", 1, 2)]);
    // Another change arrives during the read.
    assert_eq!(core.on(3, Event::Renew(name("a"))), [fetch("a", 1, 3)]);
    core.on(4, got("a", 2));
    assert!(core.view().reading.contains(&name("a")), "that schema may be older than the change");
    core.on(5, got("a", 3));
    assert!(!core.view().reading.contains(&name("a")) && core.view().refreshes > requested);
    assert!(core.on(6, Event::Renew(name("unknown"))).is_empty());
}

fn recall(source: &str, version: u64, failures: u32) -> Recall {
    Recall { source: name(source), version, failures }
}

fn recalled(source: &str) -> Option<Recalled> {
    Some(Recalled { schema: schema(source), read_at: Epoch(3) })
}

#[test]
fn a_schema_that_cannot_be_read_is_recalled_until_another_coordinator_has_it() {
    let mut core = CatalogCore::new(TTL);
    core.on(0, Event::State(Epoch(5), vec![declared("away", 1, &[]), declared("here", 1, &[1])]));
    assert_eq!(core.begin_recalls(0), [recall("away", 1, 0)]);
    assert!(core.view().reading.contains(&name("away")), "statements wait for the answer");
    core.on(1, Event::Refresh);
    assert!(core.begin_recalls(1).is_empty(), "one attempt runs at a time");

    core.end_recall(10, &recall("away", 1, 0), None);
    let due_ms = core.due_ms().unwrap();
    assert!(core.begin_recalls(due_ms - 1).is_empty());
    assert_eq!(core.begin_recalls(due_ms), [recall("away", 1, 1)]);

    core.end_recall(due_ms, &recall("away", 1, 1), recalled("away"));
    let view = core.view();
    assert!(view.catalog.sources.contains_key(&name("away")) && !view.reading.contains(&name("away")));
    assert_eq!(view.failures[&name("away")].code, ErrorCode::NoEdge);
    assert_eq!(view.read_at[&name("away")], Epoch(3));
    assert!(core.begin_recalls(TTL).is_empty());
    // An edge that comes back is asked at once.
    assert_eq!(core.on(TTL, Event::State(Epoch(6), vec![declared("away", 1, &[2])])), [fetch("away", 2, 2)]);
}

#[test]
fn a_recalled_schema_replaces_neither_a_read_one_nor_that_of_another_version() {
    let mut core = CatalogCore::new(TTL);
    core.on(0, Event::State(Epoch(5), vec![declared("a", 1, &[]), declared("b", 1, &[])]));
    assert_eq!(core.begin_recalls(0).len(), 2);
    core.on(1, Event::State(Epoch(6), vec![declared("a", 1, &[1]), declared("b", 2, &[])]));
    core.on(2, got("a", 1));

    core.end_recall(3, &recall("a", 1, 0), recalled("a"));
    core.end_recall(3, &recall("b", 1, 0), recalled("b"));

    assert_eq!(core.view().read_at, [(name("a"), Epoch(6))].into());
    assert_eq!(core.begin_recalls(3), [recall("b", 2, 0)]);
}
