//! Declares the tables about the nodes of the mesh: their roles, links, actors, limits, events and load.

use super::{column::UnixMs, declaration::declare_table};

declare_table! {
    /// Each row is a member of the mesh, as the coordinator that runs the statement sees it.
    NODES = "nodes";

    struct NodesRow {
        /// The node's id within the mesh, such as `n1`.
        id: String,
        /// The UUID that identifies the node independently of its id.
        uuid: String,
        /// The node's display name, which need not be unique.
        name: String,
        /// The `host:port` at which other nodes reach the node.
        address: String,
        /// The `host:port` of the node's Flight SQL server. It is NULL if the node has none.
        gateway: Option<String>,
        /// The node's membership status: `up`, `down` or `draining`.
        status: &'static str,
        /// The time at which `status` last changed, by the leader's clock.
        status_since: UnixMs,
        /// True if the node is a Raft voter.
        voter: bool,
        /// True if the coordinator knows the node as the Raft leader.
        leader: bool,
        /// True if the node opens all of its connections itself, as behind NAT or a firewall.
        outbound_only: bool,
        /// The node's labels as `name=value`, separated by commas.
        labels: String,
        /// The roles that the node's join token allows, separated by commas: `coordinator`, `policy`, `edge`,
        /// `edge:SOURCE`, `voter` or `worker`. It is NULL if the token allows all.
        allowed: Option<String>,
        /// The coordinator's connection to the node: `connected`, `lost`, or `self` for the coordinator itself.
        link: &'static str,
        /// The node's health, judged from the reports of all nodes: `ok`, `unreachable`, `stalled`, `one-way`,
        /// `slow-disk` or `disk-full`.
        health: String,
        /// An explanation of `health`, or a note about a recent stall. It is NULL if there is nothing to report.
        detail: Option<String>,
        /// The version and commit that the node runs, such as `0.2.0+1a2b3c4`. It is NULL until the node has reported
        /// its release.
        release: Option<String>,
        /// The lowest protocol level that the node supports. It is NULL until the node has reported its release.
        level_min: Option<u32>,
        /// The highest protocol level that the node supports. It is NULL until the node has reported its release.
        level_max: Option<u32>,
        /// The protocol level at which the mesh works. It is the same in every row.
        mesh_level: u32,
        @deprecated door: Option<String>,
    }
}

declare_table! {
    /// Each row is a role and one node that holds it. A role that nobody holds has one row without a node.
    ROLES = "roles";

    struct RolesRow {
        /// The name of the role: `coordinator`, `planner`, `policy`, `worker` or `edge/SOURCE`.
        role: String,
        /// The id of the node that holds the role. It is NULL if no node does.
        node: Option<String>,
        /// The number of nodes that should hold the role, or `all`. It is NULL if the role is no longer requested.
        wanted: Option<String>,
        /// True if the role is assigned to `node`.
        held: bool,
        /// True if `node` holds the role and is not down.
        live: bool,
    }
}

declare_table! {
    /// Each row is what one live node reports about its connection to another node.
    LINKS = "links";

    struct LinksRow {
        /// The id of the node that reports.
        node: String,
        /// The id of the node at the other end.
        peer: String,
        /// The state of the direct connection: `connected`, `lost`, or `heard` if there is no connection but the peer's
        /// attempts to connect arrive.
        state: &'static str,
        /// The round-trip time of the connection in microseconds. It is NULL if the node has no measurement.
        round_trip_us: Option<u64>,
        /// The ids of the nodes that carry the link while there is no direct connection, separated by commas. It is
        /// NULL if the link is not relayed.
        relayed_by: Option<String>,
    }
}

declare_table! {
    /// Each row is a supervised actor of a live node that holds a role.
    ACTORS = "actors";

    struct ActorsRow {
        /// The id of the node on which the actor runs.
        node: String,
        /// The actor's name within its node, such as `coordinator/catalog` or `edge/orders`.
        name: String,
        /// The name of the actor's supervisor. It is empty for a node's root.
        supervisor: String,
        /// The actor's state: `starting`, `running`, `backing off` or `stopped`.
        state: String,
        /// The number of times that the actor has been restarted.
        restarts: u32,
        /// The message of the actor's last failure, cut to 500 bytes. It is NULL if the actor has not failed.
        last_failure: Option<String>,
    }
}

declare_table! {
    /// Each row is a limit of a live node that holds a role, with its current use.
    BOUNDS = "bounds";

    struct BoundsRow {
        /// The id of the node that enforces the limit.
        node: String,
        /// The name of the limit, such as `limits.running_statements_max`. If the limit can be configured, this is its
        /// key.
        name: String,
        /// The object to which the limit applies, such as a source. It is empty if the node has only one such limit.
        object as "of": String,
        /// The value of the limit, in the unit that `name` states.
        max: u64,
        /// The amount in use now, in the unit of `max`. It is NULL unless the reader is an administrator.
        used: Option<u64>,
        /// The highest use so far, in the unit of `max`. It is NULL unless the reader is an administrator.
        peak: Option<u64>,
        /// The number of times that a request has hit the limit.
        refused: u64,
    }
}

declare_table! {
    /// Each row is something that has happened to a node, role or source. Each live coordinator contributes its last
    /// 1,000 events, and the latest comes first.
    EVENTS = "events";

    struct EventsRow {
        /// The time at which the first coordinator saw the event.
        at: UnixMs,
        /// The kind of event: `node joined`, `node lost`, `node drains`, `node is back`, `node removed`, `role moved`,
        /// `source lost`, `source recovered`, `attempt failed`, `circuit opened`, `worker left out`, `fault injected`,
        /// `history is not written` or `history is not uploaded`.
        event: String,
        /// The id of the node, or the name of the role or source, that the event is about.
        subject: String,
        /// Details that depend on the event, such as a node's name, a role's old and new holders, or an error code.
        detail: String,
        /// The ids of the nodes that reported the event, separated by commas. Equal reports within 10 seconds count as
        /// one event.
        seen_by: String,
    }
}

declare_table! {
    /// This table has the [history](history.md) of `system.events`, with the same columns. One statement reads at most
    /// 200,000 events.
    EVENT_HISTORY = "event_history", history of EVENTS: EventsRow;
}

declare_table! {
    /// Each row is the load of one node in one interval, for as long as the [history](history.md) is kept.
    LOAD_HISTORY = "load_history";

    struct LoadHistoryRow {
        /// The id of the node that was measured.
        node: String,
        /// The end of the interval, at which the sample was taken.
        at: UnixMs,
        /// The length of the interval in milliseconds.
        interval_ms: u64,
        /// The processor time of the node's process in the interval, in milliseconds. It is NULL unless the reader is
        /// an administrator and the operating system reports it.
        cpu_ms: Option<u64>,
        /// The resident memory of the node's process in bytes. It is NULL unless the reader is an administrator and the
        /// operating system reports it.
        memory_bytes: Option<u64>,
        /// The size of the node's spill files in bytes. It is NULL unless the reader is an administrator.
        spill_bytes: Option<u64>,
        /// The number of statements that were running at the end of the interval.
        running: u64,
        /// The number of statements that were waiting for admission at the end of the interval.
        queued: u64,
        /// The number of sub-queries that were running at the node's edges at the end of the interval. It is NULL
        /// unless the reader is an administrator.
        subqueries: Option<u64>,
        /// The number of statements that ended in the interval.
        statements: u64,
        /// The number of statements that failed in the interval.
        failed: u64,
    }
}
