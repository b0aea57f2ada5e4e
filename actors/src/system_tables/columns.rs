//! Names, columns and types of the system tables.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};

use crate::deprecated::resolve_column;

/// Type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Text,
    /// 64 bits, unsigned.
    Count,
    /// 32 bits, unsigned.
    Small,
    Flag,
    /// Milliseconds, UTC.
    Time,
}

/// Name, type, and whether it may be NULL.
pub type Column = (&'static str, Kind, bool);

use Kind::{Count, Flag, Small, Text, Time};

const NODES: &[Column] = &[
    ("id", Text, false),
    ("uuid", Text, false),
    ("name", Text, false),
    ("address", Text, false),
    ("gateway", Text, true),
    ("status", Text, false),
    ("status_since", Time, false),
    ("voter", Flag, false),
    ("leader", Flag, false),
    ("outbound_only", Flag, false),
    ("labels", Text, false),
    ("allowed", Text, true),
    ("link", Text, false),
    ("health", Text, false),
    ("detail", Text, true),
    ("release", Text, true),
    ("level_min", Small, true),
    ("level_max", Small, true),
    ("mesh_level", Small, false),
    ("door", Text, true),
];
const ROLES: &[Column] = &[
    ("role", Text, false),
    ("node", Text, true),
    ("wanted", Text, true),
    ("held", Flag, false),
    ("live", Flag, false),
];
const SOURCES: &[Column] = &[
    ("name", Text, false),
    ("kind", Text, false),
    ("version", Count, false),
    ("replicas", Small, false),
    ("edges", Text, false),
    ("status", Text, false),
    ("tables", Small, true),
    ("options", Text, true),
    ("labels", Text, false),
    ("error", Text, true),
    ("comment", Text, true),
    ("owner", Text, true),
    ("organisation", Text, true),
];
const TABLES_OF_SOURCES: &[Column] = &[
    ("source", Text, false),
    ("schema", Text, false),
    ("name", Text, false),
    ("kind", Text, false),
    ("rows", Count, true),
    ("bytes", Count, true),
    ("columns", Small, false),
    ("primary_key", Text, true),
    ("error", Text, true),
    ("comment", Text, true),
    ("owner", Text, true),
    ("terms", Text, false),
    ("readable", Flag, false),
    ("filtered_by", Text, true),
];
const COLUMNS: &[Column] = &[
    ("source", Text, false),
    ("schema", Text, false),
    ("table", Text, false),
    ("name", Text, false),
    ("position", Small, false),
    ("type", Text, false),
    ("source_type", Text, true),
    ("nullable", Flag, false),
    ("primary_key", Small, true),
    ("tags", Text, false),
    ("masked", Flag, false),
    ("comment", Text, true),
    ("owner", Text, true),
    ("terms", Text, false),
    ("mask", Text, true),
    ("masked_by", Text, true),
    ("logical_type", Text, true),
];
const VIEWS: &[Column] = &[
    ("name", Text, false),
    ("version", Count, false),
    ("description", Text, true),
    ("measures", Text, false),
    ("sql", Text, true),
];
const MATERIALIZED_VIEWS: &[Column] = &[
    ("name", Text, false),
    ("storage", Text, false),
    ("refresh_every", Text, true),
    ("incremental_by", Text, true),
    ("state", Text, false),
    ("node", Text, true),
    ("started", Time, true),
    ("published", Time, true),
    ("due", Time, true),
    ("version", Count, true),
    ("rows", Count, true),
    ("error", Text, true),
];
const CONTRACTS: &[Column] = &[
    ("name", Text, false),
    ("owner", Text, true),
    ("kind", Text, false),
    ("check_name", Text, true),
    ("status", Text, false),
    ("detail", Text, true),
    ("checked", Time, true),
];
const TRIGGERS: &[Column] = &[
    ("name", Text, false),
    ("node", Text, true),
    ("checked", Time, true),
    ("due", Time, true),
    ("pending", Count, false),
    ("delivered", Count, false),
    ("error", Text, true),
];
const EVENTS: &[Column] = &[
    ("at", Time, false),
    ("event", Text, false),
    ("subject", Text, false),
    ("detail", Text, false),
    ("seen_by", Text, false),
];
const QUERIES: &[Column] = &[
    ("query", Text, false),
    ("coordinator", Text, false),
    ("principal", Text, false),
    ("organisation", Text, true),
    ("agent", Text, true),
    ("priority", Text, false),
    ("gateway", Text, false),
    ("state", Text, false),
    ("sql", Text, false),
    ("started", Time, false),
    ("queue_position", Small, true),
    ("epoch", Count, true),
    // One column per step, in the order of `Step::ALL`.
    ("admission_us", Count, true),
    ("tables_us", Count, true),
    ("decision_us", Count, true),
    ("cost_us", Count, true),
    ("quota_us", Count, true),
    ("row_filters_us", Count, true),
    ("dialect_us", Count, true),
    ("snapshot_us", Count, true),
    ("execution_us", Count, true),
    ("repair_us", Count, true),
    ("masks_us", Count, true),
    ("metering_us", Count, true),
    ("audit_us", Count, true),
    ("planning_us", Count, true),
    ("rows", Count, true),
    ("bytes", Count, true),
    ("cost", Count, true),
    ("restarts", Small, false),
    ("error", Text, true),
    ("own", Flag, false),
    ("door", Text, false),
    ("healing_us", Count, true),
    ("ended", Time, true),
    ("plan", Text, true),
    ("workers", Text, true),
    ("missing_sources", Text, true),
    ("cache", Text, true),
    ("cache_age_ms", Count, true),
];
const SUBQUERIES: &[Column] = &[
    ("query", Text, false),
    ("ordinal", Small, false),
    ("attempt", Small, false),
    ("source", Text, false),
    ("edge", Text, false),
    ("rule", Text, false),
    ("state", Text, false),
    ("sql", Text, false),
    ("rows", Count, true),
    ("bytes", Count, true),
    ("elapsed_us", Count, true),
    ("error", Text, true),
    ("own", Flag, false),
    ("node", Text, true),
    ("started", Time, true),
    ("rows_expected", Count, true),
];
const LINKS: &[Column] =
    &[("node", Text, false), ("peer", Text, false), ("state", Text, false), ("round_trip_us", Count, true)];
const LOAD: &[Column] = &[
    ("node", Text, false),
    ("at", Time, false),
    ("interval_ms", Count, false),
    ("cpu_ms", Count, true),
    ("memory_bytes", Count, true),
    ("spill_bytes", Count, true),
    ("running", Count, false),
    ("queued", Count, false),
    ("subqueries", Count, true),
    ("statements", Count, false),
    ("failed", Count, false),
];
const ACTORS: &[Column] = &[
    ("node", Text, false),
    ("name", Text, false),
    ("supervisor", Text, false),
    ("state", Text, false),
    ("restarts", Small, false),
    ("last_failure", Text, true),
];

const BOUNDS: &[Column] = &[
    ("node", Text, false),
    ("name", Text, false),
    ("of", Text, false),
    ("max", Count, false),
    ("used", Count, true),
    ("peak", Count, true),
    ("refused", Count, false),
];
const CIRCUITS: &[Column] = &[
    ("coordinator", Text, false),
    ("source", Text, false),
    ("edge", Text, false),
    ("state", Text, false),
    ("failures", Small, false),
    ("failing_ms", Count, false),
    ("next_try_ms", Count, false),
    ("error", Text, true),
];

const USAGE: &[Column] = &[
    ("coordinator", Text, false),
    ("since", Time, false),
    ("organisation", Text, true),
    ("agent", Text, true),
    ("statements", Count, false),
    ("refused", Count, false),
    ("rows_returned", Count, false),
    ("bytes_returned", Count, false),
    ("rows_scanned", Count, true),
    ("bytes_scanned", Count, true),
    ("source_ms", Count, true),
    ("cpu_ms", Count, true),
    ("microcredits", Count, true),
];
const QUOTAS: &[Column] = &[
    ("organisation", Text, false),
    ("agent", Text, true),
    ("period", Text, false),
    ("period_start", Time, false),
    ("period_end", Time, false),
    ("limit_microcredits", Count, true),
    ("settled_microcredits", Count, false),
    ("leased_microcredits", Count, false),
    ("spent_microcredits", Count, false),
    ("leases", Small, false),
    ("left_microcredits", Count, true),
    ("statements_per_second", Count, true),
];

const POLICIES: &[Column] = &[
    ("id", Text, false),
    ("version", Count, false),
    ("effect", Text, true),
    ("mode", Text, true),
    ("mask", Text, true),
    ("tables", Text, true),
    ("changed_by", Text, false),
    ("changed", Time, false),
    ("text", Text, false),
    ("problem", Text, true),
    ("organisation", Text, true),
];
const TAGS: &[Column] =
    &[("tag", Text, false), ("version", Count, false), ("tables", Text, false), ("columns", Text, true)];
const ATTRIBUTES: &[Column] = &[("name", Text, false), ("type", Text, false)];
const KEYS: &[Column] = &[
    ("id", Text, false),
    ("principal", Text, false),
    ("kind", Text, false),
    ("organisation", Text, true),
    ("roles", Text, false),
    ("attributes", Text, false),
    ("scopes", Text, false),
    ("networks", Text, false),
    ("created", Time, false),
    ("expires", Time, true),
    ("revoked", Time, true),
    ("last_used", Time, true),
];

const TOKENS: &[Column] = &[
    ("id", Text, false),
    ("principal", Text, false),
    ("kind", Text, false),
    ("organisation", Text, true),
    ("roles", Text, false),
    ("created_by", Text, false),
    ("created", Time, false),
    ("expires", Time, false),
    ("revoked", Time, true),
    ("last_used", Time, true),
];

const AUDIT: &[Column] = &[
    ("node", Text, false),
    ("sequence", Count, false),
    ("at", Time, false),
    ("kind", Text, false),
    ("query", Text, true),
    ("principal", Text, false),
    ("organisation", Text, true),
    ("acts_for", Text, true),
    ("agent", Text, true),
    ("credential", Text, true),
    ("gateway", Text, false),
    ("client", Text, true),
    ("action", Text, false),
    ("statement", Text, false),
    ("tables", Text, false),
    ("columns", Text, true),
    ("policies", Text, true),
    ("epoch", Count, true),
    ("row_filters", Text, true),
    ("masks", Text, true),
    ("hidden", Text, true),
    ("epoch_before", Count, true),
    ("epoch_after", Count, true),
    ("rows", Count, false),
    ("bytes", Count, false),
    ("attempts", Small, false),
    ("cost", Count, true),
    ("duration_us", Count, true),
    ("outcome", Text, true),
    ("code", Text, true),
    ("claimed", Text, false),
    ("door", Text, false),
    ("written_by", Text, true),
    ("missing_sources", Text, true),
];
const DECISIONS: &[Column] = &[
    ("node", Text, false),
    ("at", Time, false),
    ("query", Text, true),
    ("principal", Text, false),
    ("organisation", Text, true),
    ("action", Text, false),
    ("tables", Text, false),
    ("permitted", Flag, false),
    ("reason", Text, true),
    ("policies", Text, false),
    ("epoch", Count, false),
    ("decided_by", Text, false),
    ("row_filters", Text, false),
    ("masks", Text, false),
    ("hidden", Text, false),
    ("notices", Text, false),
];

/// All system tables.
pub const TABLES: [(&str, &[Column]); 36] = [
    ("nodes", NODES),
    ("roles", ROLES),
    ("sources", SOURCES),
    ("tables", TABLES_OF_SOURCES),
    ("columns", COLUMNS),
    ("views", VIEWS),
    ("materialized_views", MATERIALIZED_VIEWS),
    ("contracts", CONTRACTS),
    ("triggers", TRIGGERS),
    ("queries", QUERIES),
    ("subqueries", SUBQUERIES),
    ("actors", ACTORS),
    ("bounds", BOUNDS),
    ("circuits", CIRCUITS),
    ("events", EVENTS),
    ("usage", USAGE),
    ("quotas", QUOTAS),
    ("policies", POLICIES),
    ("tags", TAGS),
    ("attributes", ATTRIBUTES),
    ("keys", KEYS),
    ("audit", AUDIT),
    ("decisions", DECISIONS),
    ("tokens", TOKENS),
    ("files", super::files::FILES),
    ("links", LINKS),
    ("query_history", QUERIES),
    ("subquery_history", SUBQUERIES),
    ("event_history", EVENTS),
    ("usage_history", USAGE),
    ("audit_history", AUDIT),
    ("load_history", LOAD),
    ("terms", super::declared::TERMS),
    ("dashboards", super::declared::DASHBOARDS),
    ("relations", super::relations::RELATIONS),
    ("access", super::access::ACCESS),
];

/// Tables with the past of another one. Policies treat them as its partitions, so they never show more than it does.
const PARENTS: [(&str, &str); 5] = [
    ("query_history", "queries"),
    ("subquery_history", "subqueries"),
    ("event_history", "events"),
    ("usage_history", "usage"),
    ("audit_history", "audit"),
];

pub fn find_parent(name: &str) -> Option<&'static str> {
    PARENTS.iter().find(|(child, _)| *child == name).map(|(_, parent)| *parent)
}

/// A table with a parent has none of its deprecated columns.
pub fn list_columns(name: &str, columns: &[Column]) -> Vec<Column> {
    let is_current = |(column, ..): &Column| find_parent(name).is_none_or(|of| resolve_column(of, column) == *column);
    columns.iter().copied().filter(is_current).collect()
}

pub fn schema(name: &str, columns: &[Column]) -> SchemaRef {
    let field = |(name, kind, nullable): &Column| Field::new(*name, kind.arrow(), *nullable);
    Arc::new(Schema::new(list_columns(name, columns).iter().map(field).collect::<Vec<_>>()))
}

impl Kind {
    pub fn arrow(self) -> DataType {
        match self {
            Text => DataType::Utf8,
            Count => DataType::UInt64,
            Small => DataType::UInt32,
            Flag => DataType::Boolean,
            Time => DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use greylag_protocol::step::Step;

    use super::*;

    #[test]
    fn each_step_has_its_column_in_order() {
        let current = QUERIES.iter().filter(|(name, ..)| resolve_column("queries", name) == *name);
        let columns: Vec<String> =
            current.filter_map(|(name, ..)| name.strip_suffix("_us")).map(str::to_owned).collect();
        assert_eq!(columns, Step::ALL.iter().map(|step| step.name().to_owned()).collect::<Vec<_>>());
    }
}
