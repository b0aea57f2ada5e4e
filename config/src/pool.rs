//! The document of a pool.

use std::collections::BTreeMap;

use greylag_protocol::state::{CpuLimit, Pool, PoolRule, USUAL_RULE_ORDER};
use serde::{Deserialize, Deserializer, Serialize, de::Error};

use crate::{scheduled::Interval, yaml::Fault};

/// The period of a limit on processor time that states none.
const USUAL_PERIOD_MS: u64 = 60_000;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PoolDocument {
    name: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    running_statements_max: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    queue_statements_max: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    memory_bytes_max: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    query_memory_bytes_max: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cpu_max: Option<Interval>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cpu_period: Option<Interval>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    rules: Vec<RuleDocument>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleDocument {
    #[serde(default, deserialize_with = "read_condition", skip_serializing_if = "Option::is_none")]
    organisation: Option<String>,
    #[serde(default, deserialize_with = "read_condition", skip_serializing_if = "Option::is_none")]
    role: Option<String>,
    #[serde(default, deserialize_with = "read_condition", skip_serializing_if = "Option::is_none")]
    agent: Option<String>,
    #[serde(default, deserialize_with = "read_condition", skip_serializing_if = "Option::is_none")]
    rows_min: Option<u64>,
    #[serde(default, deserialize_with = "read_condition", skip_serializing_if = "Option::is_none")]
    bytes_min: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    order: Option<u32>,
}

/// Refuses a condition without a value, as an unset variable of a template leaves it. Taken as absent, it would send the
/// statements of everybody to the pool.
fn read_condition<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    let empty = || D::Error::custom("a condition of a rule has no value; give it one, or leave it out");
    Option::deserialize(deserializer)?.ok_or_else(empty).map(Some)
}

impl PoolDocument {
    pub(crate) fn read_pool(self) -> Result<Pool, Fault> {
        if self.cpu_period.is_some() && self.cpu_max.is_none() {
            return Err(Fault::new("cpu_period", "needs `cpu_max`"));
        }
        let period_ms = self.cpu_period.map_or(USUAL_PERIOD_MS, |period| period.0);
        let mut pool = Pool::default();
        pool.name = self.name;
        pool.labels = self.labels;
        pool.running_statements_max = self.running_statements_max;
        pool.queue_statements_max = self.queue_statements_max;
        pool.memory_bytes_max = self.memory_bytes_max;
        pool.query_memory_bytes_max = self.query_memory_bytes_max;
        pool.cpu = self.cpu_max.map(|time| CpuLimit::new(time.0, period_ms));
        pool.rules = self.rules.into_iter().map(PoolRule::from).collect();
        Ok(pool)
    }
}

impl From<Pool> for PoolDocument {
    fn from(pool: Pool) -> Self {
        Self {
            name: pool.name,
            labels: pool.labels,
            running_statements_max: pool.running_statements_max,
            queue_statements_max: pool.queue_statements_max,
            memory_bytes_max: pool.memory_bytes_max,
            query_memory_bytes_max: pool.query_memory_bytes_max,
            cpu_max: pool.cpu.map(|limit| Interval(limit.ms_max)),
            cpu_period: pool.cpu.map(|limit| Interval(limit.period_ms)),
            rules: pool.rules.into_iter().map(RuleDocument::from).collect(),
        }
    }
}

impl From<RuleDocument> for PoolRule {
    fn from(document: RuleDocument) -> Self {
        let mut rule = Self::default();
        rule.organisation = document.organisation;
        rule.role = document.role;
        rule.agent = document.agent;
        rule.rows_min = document.rows_min;
        rule.bytes_min = document.bytes_min;
        rule.order = document.order.unwrap_or(USUAL_RULE_ORDER);
        rule
    }
}

impl From<PoolRule> for RuleDocument {
    fn from(PoolRule { organisation, role, agent, rows_min, bytes_min, order, .. }: PoolRule) -> Self {
        Self { organisation, role, agent, rows_min, bytes_min, order: (order != USUAL_RULE_ORDER).then_some(order) }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use crate::parse_resources;

    #[test]
    fn a_condition_without_a_value_is_refused() {
        let parse =
            |rule: &str| parse_resources(&format!("kind: Pool\nname: a\nrules:\n  - {rule}"), &|_| Ok(String::new()));
        for condition in ["organisation", "role", "agent", "rows_min", "bytes_min"] {
            for nothing in ["", "null", "~"] {
                let error = parse(&format!("{condition}: {nothing}")).unwrap_err();
                assert!(error.message.contains("has no value"), "{error}");
            }
        }
        for rule in ["{}", "role: etl", "rows_min: 0"] {
            parse(rule).unwrap();
        }
    }
}
