//! A node's report about its own health and its connections to others, sent on request. This state is never in the log.
//! Requests use `Health` streams.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::NodeId;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthRequest {
    /// The node to report on: the receiver, or a node connected to it, from which it then requests the report.
    pub of: NodeId,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HealthReply {
    Report(HealthReport),
    /// The receiver has no connection to that node, or got no reply.
    Unknown,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthReport {
    pub node: NodeId,
    /// Every other member, as this node sees it without the help of a relay.
    pub peers: BTreeMap<NodeId, PeerHealth>,
    /// The last time that the whole process was suspended for longer than a connection's idle timeout, if any.
    pub stall: Option<Stall>,
    pub disk: DiskReport,
    /// The smoothed round-trip time of each connection, microseconds.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub round_trips_us: BTreeMap<NodeId, u64>,
    /// Older nodes do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uptime_ms: Option<u64>,
    /// The members that this node reaches only through others, each with these relays.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub relayed: BTreeMap<NodeId, Vec<NodeId>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerHealth {
    Linked,
    /// This node has no connection to the peer, but receives the peer's attempts to connect.
    Heard {
        ago_ms: u64,
    },
    Silent,
}

/// A gap between two ticks of a monotonic clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stall {
    pub lasted_ms: u64,
    pub ended_ago_ms: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    /// Several of the latest durable writes took longer than `timing.slow_disk_ms`.
    pub slow: bool,
    /// The slowest of the latest writes, including one in progress.
    pub slowest_ms: u64,
    /// Writes fail for lack of space, or less than `limits.disk_free_bytes_min` is free.
    pub full: bool,
    pub free_bytes: Option<u64>,
    /// The error of the last failed write, until a write succeeds again.
    pub refused: Option<String>,
}
