//! Requests one page: with credentials, within the source's limits, and again if the server asks for patience.
//!
//! INVARIANT: credentials go only to the endpoint's origin. No message contains a URL or a body.

use std::{
    fmt,
    io::Read,
    sync::Arc,
    time::{Duration, SystemTime},
};

use chrono::DateTime;
use flate2::read::MultiGzDecoder;
use greylag_connectors_base::{
    egress::{Origin, translate_request_error},
    secrets::reread_files,
    threads::{await_io, blocking},
};
use greylag_ports::edge::Options;
use greylag_protocol::{ErrorCode, MeshError, Result, backoff::Backoff, state::SourceSpec};
use parking_lot::Mutex;
use reqwest::{
    RequestBuilder, Response, StatusCode,
    header::{CONTENT_ENCODING, DATE, HeaderMap, HeaderName, HeaderValue, LOCATION, RETRY_AFTER},
};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, sleep_until},
};
use url::Url;

use super::{filters::set_parameter, settings::Requests};

/// Requests for one page, with retries and redirects.
const ATTEMPTS_MAX: u32 = 6;
/// The pause before a retry. The attempts end before it reaches its maximum.
const BACKOFF: Backoff = Backoff { min: Duration::from_millis(100), max: Duration::from_secs(2) };
/// Longest `Retry-After` that a statement waits for. During a longer one it fails without a request.
const WAIT_MAX: Duration = Duration::from_secs(120);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

pub(super) struct Api {
    pub origin: Origin,
    requests: Requests,
    spec: SourceSpec,
    options: Options,
    permits: Semaphore,
    /// `Retry-After` holds for all requests of this edge.
    quiet_until: Mutex<Instant>,
}

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.spec.name.fmt(f)
    }
}

pub(super) struct Reply {
    /// After redirects.
    pub url: Url,
    pub headers: HeaderMap,
    /// `None` for status 204.
    pub body: Option<Vec<u8>>,
}

enum Attempt {
    Done(Reply),
    /// The request must be repeated. The values are the reply's status and the URL to try.
    Again(StatusCode, Url),
}

impl Api {
    pub(super) fn new(origin: Origin, requests: Requests, spec: SourceSpec, options: Options) -> Self {
        let permits = Semaphore::new(requests.connections_max);
        Self { origin, requests, spec, options, permits, quiet_until: Mutex::new(Instant::now()) }
    }

    /// GL3002 only if the network fails: the sub-query then begins again, which an answering server is spared.
    pub(super) async fn fetch(self: Arc<Self>, mut url: Url) -> Result<Reply> {
        await_io(async move {
            let mut attempts = 0;
            loop {
                attempts += 1;
                match self.attempt(&url).await {
                    Ok(Attempt::Done(reply)) => return Ok(reply),
                    Ok(Attempt::Again(status, _)) if attempts == ATTEMPTS_MAX => {
                        return Err(MeshError::source_refused(format!(
                            "the server answers {status}, after {ATTEMPTS_MAX} attempts"
                        )));
                    }
                    Ok(Attempt::Again(status, moved)) if status.is_redirection() => url = moved,
                    // One retry covers a kept connection that the server has closed.
                    Err(error) if error.code != ErrorCode::SourceUnreachable || attempts > 1 => return Err(error),
                    Ok(Attempt::Again(..)) | Err(_) => sleep(BACKOFF.delay(attempts)).await,
                }
            }
        })
        .await
    }

    async fn attempt(&self, url: &Url) -> Result<Attempt> {
        let _permit = self.permits.acquire().await;
        self.await_quiet_time().await?;
        let response = self.build_request(url.clone())?.send().await.map_err(translate_request_error)?;
        let status = response.status();
        let headers = response.headers().clone();
        let moved = read_header(&headers, &LOCATION).and_then(|location| url.join(location).ok());
        match (status.as_u16(), parse_retry_after(&headers, SystemTime::now()), moved) {
            (204, ..) => Ok(Attempt::Done(Reply { url: url.clone(), headers, body: None })),
            (200 | 203 | 206, ..) => {
                Ok(Attempt::Done(Reply { url: url.clone(), headers, body: Some(self.read_body(response).await?) }))
            }
            (301..=303 | 307 | 308, _, Some(moved)) => Ok(Attempt::Again(status, moved)),
            (_, Some(wait), _) => {
                let mut until = self.quiet_until.lock();
                *until = (Instant::now() + wait.min(RETRY_AFTER_MAX)).max(*until);
                Ok(Attempt::Again(status, url.clone()))
            }
            (408 | 429 | 500 | 502..=504, ..) => Ok(Attempt::Again(status, url.clone())),
            (401 | 403, ..) => {
                Err(MeshError::source_refused(format!("the server answers {status}; check the source's credentials")))
            }
            _ => Err(MeshError::source_refused(format!(
                "the server answers {status}; check the table's `path` and `filters`"
            ))),
        }
    }

    async fn await_quiet_time(&self) -> Result<()> {
        loop {
            let until = *self.quiet_until.lock();
            match until.saturating_duration_since(Instant::now()) {
                Duration::ZERO => return Ok(()),
                wait if wait <= WAIT_MAX => sleep_until(until).await,
                wait => {
                    return Err(MeshError::source_refused(format!(
                        "the server takes no requests for {} s more",
                        wait.as_secs()
                    )));
                }
            }
        }
    }

    fn build_request(&self, mut url: Url) -> Result<RequestBuilder> {
        if url.origin() != self.origin.url.origin() {
            return Err(MeshError::source_refused(
                "the server refers to another scheme, host or port than those of `endpoint`",
            ));
        }
        let options = reread_files(&self.spec, self.options.clone())?;
        let mut token = options.get("token");
        if let Some(parameter) = &self.requests.token_parameter {
            url = set_parameter(url, parameter, token.take().map_or("", String::as_str));
        }
        let mut request =
            self.origin.client.get(url).headers(self.requests.headers.clone()).timeout(self.requests.timeout);
        if let Some(user) = options.get("user") {
            request = request.basic_auth(user, options.get("password"));
        }
        let Some(token) = token else { return Ok(request) };
        let invalid = |_| MeshError::invalid_resource("option `token` contains a control character");
        let value = HeaderValue::try_from(token).map_err(invalid)?;
        Ok(match &self.requests.token_header {
            Some(name) => request.header(name, value),
            None => request.bearer_auth(token),
        })
    }

    async fn read_body(&self, mut response: Response) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        let most = self.requests.page_bytes_max;
        let explain =
            |error| MeshError::source_unreachable(format!("it breaks off: {}", translate_request_error(error).message));
        while let Some(chunk) = response.chunk().await.map_err(explain)? {
            check_size(body.len() + chunk.len(), most)?;
            body.extend_from_slice(&chunk);
        }
        match read_header(response.headers(), &CONTENT_ENCODING).map(str::to_ascii_lowercase).as_deref() {
            Some("gzip" | "x-gzip") => blocking(move || inflate_body(&body, most)).await,
            _ => Ok(body),
        }
    }
}

fn inflate_body(packed: &[u8], most: usize) -> Result<Vec<u8>> {
    let mut body = Vec::new();
    let read = MultiGzDecoder::new(packed).take(most as u64 + 1).read_to_end(&mut body);
    check_size(read.map_err(|error| MeshError::source_refused(format!("it is not valid gzip: {error}")))?, most)
        .map(|()| body)
}

fn check_size(bytes: usize, most: usize) -> Result<()> {
    if bytes > most {
        return Err(MeshError::source_refused(format!(
            "it is over {most} bytes; request smaller pages, or raise `page_bytes_max`"
        )));
    }
    Ok(())
}

fn read_header<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Seconds, or a date by the server's own clock (RFC 9110, 10.2.3).
fn parse_retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let read_date = |name| DateTime::parse_from_rfc2822(read_header(headers, name)?).ok().map(SystemTime::from);
    match read_header(headers, &RETRY_AFTER)?.parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => Some(read_date(&RETRY_AFTER)?.duration_since(read_date(&DATE).unwrap_or(now)).unwrap_or_default()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date_of_the_server() {
        for (text, seconds) in [
            ("7", Some(7)),
            ("Sun, 06 Nov 1994 08:50:00 GMT", Some(23)),
            ("Sun, 06 Nov 1994 08:00:00 GMT", Some(0)),
            ("-1", None),
            ("soon", None),
        ] {
            let headers = [(RETRY_AFTER, text), (DATE, "Sun, 06 Nov 1994 08:49:37 GMT")];
            let headers = headers.into_iter().map(|(name, text)| (name, HeaderValue::from_static(text))).collect();
            assert_eq!(parse_retry_after(&headers, SystemTime::now()), seconds.map(Duration::from_secs), "{text}");
        }
    }

    #[test]
    fn a_parameter_stays_one_value() {
        let url = Url::parse("https://api/x?a=1,2&page%5Bn%5D=1").unwrap();
        assert_eq!(set_parameter(url, "page[n]", "2&b=#").query(), Some("a=1,2&page%5Bn%5D=2%26b%3D%23"));
    }
}
