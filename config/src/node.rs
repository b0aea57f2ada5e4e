//! A node's configuration: every key with its default. [`super::load`] reads the values; this file defines the keys and
//! checks that the values are consistent.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf};

use greylag_protocol::{
    MeshError, Result,
    duration::DAY_MS,
    level::{Level, Release},
};
use serde::{Deserialize, Serialize};

use crate::{
    adbc::AdbcDriver,
    audit::Audit,
    cache::Cache,
    egress::Egress,
    gateways::{FlightServer, GrpcWebServer, HttpServer, PostgresServer, validate_origins},
    history::History,
    identity::{Gateway, Identity},
    machine::{choose_node_memory, choose_query_memory},
    outbound::{Embeddings, LineageServer, Model, Traces},
    stages::Stages,
    vault::Vault,
};

/// Limits of `certificate_life_ms`: a few seconds, for tests, to one year.
const CERTIFICATE_LIFE_MS_MIN: u64 = 3_000;
const CERTIFICATE_LIFE_MS_MAX: u64 = 365 * DAY_MS;
/// Below this, a client that is reading could be mistaken for an idle one.
const RESULT_IDLE_MS_MIN: u64 = 100;

/// Minimum of `request_bytes_max`: one principal may use a quarter of it, which must hold the longest request.
const REQUEST_BYTES_MIN: u64 = 32 << 20;

/// One node's configuration. See `greylag.toml` beside this crate for every key with its default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NodeConfig {
    /// Name of this node, for display and for the label `node`.
    pub name: String,
    /// Name of the mesh. Nodes with another mesh name are ignored.
    pub mesh: String,
    pub data_dir: PathBuf,
    /// UDP address of the mesh endpoint.
    pub listen: SocketAddr,
    /// `host:port` under which other nodes reach it; `listen` if absent.
    pub advertise: Option<String>,
    /// `host:port` of nodes to form or join a mesh with; may include this node.
    pub seeds: Vec<String>,
    /// Number of nodes that found the mesh together.
    pub expect: u32,
    pub discovery: Discovery,
    /// The token itself, or a reference to it (`env:NAME`, `file:/path`).
    pub join_token: Option<String>,
    pub labels: BTreeMap<String, String>,
    pub flight: FlightServer,
    pub postgres: PostgresServer,
    pub http: HttpServer,
    /// The MCP server, which has the keys of the HTTP server.
    pub mcp: HttpServer,
    pub grpc_web: GrpcWebServer,
    /// Address of the Prometheus endpoint (`/metrics`); disabled if absent.
    pub metrics: Option<SocketAddr>,
    /// Allows the metrics endpoint off loopback, although it does not authenticate.
    pub metrics_exposed: bool,
    /// For nodes behind NAT or a firewall: they open all connections themselves.
    pub outbound_only: bool,
    /// Whether this node carries the link of two members that cannot reach each other. Restricted members never do.
    pub relay: bool,
    /// A single node on loopback, for development.
    pub dev: bool,
    /// Highest protocol level that the node accepts; the release's newest if absent.
    pub level_max: Option<Level>,
    /// The commit that the binary was built from. Not a key: the binary sets it.
    #[serde(skip)]
    pub commit: Option<String>,
    pub gateway: Gateway,
    pub identity: Identity,
    pub sources: Sources,
    pub egress: Egress,
    pub vault: Vault,
    pub adbc: BTreeMap<String, AdbcDriver>,
    pub limits: Limits,
    pub timing: Timing,
    pub audit: Audit,
    pub history: History,
    pub cache: Cache,
    pub stages: Stages,
    pub model: Model,
    pub embeddings: Embeddings,
    pub traces: Traces,
    pub lineage: LineageServer,
    pub chaos: Chaos,
}

/// How a node finds others, besides its seeds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Discovery {
    /// Announces this node on the local network by multicast DNS, and treats other announced nodes as seeds.
    pub mdns: bool,
}

/// What a declared source may make this node do.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Sources {
    /// Allows object stores, Iceberg catalogs, APIs and Flight SQL servers without TLS.
    pub allow_http: bool,
    /// Allows `credentials: instance`: the keys that a cloud gives to this machine.
    pub allow_instance_credentials: bool,
    /// Allows `writable: true`. `dev` implies it.
    pub allow_writes: bool,
}

/// What `greylag chaos` may do to this node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Chaos {
    /// Allows it to restart the node's roles, drop its links and delay its edges.
    pub allow: bool,
}

/// Limits of every queue, cache, frame and retry loop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// Statements running at the same time.
    pub running_statements_max: u32,
    /// Queued statements.
    pub queue_statements_max: u32,
    /// Transactions of this node that hold a snapshot of the same database.
    pub transaction_snapshots_max: u32,
    /// Memory of one query before it spills or fails, bytes.
    pub query_memory_bytes_max: u64,
    /// Memory of all queries on the node, bytes.
    pub node_memory_bytes_max: u64,
    /// Decoded columns of Parquet files, bytes; at most a quarter of `query_memory_bytes_max`. 0: none are kept.
    pub column_cache_bytes_max: u64,
    /// Rows spilled to disk by all queries on the node, bytes.
    pub spill_bytes_max: u64,
    /// Rows buffered per sub-query before they are released, bytes.
    pub hold_back_bytes_max: u64,
    /// Attempts per sub-query.
    pub subquery_attempts_max: u32,
    /// Restarts per query: of its sub-queries together, and of the query itself.
    pub query_restarts_max: u32,
    /// Sub-queries that one edge runs at the same time; further ones wait.
    pub edge_subqueries_max: u32,
    /// Statements whose stages the worker runs at the same time; further ones use other workers. 0: it runs none.
    pub worker_statements_max: u32,
    /// Open bi-streams per peer.
    pub peer_streams_max: u32,
    /// Clients connected to the gateways at the same time; further ones get an error and are disconnected.
    pub gateway_connections_max: u32,
    /// Connections from one address; an IPv6 /64 counts as one address.
    pub address_connections_max: u32,
    /// Connections that have not authenticated yet. When the limit is reached, each new one replaces another.
    pub unauthenticated_connections_max: u32,
    /// Requests that gateways are receiving or processing, bytes. One principal may use a quarter.
    pub request_bytes_max: u64,
    /// Free space below which a node reports its disk as full, bytes. It continues to run.
    pub disk_free_bytes_min: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Timing {
    pub heartbeat_ms: u64,
    pub election_ms_min: u64,
    pub election_ms_max: u64,
    pub keep_alive_ms: u64,
    pub idle_timeout_ms: u64,
    /// How long a voter may be down before another member replaces it.
    pub voter_grace_ms: u64,
    /// How long running queries may take to finish on a draining node before its roles are moved.
    pub drain_grace_ms: u64,
    /// How long running statements and sub-queries may take to finish after SIGTERM.
    pub stop_grace_ms: u64,
    /// How long statements wait for the only edge of a source after its node has stopped cleanly.
    pub restart_grace_ms: u64,
    /// Time limit of a statement if the client sets none.
    pub statement_timeout_ms: u64,
    /// Time for a client to authenticate after connecting.
    pub authentication_ms: u64,
    /// Time for a client's request to arrive completely.
    pub request_ms: u64,
    /// A statement is ended if its client reads none of the available rows for this long, because it holds a slot,
    /// memory and a connection to the source that others need.
    pub result_idle_ms: u64,
    /// Time limit of a control call.
    pub call_timeout_ms: u64,
    /// Age at which a source's schema is read again.
    pub schema_ttl_ms: u64,
    /// Age at which a transaction at `REPEATABLE READ` loses its snapshots.
    pub transaction_age_ms: u64,
    /// Lifetime of the certificates that this node issues. Members renew theirs when a third of it is left.
    pub certificate_life_ms: u64,
    /// A durable write that takes longer is slow. After several slow writes, the node reports its disk as slow.
    pub slow_disk_ms: u64,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            name: "node".into(),
            mesh: "greylag".into(),
            data_dir: PathBuf::from("greylag-data"),
            listen: SocketAddr::from(([127, 0, 0, 1], 7400)),
            advertise: None,
            seeds: Vec::new(),
            expect: 1,
            discovery: Discovery::default(),
            join_token: None,
            labels: BTreeMap::new(),
            flight: FlightServer::default(),
            postgres: PostgresServer::default(),
            http: HttpServer::default(),
            mcp: HttpServer::default(),
            grpc_web: GrpcWebServer::default(),
            metrics: None,
            metrics_exposed: false,
            outbound_only: false,
            relay: true,
            dev: false,
            level_max: None,
            commit: None,
            gateway: Gateway::default(),
            identity: Identity::default(),
            sources: Sources::default(),
            egress: Egress::default(),
            vault: Vault::default(),
            adbc: BTreeMap::new(),
            limits: Limits::default(),
            timing: Timing::default(),
            audit: Audit::default(),
            history: History::default(),
            cache: Cache::default(),
            stages: Stages::default(),
            model: Model::default(),
            embeddings: Embeddings::default(),
            traces: Traces::default(),
            lineage: LineageServer::default(),
            chaos: Chaos::default(),
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            running_statements_max: 16,
            queue_statements_max: 8192,
            transaction_snapshots_max: 4,
            query_memory_bytes_max: 1 << 30,
            node_memory_bytes_max: 4 << 30,
            column_cache_bytes_max: 256 << 20,
            spill_bytes_max: 16 << 30,
            hold_back_bytes_max: 8 << 20,
            subquery_attempts_max: 12,
            query_restarts_max: 32,
            edge_subqueries_max: 32,
            worker_statements_max: 16,
            peer_streams_max: 1024,
            gateway_connections_max: 8192,
            address_connections_max: 4096,
            unauthenticated_connections_max: 1024,
            request_bytes_max: 256 << 20,
            disk_free_bytes_min: 32 << 20,
        }
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat_ms: 150,
            election_ms_min: 500,
            election_ms_max: 800,
            keep_alive_ms: 300,
            idle_timeout_ms: 1500,
            voter_grace_ms: 30_000,
            drain_grace_ms: 10_000,
            stop_grace_ms: 20_000,
            restart_grace_ms: 15_000,
            statement_timeout_ms: 300_000,
            authentication_ms: 10_000,
            request_ms: 30_000,
            result_idle_ms: 60_000,
            call_timeout_ms: 5_000,
            schema_ttl_ms: 60_000,
            transaction_age_ms: 600_000,
            certificate_life_ms: 72 * 3600 * 1000,
            slow_disk_ms: 500,
        }
    }
}

impl NodeConfig {
    /// Checks that the values are consistent. GL6001 naming the key.
    pub fn validate(&self) -> Result<()> {
        if self.name.is_empty() || self.name.len() > 63 {
            return Err(MeshError::invalid_config("`name` must have 1-63 characters"));
        }
        if self.expect == 0 {
            return Err(MeshError::invalid_config("`expect` must be at least 1"));
        }
        if self.expect > 1 && self.seeds.is_empty() && !self.discovery.mdns {
            return Err(MeshError::invalid_config(format!("`expect` is {} but `seeds` is empty", self.expect)));
        }
        if self.dev && (self.expect > 1 || !self.seeds.is_empty() || self.discovery.mdns) {
            return Err(MeshError::invalid_config(
                "`dev` starts a single-node mesh: `seeds`, `expect` and `discovery.mdns` cannot be set with it",
            ));
        }
        if self.dev && !self.listen.ip().is_loopback() {
            return Err(MeshError::invalid_config("`dev` requires `listen` to be a loopback address"));
        }
        let gateways = [
            ("flight", self.flight.listen),
            ("postgres", self.postgres.listen),
            ("http", self.http.listen),
            ("mcp", self.mcp.listen),
            ("grpc_web", self.grpc_web.listen),
        ];
        for (section, listen) in gateways {
            if let Some(address) = listen.filter(|address| !address.ip().is_loopback() && !self.gateway.is_tls()) {
                return Err(MeshError::invalid_config(format!(
                    "`{section}.listen` = `{address}`: listening beyond loopback requires TLS; set \
                     `gateway.certificate`"
                )));
            }
        }
        if let Some(metrics) = self.metrics.filter(|m| !m.ip().is_loopback() && !self.metrics_exposed) {
            return Err(MeshError::invalid_config(format!(
                "`metrics` = `{metrics}`: this endpoint does not authenticate clients; set \
                 `metrics_exposed = true` to open it beyond loopback"
            )));
        }
        if self.labels.contains_key("node") {
            return Err(MeshError::invalid_config("`labels.node` is set to the node's name and cannot be changed"));
        }
        if self.level_max.is_some_and(|level| level < Level::OLDEST) {
            return Err(MeshError::invalid_config(format!("`level_max` must be at least {}", Level::OLDEST)));
        }
        self.flight.validate()?;
        self.gateway.validate()?;
        self.identity.validate(&self.gateway)?;
        self.timing.validate()?;
        self.audit.validate()?;
        self.history.validate()?;
        self.http.validate()?;
        validate_origins("mcp", &self.mcp.origins)?;
        self.model.validate()?;
        self.egress.validate()?;
        self.vault.validate()?;
        self.cache.validate()?;
        self.grpc_web.validate()?;
        self.limits.validate()
    }

    /// The release as this node presents it to its mesh.
    pub fn release(&self) -> Release {
        let level_max = self.level_max.unwrap_or(Level::NEWEST).min(Level::NEWEST);
        Release { level_max, ..Release::current(self.commit.as_deref()) }
    }

    /// Directory of the audit log.
    pub fn audit_dir(&self) -> PathBuf {
        self.audit.dir.clone().unwrap_or_else(|| self.data_dir.join("audit"))
    }

    /// Whether this node forms a mesh on its own without looking for others. With discovery enabled, it may still found
    /// or join a larger one, even if it has found no node yet.
    pub fn is_alone(&self) -> bool {
        self.dev || (self.seeds.is_empty() && self.expect == 1 && !self.discovery.mdns)
    }

    /// `host:port` under which other nodes reach this one.
    pub fn advertised(&self) -> String {
        self.advertise.clone().unwrap_or_else(|| self.listen.to_string())
    }
}

impl Timing {
    fn validate(&self) -> Result<()> {
        let ordered = self.heartbeat_ms > 0
            && self.heartbeat_ms * 2 <= self.election_ms_min
            && self.election_ms_min < self.election_ms_max
            && self.keep_alive_ms * 2 <= self.idle_timeout_ms;
        if !ordered {
            return Err(MeshError::invalid_config(
                "`timing` must have heartbeat_ms * 2 <= election_ms_min < election_ms_max and \
                 keep_alive_ms * 2 <= idle_timeout_ms",
            ));
        }
        if self.result_idle_ms < RESULT_IDLE_MS_MIN {
            return Err(MeshError::invalid_config(format!(
                "`timing.result_idle_ms` must be at least {RESULT_IDLE_MS_MIN}"
            )));
        }
        if !(CERTIFICATE_LIFE_MS_MIN..=CERTIFICATE_LIFE_MS_MAX).contains(&self.certificate_life_ms) {
            return Err(MeshError::invalid_config(format!(
                "`timing.certificate_life_ms` must be between {CERTIFICATE_LIFE_MS_MIN} and {CERTIFICATE_LIFE_MS_MAX}"
            )));
        }
        if self.authentication_ms == 0 || self.request_ms == 0 {
            return Err(MeshError::invalid_config(
                "`timing.authentication_ms` and `timing.request_ms` must be at least 1",
            ));
        }
        Ok(())
    }
}

impl Limits {
    /// Rows that are held back take at most `1 / BUFFERS_PART` of a memory limit, in addition to it.
    const BUFFERS_PART: u64 = 4;

    /// Returns the defaults with the memory limits that suit this machine or its control group. [`Limits::default`] has
    /// the same ones everywhere.
    pub fn for_machine() -> Self {
        let fixed = Self::default();
        let node_memory_bytes_max = choose_node_memory().unwrap_or(fixed.node_memory_bytes_max);
        Self { node_memory_bytes_max, query_memory_bytes_max: choose_query_memory(node_memory_bytes_max), ..fixed }
    }

    /// Memory for the rows that one query holds back, bytes. The rest goes to disk, or is released early.
    pub fn query_buffer_bytes_max(&self) -> u64 {
        self.query_memory_bytes_max / Self::BUFFERS_PART
    }

    /// The same for all queries of the node.
    pub fn node_buffer_bytes_max(&self) -> u64 {
        self.node_memory_bytes_max / Self::BUFFERS_PART
    }

    fn validate(&self) -> Result<()> {
        let counts = [
            ("running_statements_max", u64::from(self.running_statements_max)),
            ("query_memory_bytes_max", self.query_memory_bytes_max),
            ("node_memory_bytes_max", self.node_memory_bytes_max),
            ("subquery_attempts_max", u64::from(self.subquery_attempts_max)),
            ("edge_subqueries_max", u64::from(self.edge_subqueries_max)),
            ("peer_streams_max", u64::from(self.peer_streams_max)),
            ("gateway_connections_max", u64::from(self.gateway_connections_max)),
            ("address_connections_max", u64::from(self.address_connections_max)),
            ("unauthenticated_connections_max", u64::from(self.unauthenticated_connections_max)),
        ];
        if self.request_bytes_max < REQUEST_BYTES_MIN {
            let message = format!("`limits.request_bytes_max` must be at least {REQUEST_BYTES_MIN}");
            return Err(MeshError::invalid_config(message));
        }
        match counts.iter().find(|(_, v)| *v == 0) {
            Some((key, _)) => Err(MeshError::invalid_config(format!("`limits.{key}` must be at least 1"))),
            None => Ok(()),
        }
    }
}
