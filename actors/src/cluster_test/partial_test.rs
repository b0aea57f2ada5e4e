//! Partial results: a source is wholly in or wholly out, and the label says which.

use greylag_protocol::{
    partial::{find_start, get_label},
    resume::content,
};

use super::{source::Act, *};

const ROWS: u64 = 1_000;

/// Two sources at one edge, whose rows reach the plan at once and whose first failure is final.
async fn start_sites() -> World {
    let world = World::with_edges(1, ROWS, Limits { subquery_attempts_max: 1, ..window(1) }).await;
    world.apply("b", 1).await;
    world
}

fn allow_partial() -> Session {
    session("ada", &[], SessionOptions { partial_results: true, ..options() })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_is_lost_halfway_leaves_no_row() {
    let world = start_sites().await;
    for (lost_after, label, times) in
        [(None, None, 2), (Some(0), Some("a"), 1), (Some(900), Some("a"), 1), (None, None, 2)]
    {
        lost_after.into_iter().for_each(|rows| world.source.tell(1, Act::FailAfter(rows, transient())));
        let running = world.run(&allow_partial(), "union a b").await.unwrap();
        assert_eq!(get_label(&running.schema), label);
        assert_eq!(multiset(&read(running).await.unwrap()), whole(ROWS, times));
    }
    for (reader, labels) in [(anybody(), 2), (admin(), 2), (session("eve", &[], options()), 0)] {
        let batches = world.rows(&reader, "system queries").await.unwrap();
        let shown = batches.iter().flat_map(|batch| batch["missing_sources"].as_string::<i32>().iter().flatten());
        assert_eq!(shown.collect::<Vec<_>>(), vec!["a"; labels]);
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_unreachable_sources_are_left_out_and_only_on_request() {
    let world = start_sites().await;
    for (session, sql, code) in [
        (anybody(), "union a b", ErrorCode::SourceUnreachable),
        (allow_partial().for_own_statements(), "union a b", ErrorCode::SourceUnreachable),
        (allow_partial(), "stream a b", ErrorCode::SourceUnreachable),
        (allow_partial(), "union a b", ErrorCode::SourceRefused),
        (allow_partial(), "union a b", ErrorCode::SourceBusy),
        (allow_partial(), "union a b", ErrorCode::ValueOutOfRange),
    ] {
        world.source.tell(1, Act::FailAtOnce(MeshError::new(code, "told to fail")));
        assert_eq!(world.rows(&session, sql).await.unwrap_err().code, code, "{sql}");
    }
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_is_resumed_only_under_its_own_label() {
    let world = start_sites().await;
    let run = async |session: &Session, is_down: bool| {
        if is_down {
            world.source.tell(1, Act::FailAtOnce(transient()));
        }
        world.run(session, "union a b").await.unwrap()
    };
    // Both sources have the same rows, so only the label tells the beginnings apart.
    for (was_down, is_down) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut session = allow_partial();
        let first = run(&session, was_down).await;
        session.options.resume = find_start(&first.schema);
        let batches = read(first).await.unwrap();
        session.options.resume.extend(batches[0].num_rows(), content(&batches[0]));
        let rest = read(run(&session, is_down).await).await.map(|rest| in_order(&rest)).map_err(|error| error.code);
        assert_eq!(rest, if was_down == is_down { Ok(in_order(&batches[1..])) } else { Err(ErrorCode::ReplayDiffers) });
    }
    world.stop().await;
}
