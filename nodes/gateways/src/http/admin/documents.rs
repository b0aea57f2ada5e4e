//! The shape of declared resources, for the OpenAPI document only: the node's [`Documents`](crate::http::Documents)
//! read and write them.
//!
//! INVARIANT: the kinds and fields are those that the node reads, except names of files (`tests/clients/openapi.py`).

#![expect(dead_code, reason = "only their schemas are used")]

use std::collections::BTreeMap;

use greylag_protocol::{
    SourceName,
    state::{AttributeKind, Budget, Chart, Period, Prices, TagPlace},
};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::http::principal::WrittenPrincipal;

/// A declared resource. It replaces the whole resource of its name: absent fields get their defaults. A body in YAML
/// can have several, with `---` between them.
#[derive(Deserialize, ToSchema)]
#[serde(tag = "kind")]
#[schema(examples(json!({ "kind": "View", "name": "members", "sql": "SELECT name FROM system.nodes" })))]
pub(in crate::http) enum ResourceDocument {
    #[schema(title = "Source")]
    Source {
        name: SourceName,
        /// Such as `postgres` or `files`.
        connector: String,
        /// Those of the connector.
        #[serde(default)]
        options: BTreeMap<String, OptionValue>,
        /// Only nodes with these labels serve the source.
        #[serde(default)]
        labels: BTreeMap<String, String>,
        /// How many nodes serve it; 1 if absent.
        #[serde(default)]
        #[schema(minimum = 1)]
        replicas: u32,
    },
    #[schema(title = "Policy")]
    Policy {
        name: String,
        /// One policy in Cedar.
        text: String,
    },
    #[schema(title = "Tag")]
    Tag {
        name: String,
        #[schema(min_items = 1)]
        on: Vec<TagPlace>,
    },
    /// An attribute of principals, which policies can use by name.
    #[schema(title = "Attribute")]
    Attribute {
        name: String,
        #[serde(rename = "type")]
        of_type: AttributeKind,
    },
    /// Settings of the whole mesh.
    #[schema(title = "Governance")]
    Governance {
        /// `context.environment` in policies.
        environment: Option<String>,
        /// The time zone of policies, such as `+02:00`.
        #[schema(pattern = "^(Z|[+-][0-9]{2}:[0-9]{2})$")]
        utc_offset: Option<String>,
        /// In nano-credits for each unit.
        #[serde(default)]
        prices: Prices,
        /// The first that matches a principal applies.
        #[serde(default)]
        budgets: Vec<Budget>,
        /// Each organisation's share of a busy node; 1 by default.
        #[serde(default)]
        weights: BTreeMap<String, u32>,
    },
    #[schema(title = "Quota")]
    Quota {
        organisation: String,
        /// Limits only this agent of the organisation.
        agent: Option<String>,
        period: Period,
        /// For each hour, day or month, with at most six decimal places.
        #[schema(minimum = 0)]
        credits: Option<f64>,
        /// For each second, in the whole mesh.
        #[schema(minimum = 1, maximum = 1_000_000)]
        statements: Option<u64>,
    },
    #[schema(title = "View")]
    View {
        name: String,
        description: Option<String>,
        /// One query without placeholders.
        sql: String,
        /// Aggregates over the view's columns, by name.
        #[serde(default)]
        measures: BTreeMap<String, String>,
        /// Stores its rows, and refreshes them.
        materialized: Option<MaterializedDocument>,
        /// Runs it with the rights of whoever applies it, so that it can be permitted without its inputs.
        #[serde(default)]
        shared: bool,
    },
    /// A person for whom tools can act, or who owns shared views. It is no credential.
    #[schema(title = "User")]
    User {
        /// The name that tools send.
        name: String,
        /// The subject in the person's own tokens; `name` if absent.
        id: Option<String>,
        /// The issuer of those tokens; the mesh if absent.
        issuer: Option<String>,
        organisation: Option<String>,
        #[serde(default)]
        roles: Vec<String>,
        #[serde(default)]
        groups: Vec<String>,
        #[serde(default)]
        attributes: BTreeMap<String, String>,
    },
    /// An entry of the glossary.
    #[schema(title = "Term")]
    Term { name: String, definition: String, owner: Option<String> },
    /// What the catalog says about a source, table, view or column. `COMMENT ON` sets its text.
    #[schema(title = "Description")]
    Description {
        /// `source`, `source.schema.table` or `source.schema.table.column`. A view is `greylag.views.name`.
        name: String,
        /// Shown in place of the source's own comment.
        text: Option<String>,
        /// Whom to ask. It grants nothing.
        owner: Option<String>,
        /// Names of declared terms.
        #[serde(default)]
        terms: Vec<String>,
    },
    /// A page of the console. Its queries run with the rights of whoever looks at it.
    #[schema(title = "Dashboard")]
    Dashboard {
        name: String,
        title: Option<String>,
        description: Option<String>,
        #[schema(min_items = 1, max_items = 24)]
        panels: Vec<PanelDocument>,
    },
    /// What is promised about a table or view.
    #[schema(title = "Contract")]
    Contract {
        /// `source.schema.table`. A view is `greylag.views.name`.
        name: String,
        /// Whom to ask. It grants nothing.
        owner: Option<String>,
        /// Types in SQL, by column.
        #[serde(default)]
        columns: BTreeMap<String, String>,
        /// By name: a condition that no row may contradict, or a query that must return none.
        #[serde(default)]
        checks: BTreeMap<String, String>,
        /// The longest age of its rows, such as `2 hours`.
        freshness: Option<String>,
        /// The date or timestamp whose greatest value gives that age. A materialized view needs none.
        freshness_column: Option<String>,
        /// `1 hour` if absent. A materialized view is checked with each refresh instead.
        #[serde(default)]
        check_every: String,
        /// By name: a number that each check computes, and that every node publishes as a metric.
        #[serde(default)]
        metrics: BTreeMap<String, MetricDocument>,
    },
    /// Calls a webhook when a query returns new rows, or a similar memory is stored.
    #[schema(title = "Trigger")]
    Trigger {
        name: String,
        /// It fires when this returns rows, and others than the last time.
        sql: Option<String>,
        /// Instead of `sql`: it fires for each new memory of `principal` that is similar to this text.
        similar_to: Option<String>,
        /// The least score, up to 1; 0.5 if absent.
        threshold: Option<f64>,
        /// Whose rights it has; those of the scheduler if absent.
        principal: Option<WrittenPrincipal>,
        /// `1 minute` if absent.
        check_every: Option<String>,
        url: String,
        /// A reference to the key that signs: `env:NAME`, `file:/path` or `vault:PATH#FIELD`, on each coordinator.
        secret: String,
        /// A file of CAs for that server; the public ones if absent.
        tls_ca: Option<String>,
    },
    /// A group of statements that share workers and limits. A limit that is absent does not apply.
    #[schema(title = "Pool")]
    Pool {
        /// The pool `a.b` lies within the pool `a`, whose labels and limits hold for it too.
        name: String,
        /// Only workers with these labels compute for its statements.
        #[serde(default)]
        labels: BTreeMap<String, String>,
        /// Most statements that run at a time, in the whole mesh. Others wait.
        running_statements_max: Option<u32>,
        /// Most statements that wait, in the whole mesh. Others are rejected.
        queue_statements_max: Option<u32>,
        /// Most memory of all its statements on each node.
        memory_bytes_max: Option<u64>,
        /// Most memory of one statement on each node; half of `memory_bytes_max` if absent.
        query_memory_bytes_max: Option<u64>,
        /// Processor time in each `cpu_period`, such as `30 seconds`. Statements wait while more has been used.
        cpu_max: Option<String>,
        /// `1 minute` if absent.
        cpu_period: Option<String>,
        /// Each rule sends the statements that meet all its conditions to this pool.
        #[serde(default)]
        rules: Vec<PoolRuleDocument>,
    },
    /// A part of the mesh that an organisation manages itself, and what it may use.
    #[schema(title = "Organisation")]
    Organisation {
        /// As in credentials.
        name: String,
        /// What the names of its resources begin with; its name if absent.
        prefix: Option<String>,
        /// Folders, on the edges' disks or as URLs of object stores.
        #[serde(default)]
        paths: Vec<String>,
        /// `env:NAME`, `env:BEGINNING*`, `file:` with a file or folder, or `vault:` with a path.
        #[serde(default)]
        secrets: Vec<String>,
        /// `host` or `host:port`, exactly as it writes them.
        #[serde(default)]
        hosts: Vec<String>,
        /// Of ADBC.
        #[serde(default)]
        drivers: Vec<String>,
        /// Labels that each of its sources must have.
        #[serde(default)]
        labels: BTreeMap<String, String>,
    },
}

#[derive(Deserialize, ToSchema)]
pub(in crate::http) struct MaterializedDocument {
    /// A writable source.
    source: String,
    /// Such as `5 minutes`. Without it and `refresh_at`: after the materialized views that it reads, and on request.
    refresh_every: Option<String>,
    /// A growing column. A refresh replaces only the rows from its greatest value on.
    incremental_by: Option<String>,
    /// Times of day such as `06:00`, in the view's time zone.
    #[serde(default)]
    refresh_at: Vec<String>,
    /// The zone in which the query is computed, such as `Asia/Tokyo`. By default it is UTC.
    time_zone: Option<String>,
    /// How far below the greatest value an increment begins: a time such as `1 hour`, or a number.
    look_back: Option<String>,
    /// The columns by which a row of an increment replaces a stored one.
    #[serde(default)]
    unique_key: Vec<String>,
    /// The partition columns of the stored table.
    #[serde(default)]
    partition_by: Vec<String>,
    /// Makes the view follow a table of PostgreSQL by logical decoding. `{}` does so with the usual limit.
    follow: Option<FollowDocument>,
    /// The greatest age at which statements over the view's inputs use its rows unasked, such as `1 minute`.
    usable_within: Option<String>,
}

#[derive(Deserialize, ToSchema)]
pub(in crate::http) struct FollowDocument {
    /// The most WAL that the view's slot may hold. It is `1GB` if absent.
    max_wal: Option<String>,
}

#[derive(Deserialize, ToSchema)]
pub(in crate::http) struct MetricDocument {
    /// A query that returns one number.
    sql: String,
    /// The bound that the number should keep, such as `<= 100`.
    goal: Option<String>,
}

#[derive(Deserialize, ToSchema)]
pub(in crate::http) struct PoolRuleDocument {
    /// The organisation of the principal.
    #[schema(nullable = false)]
    organisation: Option<String>,
    /// One of the roles of the principal.
    #[schema(nullable = false)]
    role: Option<String>,
    /// The agent in the credential of the principal.
    #[schema(nullable = false)]
    agent: Option<String>,
    /// Fewest rows that the statement is estimated to read from its tables.
    #[schema(nullable = false)]
    rows_min: Option<u64>,
    /// Fewest bytes that the statement is estimated to read from its tables.
    #[schema(nullable = false)]
    bytes_min: Option<u64>,
    /// The rule with the lowest order decides, and among these that with the most conditions; 100 if absent.
    order: Option<u32>,
}

#[derive(Deserialize, ToSchema)]
pub(in crate::http) struct PanelDocument {
    title: String,
    /// One query without placeholders.
    sql: String,
    /// `table` if absent.
    #[serde(default)]
    chart: Chart,
    /// Twelfths of the page; 6 if absent.
    #[serde(default)]
    #[schema(minimum = 1, maximum = 12)]
    width: u32,
}

/// Replies have every value as a text.
#[derive(Deserialize, ToSchema)]
#[serde(untagged)]
pub(in crate::http) enum OptionValue {
    Text(String),
    Integer(i64),
    Bool(bool),
}
