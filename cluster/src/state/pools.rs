//! Pools in the state.
//!
//! INVARIANT: the pool around a pool exists, and the two require no different values of one label.

use greylag_protocol::{
    MeshError, Result,
    state::{Pool, Pools, is_within_pool, name_parent_pool},
};

use super::{
    change::Change,
    checks::check_name,
    metadata::{Limits, delete_named, put_within},
};

const POOLS: Limits = Limits { kind: "pool", count_max: 200, bytes_max: 8 << 10 };
/// Longest name, with those of the pools around it.
const NAME_BYTES_MAX: usize = 128;
/// Most pools that lie within each other.
const DEPTH_MAX: usize = 8;
/// Lowest limit on memory. With less, operators cannot even hold the batches that they would spill.
const MEMORY_BYTES_MIN: u64 = 16 << 20;
/// Shortest period of a limit on processor time, which nodes report four times a second.
const PERIOD_MS_MIN: u64 = 1_000;

pub(super) fn put_pool(pools: &mut Pools, pool: &Pool, expected: Option<u64>) -> Result<Change> {
    let checked = check_pool_name(&pool.name)
        .and_then(|()| check_limits(pool))
        .and_then(|()| check_rules(pool))
        .and_then(|()| check_place(pools, pool));
    checked.map_err(|why| MeshError::invalid_resource(format!("pool `{}`: {why}", pool.name.escape_debug())))?;
    put_within(&POOLS, pools, &pool.name, pool, expected)
}

/// GL6002 if the pool contains another.
pub(super) fn delete_pool(pools: &mut Pools, name: &str) -> Result<Change> {
    if let Some(inner) = pools.keys().find(|inner| name_parent_pool(inner) == Some(name)) {
        return Err(MeshError::invalid_resource(format!("pool `{name}` contains `{inner}`: drop that first")));
    }
    Ok(delete_named(pools, name))
}

fn check_pool_name(name: &str) -> Result<(), String> {
    let is_plain = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit() || "_-".contains(letter);
    if !name.split('.').all(|part| !part.is_empty() && part.chars().all(is_plain)) {
        return Err("`name` must have small letters, digits, `_` and `-`, and a dot after each outer pool".to_owned());
    }
    if name.len() > NAME_BYTES_MAX || name.split('.').count() > DEPTH_MAX {
        return Err(format!("`name` may have {NAME_BYTES_MAX} bytes and {DEPTH_MAX} parts"));
    }
    Ok(())
}

fn check_limits(pool: &Pool) -> Result<(), String> {
    let memory = [("memory_bytes_max", pool.memory_bytes_max), ("query_memory_bytes_max", pool.query_memory_bytes_max)];
    for (field, bytes) in memory {
        if bytes.is_some_and(|bytes| bytes < MEMORY_BYTES_MIN) {
            return Err(format!("`{field}` must be at least {MEMORY_BYTES_MIN}"));
        }
    }
    if pool.query_memory_bytes_max.zip(pool.memory_bytes_max).is_some_and(|(one, all)| one > all) {
        return Err("`query_memory_bytes_max` must not be more than `memory_bytes_max`".to_owned());
    }
    match pool.cpu {
        Some(limit) if limit.ms_max == 0 => Err("`cpu_max` must be more than 0".to_owned()),
        Some(limit) if limit.period_ms < PERIOD_MS_MIN => Err("`cpu_period` must be at least 1 second".to_owned()),
        _ => Ok(()),
    }
}

fn check_rules(pool: &Pool) -> Result<(), String> {
    for (number, rule) in (1..).zip(&pool.rules) {
        for name in [&rule.organisation, &rule.role, &rule.agent].into_iter().flatten() {
            check_name(name).map_err(|error| format!("`rules`: in rule {number}, {}", error.message))?;
        }
    }
    Ok(())
}

/// Checks a pool against those around it and within it.
fn check_place(pools: &Pools, pool: &Pool) -> Result<(), String> {
    if let Some(parent) = name_parent_pool(&pool.name).filter(|parent| !pools.contains_key(*parent)) {
        return Err(format!("there is no pool `{parent}` that could contain it; declare that too"));
    }
    let others = pools.values().map(|other| &other.value).filter(|other| other.name != pool.name);
    for other in
        others.filter(|other| is_within_pool(&other.name, &pool.name) || is_within_pool(&pool.name, &other.name))
    {
        let differs = |(key, value): &(&String, &String)| other.labels.get(*key).is_some_and(|theirs| theirs != *value);
        if let Some((key, _)) = pool.labels.iter().find(differs) {
            return Err(format!("`labels`: pool `{}` has another `{key}`, so no worker could serve both", other.name));
        }
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use greylag_protocol::state::{CpuLimit, PoolRule};

    use super::*;

    fn make_pool(name: &str, tier: Option<&str>) -> Pool {
        let mut pool = Pool::default();
        pool.name = name.into();
        pool.labels.extend(tier.map(|tier| ("tier".to_owned(), tier.to_owned())));
        pool
    }

    #[test]
    fn a_pool_needs_the_one_around_it_and_agrees_with_its_labels() {
        let mut pools = Pools::new();
        let mut put = |name, tier| put_pool(&mut pools, &make_pool(name, tier), None).err().map(|error| error.message);
        assert!(put("a.b", None).unwrap().contains("no pool `a`"));
        assert_eq!([put("a", None), put("a.b", Some("fast")), put("ab", Some("slow"))], [None, None, None]);
        assert!(put("a", Some("slow")).unwrap().contains("pool `a.b` has another `tier`"));
        assert!(put("a.b.c", Some("slow")).unwrap().contains("pool `a.b` has another `tier`"));
        assert_eq!(put("a.b", Some("slow")), None);
        assert!(delete_pool(&mut pools, "a").is_err());
        assert!(delete_pool(&mut pools, "a.b").is_ok() && delete_pool(&mut pools, "a").is_ok());
    }

    #[test]
    fn names_and_limits_are_checked() {
        let check = |change: fn(&mut Pool)| {
            let mut pool = make_pool("batch-1_a", None);
            change(&mut pool);
            put_pool(&mut Pools::new(), &pool, None).err().map(|error| error.message).unwrap_or_default()
        };
        assert_eq!(check(|pool| pool.memory_bytes_max = Some(MEMORY_BYTES_MIN)), "");
        assert_eq!(check(|pool| pool.cpu = Some(CpuLimit::new(1, PERIOD_MS_MIN))), "");
        for (message, field) in [
            (check(|pool| pool.name = "Batch".into()), "`name`"),
            (check(|pool| pool.name = "a..b".into()), "`name`"),
            (check(|pool| pool.name = "a".repeat(NAME_BYTES_MAX + 1)), "`name`"),
            (check(|pool| pool.memory_bytes_max = Some(MEMORY_BYTES_MIN - 1)), "`memory_bytes_max`"),
            (check(|pool| pool.cpu = Some(CpuLimit::new(0, PERIOD_MS_MIN))), "`cpu_max`"),
            (check(|pool| pool.cpu = Some(CpuLimit::new(1, PERIOD_MS_MIN - 1))), "`cpu_period`"),
            (
                check(|pool| {
                    pool.rules.push(PoolRule::default());
                    pool.rules[0].role = Some(String::new());
                }),
                "rule 1",
            ),
        ] {
            assert!(message.contains(field), "{field}: {message}");
        }
    }
}
