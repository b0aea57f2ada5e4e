//! The few session variables that the connector changes. MySQL has no `SET LOCAL`, so they are set after a transaction
//! has begun, and get the account's own values back before it ends.
//!
//! All others, such as `sql_mode` and `div_precision_increment`, stay the account's, because views depend on them.

use std::{collections::BTreeMap, time::Duration};

use mysql_async::Row;

use super::row::text;

/// Values that every transaction needs: all rows, as UTF-8, and an `IS NULL` that finds only NULL.
const REQUIRED: [(&str, &str); 5] = [
    ("character_set_client", "utf8mb4"),
    ("character_set_results", "utf8mb4"),
    ("sql_auto_is_null", "0"),
    ("sql_big_selects", "1"),
    ("sql_select_limit", "18446744073709551615"),
];
const LOCK_WAIT: &str = "lock_wait_timeout";
const TIME_ZONE: &str = "time_zone";
/// The server's time limit is a fallback, which expires this much later than the connector's own.
const TIME_LIMIT_MARGIN: Duration = Duration::from_secs(1);
/// Servers store the limit in 32 bits of milliseconds.
const TIME_LIMIT_MAX: Duration = Duration::from_millis(1 << 30);

type Values = BTreeMap<&'static str, String>;

/// What the next statements of a transaction do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Query,
    /// A query that returns a `TIMESTAMP` as it is, which the server sends in the session's time zone.
    QueryInUtc,
    /// Waits one second for a lock, the least that MySQL allows.
    Catalog,
}

#[derive(Default)]
pub(super) struct Settings {
    /// The variable of the time limit, and its milliseconds per unit.
    time_limit: (&'static str, f64),
    own: Values,
    current: Values,
}

impl Settings {
    pub(super) fn new(is_mariadb: bool) -> Self {
        let time_limit = if is_mariadb { ("max_statement_time", 1e3) } else { ("max_execution_time", 1.0) };
        Self { time_limit, ..Self::default() }
    }

    /// The query whose row `record_own` takes.
    pub(super) fn select_own(&self) -> String {
        let variables: Vec<String> = self.list_names().map(|name| format!("@@{name}")).collect();
        format!("SELECT {} LIMIT 1", variables.join(", "))
    }

    pub(super) fn record_own(&mut self, row: &Row) {
        self.own = self.list_names().enumerate().map(|(at, name)| (name, text(row, at).into_owned())).collect();
        self.current = self.own.clone();
    }

    /// The account's own limit for a statement.
    pub(super) fn get_time_limit(&self) -> Option<Duration> {
        let (name, unit_ms) = self.time_limit;
        let units: f64 = self.own.get(name)?.parse().ok()?;
        (units > 0.0).then(|| Duration::from_millis((units * unit_ms).ceil() as u64))
    }

    /// The `SET` for statements that may take this long, if one is needed.
    pub(super) fn adapt(&mut self, purpose: Purpose, left: Duration) -> Option<String> {
        let mut desired = self.own.clone();
        desired.extend(REQUIRED.map(|(name, value)| (name, value.to_owned())));
        let limit = left.min(TIME_LIMIT_MAX) + TIME_LIMIT_MARGIN;
        let (name, unit_ms) = self.time_limit;
        if self.get_time_limit().is_none_or(|own| limit < own) {
            desired.insert(name, (limit.as_millis() as f64 / unit_ms).to_string());
        }
        desired.extend(match purpose {
            Purpose::Query => None,
            Purpose::QueryInUtc => Some((TIME_ZONE, "+00:00".to_owned())),
            Purpose::Catalog => Some((LOCK_WAIT, "1".to_owned())),
        });
        self.change_to(desired)
    }

    /// The `SET` that undoes all changes, if there are any.
    pub(super) fn restore(&mut self) -> Option<String> {
        self.change_to(self.own.clone())
    }

    fn change_to(&mut self, desired: Values) -> Option<String> {
        let changed = desired.iter().filter(|(name, value)| self.current.get(*name) != Some(value));
        let assignments: Vec<String> =
            changed.map(|(name, value)| format!("{name} = {}", write_value(value))).collect();
        self.current = desired;
        (!assignments.is_empty()).then(|| format!("SET SESSION {}", assignments.join(", ")))
    }

    fn list_names(&self) -> impl Iterator<Item = &'static str> {
        REQUIRED.map(|(name, _)| name).into_iter().chain([LOCK_WAIT, TIME_ZONE, self.time_limit.0])
    }
}

fn write_value(value: &str) -> String {
    match value {
        "" => "NULL".to_owned(),
        _ if value.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.')) => value.to_owned(),
        _ => format!("'{}'", value.replace('\'', "''")),
    }
}
