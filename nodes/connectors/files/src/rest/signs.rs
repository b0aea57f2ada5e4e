//! Recognises the usual ways in which a reply says that it has failed, or that more pages follow. A source that has not
//! declared them must not take such a reply for the end of its rows.
//!
//! Keys are compared by their letters in lower case, so `has_more` and `hasMore` are one key.

use reqwest::header::{CONTENT_RANGE, HeaderMap};
use serde_json::Value;

use crate::web::read_header;

/// These are true or not empty in a reply that has failed.
const ERROR_KEYS: &str = "error errors errormessage errormessages fault timedout";
/// These are a number other than zero in a reply that has failed.
const ERROR_NUMBER_KEYS: &str = "errcode errno errorid";
/// These are false in a reply that has failed.
const SUCCESS_KEYS: &str = "ok success";
/// The key `status` has one of these values in a reply that has failed.
const ERROR_STATUSES: &str = "error fail";
/// These are true or not empty if more pages follow.
const NEXT_KEYS: &str = "next nextcursor nextlink nextmarker nextpage nextpagetoken nextpageuri nextpageurl \
    nextrecordsurl nexttoken nexturl odatanextlink continuation continuationtoken continue lastevaluatedkey hasmore \
    hasnext hasnextpage more moreitemsincollection morerecords istruncated truncated exceededtransferlimit";
/// A text in one of these is a cursor. Some servers give their last page one too, so they count only without a paging.
const CURSOR_KEYS: &str = "after aftercursor cursor marker nextid offset pagetoken scrollid";
/// These are false if more pages follow.
const LAST_KEYS: &str = "done endofstream islast islastpage last";
const TOTAL_KEYS: &str = "total totalcount totalelements totalitems totalresults totalrows totalsize odatacount";
const PAGE_COUNT_KEYS: &str = "lastpage pagecount totalpages";
/// The keys about paging may also be in objects with these names.
const HOLDER_KEYS: &str =
    "additionaldata cursors info links meta metadata page pageinfo pagination paging responsemetadata resultinfo";
/// These headers are not empty if more pages follow.
const NEXT_HEADERS: [&str; 3] = ["x-next-page", "x-ms-continuation", "x-ms-continuationtoken"];
const TOTAL_HEADERS: [&str; 3] = ["x-total", "x-total-count", "x-wp-total"];

/// `keys` are separated by blanks.
fn is_among(key: &str, keys: &str) -> bool {
    let letters = key.chars().filter(char::is_ascii_alphabetic).collect::<String>().to_ascii_lowercase();
    keys.split(' ').any(|known| known == letters)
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
        (is_among(key, ERROR_KEYS) && is_set(value))
            || (is_among(key, ERROR_NUMBER_KEYS) && value.is_number() && is_set(value))
            || (is_among(key, SUCCESS_KEYS) && **value == false)
            || (is_among(key, "status") && value.as_str().is_some_and(|text| is_among(text, ERROR_STATUSES)))
    };
    page.as_object()?.iter().find(is_sign).map(|(key, _)| key.as_str())
}

/// Returns the key by which the last of some lines says that their stream has broken off. It must be the line's only
/// key, since a row may have one of that name too.
pub(super) fn find_final_error(lines: &Value) -> Option<&str> {
    let last = lines.as_array()?.last()?;
    if last.as_object()?.len() == 1 { find_error(last) } else { None }
}

/// Returns the key or the header by which a page says that another follows it.
pub(super) fn find_continuation<'a>(page: &'a Value, headers: &HeaderMap) -> Option<&'a str> {
    let is_sign = |(key, value): &(&str, &Value)| {
        (is_among(key, NEXT_KEYS) && is_set(value))
            || (is_among(key, LAST_KEYS) && **value == false)
            || (is_among(key, "link links") && has_next_relation(value))
    };
    let is_given = |name: &&str| read_header(headers, name).is_some_and(|text| !text.is_empty());
    list_paging_members(page).into_iter().find(is_sign).map(|(key, _)| key).or(NEXT_HEADERS.into_iter().find(is_given))
}

fn has_next_relation(links: &Value) -> bool {
    links.as_array().into_iter().flatten().any(|link| link["rel"] == "next" || link["relation"] == "next")
}

/// Returns the key by which the only page of a table without a paging suggests that there are more.
pub(super) fn find_undeclared_paging(page: &Value) -> Option<&str> {
    let is_sign = |(key, value): &(&str, &Value)| {
        let is_cursor = is_set(value) && value.is_string() && read_count(value).is_none();
        (is_among(key, CURSOR_KEYS) && is_cursor) || (is_among(key, PAGE_COUNT_KEYS) && read_count(value) > Some(1))
    };
    list_paging_members(page).into_iter().find(is_sign).map(|(key, _)| key)
}

/// Returns the number of items in all pages, if a usual key or header states it.
pub(super) fn find_total(page: &Value, headers: &HeaderMap) -> Option<usize> {
    let mut members = list_paging_members(page).into_iter().filter(|(key, _)| is_among(key, TOTAL_KEYS));
    let in_header = |name: &str| read_header(headers, name)?.parse().ok();
    let in_range = || {
        let (range, total) = read_header(headers, CONTENT_RANGE.as_str())?.rsplit_once('/')?;
        if range.starts_with("bytes") { None } else { total.parse().ok() }
    };
    let in_body = members.find_map(|(_, value)| read_count(value));
    in_body.or_else(|| TOTAL_HEADERS.into_iter().find_map(in_header)).or_else(in_range)
}

/// Some servers write a count as a string.
fn read_count(value: &Value) -> Option<usize> {
    value.as_str().map_or_else(|| value.as_u64()?.try_into().ok(), |text| text.parse().ok())
}

/// Returns the members of a page and of its holders. The parser of JSON bounds the recursion.
fn list_paging_members(page: &Value) -> Vec<(&str, &Value)> {
    let own = || page.as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), value));
    let holders = own().filter(|(key, _)| is_among(key, HOLDER_KEYS));
    own().chain(holders.flat_map(|(_, holder)| list_paging_members(holder))).collect()
}
