//! Sign-in for browsers: a cookie holds the credential, and scripts of the page cannot read it. The credential is
//! checked at every call, so revoking it also ends the session.
//!
//! People bring a token, an API key, a directory's password or a code of `greylag console`, or sign in at an issuer
//! (`login`), which sends them back to `callback`.

use axum::{body::Body, response::Response};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use greylag_protocol::{ErrorCode, MeshError, Result, issuer::IdentityProviders};
use hyper::{
    StatusCode,
    header::{CONTENT_TYPE, HeaderValue, LOCATION, SET_COOKIE},
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::{IntoParams, ToSchema};

use super::{
    call::{CREDENTIAL_PIECE_BYTES, Call, name_credential_piece},
    fault,
    handler::{Json, JsonBody, Output, Query},
    openapi::Description,
    principal::WrittenKind,
};
use crate::{
    identity::{Begun, Need, PASSWORD_SESSION, Provider, open_password_session, secret},
    session::{cookie, header_text},
};

/// The cookie with the credential.
pub(super) const CREDENTIAL: &str = "greylag_credential";
/// The cookie of a browser that is at an issuer's page.
const SIGN_IN: &str = "greylag_sign_in";
/// Longest session with a credential that the person has brought, seconds.
const SESSION_SECS_MAX: u64 = 12 * 3600;
/// Time for signing in at an issuer, seconds.
const SIGN_IN_SECS_MAX: u64 = 600;
/// Browsers drop longer cookies, bytes.
const COOKIE_BYTES_MAX: usize = 4_000;
/// Where the issuer sends the browser.
const CALLBACK: &str = "/v1/session/callback";
const HTML: &str = "text/html; charset=utf-8";

#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub(super) struct SignIn {
    /// A token or API key, unless it is in the header `Authorization`.
    credential: String,
    /// In its place, the code in a link of `greylag console`.
    code: Option<String>,
    /// A name in the directory. `credential` is then its password.
    name: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct SessionState {
    /// Who is signed in now; null after signing out.
    #[schema(required)]
    principal: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Caller {
    principal: String,
    kind: WrittenKind,
    #[schema(required)]
    organisation: Option<String>,
    roles: Vec<String>,
    /// Whether both its roles and its credential allow it to administer the mesh.
    manages: bool,
    /// The mesh's name.
    mesh: String,
    /// Whether `POST /v1/ask` can answer.
    has_model: bool,
}

#[derive(Serialize, ToSchema)]
pub(super) struct Issuers(Vec<String>);

#[derive(Serialize, ToSchema)]
pub(super) struct SignInMethods {
    /// Whether the node has a directory whose names and passwords it accepts.
    password: bool,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct LoginQuery {
    /// Needed if the node has several issuers with `sign_in`.
    issuer: Option<String>,
    /// The path on this server that the browser gets afterwards; `/v1/session` if absent.
    to: Option<String>,
}

/// The issuer's answer, as in RFC 6749, section 4.1.2.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct CallbackQuery {
    /// Must be the one in the cookie that `/v1/session/login` has set.
    state: Option<String>,
    /// The authorization code.
    code: Option<String>,
    /// Set if the issuer has refused.
    error: Option<String>,
    /// Why it has refused.
    error_description: Option<String>,
}

pub(super) struct Redirect(Response);

impl Output for Redirect {
    fn into_response(self) -> Response {
        self.0
    }

    fn describe(description: &mut Description) {
        description.add_header(StatusCode::SEE_OTHER, LOCATION.as_str(), "The issuer's page.");
    }
}

pub(super) struct Page(Response);

impl Output for Page {
    fn into_response(self) -> Response {
        self.0
    }

    fn describe(description: &mut Description) {
        description.add_text_result(HTML);
    }
}

/// What a browser brings back from an issuer's page.
#[derive(Serialize, Deserialize)]
struct Away {
    issuer: String,
    /// The page that it wants to see.
    to: String,
    begun: Begun,
}

/// `Lax` cookies are sent when another site leads the browser here, `Strict` ones are not.
fn set_cookie(response: &mut Response, call: &Call, [name, value]: [&str; 2], secs: u64, site: &str) -> Result<()> {
    let secure = if call.server.is_secure() { "; Secure" } else { "" };
    let name = call.server.cookie(name);
    let line = format!("{name}={value}; Path=/; Max-Age={secs}; HttpOnly; SameSite={site}{secure}");
    if line.len() > COOKIE_BYTES_MAX {
        let message = "the address to return to is too long for a cookie";
        return Err(MeshError::invalid_resource(message));
    }
    let line = HeaderValue::try_from(line);
    let line = line.map_err(|_| MeshError::unauthenticated("the credential is not plain text"))?;
    response.headers_mut().append(SET_COOKIE, line);
    Ok(())
}

/// Stores a credential in as many cookies as it takes. The next cookie is deleted, so that no piece of a longer one
/// follows.
fn set_credential(response: &mut Response, call: &Call, credential: &str, secs: u64) -> Result<()> {
    let pieces = credential.as_bytes().chunks(CREDENTIAL_PIECE_BYTES);
    let count = pieces.len();
    for (index, piece) in pieces.enumerate() {
        set_cookie(response, call, [&name_credential_piece(index), &String::from_utf8_lossy(piece)], secs, "Strict")?;
    }
    // A browser that comes from an issuer's page does not send the cookies that it has.
    for index in count..call.list_credential_pieces().count().max(count + 1) {
        set_cookie(response, call, [&name_credential_piece(index), ""], 0, "Strict")?;
    }
    Ok(())
}

/// The credential comes in the `authorization` header or in the body.
pub(super) async fn sign_in(mut call: Call, body: JsonBody<SignIn>) -> Result<Json<SessionState>> {
    let front = call.server.parts.front.clone();
    let authorization = match header_text(&call.headers, "authorization")?.map(str::to_owned) {
        Some(header) => header,
        None => match body.read_anonymously(&mut call).await? {
            SignIn { code: Some(code), .. } => format!("Bearer {}", front.authenticator.codes.redeem(&code)?),
            SignIn { name: Some(name), credential, .. } => front.authenticator.present(&name, &credential),
            SignIn { credential, .. } => format!("Bearer {credential}"),
        },
    };
    if front.authenticator.has_password(&authorization) {
        let session = call.session_of(Some(&authorization), Need::DESCRIBE).await?;
        let mut reply = Json::new(&SessionState { principal: Some(session.principal.id.clone()) })?;
        let token = open_password_session(front.service.as_ref(), session).await?;
        set_credential(&mut reply.response, &call, &token, PASSWORD_SESSION.as_secs())?;
        return Ok(reply);
    }
    let credential = secret(&authorization).ok().filter(|credential| !credential.contains([';', ',', ' ', '"']));
    let credential = credential.ok_or_else(|| MeshError::unauthenticated("send a token or API key as `credential`"))?;
    let principal = call.authenticate(Some(&format!("Bearer {credential}"))).await?;
    let mut reply = Json::new(&SessionState { principal: Some(principal.id) })?;
    set_credential(&mut reply.response, &call, &credential, SESSION_SECS_MAX)?;
    Ok(reply)
}

/// Also revokes the credential if it was created for the session. The browser forgets it even if that fails.
pub(super) async fn sign_out(call: Call) -> Result<Json<SessionState>> {
    let revoked = match call.session(Need::DESCRIBE).await {
        Ok(session) => call.server.parts.front.service.sign_out(&session).await,
        Err(_) => Ok(()),
    };
    let mut reply = match revoked {
        Ok(()) => Json::new(&SessionState { principal: None })?,
        Err(error) => Json::from_error(fault::status(error.code), &error),
    };
    set_credential(&mut reply.response, &call, "", 0)?;
    Ok(reply)
}

pub(super) async fn who(call: Call) -> Result<Json<Caller>> {
    let principal = call.session(Need::DESCRIBE).await?.principal;
    let organisation = principal.organisation().map(str::to_owned);
    let (manages, mesh) =
        (principal.is_admin() && Need::MANAGE.check(&principal).is_ok(), call.server.parts.mesh.clone());
    let (kind, roles) = (principal.kind.into(), principal.roles);
    let has_model = call.server.parts.front.model.is_some();
    Json::new(&Caller { principal: principal.id, kind, organisation, roles, manages, mesh, has_model })
}

pub(super) async fn list_issuers(call: Call) -> Result<Json<Issuers>> {
    Json::new(&Issuers(call.server.parts.providers.iter().map(|provider| provider.issuer.clone()).collect()))
}

pub(super) async fn list_methods(call: Call) -> Result<Json<SignInMethods>> {
    Json::new(&SignInMethods { password: call.server.parts.front.authenticator.name_directory().is_some() })
}

fn failed(message: impl Into<String>) -> MeshError {
    MeshError::new(ErrorCode::SignInFailed, message)
}

/// The issuer that was chosen, or the only one.
fn provider<'a>(call: &'a Call, issuer: Option<&str>) -> Result<&'a Provider> {
    let known = &call.server.parts.providers;
    let chosen = match (issuer, known.as_slice()) {
        (Some(issuer), _) => known.iter().find(|provider| provider.issuer == issuer),
        (None, [only]) => Some(only),
        (None, _) => None,
    };
    chosen.map(AsRef::as_ref).ok_or_else(|| match known.is_empty() {
        true => failed("no issuer has `sign_in` in the node's configuration: send a token or API key instead"),
        false => {
            let known: Vec<&str> = known.iter().map(|provider| provider.issuer.as_str()).collect();
            failed(format!("choose an issuer with `?issuer=`: {}", known.join(", ")))
        }
    })
}

/// `//host` and `/\host` are other sites.
fn check_path(to: &str) -> Result<()> {
    match to.starts_with('/') && !to[1..].starts_with(['/', '\\']) && !to.contains(char::is_control) {
        true => Ok(()),
        false => Err(failed(format!("`to` = `{to}` is not a path of this server"))),
    }
}

/// Sends the browser to an issuer's page. `to` is the page that it gets afterwards.
pub(super) async fn login(call: Call, Query(query): Query<LoginQuery>) -> Result<Redirect> {
    let provider = provider(&call, query.issuer.as_deref())?;
    let to = query.to.as_deref().unwrap_or("/v1/session");
    check_path(to)?;
    let (url, begun) = provider.begin(&call.own_url(CALLBACK)?).await?;
    let away = Away { issuer: provider.issuer.clone(), to: to.to_owned(), begun };
    let away = URL_SAFE_NO_PAD.encode(json!(away).to_string());
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SEE_OTHER;
    let url = HeaderValue::try_from(url.as_str()).map_err(|_| failed("the issuer's address is invalid"))?;
    response.headers_mut().insert(LOCATION, url);
    set_cookie(&mut response, &call, [SIGN_IN, &away], SIGN_IN_SECS_MAX, "Lax")?;
    Ok(Redirect(response))
}

/// The browser comes back from the issuer. The person gets a credential of the mesh, which can be revoked.
pub(super) async fn callback(call: Call, Query(query): Query<CallbackQuery>) -> Result<Page> {
    let away = cookie(&call.headers, &call.server.cookie(SIGN_IN)).and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
    let away: Option<Away> = away.and_then(|text| serde_json::from_slice(&text).ok());
    let away = away.ok_or_else(|| failed("this browser has not begun to sign in, or has taken too long"))?;
    if query.state.as_ref() != Some(&away.begun.state) {
        return Err(failed("the issuer's answer belongs to another sign-in"));
    }
    if let Some(error) = query.error {
        let why = query.error_description.unwrap_or(error);
        return Err(failed(format!("the issuer has refused: {why}")));
    }
    let code = query.code.ok_or_else(|| failed("the issuer has sent no code"))?;
    let provider = provider(&call, Some(&away.issuer))?;
    check_path(&away.to)?;
    let own = call.own_url(CALLBACK)?;
    let token = call.exchange(&code, provider.finish(&own, &code, away.begun)).await?;
    let session = call.session_of(Some(&format!("Bearer {token}")), Need::DESCRIBE).await?;
    let credential = call.server.parts.front.service.sign_in(&session, provider.session).await?;
    // A redirect would still count as the other site's, and the browser would not send its new cookie.
    let to = away.to.replace('&', "&amp;").replace('"', "&quot;").replace('<', "&lt;");
    let page = format!(
        "<!doctype html><meta charset=\"utf-8\"><title>Greylag</title>\
         <meta http-equiv=\"refresh\" content=\"0;url={to}\"><a href=\"{to}\">Continue</a>\n"
    );
    let mut response = Response::new(Body::from(page));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(HTML));
    headers.insert("content-security-policy", HeaderValue::from_static("default-src 'none'"));
    headers.insert("cache-control", HeaderValue::from_static("no-store"));
    headers.insert("referrer-policy", HeaderValue::from_static("no-referrer"));
    set_credential(&mut response, &call, &credential, provider.session.as_secs())?;
    set_cookie(&mut response, &call, [SIGN_IN, ""], 0, "Lax")?;
    Ok(Page(response))
}
