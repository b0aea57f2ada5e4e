//! Declares the tables about what the scheduler runs: materialized views, contracts and triggers.

use super::{column::UnixMs, declaration::declare_table};

declare_table! {
    /// Each row is a [materialized view](materialized-views.md) that the reader manages or may know of, with its last
    /// refresh.
    MATERIALIZED_VIEWS = "materialized_views";

    struct MaterializedViewsRow {
        /// The name of the view within the schema `views`.
        name: String,
        /// The full name of the table that stores the view's rows.
        storage: String,
        /// The declared interval between refreshes, such as `5 minutes`. It is NULL if the view has none.
        refresh_every: Option<String>,
        /// The growing column: a refresh replaces only the rows from its greatest value so far. It is NULL if every
        /// refresh replaces all rows.
        incremental_by: Option<String>,
        /// The state of the view: `running` during a refresh, `failed` if the last one failed, `ready` if rows are
        /// published, and otherwise `waiting`.
        state: &'static str,
        /// The id of the node that is refreshing the view. It is NULL between refreshes.
        node: Option<String>,
        /// The time at which the current or else the last refresh began. It is NULL before the first one.
        started: Option<UnixMs>,
        /// The time at which the current rows were published. It is NULL until the view's present query has been
        /// refreshed.
        published: Option<UnixMs>,
        /// The time of the next refresh. It is NULL during a refresh, if one is due at once, and if none is scheduled.
        due: Option<UnixMs>,
        /// The published version of the storage table. It is NULL while `published` is.
        version: Option<u64>,
        /// The number of published rows. It is NULL while `published` is, and if the reader does not manage the view.
        rows: Option<u64>,
        /// The error of the last refresh. It is NULL if there was none, or if the reader does not manage the view.
        error: Option<String>,
        /// The times of day at which the view is refreshed, such as `06:00, 18:00`. It is NULL if the view has none.
        refresh_at: Option<String>,
        /// The time zone of the view's query and of its times of day.
        time_zone: String,
        /// How far below the greatest value of the growing column an increment begins. It is NULL if none is declared.
        look_back: Option<String>,
        /// The declared columns by which a new row replaces a stored one. It is NULL if the view declares none.
        unique_key: Option<String>,
        /// The partition columns of the storage table. It is NULL if the table has none.
        partition_by: Option<String>,
        /// The greatest age at which statements use the rows [unasked](rewriting.md). It is NULL if they never do.
        usable_within: Option<String>,
        /// The age of the published rows: they have all that their inputs had so long ago. It is NULL if that is not
        /// known.
        lag_ms: Option<u64>,
        /// The replication slot of a view that [follows a table](following.md). It is NULL for other views, and if
        /// the reader does not manage the view.
        slot: Option<String>,
        /// The bytes of WAL that the slot has held in the last successful refresh. It is NULL if `copied` is.
        wal_bytes: Option<u64>,
        /// The time at which the last copy of the whole table ended. It is NULL before the first, and if `slot` is.
        copied: Option<UnixMs>,
        /// The reason for that copy. It is NULL if `copied` is.
        copy_reason: Option<String>,
    }
}

declare_table! {
    /// Each row is one promise of a [contract](contracts.md) that the reader manages, or whose table it may know of.
    /// For a check or a metric, it must be allowed to see every value of each table that this reads.
    CONTRACTS = "contracts";

    struct ContractsRow {
        /// The full name of the table or view that the contract is about.
        name: String,
        /// The contact that the contract names. It is NULL if there is none.
        owner: Option<String>,
        /// The kind of promise: `columns`, `check`, `freshness` or `metric`.
        kind: &'static str,
        /// The name of the check or the metric. It is NULL for other kinds of promise.
        check_name: Option<String>,
        /// The state of the promise: `unchecked`, `kept`, `drifted` (the table has further columns), `breached`, or
        /// `failed` (the check could not run).
        status: &'static str,
        /// The reason why the promise is not kept. It is NULL if there is none, or if the reader does not manage the
        /// contract.
        detail: Option<String>,
        /// The time at which the last run ended. It is NULL before the first one.
        checked: Option<UnixMs>,
        /// The value of the metric. It is NULL if it has none, and for other kinds of promise.
        value: Option<f64>,
    }
}

declare_table! {
    /// Each row is a [trigger](triggers.md) that the reader manages.
    TRIGGERS = "triggers";

    struct TriggersRow {
        /// The name of the trigger.
        name: String,
        /// The id of the node that is running the trigger. It is NULL between runs.
        node: Option<String>,
        /// The time at which the last complete check began. It is NULL before the first one, and if another is due at
        /// once.
        checked: Option<UnixMs>,
        /// The time of the next check or delivery. It is NULL during a run, and if a run is due at once.
        due: Option<UnixMs>,
        /// The number of firings that wait for delivery.
        pending: u64,
        /// The number of firings that have been delivered.
        delivered: u64,
        /// The error of the last run. It is NULL if there was none.
        error: Option<String>,
    }
}
