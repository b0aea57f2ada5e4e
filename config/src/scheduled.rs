//! The parts of resource documents that say when something runs.

use greylag_protocol::{
    duration::{DURATION_FORM, parse_duration, write_duration},
    state::{ContractMetric, Following, LookBack, Materialization, TimeOfDay},
    text::zone::Zone,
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
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    refresh_at: Vec<TimeText>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    time_zone: Option<ZoneText>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    look_back: Option<LookBackText>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unique_key: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    partition_by: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    follow: Option<FollowDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    usable_within: Option<Interval>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FollowDocument {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_wal: Option<WalLimitText>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MetricDocument {
    sql: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    goal: Option<String>,
}

impl From<MetricDocument> for ContractMetric {
    fn from(MetricDocument { sql, goal }: MetricDocument) -> Self {
        Self::new(sql, goal)
    }
}

impl From<ContractMetric> for MetricDocument {
    fn from(metric: ContractMetric) -> Self {
        Self { sql: metric.sql, goal: metric.goal }
    }
}

impl From<MaterializedDocument> for Materialization {
    fn from(document: MaterializedDocument) -> Self {
        let mut materialization = Self {
            source: document.source,
            every_ms: document.refresh_every.map(|every| every.0),
            incremental_by: document.incremental_by,
            refresh_at: document.refresh_at.into_iter().map(|time| time.0).collect(),
            time_zone: None,
            look_back: document.look_back.map(|distance| distance.0),
            unique_key: document.unique_key,
            partition_by: document.partition_by,
            following: document.follow.map(|follow| follow.max_wal.map(|limit| limit.0).unwrap_or_default()),
            usable_within_ms: document.usable_within.map(|age| age.0),
        };
        materialization.set_zone(document.time_zone.map_or(Zone::UTC, |zone| zone.0));
        materialization
    }
}

impl From<Materialization> for MaterializedDocument {
    fn from(materialization: Materialization) -> Self {
        Self {
            time_zone: materialization.time_zone.is_some().then(|| ZoneText(materialization.find_zone())),
            source: materialization.source,
            refresh_every: materialization.every_ms.map(Interval),
            incremental_by: materialization.incremental_by,
            refresh_at: materialization.refresh_at.into_iter().map(TimeText).collect(),
            look_back: materialization.look_back.map(LookBackText),
            unique_key: materialization.unique_key,
            partition_by: materialization.partition_by,
            follow: materialization
                .following
                .map(|following| FollowDocument { max_wal: following.wal_bytes_max.map(|_| WalLimitText(following)) }),
            usable_within: materialization.usable_within_ms.map(Interval),
        }
    }
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct WalLimitText(Following);

impl TryFrom<String> for WalLimitText {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Following::parse_limit(&text).map(Self).ok_or_else(|| format!("must be {}", Following::SIZE_FORM))
    }
}

impl From<WalLimitText> for String {
    fn from(WalLimitText(following): WalLimitText) -> Self {
        following.write_limit().unwrap_or_default()
    }
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct TimeText(TimeOfDay);

impl TryFrom<String> for TimeText {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        TimeOfDay::parse(&text).map(Self).ok_or_else(|| format!("must be {}", TimeOfDay::FORM))
    }
}

impl From<TimeText> for String {
    fn from(TimeText(time): TimeText) -> Self {
        time.to_string()
    }
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct ZoneText(Zone);

impl TryFrom<String> for ZoneText {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Zone::parse_setting(&text).map(Self).ok_or("must be a time zone such as `Europe/Madrid`")
    }
}

impl From<ZoneText> for String {
    fn from(ZoneText(zone): ZoneText) -> Self {
        zone.write_setting()
    }
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "NumberOrText", into = "String")]
struct LookBackText(LookBack);

#[derive(Deserialize)]
#[serde(untagged)]
enum NumberOrText {
    Number(u64),
    Text(String),
}

impl TryFrom<NumberOrText> for LookBackText {
    type Error = String;

    fn try_from(given: NumberOrText) -> Result<Self, String> {
        match given {
            NumberOrText::Number(count) => Ok(Self(LookBack::Count(count))),
            NumberOrText::Text(text) => {
                LookBack::parse(&text).map(Self).ok_or_else(|| format!("must be {}", LookBack::FORM))
            }
        }
    }
}

impl From<LookBackText> for String {
    fn from(LookBackText(distance): LookBackText) -> Self {
        distance.to_string()
    }
}
