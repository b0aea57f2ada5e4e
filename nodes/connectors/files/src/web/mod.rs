//! The client of a web API that returns JSON: a REST source or an Iceberg catalog. It sends one call with the source's
//! credentials and within its limits, and again if the server asks for patience or for a new token.
//!
//! INVARIANT: credentials go only to the endpoint's origin. No message contains a URL or a body.

mod call;
mod oauth;
mod patience;
mod settings;

use std::{
    fmt,
    io::Read,
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use flate2::read::MultiGzDecoder;
use greylag_config::Sources;
use greylag_connectors_base::{
    egress::{Origin, check_encryption, translate_request_error},
    secrets::reread_files,
    threads::{await_io, blocking},
};
use greylag_egress::Route;
use greylag_ports::edge::Options;
use greylag_protocol::{ErrorCode, MeshError, Result, backoff::Backoff, state::SourceSpec};
use parking_lot::Mutex;
use reqwest::{
    Request, Response, StatusCode,
    header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, LOCATION},
};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, sleep_until},
};
use url::Url;

use self::{
    call::set_parameter,
    oauth::Tokens,
    patience::{read_exhausted_limit, read_retry_after},
};

pub(crate) use self::{
    call::{Call, escape_segment, write_text},
    patience::read_header,
    settings::{OPTIONS, Requests, parse_url},
};

/// Requests for one call, with retries and redirects.
pub(crate) const ATTEMPTS_MAX: u32 = 6;
/// The pause before a retry. The attempts end before it reaches its maximum.
const BACKOFF: Backoff = Backoff { min: Duration::from_millis(100), max: Duration::from_secs(2) };
/// The longest pause that a statement waits for. During a longer one it fails without a request.
const WAIT_MAX: Duration = Duration::from_secs(120);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// Iceberg's catalogs have this status for a token that has expired.
const AUTHENTICATION_TIMEOUT: u16 = 419;

/// Adds a signature to a request that is otherwise complete.
#[async_trait]
pub(crate) trait Signer: Send + Sync {
    async fn sign(&self, request: &mut Request) -> Result<()>;
}

/// What a source brings to the client of its API.
#[derive(Clone)]
pub(crate) struct Account {
    pub spec: SourceSpec,
    /// The options have their references resolved. Those in files are read again for each request.
    pub options: Options,
    pub permissions: Sources,
    pub route: Route,
    pub signer: Option<Arc<dyn Signer>>,
}

pub(crate) struct Api {
    pub origin: Origin,
    requests: Requests,
    account: Account,
    tokens: Option<Tokens>,
    permits: Semaphore,
    /// A pause that the server has asked for holds for all requests of this edge.
    quiet_until: Mutex<Instant>,
}

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.account.spec.name.fmt(f)
    }
}

pub(crate) struct Reply {
    /// The call after its redirects.
    pub call: Call,
    pub status: StatusCode,
    pub headers: HeaderMap,
    /// The body is empty unless the status is a success.
    pub body: Vec<u8>,
    /// The server has asked for the call to be repeated. In a final reply, the attempts are used up.
    pub is_transient: bool,
}

fn is_transient(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=504)
}

impl Api {
    /// Sends no request. Fails with GL6002 if the node may not call the endpoint or its OAuth server.
    pub(crate) async fn open(requests: Requests, account: Account) -> Result<Self> {
        let open = async |key: &str, url: &Url| {
            check_encryption(key, url, account.permissions)?;
            Origin::open_on(url.clone(), requests.ca.as_deref(), &account.route).await
        };
        let origin = open("endpoint", &requests.endpoint).await?;
        let mut tokens = None;
        if let Some(url) = &requests.token_endpoint {
            tokens = Some(Tokens::new(open("oauth2_server_uri", url).await?, requests.token_fields.clone()));
        }
        let permits = Semaphore::new(requests.connections_max);
        Ok(Self { origin, requests, account, tokens, permits, quiet_until: Mutex::new(Instant::now()) })
    }

    /// Returns the last reply, whatever its status. GL3002 only if the network or the OAuth server fails.
    pub(crate) async fn fetch(self: Arc<Self>, mut call: Call) -> Result<Reply> {
        await_io(async move {
            let mut attempts = 0;
            let mut may_renew = self.tokens.is_some();
            loop {
                attempts += 1;
                let reply = match self.attempt(&call).await {
                    Ok(reply) => reply,
                    // One retry covers a kept connection that the server has closed.
                    Err(error) if error.code == ErrorCode::SourceUnreachable && attempts == 1 => {
                        sleep(BACKOFF.delay(attempts)).await;
                        continue;
                    }
                    Err(error) => return Err(error),
                };
                match find_redirect(&reply) {
                    _ if attempts == ATTEMPTS_MAX => return Ok(reply),
                    Some(moved) => call = moved,
                    None if reply.is_transient => sleep(BACKOFF.delay(attempts)).await,
                    None if refuses_token(reply.status) && may_renew => may_renew = false,
                    None => return Ok(reply),
                }
            }
        })
        .await
    }

    async fn attempt(&self, call: &Call) -> Result<Reply> {
        let _permit = self.permits.acquire().await;
        self.await_quiet_time().await?;
        let options = reread_files(&self.account.spec, self.account.options.clone())?;
        let token = match (options.get("token"), self.tokens.as_ref().zip(options.get("credential"))) {
            (None, Some((tokens, credential))) => Some(tokens.get(credential).await?),
            (token, _) => token.cloned(),
        };
        let mut request = self.build_request(call, &options, token.as_deref())?;
        if let Some(signer) = &self.account.signer {
            signer.sign(&mut request).await?;
        }
        let response = self.origin.client.execute(request).await.map_err(translate_request_error)?;
        let status = response.status();
        let headers = response.headers().clone();
        if refuses_token(status)
            && let Some(tokens) = &self.tokens
            && let Some(token) = token
        {
            tokens.forget(&token).await;
        }
        let is_transient = self.note_pause(status, &headers) || is_transient(status);
        let body =
            if status.is_success() { read_body(response, self.requests.reply_bytes_max).await? } else { Vec::new() };
        Ok(Reply { call: call.clone(), status, headers, body, is_transient })
    }

    /// Notes how long the server wants no request. Returns whether that is why it has refused this one.
    fn note_pause(&self, status: StatusCode, headers: &HeaderMap) -> bool {
        let now = SystemTime::now();
        let is_refused = status.is_client_error() || status.is_server_error();
        let retry_after = if is_refused { read_retry_after(headers, now) } else { None };
        let Some(pause) = retry_after.or_else(|| read_exhausted_limit(headers, now)) else { return false };
        let mut until = self.quiet_until.lock();
        *until = (Instant::now() + pause.min(PAUSE_MAX)).max(*until);
        // GitHub answers 403 when a rate limit is exhausted.
        retry_after.is_some() || status == StatusCode::FORBIDDEN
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

    fn build_request(&self, call: &Call, options: &Options, mut token: Option<&str>) -> Result<Request> {
        let Requests { headers, token_header, token_parameter, password_header, timeout, .. } = &self.requests;
        let mut url = call.url.clone();
        if url.origin() != self.origin.url.origin() {
            return Err(MeshError::source_refused(
                "the server refers to another scheme, host or port than those of `endpoint`",
            ));
        }
        if let Some(parameter) = token_parameter {
            url = set_parameter(url, parameter, token.take().unwrap_or_default());
        }
        let request = match &call.body {
            Some(body) => self.origin.client.post(url).header(CONTENT_TYPE, "application/json").body(body.to_string()),
            None => self.origin.client.get(url),
        };
        let mut request = request.headers(headers.clone()).timeout(*timeout);
        match (password_header, options.get("user"), options.get("password")) {
            (Some(name), _, Some(password)) => request = request.header(name, password),
            (_, Some(user), password) => request = request.basic_auth(user, password),
            _ => {}
        }
        match (token, token_header) {
            (Some(token), Some(name)) => request = request.header(name, token),
            (Some(token), None) => request = request.bearer_auth(token),
            (None, _) => {}
        }
        request.build().map_err(|_| MeshError::invalid_resource("a `token` or `password` contains a control character"))
    }
}

fn refuses_token(status: StatusCode) -> bool {
    status == StatusCode::UNAUTHORIZED || status == AUTHENTICATION_TIMEOUT
}

/// Returns the call that a redirect asks for. The older statuses would turn a `POST` into a `GET` without parameters.
fn find_redirect(reply: &Reply) -> Option<Call> {
    let is_followed = match reply.status.as_u16() {
        301..=303 => reply.call.body.is_none(),
        status => matches!(status, 307 | 308),
    };
    let url = reply.call.url.join(read_header(&reply.headers, LOCATION.as_str())?).ok()?;
    is_followed.then(|| Call { url, ..reply.call.clone() })
}

async fn read_body(mut response: Response, most: usize) -> Result<Vec<u8>> {
    let mut body = Vec::new();
    let explain =
        |error| MeshError::source_unreachable(format!("it breaks off: {}", translate_request_error(error).message));
    while let Some(chunk) = response.chunk().await.map_err(explain)? {
        check_size(body.len() + chunk.len(), most)?;
        body.extend_from_slice(&chunk);
    }
    match read_header(response.headers(), CONTENT_ENCODING.as_str()).map(str::to_ascii_lowercase).as_deref() {
        Some("gzip" | "x-gzip") if !body.is_empty() => blocking(move || inflate_body(&body, most)).await,
        _ => Ok(body),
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
            "it is over {most} bytes; a REST source can request smaller pages, or raise `page_bytes_max`"
        )));
    }
    Ok(())
}
