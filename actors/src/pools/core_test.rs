//! Tests the decisions about pools with cases, and against a plain count under seeded traffic.

#![allow(clippy::unwrap_used, reason = "test code")]

use std::{collections::BTreeMap, time::Duration};

use greylag_protocol::{
    principal::Priority,
    state::{CpuLimit, Pool, Pools, Versioned, is_within_pool, list_enclosing_pools},
};
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IteratorRandom};

use super::core::{Claim, Key, Ledger, Verdict};

const START: Duration = Duration::ZERO;

/// Makes pools from their names and their limits on running and waiting statements.
fn declare(all: &[(&str, Option<u32>, Option<u32>)]) -> Pools {
    let make = |&(name, running, queue): &(&str, Option<u32>, Option<u32>)| {
        let mut value = Pool::default();
        value.name = name.to_owned();
        value.running_statements_max = running;
        value.queue_statements_max = queue;
        (name.to_owned(), Versioned { version: 1, value })
    };
    all.iter().map(make).collect()
}

fn claim(pool: &str, principal: &str) -> Claim {
    Claim {
        pool: pool.into(),
        priority: Priority::Normal,
        organisation: String::new(),
        weight: 1,
        principal: principal.into(),
    }
}

fn key(ticket: u64) -> Key {
    Key { link: 0, ticket }
}

/// Has statement 0 run and these wait, and returns their tickets in the order in which they then get the only place.
fn serve_in_turn(pools: &Pools, claims: Vec<Claim>, now: Duration) -> Vec<u64> {
    let mut ledger = Ledger::default();
    ledger.resume(key(0), claims[0].pool.clone());
    for (ticket, claim) in (1..).zip(claims) {
        assert_eq!(ledger.enter(pools, START, key(ticket), claim), [(key(ticket), Verdict::Queued)]);
    }
    serve_waiting(ledger, pools, now)
}

/// Ends statement 0, and then each one that gets its place. Returns their tickets.
fn serve_waiting(mut ledger: Ledger, pools: &Pools, now: Duration) -> Vec<u64> {
    let serve_next = |running: &u64| {
        ledger.leave(key(*running));
        ledger.admit(pools, now).first().map(|(key, _)| key.ticket)
    };
    std::iter::successors(Some(0), serve_next).skip(1).collect()
}

#[test]
fn pools_take_turns_at_each_depth() {
    let pools = declare(&[
        ("all", Some(1), None),
        ("all.a", None, None),
        ("all.a.x", None, None),
        ("all.a.y", None, None),
        ("all.b", None, None),
    ]);
    let claims = ["all.a.x", "all.a.x", "all.a.y", "all.a.y", "all.b", "all.b"].map(|pool| claim(pool, "ada"));
    assert_eq!(serve_in_turn(&pools, claims.into(), START), [5, 1, 6, 3, 2, 4]);
}

#[test]
fn within_a_pool_priority_goes_first_and_principals_take_turns() {
    let pools = declare(&[("a", Some(1), None)]);
    let urgent = Claim { priority: Priority::High, ..claim("a", "ada") };
    let claims = vec![claim("a", "ada"), claim("a", "ada"), claim("a", "eve"), urgent];
    assert_eq!(serve_in_turn(&pools, claims, START), [4, 1, 3, 2]);
}

#[test]
fn a_low_priority_does_not_wait_for_ever() {
    let pools = declare(&[("a", Some(1), None)]);
    let mut ledger = Ledger::default();
    ledger.resume(key(0), "a".into());
    ledger.enter(&pools, START, key(1), Claim { priority: Priority::Low, ..claim("a", "ada") });
    let later = Duration::from_secs(20);
    ledger.enter(&pools, later, key(2), claim("a", "eve"));
    ledger.leave(key(0));
    assert_eq!(ledger.admit(&pools, later), [(key(1), Verdict::Admitted)]);
}

#[test]
fn an_old_burst_only_takes_turns_with_what_is_more_urgent() {
    let pools = declare(&[("a", Some(1), None)]);
    let with = |priority| Claim { priority, ..claim("a", "ada") };
    let mut ledger = Ledger::default();
    ledger.resume(key(0), "a".into());
    (1..=4).for_each(|ticket| drop(ledger.enter(&pools, START, key(ticket), with(Priority::Low))));
    let later = Duration::from_secs(600);
    (5..=6).for_each(|ticket| drop(ledger.enter(&pools, later, key(ticket), with(Priority::Critical))));
    assert_eq!(serve_waiting(ledger, &pools, later), [1, 5, 2, 6, 3, 4]);
}

#[test]
fn a_pool_waits_until_its_processor_time_is_made_up_for() {
    let mut pools = declare(&[("a", None, None), ("a.b", None, None), ("c", None, None)]);
    pools.get_mut("a").unwrap().value.cpu = Some(CpuLimit::new(1_000, 10_000));
    let mut ledger = Ledger::default();
    ledger.charge(&pools, START, "a.b", Duration::from_millis(999));
    assert_eq!(ledger.enter(&pools, START, key(1), claim("a.b", "ada")), [(key(1), Verdict::Admitted)]);
    ledger.charge(&pools, START, "a.b", Duration::from_millis(2_001));
    assert_eq!(ledger.enter(&pools, START, key(2), claim("a.b", "ada")), [(key(2), Verdict::Queued)]);
    assert_eq!(ledger.enter(&pools, START, key(3), claim("c", "ada")), [(key(3), Verdict::Admitted)]);
    assert_eq!(ledger.measure_cpu(&pools, Duration::from_secs(10), "a"), Duration::from_secs(2));
    assert_eq!(ledger.admit(&pools, Duration::from_secs(20)), []);
    assert_eq!(ledger.admit(&pools, Duration::from_millis(20_001)), [(key(2), Verdict::Admitted)]);
}

#[test]
fn dropping_a_pool_frees_those_that_wait_in_it() {
    let mut ledger = Ledger::default();
    ledger.enter(&declare(&[("a", Some(0), None)]), START, key(1), claim("a", "ada"));
    ledger.forget_dropped(&Pools::new());
    assert_eq!(ledger.admit(&Pools::new(), START), [(key(1), Verdict::Admitted)]);
}

#[test]
fn no_limit_is_exceeded_and_nobody_waits_or_is_rejected_without_a_reason() {
    let names = ["a", "a.b", "a.b.c", "a.d", "e"];
    for seed in 0..200 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut limit = || random.random_bool(0.7).then(|| random.random_range(0..4));
        let pools = declare(&names.map(|name| (name, limit(), limit())));
        let mut ledger = Ledger::default();
        // For each statement, the model has its pool and whether it runs.
        let mut model: BTreeMap<Key, (&str, bool)> = BTreeMap::new();
        for ticket in 0..200 {
            let link = random.random_range(0..3);
            let mut verdicts = Vec::new();
            match random.random_range(0..10) {
                0 => {
                    ledger.drop_link(link);
                    model.retain(|key, _| key.link != link);
                }
                1..4 => {
                    let leaving = model.keys().copied().choose(&mut random).unwrap_or(key(ticket));
                    ledger.leave(leaving);
                    model.remove(&leaving);
                }
                _ => {
                    let pool = names[random.random_range(0..names.len())];
                    model.insert(Key { link, ticket }, (pool, false));
                    verdicts = ledger.enter(&pools, START, Key { link, ticket }, claim(pool, &link.to_string()));
                }
            }
            verdicts.extend(ledger.admit(&pools, START));
            let count = |model: &BTreeMap<Key, (&str, bool)>, pool: &str, runs: bool| {
                model.values().filter(|(inner, running)| is_within_pool(inner, pool) && *running == runs).count() as u32
            };
            for (key, verdict) in verdicts {
                match verdict {
                    Verdict::Admitted => model.get_mut(&key).unwrap().1 = true,
                    Verdict::Queued => {}
                    Verdict::Rejected { pool, queue_max } => {
                        assert!(count(&model, &pool, false) > queue_max, "seed {seed}");
                        model.remove(&key);
                    }
                }
            }
            for pool in pools.values().map(|pool| &pool.value) {
                assert!(count(&model, &pool.name, true) <= pool.running_statements_max.unwrap_or(u32::MAX), "{seed}");
                assert!(count(&model, &pool.name, false) <= pool.queue_statements_max.unwrap_or(u32::MAX), "{seed}");
            }
            for (name, _) in model.values().filter(|(_, running)| !running) {
                let is_full = |pool: &Pool| pool.running_statements_max == Some(count(&model, &pool.name, true));
                assert!(list_enclosing_pools(&pools, name).any(is_full), "seed {seed}");
            }
        }
    }
}
