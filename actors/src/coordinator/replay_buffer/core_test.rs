//! Tests of the buffer's decisions: what it releases when, and what a fence discards.
#![allow(clippy::unwrap_used, clippy::panic)]

use std::sync::Arc;

use arrow::{
    array::{AsArray, Int64Array, RecordBatch},
    datatypes::{DataType, Field, Int64Type, Schema},
};
use greylag_protocol::{ErrorCode, MeshError, resume::ResumePoint};

use super::{
    check::Verified,
    core::{BUFFER_BATCHES_MAX, BufferCore, BufferedBatch, Buffering, KeyPosition, Offer, Refusal, Take},
    share::MemoryShare,
};
use crate::limits::bounds::Bound;

/// Bytes of a batch of `ROWS` rows.
const BYTES: u64 = 8 * ROWS;
const ROWS: u64 = 4;

fn batch(from: i64) -> BufferedBatch {
    let schema = Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, false)]));
    let rows = Int64Array::from_iter_values(from..from + ROWS as i64);
    let buffered = BufferedBatch::new(RecordBatch::try_new(schema, vec![Arc::new(rows)]).unwrap(), &Default::default());
    assert_eq!(buffered.bytes, BYTES);
    buffered
}

fn buffer(hold: Buffering, share: u64) -> (BufferCore, Arc<MemoryShare>) {
    let share = Arc::new(MemoryShare::of(Arc::new(Bound::of(u64::MAX)), share));
    let mut buffer = BufferCore::new(hold, share.clone(), None);
    buffer.fence(1);
    (buffer, share)
}

#[track_caller]
fn stored(buffer: &mut BufferCore, attempt: u32, from: i64) -> bool {
    match buffer.offer(attempt, batch(from)) {
        Offer::Stored { readable } => readable,
        other => panic!("not stored: {other:?}"),
    }
}

#[track_caller]
fn refused(buffer: &mut BufferCore, attempt: u32, from: i64) -> Refusal {
    match buffer.offer(attempt, batch(from)) {
        Offer::Refused(refusal) => refusal,
        other => panic!("not refused: {other:?}"),
    }
}

/// Everything that can be taken now, and the final state.
fn drain(buffer: &mut BufferCore) -> (Vec<i64>, &'static str) {
    let mut rows = Vec::new();
    loop {
        match buffer.take() {
            Take::Read(place) => panic!("nothing was written, and {place:?} is to be read"),
            Take::Batch(batch) => rows.extend(batch.column(0).as_primitive::<Int64Type>().values().to_vec()),
            Take::Pending => return (rows, "pending"),
            Take::Done => return (rows, "done"),
            Take::Failed(_) => return (rows, "failed"),
        }
    }
}

#[test]
fn a_window_holds_back_until_it_is_full() {
    let (mut buffer, share) = buffer(Buffering::Window { bytes: 2 * BYTES }, 1 << 20);
    assert!(!stored(&mut buffer, 1, 0));
    assert!(!stored(&mut buffer, 1, 4));
    assert_eq!(drain(&mut buffer), (vec![], "pending"));
    assert_eq!(share.used(), 2 * BYTES);
    assert!(stored(&mut buffer, 1, 8), "beyond the window it opens");
    assert_eq!(drain(&mut buffer), ((0..12).collect(), "pending"));
    assert_eq!(share.used(), 0);
    assert!(stored(&mut buffer, 1, 12), "and stays open");
    buffer.complete(Verified::in_process(1, 16)).unwrap();
    assert_eq!(drain(&mut buffer), ((12..16).collect(), "done"));
}

#[test]
fn a_small_result_is_released_only_at_its_end() {
    for hold in [Buffering::Window { bytes: 1 << 20 }, Buffering::Build, Buffering::Spool] {
        let (mut buffer, _) = buffer(hold, 1 << 20);
        stored(&mut buffer, 1, 0);
        assert_eq!(drain(&mut buffer), (vec![], "pending"), "{hold:?}");
        buffer.complete(Verified::in_process(1, 4)).unwrap();
        assert_eq!(drain(&mut buffer), ((0..4).collect(), "done"), "{hold:?}");
    }
}

#[test]
fn an_open_gate_is_bounded() {
    let (mut buffer, _) = buffer(Buffering::Nothing, 1 << 20);
    for n in 0..BUFFER_BATCHES_MAX {
        assert!(stored(&mut buffer, 1, n as i64));
    }
    assert!(matches!(buffer.offer(1, batch(0)), Offer::Full(_)));
    assert!(matches!(buffer.take(), Take::Batch(_)));
    assert!(stored(&mut buffer, 1, 0));
}

#[test]
fn killed_before_the_first_row_or_while_held_back_nothing_of_it_remains() {
    for rows_before in [0, 2] {
        let (mut buffer, share) = buffer(Buffering::Window { bytes: 1 << 20 }, 1 << 20);
        for n in 0..rows_before {
            stored(&mut buffer, 1, n * 4);
        }
        let found = buffer.fence(2);
        assert_eq!((found.taken.rows, found.received_rows, found.ended), (0, rows_before as u64 * ROWS, false));
        assert_eq!(share.used(), 0);
        stored(&mut buffer, 2, 100);
        buffer.complete(Verified::in_process(2, 4)).unwrap();
        assert_eq!(drain(&mut buffer), ((100..104).collect(), "done"));
    }
}

#[test]
fn killed_twice() {
    let (mut buffer, _) = buffer(Buffering::Spool, 1 << 20);
    stored(&mut buffer, 1, 0);
    buffer.fence(2);
    stored(&mut buffer, 2, 10);
    stored(&mut buffer, 2, 14);
    assert_eq!(buffer.fence(3).received_rows, 2 * ROWS);
    stored(&mut buffer, 3, 20);
    buffer.complete(Verified::in_process(3, 4)).unwrap();
    assert_eq!(drain(&mut buffer), ((20..24).collect(), "done"));
}

#[test]
fn killed_after_rows_were_taken_the_gate_gives_no_more() {
    let (mut buffer, share) = buffer(Buffering::Nothing, 1 << 20);
    stored(&mut buffer, 1, 0);
    assert!(matches!(buffer.take(), Take::Batch(_)));
    stored(&mut buffer, 1, 4);
    assert_eq!(buffer.fence(2).taken.rows, ROWS);
    assert_eq!(share.used(), 0);
    assert_eq!(refused(&mut buffer, 2, 0), Refusal::Fenced, "not even of the new attempt");
    assert_eq!(drain(&mut buffer), (vec![], "pending"));
    buffer.fail(MeshError::internal("given up"));
    assert_eq!(drain(&mut buffer), (vec![], "failed"));
}

#[test]
fn an_attempt_that_has_proved_to_begin_with_what_was_taken_goes_on_after_it() {
    for hold in [Buffering::Nothing, Buffering::Window { bytes: 1 }] {
        let (mut buffer, _) = buffer(hold, 1 << 20);
        stored(&mut buffer, 1, 0);
        stored(&mut buffer, 1, 4);
        assert!(matches!(buffer.take(), Take::Batch(_)));
        let mut first = ResumePoint::default();
        first.extend(ROWS as usize, batch(0).content);
        assert_eq!(buffer.fence(2).taken, first);
        buffer.resume(1);
        assert_eq!(refused(&mut buffer, 2, 4), Refusal::Fenced, "an older attempt's proof is not valid");
        buffer.resume(2);
        assert_eq!(refused(&mut buffer, 1, 4), Refusal::Fenced);
        stored(&mut buffer, 2, 4);
        buffer.complete(Verified::in_process(2, ROWS)).unwrap();
        assert_eq!(drain(&mut buffer), ((4..8).collect(), "done"), "{hold:?}");
    }
}

#[test]
fn what_was_taken_elsewhere_counts_as_taken() {
    let (held, share) = buffer(Buffering::Nothing, 1 << 20);
    drop(held);
    let mut taken = ResumePoint::default();
    taken.extend(ROWS as usize, batch(0).content);
    let mut buffer = BufferCore::new(Buffering::Nothing, share, None).after(taken);
    assert_eq!(buffer.fence(1).taken, taken);
    buffer.resume(1);
    stored(&mut buffer, 1, 4);
    assert_eq!(drain(&mut buffer), ((4..8).collect(), "pending"));
    taken.extend(ROWS as usize, batch(4).content);
    assert_eq!(buffer.fence(2).taken, taken);
}

#[test]
fn a_zombie_is_shut_out_at_every_point() {
    let (mut buffer, _) = buffer(Buffering::Window { bytes: 1 << 20 }, 1 << 20);
    stored(&mut buffer, 1, 0);
    buffer.fence(2);
    assert_eq!(refused(&mut buffer, 1, 4), Refusal::Fenced);
    stored(&mut buffer, 2, 100);
    assert_eq!(refused(&mut buffer, 1, 8), Refusal::Fenced);
    assert_eq!(buffer.complete(Verified::in_process(1, 4)), Err(Refusal::Fenced), "the end belongs to another attempt");
    buffer.complete(Verified::in_process(2, 4)).unwrap();
    assert_eq!(refused(&mut buffer, 1, 12), Refusal::Fenced);
    assert_eq!(refused(&mut buffer, 2, 12), Refusal::Fenced, "nothing is accepted after the end");
    assert_eq!(drain(&mut buffer), ((100..104).collect(), "done"));
}

#[test]
fn a_fence_never_goes_back_and_changes_nothing_after_the_end() {
    let (mut buffer, _) = buffer(Buffering::Spool, 1 << 20);
    buffer.fence(5);
    stored(&mut buffer, 5, 0);
    buffer.fence(4);
    stored(&mut buffer, 5, 4);
    buffer.complete(Verified::in_process(5, 8)).unwrap();
    assert!(buffer.fence(6).ended);
    assert_eq!(drain(&mut buffer), ((0..8).collect(), "done"));
}

#[test]
fn rows_that_do_not_add_up_fail_the_gate() {
    let (mut buffer, _) = buffer(Buffering::Spool, 1 << 20);
    stored(&mut buffer, 1, 0);
    let Err(Refusal::Failed(error)) = buffer.complete(Verified::in_process(1, 5)) else { panic!("complete") };
    assert_eq!(error.code, ErrorCode::Internal);
    assert_eq!(drain(&mut buffer), (vec![], "failed"));
}

/// A buffer whose memory is full, and the batch that has to go to disk.
fn over_memory(hold: Buffering) -> (BufferCore, Arc<MemoryShare>, BufferedBatch) {
    let (mut buffer, share) = buffer(hold, 2 * BYTES);
    assert!(!stored(&mut buffer, 1, 0) && !stored(&mut buffer, 1, 4));
    let Offer::Spill(buffered) = buffer.offer(1, batch(8)) else { panic!("{hold:?} does not spill") };
    (buffer, share, buffered)
}

#[test]
fn with_neither_memory_nor_disk_a_build_opens_and_a_spool_fails() {
    let full = || Err(MeshError::new(ErrorCode::DiskFull, "full"));
    let (mut open, share, buffered) = over_memory(Buffering::Build);
    assert!(matches!(open.spilled(1, buffered, full()), Offer::Stored { readable: true }));
    assert_eq!(drain(&mut open), ((0..12).collect(), "pending"));
    assert_eq!(share.used(), 0);

    let (mut failed, share, buffered) = over_memory(Buffering::Spool);
    let Offer::Refused(Refusal::Failed(error)) = failed.spilled(1, buffered, full()) else { panic!("not failed") };
    assert_eq!(error.code, ErrorCode::DiskFull);
    assert_eq!((drain(&mut failed), share.used()), ((vec![], "failed"), 0));
}

#[test]
fn what_came_back_from_disk_after_a_fence_is_nobodys() {
    let (mut buffer, _, buffered) = over_memory(Buffering::Spool);
    buffer.fence(2);
    let written = Err(MeshError::new(ErrorCode::DiskFull, "full"));
    assert!(matches!(buffer.spilled(1, buffered, written), Offer::Refused(Refusal::Fenced)));
    stored(&mut buffer, 2, 0);
    buffer.complete(Verified::in_process(2, 4)).unwrap();
    assert_eq!(drain(&mut buffer), ((0..4).collect(), "done"));
}

#[test]
fn a_consumer_that_has_gone_stops_the_producer() {
    let (mut buffer, share) = buffer(Buffering::Spool, 1 << 20);
    stored(&mut buffer, 1, 0);
    buffer.close();
    assert_eq!(refused(&mut buffer, 1, 4), Refusal::Closed);
    assert_eq!(buffer.complete(Verified::in_process(1, 4)), Err(Refusal::Closed));
    assert_eq!(share.used(), 0);
}

#[test]
fn a_failure_after_the_end_reaches_a_reader_that_is_not_through() {
    let (mut unread, _) = buffer(Buffering::Spool, 1 << 20);
    stored(&mut unread, 1, 0);
    unread.complete(Verified::in_process(1, 4)).unwrap();
    unread.fail(MeshError::new(ErrorCode::Cancelled, "cancelled"));
    assert_eq!(drain(&mut unread), (vec![], "failed"));

    let (mut read, _) = buffer(Buffering::Spool, 1 << 20);
    read.complete(Verified::in_process(1, 0)).unwrap();
    read.fail(MeshError::new(ErrorCode::Cancelled, "cancelled"));
    assert_eq!(drain(&mut read), (vec![], "done"));
}

#[test]
fn a_mark_is_the_last_key_taken_and_the_content_it_came_from() {
    let by_key = |from: i64| BufferedBatch::by_key(batch(from).batch, Some(0), &Default::default());
    let (mut buffer, _) = buffer(Buffering::Nothing, 1 << 20);
    buffer.reads(1, Some("one".into()));
    for from in [0, 4] {
        assert!(matches!(buffer.offer(1, by_key(from)), Offer::Stored { .. }));
    }
    assert!(matches!(buffer.take(), Take::Batch(_)));
    let key_position = |key, snapshot: &str| Some(KeyPosition { key, snapshot: snapshot.to_owned() });
    assert_eq!(buffer.key_position(), key_position(3, "one"), "waiting rows are not taken");
    assert!(buffer.fence(2).has_key);
    // An attempt that fails before any of its rows is taken changes nothing, whatever it reads.
    buffer.resume(2);
    buffer.reads(2, Some("two".into()));
    buffer.reads(1, Some("late".into()));
    assert_eq!(buffer.key_position(), key_position(3, "one"));
    assert!(matches!(buffer.offer(2, by_key(4)), Offer::Stored { .. }));
    assert!(matches!(buffer.take(), Take::Batch(_)));
    assert_eq!(buffer.key_position(), key_position(7, "two"));
    // An attempt that cannot name the state of its data leaves no key position.
    buffer.fence(3);
    buffer.resume(3);
    assert!(matches!(buffer.offer(3, by_key(8)), Offer::Stored { .. }));
    assert!(matches!(buffer.take(), Take::Batch(_)));
    assert_eq!(buffer.key_position(), None);
    assert!(!buffer.fence(4).has_key);
    assert_eq!(
        BufferedBatch::by_key(batch(0).batch, Some(7), &Default::default()).key,
        None,
        "there is no such column"
    );
}
