//! The parts of resource documents that say when something runs.

use greylag_protocol::{
    duration::{DURATION_FORM, parse_duration, write_duration},
    state::Materialization,
};
use serde::{Deserialize, Serialize};

/// Milliseconds, written as `5 minutes`.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Interval(pub u64);

impl Default for Interval {
    fn default() -> Self {
        Self(3_600_000)
    }
}

impl TryFrom<String> for Interval {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        parse_duration(&text)
            .map(|time| Self(time.as_millis() as u64))
            .ok_or_else(|| format!("must be {DURATION_FORM}"))
    }
}

impl From<Interval> for String {
    fn from(Interval(ms): Interval) -> Self {
        write_duration(ms)
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MaterializedDocument {
    source: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    refresh_every: Option<Interval>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    incremental_by: Option<String>,
}

impl From<MaterializedDocument> for Materialization {
    fn from(MaterializedDocument { source, refresh_every, incremental_by }: MaterializedDocument) -> Self {
        Self { source, every_ms: refresh_every.map(|every| every.0), incremental_by }
    }
}

impl From<Materialization> for MaterializedDocument {
    fn from(Materialization { source, every_ms, incremental_by }: Materialization) -> Self {
        Self { source, refresh_every: every_ms.map(Interval), incremental_by }
    }
}
