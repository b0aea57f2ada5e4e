//! Names and sizes that gateways and clients agree on beyond Flight SQL: headers, actions and message limits.

/// Request header of this library: its version.
pub const CLIENT_HEADER: &str = "greylag-client";
/// Response header of a running statement: its `QueryId`.
pub const QUERY_HEADER: &str = "greylag-query";
/// Request header of a call that fetches a result: the resume point from the last message received.
pub const RESUME_HEADER: &str = "greylag-resume";
/// Request header (`true`) of a client that continues on another gateway when its own is lost, and therefore needs
/// their addresses.
pub const FAILOVER_HEADER: &str = "greylag-failover";
/// Response header for such a client: the URIs of the gateways that can continue its statement, separated by spaces.
pub const GATEWAYS_HEADER: &str = "greylag-gateways";
/// Request headers of the session's options.
pub const TIMEOUT_HEADER: &str = "greylag-timeout-ms";
pub const DELIVERY_HEADER: &str = "greylag-delivery";
pub const BATCH_ROWS_HEADER: &str = "greylag-batch-rows";
pub const RESUMABLE_HEADER: &str = "greylag-resumable";
pub const DISTRIBUTION_HEADER: &str = "greylag-distribution";
pub const STAGE_OUTPUT_HEADER: &str = "greylag-stage-output";
pub const SEARCH_PATH_HEADER: &str = "greylag-search-path";
/// The session's time zone, as `SET TIME ZONE` takes it.
pub const TIME_ZONE_HEADER: &str = "greylag-time-zone";
pub const DIALECT_HEADER: &str = "greylag-dialect";
pub const REPAIR_HEADER: &str = "greylag-repair";
pub const PARTIAL_RESULTS_HEADER: &str = "greylag-partial-results";
/// `false` keeps a statement from the result cache.
pub const CACHE_HEADER: &str = "greylag-cache";
/// `false` keeps a statement from materialized views that it does not name.
pub const REWRITE_HEADER: &str = "greylag-rewrite";
/// `keep`, `fit` or `narrow`: whether decimals of more than 38 digits stay `Decimal256`.
pub const WIDE_DECIMALS_HEADER: &str = "greylag-wide-decimals";
/// Response header of a partial result: the sources that it lacks, separated by commas.
pub const MISSING_SOURCES_HEADER: &str = "greylag-missing-sources";
/// Request header of W3C Trace Context.
pub const TRACE_HEADER: &str = "traceparent";
/// Response header of a statement that a model has corrected: the text that runs, percent-encoded.
pub const CORRECTION_HEADER: &str = "greylag-correction";

/// Action with an `AdminCall` as JSON; the result is an `AdminReply` as JSON.
pub const ADMIN_ACTION: &str = "greylag.admin";
/// Action with a `QueryId` as text; the result is `true` or `false` as JSON: whether such a query was running.
pub const CANCEL_ACTION: &str = "greylag.cancel";
/// Action without a body; the result is a [`ConsoleLink`] as JSON.
pub const CONSOLE_ACTION: &str = "greylag.console";
/// Action with a [`ToolCall`] as JSON; the result is the tool's data as JSON.
pub const TOOL_ACTION: &str = "greylag.tool";
/// Action with a `Question` as JSON; the result is an `Answer` of [`crate::ask`] as JSON.
pub const ASK_ACTION: &str = "greylag.ask";

/// A call of one of the MCP server's tools.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
pub struct ToolCall {
    pub name: String,
    #[serde(default)]
    pub arguments: serde_json::Value,
}

/// The value of [`CORRECTION_HEADER`].
pub fn write_correction(sql: &str) -> String {
    const ESCAPED: &percent_encoding::AsciiSet = &percent_encoding::CONTROLS.add(b'%');
    percent_encoding::utf8_percent_encode(sql, ESCAPED).to_string()
}

pub fn read_correction(header: &str) -> String {
    percent_encoding::percent_decode_str(header).decode_utf8_lossy().into_owned()
}

/// A node's console, and a code that signs one browser in there with the caller's credential.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
pub struct ConsoleLink {
    pub url: String,
    pub code: String,
}

impl std::fmt::Display for ConsoleLink {
    /// Browsers send no fragment to servers or proxies.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/#/sign-in?code={}", self.url.trim_end_matches('/'), self.code)
    }
}

/// Largest message that a client may send, bytes: a statement, its parameters, or a ticket.
pub const REQUEST_BYTES_MAX: usize = 8 << 20;
/// Maximum size of bound values, bytes: the handle carries them to the client and back.
pub const PARAMETER_BYTES_MAX: usize = 1 << 20;
/// Largest message of a result, bytes. A single row that is larger cannot be sent. ADBC has the same limit.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
