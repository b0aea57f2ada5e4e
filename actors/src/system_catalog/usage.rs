//! Declares the tables about what organisations and agents have used, and their quotas.

use super::{column::UnixMs, declaration::declare_table};

declare_table! {
    /// Each row is what one organisation and agent have used at one live coordinator.
    USAGE = "usage";

    struct UsageRow {
        /// The id of the coordinator that counted the usage.
        coordinator: String,
        /// The time from which the row counts. In the history, it is the start of the row's interval.
        since: UnixMs,
        /// The organisation, which is empty for principals without one. It is NULL in the row that sums all usage
        /// beyond the coordinator's limit on rows.
        organisation: Option<String>,
        /// The agent id in the credential. It is NULL for usage without one, and in the row that sums the rest.
        agent: Option<String>,
        /// The number of statements that were metered.
        statements: u64,
        /// The number of statements that were refused or stopped because a quota of credits was used up.
        refused: u64,
        /// The number of rows in the results.
        rows_returned: u64,
        /// The size of the results in bytes.
        bytes_returned: u64,
        /// The number of rows read from sources. It is NULL unless the reader is an administrator.
        rows_scanned: Option<u64>,
        /// The number of bytes read from sources. It is NULL unless the reader is an administrator.
        bytes_scanned: Option<u64>,
        /// The time that sources worked, summed over all attempts, in milliseconds. It is NULL unless the reader is an
        /// administrator.
        source_ms: Option<u64>,
        /// The processor time of the statements in milliseconds. It is NULL unless the reader is an administrator.
        cpu_ms: Option<u64>,
        /// The price of all this usage in micro-credits. It is NULL unless the reader is an administrator.
        microcredits: Option<u64>,
    }
}

declare_table! {
    /// This table has the [history](history.md) of `system.usage`, with the same columns. A row has what was used in
    /// the interval that begins at `since`.
    USAGE_HISTORY = "usage_history", history of USAGE: UsageRow;
}

declare_table! {
    /// Each row is a quota in its current period, or in an earlier one that is still stored. An expired period stays
    /// the current one until a node asks for credits of the next.
    QUOTAS = "quotas";

    struct QuotasRow {
        /// The organisation to which the quota applies.
        organisation: String,
        /// The agent to which the quota applies. It is NULL if the quota covers the whole organisation.
        agent: Option<String>,
        /// The length of the period: `hour`, `day` or `month` for credits, or `second` for a rate of statements.
        period: String,
        /// The time at which the period begins. It has no meaning for a rate.
        period_start: UnixMs,
        /// The time at which the period ends. It has no meaning for a rate.
        period_end: UnixMs,
        /// The micro-credits that may be spent in each period. It is NULL for a rate, and if the limit was removed.
        limit_microcredits: Option<u64>,
        /// The micro-credits that were spent from leases that are now closed.
        settled_microcredits: u64,
        /// The micro-credits that coordinators hold in open leases, whether spent or not.
        leased_microcredits: u64,
        /// The micro-credits known to be spent. Other coordinators may not have reported their latest spending yet.
        spent_microcredits: u64,
        /// The number of open leases.
        leases: u32,
        /// The limit minus `spent_microcredits`, and at least 0. It is NULL if `limit_microcredits` is.
        left_microcredits: Option<u64>,
        /// The number of statements that are allowed per second. It is NULL unless `period` is `second`.
        statements_per_second: Option<u64>,
    }
}
