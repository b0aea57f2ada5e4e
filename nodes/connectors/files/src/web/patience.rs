//! Reads from the headers of a reply how long its server wants no further request.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use arrow::datatypes::TimeUnit;
use chrono::DateTime;
use greylag_connectors_base::exact;
use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};

/// Servers spell the headers of their rate limit with one of these.
const PREFIXES: [&str; 3] = ["x-ratelimit-", "x-rate-limit-", "ratelimit-"];
/// A reset from this number on is a Unix time in seconds, and from a thousand times that on, in milliseconds.
const UNIX_SECONDS_MIN: f64 = 1e9;

pub(crate) fn read_header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Returns the time that `Retry-After` names, as seconds or as a date (RFC 9110, 10.2.3).
pub(super) fn read_retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = read_header(headers, RETRY_AFTER.as_str())?;
    match text.parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => Some(measure_until(DateTime::parse_from_rfc2822(text).ok()?.into(), headers, now)),
    }
}

/// Returns the time until the rate limit is reset, if no request is left of it.
pub(super) fn read_exhausted_limit(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let is_exhausted = |prefix: &&str| read_header(headers, &format!("{prefix}remaining")) == Some("0");
    let reset = read_header(headers, &format!("{}reset", PREFIXES.into_iter().find(is_exhausted)?))?;
    let seconds = match reset.parse::<f64>() {
        Ok(seconds) if seconds < UNIX_SECONDS_MIN => return Duration::try_from_secs_f64(seconds).ok(),
        Ok(millis) if millis >= UNIX_SECONDS_MIN * 1e3 => millis / 1e3,
        Ok(seconds) => seconds,
        Err(_) => exact::timestamp(reset.as_bytes(), TimeUnit::Millisecond)? as f64 / 1e3,
    };
    Some(measure_until(UNIX_EPOCH.checked_add(Duration::try_from_secs_f64(seconds).ok()?)?, headers, now))
}

/// Measures by the server's own clock, if the reply shows it.
fn measure_until(moment: SystemTime, headers: &HeaderMap, now: SystemTime) -> Duration {
    let sent = read_header(headers, DATE.as_str()).and_then(|date| DateTime::parse_from_rfc2822(date).ok());
    moment.duration_since(sent.map_or(now, SystemTime::from)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The reply was sent at the Unix time 1,700,000,000.
    fn make_headers(pairs: &[(&str, &str)]) -> HeaderMap {
        let dated = [("date", "Tue, 14 Nov 2023 22:13:20 GMT")].into_iter().chain(pairs.iter().copied());
        dated.map(|(name, text)| (name.parse().unwrap(), text.parse().unwrap())).collect()
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_of_the_server() {
        for (text, seconds) in [
            ("7", Some(7)),
            ("Tue, 14 Nov 2023 22:13:43 GMT", Some(23)),
            ("Tue, 14 Nov 2023 22:00:00 GMT", Some(0)),
            ("-1", None),
            ("soon", None),
        ] {
            let wait = read_retry_after(&make_headers(&[("retry-after", text)]), SystemTime::now());
            assert_eq!(wait, seconds.map(Duration::from_secs), "{text}");
        }
    }

    #[test]
    fn only_an_exhausted_limit_is_waited_for() {
        for (remaining, reset, seconds) in [
            ("0", "1700000003", Some(3)),
            ("0", "1700000003000", Some(3)),
            ("0", "3", Some(3)),
            ("0", "2023-11-14T22:14Z", Some(40)),
            ("0", "soon", None),
            ("1", "3", None),
        ] {
            for prefix in PREFIXES {
                let names = ["remaining", "reset"].map(|name| format!("{prefix}{name}"));
                let headers = make_headers(&[(&names[0], remaining), (&names[1], reset)]);
                assert_eq!(read_exhausted_limit(&headers, SystemTime::now()), seconds.map(Duration::from_secs));
            }
        }
    }
}
