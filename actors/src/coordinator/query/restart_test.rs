//! When a lost run is repeated, as tables.
#![allow(clippy::unwrap_used, clippy::panic)]

use greylag_protocol::statement::StageOutput;
use greylag_protocol::{ErrorCode, MeshError, NodeId, SourceName, resume::ResumePoint};

use super::restart::{Again, Next, Restarts, RunFailure};
use crate::coordinator::replay_buffer::core::Fenced;

fn gone() -> MeshError {
    MeshError::new(ErrorCode::PeerUnreachable, "gone").of_source(SourceName::new("orders").unwrap()).at_node(NodeId(2))
}

fn taken(rows: u64) -> ResumePoint {
    ResumePoint { batches: 1, rows, digest: 7 }
}

fn lose(restarts: &mut Restarts, cause: MeshError, found: Fenced) -> (Again, u64) {
    match restarts.failed(RunFailure::Lost { cause, edge: Some(NodeId(2)) }, found, 0) {
        Next::Again { again, pause_ms, .. } => (again, pause_ms),
        other => panic!("not repeated: {other:?}"),
    }
}

fn failed(restarts: &mut Restarts, code: ErrorCode) -> MeshError {
    match restarts.failed(RunFailure::Failed(MeshError::new(code, "it failed")), Fenced::default(), 0) {
        Next::Fail(error) => error,
        other => panic!("not failed: {other:?}"),
    }
}

#[test]
fn rows_lost_before_any_has_left_the_plan_runs_again() {
    let mut restarts = Restarts::after(ResumePoint::default());
    let found = Fenced { received_rows: 40, ..Fenced::default() };
    assert_eq!(lose(&mut restarts, gone(), found), (Again::Run, 0));
    assert_eq!((restarts.run(), restarts.resume(), restarts.excluded()), (2, ResumePoint::default(), &[NodeId(2)][..]));
    lose(&mut restarts, gone(), found);
    assert_eq!(restarts.excluded(), [NodeId(2)], "once");
}

#[test]
fn rows_lost_after_some_have_left_the_next_run_has_to_begin_with_them() {
    let mut restarts = Restarts::after(ResumePoint::default());
    let found = Fenced { taken: taken(1), received_rows: 9, ..Fenced::default() };
    assert_eq!(lose(&mut restarts, gone(), found), (Again::Run, 0));
    assert_eq!((restarts.run(), restarts.resume()), (2, taken(1)));
    let error = failed(&mut restarts, ErrorCode::ReplayDiffers);
    assert_eq!((error.code, error.node), (ErrorCode::SubqueryLost, Some(NodeId(2))));
    assert!(error.is_retryable(), "{error}");
}

#[test]
fn a_reader_that_comes_back_gets_a_run_that_begins_with_what_it_has() {
    let restarts = Restarts::after(taken(3));
    assert_eq!((restarts.run(), restarts.resume()), (1, taken(3)));
}

#[test]
fn a_run_that_fails_by_itself_is_not_repeated() {
    let mut restarts = Restarts::after(ResumePoint::default());
    for code in [ErrorCode::Execution, ErrorCode::ReplayDiffers, ErrorCode::Memory] {
        assert_eq!(failed(&mut restarts, code).code, code);
    }
}

#[test]
fn restarts_that_are_used_up_are_an_error_that_names_who() {
    let mut restarts = Restarts::after(ResumePoint::default());
    let failure = RunFailure::Lost { cause: gone(), edge: Some(NodeId(2)) };
    let Next::Again { else_fails: error, .. } = restarts.failed(failure, Fenced::default(), 0) else { panic!() };
    assert_eq!((error.code, error.node), (ErrorCode::SubqueryLost, Some(NodeId(2))));
    assert_eq!(error.source.as_ref().unwrap().as_str(), "orders");
    assert!(error.is_retryable() && error.message.contains("GL4013"), "{error}");
}

#[test]
fn a_result_that_was_complete_already_needs_no_lost_rows() {
    let mut restarts = Restarts::after(ResumePoint::default());
    let found = Fenced { taken: taken(10), received_rows: 10, ended: true, has_key: false };
    let failure = RunFailure::Lost { cause: gone(), edge: None };
    assert_eq!(restarts.failed(failure, found, 0), Next::End);
}

#[test]
fn a_statement_whose_decision_is_outdated_is_decided_and_planned_anew() {
    let outdated = MeshError::new(ErrorCode::StaleDecision, "policies have changed");
    for left in [ResumePoint::default(), taken(2)] {
        let mut restarts = Restarts::after(ResumePoint::default());
        assert!(!restarts.was_outdated());
        let (again, pause_ms) = lose(&mut restarts, outdated.clone(), Fenced { taken: left, ..Fenced::default() });
        assert!(again == Again::Plan && pause_ms > 0 && restarts.was_outdated());
        assert_eq!((restarts.resume(), restarts.excluded()), (left, &[][..]), "the edge is as good as any");
        assert_eq!(failed(&mut restarts, ErrorCode::ReplayDiffers).code, ErrorCode::StaleDecision);
    }
}

#[test]
fn a_statement_whose_tables_have_changed_is_resolved_and_planned_anew() {
    let orders = SourceName::new("orders").unwrap();
    let changed = MeshError::new(ErrorCode::TablesChanged, "changed").of_source(orders.clone());
    let mut restarts = Restarts::after(ResumePoint::default());
    for _ in 0..3 {
        assert!(restarts.compares_tables());
        assert_eq!(lose(&mut restarts, changed.clone(), Fenced::default()).0, Again::Plan);
        assert_eq!(restarts.take_changed(), Some(orders.clone()));
        assert_eq!(restarts.take_changed(), None, "once");
    }
    assert!(restarts.excluded().is_empty() && !restarts.compares_tables());
}

#[test]
fn a_statement_that_does_not_fit_its_tables_as_they_were_is_planned_anew_a_few_times() {
    let mut restarts = Restarts::after(ResumePoint::default());
    let changed = MeshError::new(ErrorCode::TablesChanged, "changed");
    assert!(!restarts.replans(&MeshError::new(ErrorCode::UnknownColumn, "no such column")));
    assert_eq!((0..5).map(|_| restarts.replans(&changed)).collect::<Vec<_>>(), [true, true, true, false, false]);
}

#[test]
fn lost_snapshots_are_counted_and_no_edge_is_to_blame() {
    let mut restarts = Restarts::after(ResumePoint::default());
    for run in 1..=3 {
        assert_eq!(
            lose(&mut restarts, MeshError::new(ErrorCode::SnapshotLost, "gone"), Fenced::default()).0,
            Again::Run
        );
        assert_eq!(restarts.snapshots_lost(), run);
    }
    assert!(restarts.excluded().is_empty());
}

#[test]
fn an_edge_that_lacks_memory_first_only_reads_and_then_has_joins_spill() {
    let mut restarts = Restarts::after(ResumePoint::default());
    let too_much = MeshError::new(ErrorCode::Memory, "too much");
    assert_eq!(lose(&mut restarts, too_much.clone(), Fenced::default()), (Again::Plan, 0));
    assert!(restarts.fallback().edges_only_read && restarts.excluded().is_empty());
    assert!(!restarts.fallback().joins_spill);
    assert_eq!(lose(&mut restarts, too_much.clone(), Fenced::default()), (Again::Plan, 0));
    assert!(restarts.fallback().joins_spill);
    let failure = RunFailure::Lost { cause: too_much.clone(), edge: Some(NodeId(2)) };
    assert_eq!(restarts.failed(failure, Fenced::default(), 0), Next::Fail(too_much));
}

#[test]
fn stages_that_lack_memory_run_on_one_node_unless_rows_have_left() {
    let too_much = || RunFailure::StagesOutOfMemory(MeshError::new(ErrorCode::Memory, "too much"));
    let mut restarts = Restarts::after(ResumePoint::default());
    assert!(matches!(restarts.failed(too_much(), Fenced::default(), 0), Next::Again { again: Again::Plan, .. }));
    assert!(restarts.fallback().one_node && !restarts.fallback().joins_spill);
    let left = Fenced { taken: taken(1), ..Fenced::default() };
    assert!(matches!(Restarts::after(ResumePoint::default()).failed(too_much(), left, 0), Next::Fail(_)));
}

#[test]
fn a_join_that_is_too_large_is_planned_again_to_spill_unless_rows_have_left() {
    let too_much = || RunFailure::OutOfMemory(MeshError::new(ErrorCode::Memory, "too much"));
    let mut restarts = Restarts::after(ResumePoint::default());
    assert!(matches!(restarts.failed(too_much(), Fenced::default(), 0), Next::Again { again: Again::Plan, .. }));
    assert!(restarts.fallback().joins_spill && !restarts.fallback().small_batches && restarts.run() == 2);
    assert!(matches!(restarts.failed(too_much(), Fenced::default(), 0), Next::Again { again: Again::Plan, .. }));
    assert!(restarts.fallback().joins_spill && restarts.fallback().small_batches);
    assert!(matches!(restarts.failed(too_much(), Fenced::default(), 0), Next::Fail(_)), "twice");
    let left = Fenced { taken: taken(1), ..Fenced::default() };
    assert!(matches!(Restarts::after(ResumePoint::default()).failed(too_much(), left, 0), Next::Fail(_)));
}

#[test]
fn a_long_run_that_loses_a_worker_keeps_its_output_unless_there_was_no_room_or_rows_have_left() {
    let cause = MeshError::new(ErrorCode::WorkerLost, "lost").at_node(NodeId(2));
    let long_run_lost = || RunFailure::LongRunLost(cause.clone());
    let no_room = RunFailure::NoRoomToKeep(MeshError::new(ErrorCode::DiskFull, "full"));
    let left = Fenced { taken: taken(1), ..Fenced::default() };
    let mut restarts = Restarts::after(ResumePoint::default());
    for (failure, found, expected, output) in [
        (long_run_lost(), left, Again::Run, StageOutput::Auto),
        (long_run_lost(), Fenced::default(), Again::Plan, StageOutput::Kept),
        (no_room, Fenced::default(), Again::Plan, StageOutput::Streamed),
        (long_run_lost(), Fenced::default(), Again::Run, StageOutput::Streamed),
    ] {
        assert!(matches!(restarts.failed(failure, found, 0), Next::Again { again, .. } if again == expected));
        assert_eq!(restarts.fallback().stage_output, output);
        assert!(restarts.excluded().contains(&NodeId(2)));
    }
}
