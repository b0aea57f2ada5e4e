//! Declares the tables that show the audit log: its records, and the policy decisions in them.

use super::{column::UnixMs, declaration::declare_table};

declare_table! {
    /// Each row is a recent record about a statement or a change, from the [audit log](audit.md) of a live node. The
    /// latest comes first.
    AUDIT = "audit";

    struct AuditRow {
        /// The id of the node whose audit log has the record.
        node: String,
        /// The position of the record in that node's chain.
        sequence: u64,
        /// The time at which the record was made.
        at: UnixMs,
        /// The kind of record: `statement` for a statement that has ended, `began` for one that has begun, or `change`
        /// for an administrative call.
        kind: String,
        /// The id of the statement. It is NULL for a change.
        query: Option<String>,
        /// The id of the principal that sent the statement or call.
        principal: String,
        /// The principal's organisation. It is NULL if the principal has none.
        organisation: Option<String>,
        /// The person for whom the principal acts, according to its credential. It is NULL if there is none.
        acts_for: Option<String>,
        /// The agent id in the principal's credential. It is NULL if there is none.
        agent: Option<String>,
        /// The credential that authenticated the principal, such as `key:ID`, `bearer:ID`, `jwt:ISSUER` or
        /// `certificate:SERIAL`. It is NULL if there was none.
        credential: Option<String>,
        /// The way by which the statement or call arrived, such as `flight`, `postgres`, `http`, `graphql`, `mcp`,
        /// `local` or `scheduler`.
        gateway: String,
        /// The client's address as the gateway saw it. It is NULL for a caller in the node's own process.
        client: Option<String>,
        /// The action of a statement: `select`, `explain`, `describe`, `manage`, or `unread` if it was not parsed. For
        /// a change, it is the name of the call.
        action: String,
        /// The text of the statement without its literals. For a change, it describes the target, and may be empty.
        statement: String,
        /// The full names of the tables that the statement references, separated by commas.
        tables: String,
        /// The full names of the columns that the plan reads, separated by commas. A name ends in `.*` if a table's
        /// columns are not known. It is NULL for a change.
        columns: Option<String>,
        /// The ids of the policies that determined the decision, separated by commas. It is NULL if the record has no
        /// decision.
        policies: Option<String>,
        /// The epoch of the mesh's state at which the decision was made. It is NULL if the record has no decision.
        epoch: Option<u64>,
        /// The tables whose rows were filtered, separated by commas. It is NULL if the record has no decision.
        row_filters: Option<String>,
        /// The masked columns as `table.column: mask`, separated by commas. It is NULL if the record has no decision.
        masks: Option<String>,
        /// The hidden columns as `table.column`, separated by commas. It is NULL if the record has no decision.
        hidden: Option<String>,
        /// The epoch of the mesh's state before a change. It is NULL for a statement.
        epoch_before: Option<u64>,
        /// The epoch of the mesh's state after a change. It is NULL for a statement, and if the call failed.
        epoch_after: Option<u64>,
        /// The number of rows sent to the client. It is 0 unless `kind` is `statement`.
        rows: u64,
        /// The number of bytes sent to the client. It is 0 unless `kind` is `statement`.
        bytes: u64,
        /// The number of attempts of all sub-queries. It is 0 unless `kind` is `statement`.
        attempts: u32,
        /// The cost of the statement in micro-credits, or 0 for other kinds of record. It is NULL unless the reader is
        /// an administrator.
        cost: Option<u64>,
        /// The duration of the statement in microseconds, or 0 for other kinds of record. It is NULL unless the reader
        /// is an administrator.
        duration_us: Option<u64>,
        /// The outcome of the statement or call: `done`, `failed`, `denied` or `cancelled`. It is NULL if `kind` is
        /// `began`.
        outcome: Option<String>,
        /// The code of the error. It is NULL if there was no error.
        code: Option<String>,
        /// The caller's unverified claims as `name=value`, separated by commas.
        claimed: String,
        @deprecated door: String,
        /// The feature whose model wrote the statement: `model:repair` or `model:ask`. It is NULL if the node's model
        /// did not write it.
        written_by: Option<String>,
        /// The sources that a partial result leaves out, separated by commas. It is NULL if there are none.
        missing_sources: Option<String>,
        /// The issuer or directory that has assigned the principal's id. It is NULL for a principal of the mesh.
        issuer: Option<String>,
        /// The tool that has run the statement as this principal, with its own credential. It is NULL if there is none.
        impersonated_by: Option<String>,
    }
}

declare_table! {
    /// This table has the [history](history.md) of `system.audit`, with the same columns.
    AUDIT_HISTORY = "audit_history", history of AUDIT: AuditRow;
}

declare_table! {
    /// Each row is the policy decision about a recent statement that has ended, from the [audit log](audit.md) of a
    /// live node.
    DECISIONS = "decisions";

    struct DecisionsRow {
        /// The id of the node whose audit log has the record.
        node: String,
        /// The time at which the statement's end was recorded.
        at: UnixMs,
        /// The id of the statement. It is never NULL, although its type allows that.
        query: Option<String>,
        /// The id of the principal that sent the statement.
        principal: String,
        /// The principal's organisation. It is NULL if the principal has none.
        organisation: Option<String>,
        /// The action that was requested: `select`, `explain`, `describe` or `manage`.
        action: String,
        /// The full names of the tables that the statement references, separated by commas.
        tables: String,
        /// True if policies permitted the statement.
        permitted: bool,
        /// The reason why the statement was denied. It is NULL if the statement was permitted.
        reason: Option<String>,
        /// The ids of the policies that determined the decision, separated by commas.
        policies: String,
        /// The epoch of the mesh's state at which the decision was made.
        epoch: u64,
        /// The id of the node whose policy actor made the decision.
        decided_by: String,
        /// The tables whose rows were filtered, separated by commas.
        row_filters: String,
        /// The masked columns as `table.column: mask`, separated by commas.
        masks: String,
        /// The hidden columns as `table.column`, separated by commas.
        hidden: String,
        /// The changes that policies in the modes `warn` and `log` would have made if they were enforced, separated by
        /// semicolons.
        notices: String,
    }
}
