//! Declares the tables about sources: their state, their circuit breakers and their files.

use super::declaration::declare_table;

declare_table! {
    /// Each row is a declared source, with its edges and its [state](operations.md#sources).
    SOURCES = "sources";

    struct SourcesRow {
        /// The name of the source.
        name: String,
        /// The source's connector: `postgres`, `mysql`, `sqlite`, `files`, `delta`, `iceberg`, `rest`, `adbc` or
        /// `flight_sql`.
        kind: String,
        /// The version of the declaration, which starts at 1 and grows with each change.
        version: u64,
        /// The number of edges that the declaration asks for.
        replicas: u32,
        /// The ids of the live nodes that hold an edge of the source, separated by commas, the nearest first.
        edges: String,
        /// The state of the source: `ready`, `degraded` (some edges fail), `unreachable` (no edge works), `stale` (its
        /// tables could not be read again), `unavailable` (they were never read) or `pending` (no answer yet).
        status: &'static str,
        /// The number of tables in the source. It is NULL until they have been read.
        tables: Option<u32>,
        /// The source's options as `name=value`, separated by commas, without those that may hold credentials. It is
        /// NULL unless the reader manages the source.
        options: Option<String>,
        /// The labels that a node needs to hold an edge of the source, as `name=value`, separated by commas.
        labels: String,
        /// The error of a failing edge, or else of the last attempt to read the tables. It is NULL if there is none, or
        /// if the reader does not manage the source.
        error: Option<String>,
        /// The declared description of the source. It is NULL if there is none.
        comment: Option<String>,
        /// The contact that the source's description names. It is NULL if there is none.
        owner: Option<String>,
        /// The organisation that owns the source. It is NULL if no organisation does.
        organisation: Option<String>,
        /// The options that are declared `sealed`, separated by commas. It is NULL if there are none, or if the reader
        /// does not manage the source.
        sealed_options: Option<String>,
        /// The ids of the nodes that can open all of these options, separated by commas. It is NULL if
        /// `sealed_options` is.
        sealed_for: Option<String>,
    }
}

declare_table! {
    /// Each row is a coordinator's circuit breaker for one edge of a source. It exists from a failure until the source
    /// answers there again.
    CIRCUITS = "circuits";

    struct CircuitsRow {
        /// The id of the coordinator that keeps the circuit breaker.
        coordinator: String,
        /// The name of the source that has failed.
        source: String,
        /// The id of the node at whose edge the source has failed.
        edge: String,
        /// The state of the circuit: `open` while requests are paused, or `closed` while they are still sent.
        state: String,
        /// The number of consecutive failures.
        failures: u32,
        /// The time since the first of these failures, in milliseconds.
        failing_ms: u64,
        /// The time until the coordinator tries the edge again, in milliseconds. It is 0 if the coordinator need not
        /// wait.
        next_try_ms: u64,
        /// The error of the last failure. It is NULL unless the reader is an administrator.
        error: Option<String>,
    }
}

declare_table! {
    /// Each row is a file or lake table that the edge of a [file source](files.md) reads, skips or fails to read. Only
    /// administrators get rows.
    FILES = "files";

    struct FilesRow {
        /// The name of the source.
        source: String,
        /// The table to which the file belongs. It is NULL if the file belongs to none.
        table_name: Option<String>,
        /// The path of the file or lake table as its edge sees it. It is NULL in a row about the listing itself, which
        /// has failed or is cut short.
        path: Option<String>,
        /// The outcome for the file: `read`, `skipped` or `failed`.
        status: &'static str,
        /// The format in which the file is read: `parquet`, `csv`, `ndjson`, `xlsx`, `delta` or `iceberg`. It is NULL
        /// if no format was determined.
        format: Option<String>,
        /// The size of the file or lake table in bytes. It is NULL if the size is not known.
        bytes: Option<u64>,
        /// The settings that were inferred because they are not declared, separated by semicolons. It is NULL if
        /// nothing was inferred.
        guessed: Option<String>,
        /// The reason why the file is skipped or has failed, or the version of a lake table that is read. It is NULL
        /// for a plain file that is read.
        reason: Option<String>,
    }
}
