//! Options and claims from headers: `greylag-timeout-ms`, `greylag-agent-id`.

use greylag_client::{
    session_options::OptionValue,
    wire::{
        BATCH_ROWS_HEADER, CACHE_HEADER, DELIVERY_HEADER, DIALECT_HEADER, DISTRIBUTION_HEADER, PARTIAL_RESULTS_HEADER,
        REPAIR_HEADER, RESUMABLE_HEADER, REWRITE_HEADER, SEARCH_PATH_HEADER, STAGE_OUTPUT_HEADER, TIME_ZONE_HEADER,
        TIMEOUT_HEADER, TRACE_HEADER, WIDE_DECIMALS_HEADER,
    },
};
use greylag_protocol::{MeshError, Result, claims::Choice, statement::SessionOptions, trace::TraceParent};
use tonic::codegen::http::HeaderMap;

const USER_HEADER: &str = "greylag-user";

/// Headers that set an option, and the option's name.
const OPTIONS: [(&str, &str); 14] = [
    (DELIVERY_HEADER, "greylag.delivery"),
    (TIMEOUT_HEADER, "greylag.timeout_ms"),
    (BATCH_ROWS_HEADER, "greylag.batch_rows"),
    (RESUMABLE_HEADER, "greylag.resumable"),
    (DISTRIBUTION_HEADER, "greylag.distribution"),
    (STAGE_OUTPUT_HEADER, "greylag.stage_output"),
    (SEARCH_PATH_HEADER, "greylag.search_path"),
    (TIME_ZONE_HEADER, "greylag.time_zone"),
    (DIALECT_HEADER, "greylag.dialect"),
    (REPAIR_HEADER, "greylag.repair"),
    (PARTIAL_RESULTS_HEADER, "greylag.partial_results"),
    (CACHE_HEADER, "greylag.cache"),
    (REWRITE_HEADER, "greylag.rewrite"),
    (WIDE_DECIMALS_HEADER, "greylag.wide_decimals"),
];

/// The caller's claims and the person it wants to act for.
pub(crate) fn choice_of(headers: &HeaderMap) -> Result<Choice> {
    super::choice(|name| header_text(headers, &name_header(name)))
}

/// The person as whom a tool wants to run a call.
pub(crate) fn find_user(headers: &HeaderMap) -> Result<Option<&str>> {
    let values: Vec<_> =
        headers.get_all(USER_HEADER).iter().map(|value| std::str::from_utf8(value.as_bytes())).collect();
    match values[..] {
        [] => Ok(None),
        [Ok(user)] => Ok(Some(user)),
        _ => Err(MeshError::invalid_resource(format!("header `{USER_HEADER}` must be sent once, in UTF-8"))),
    }
}

fn name_header(claim: &str) -> String {
    format!("greylag-{}", claim.replace('_', "-"))
}

/// The names of all headers with options or claims.
pub(crate) fn list_headers() -> impl Iterator<Item = String> {
    let options = OPTIONS.into_iter().map(|(header, _)| header).chain([TRACE_HEADER, USER_HEADER]);
    options.map(str::to_owned).chain(super::CLAIMS.map(name_header))
}

/// The options with those that the headers set.
pub(crate) fn with_headers(mut options: SessionOptions, headers: &HeaderMap) -> Result<SessionOptions> {
    for (header, name) in OPTIONS {
        if let Some(value) = header_text(headers, header)? {
            super::set(&mut options, name, &OptionValue::Text(value.to_owned())).map_err(|_| {
                MeshError::invalid_resource(format!("header `{header}` has an invalid value: `{value}`"))
            })?;
        }
    }
    options.trace = find_trace(headers).or(options.trace);
    Ok(options)
}

/// An invalid header is ignored, as its standard requires.
fn find_trace(headers: &HeaderMap) -> Option<TraceParent> {
    TraceParent::parse(headers.get(TRACE_HEADER)?.to_str().ok()?)
}

pub(crate) fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>> {
    let value = headers.get(name).map(|value| value.to_str());
    value.transpose().map_err(|_| MeshError::invalid_resource(format!("header `{name}` is not plain text")))
}

/// The value of a cookie. The last one wins if there are several.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = headers.get_all("cookie").into_iter().filter_map(|line| line.to_str().ok());
    let pairs = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.filter(|(own, value)| *own == name && !value.is_empty()).map(|(_, value)| value).next_back()
}
