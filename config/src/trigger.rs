//! The document of a trigger.

use greylag_protocol::state::{Condition, Trigger};
use serde::{Deserialize, Serialize};

use crate::{
    principal::{PrincipalDocument, read_principal, write_principal},
    scheduled::Interval,
    yaml::Fault,
};

const THOUSAND: f64 = 1_000.0;
const THRESHOLD: f64 = 0.5;
const EVERY_MS: u64 = 60_000;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TriggerDocument {
    name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sql: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    similar_to: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    threshold: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    principal: Option<PrincipalDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    check_every: Option<Interval>,
    url: String,
    secret: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls_ca: Option<String>,
}

impl TriggerDocument {
    pub(crate) fn read_trigger(self) -> Result<Trigger, Fault> {
        let Self { name, sql, similar_to, threshold, principal, check_every, url, secret, tls_ca } = self;
        let condition = match (sql, similar_to, threshold.unwrap_or(THRESHOLD)) {
            (Some(_), None, _) if threshold.is_some() => return Err(Fault::new("threshold", "needs `similar_to`")),
            (Some(sql), None, _) => Condition::Rows { sql: sql.trim().trim_end_matches(';').to_owned() },
            (None, Some(text), share @ 0.001..=1.0) => {
                Condition::Similar { text, threshold: (share * THOUSAND).round() as u32 }
            }
            (None, Some(_), _) => return Err(Fault::new("threshold", "must be from 0.001 to 1")),
            _ => return Err(Fault::new("sql", "set either `sql` or `similar_to`")),
        };
        let (principal, every_ms) =
            (principal.map(read_principal).transpose()?, check_every.map_or(EVERY_MS, |of| of.0));
        Ok(Trigger { name, condition, principal, every_ms, url, secret, tls_ca })
    }
}

impl From<Trigger> for TriggerDocument {
    fn from(Trigger { name, condition, principal, every_ms, url, secret, tls_ca }: Trigger) -> Self {
        let (sql, similar_to, threshold) = match condition {
            Condition::Rows { sql } => (Some(sql), None, None),
            Condition::Similar { text, threshold } => (None, Some(text), Some(f64::from(threshold) / THOUSAND)),
        };
        let (principal, check_every) = (principal.map(write_principal), Some(Interval(every_ms)));
        Self { name, sql, similar_to, threshold, principal, check_every, url, secret, tls_ca }
    }
}
