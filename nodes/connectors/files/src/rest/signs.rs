//! Recognises the usual ways in which a reply says that it has failed, or that more pages follow. A source that has not
//! declared them must not take such a reply for the end of its rows.
//!
//! Keys are compared by their letters in lower case, so `has_more` and `hasMore` are one key.

use serde_json::Value;

/// These are true or not empty in a reply that has failed.
const ERROR_KEYS: [&str; 4] = ["error", "errors", "errormessage", "errormessages"];
/// These are false in a reply that has failed.
const SUCCESS_KEYS: [&str; 2] = ["ok", "success"];
/// These are true or not empty if more pages follow.
const NEXT_KEYS: [&str; 17] = [
    "next",
    "nextcursor",
    "nextlink",
    "nextpage",
    "nextpagetoken",
    "nextpageurl",
    "nextrecordsurl",
    "nexttoken",
    "nexturl",
    "odatanextlink",
    "continuation",
    "continuationtoken",
    "hasmore",
    "hasnext",
    "hasnextpage",
    "more",
    "istruncated",
];
/// These are false if more pages follow.
const LAST_KEYS: [&str; 2] = ["islast", "islastpage"];
const TOTAL_KEYS: [&str; 5] = ["total", "totalcount", "totalitems", "totalresults", "totalsize"];
const PAGE_COUNT_KEYS: [&str; 2] = ["totalpages", "pagecount"];
/// The keys about paging may also be in objects with these names.
const HOLDER_KEYS: [&str; 7] = ["links", "meta", "metadata", "pageinfo", "pagination", "paging", "responsemetadata"];

fn is_among(key: &str, keys: &[&str]) -> bool {
    keys.contains(&key.chars().filter(char::is_ascii_alphabetic).collect::<String>().to_ascii_lowercase().as_str())
}

/// Returns whether a value is something other than null, false, zero or empty.
pub(super) fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(flag) => *flag,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => members.values().any(is_set),
    }
}

/// Returns the key by which a page says that it has failed.
pub(super) fn find_error(page: &Value) -> Option<&str> {
    let is_sign = |(key, value): &(&String, &Value)| {
        (is_among(key, &ERROR_KEYS) && is_set(value))
            || (is_among(key, &SUCCESS_KEYS) && **value == false)
            || (is_among(key, &["status"]) && value.as_str().is_some_and(|text| text.eq_ignore_ascii_case("error")))
    };
    page.as_object()?.iter().find(is_sign).map(|(key, _)| key.as_str())
}

/// Returns the key by which a page says that another follows it.
pub(super) fn find_continuation(page: &Value) -> Option<&str> {
    find_paging_key(page, |key, value| {
        (is_among(key, &NEXT_KEYS) && is_set(value)) || (is_among(key, &LAST_KEYS) && *value == false)
    })
}

/// Returns the key by which a first page with so many items says that there are more.
pub(super) fn find_greater_total(page: &Value, items: usize) -> Option<&str> {
    find_paging_key(page, |key, value| {
        let exceeds = |count: usize| value.as_u64().is_some_and(|stated| stated > count as u64);
        (is_among(key, &TOTAL_KEYS) && exceeds(items)) || (is_among(key, &PAGE_COUNT_KEYS) && exceeds(1))
    })
}

fn find_paging_key(page: &Value, is_sign: impl Fn(&str, &Value) -> bool) -> Option<&str> {
    let top = page.as_object()?;
    let holders = top.iter().filter(|(key, _)| is_among(key, &HOLDER_KEYS)).filter_map(|(_, value)| value.as_object());
    let mut members = top.iter().chain(holders.flatten());
    members.find(|(key, value)| is_sign(key, value)).map(|(key, _)| key.as_str())
}
