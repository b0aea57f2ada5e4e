//! Sign-in through an issuer's own pages: OpenID Connect's authorization code flow with PKCE. The issuer sends the
//! browser back with a code, for which this node gets an ID token. Whom the token names is decided as for any other.

use std::{io, path::Path, time::Duration};

use futures::future::BoxFuture;
use greylag_egress::Route;
use greylag_protocol::{ErrorCode, MeshError, Result};
use jsonwebtoken::dangerous::insecure_decode_claims;
use oauth2::{
    AsyncHttpClient, AuthType, AuthUrl, AuthorizationCode, Client, ClientId, ClientSecret, CsrfToken, EndpointNotSet,
    EndpointSet, ExtraTokenFields, HttpRequest, HttpResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, Scope,
    StandardRevocableToken, StandardTokenResponse, TokenUrl,
    basic::{BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse, BasicTokenType},
};
use reqwest::{Url, redirect::Policy};
use serde::{Deserialize, Serialize};
use tokio::{sync::Mutex, time::Instant};

use super::https::{self, Https};

/// How long an issuer's addresses are remembered, and how long it is left alone after a failure.
const ADDRESSES_KEPT: Duration = Duration::from_secs(3_600);
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

type OpenIdClient<A = EndpointNotSet, T = EndpointNotSet> = Client<
    BasicErrorResponse,
    StandardTokenResponse<IdToken, BasicTokenType>,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    A,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    T,
>;

#[derive(Debug, Serialize, Deserialize)]
struct IdToken {
    id_token: String,
}

impl ExtraTokenFields for IdToken {}

impl<'c> AsyncHttpClient<'c> for Https {
    type Error = io::Error;
    type Future = BoxFuture<'c, io::Result<HttpResponse>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let request = reqwest::Request::try_from(request).map_err(io::Error::other)?;
            self.send(request).await.map(remove_lifetime).map_err(io::Error::other)
        })
    }
}

/// Removes `expires_in`, which Entra ID's first endpoint writes as a string. It is about the unused access token.
fn remove_lifetime(response: HttpResponse) -> HttpResponse {
    response.map(|body| match serde_json::from_slice(&body) {
        Ok(serde_json::Value::Object(mut reply)) => {
            reply.remove("expires_in");
            serde_json::Value::Object(reply).to_string().into_bytes()
        }
        _ => body,
    })
}

/// How a node is registered at an issuer.
pub struct ProviderParts<'a> {
    /// As in its tokens, `https://..`
    pub issuer: String,
    pub client_id: String,
    /// `None` for a public client.
    pub client_secret: Option<String>,
    /// Requested besides `openid`.
    pub scopes: Vec<String>,
    /// CAs for the issuer's servers; the public ones if absent.
    pub ca: Option<&'a Path>,
    /// After this time, people have to sign in again.
    pub session: Duration,
}

/// An issuer through which people can sign in.
pub struct Provider {
    pub(crate) issuer: String,
    pub(crate) session: Duration,
    client_id: String,
    client_secret: Option<String>,
    scopes: Vec<String>,
    https: Https,
    addresses: Mutex<Option<(Instant, Result<Addresses>)>>,
}

/// The part of the issuer's description that is needed.
#[derive(Debug, Clone, Deserialize)]
struct Addresses {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

/// What a browser keeps until the issuer has sent it back.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Begun {
    pub(crate) state: String,
    nonce: String,
    verifier: String,
}

#[derive(Deserialize)]
struct Stated {
    aud: Audiences,
    #[serde(default)]
    nonce: Option<String>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Audiences {
    One(String),
    Several(Vec<String>),
}

impl Provider {
    /// GL6001 for an issuer that is no `https://` URL.
    pub fn new(parts: ProviderParts<'_>) -> Result<Self> {
        Self::on_route(&Route::default(), parts)
    }

    /// Like [`Self::new`], along a route that may lead through the node's proxy.
    pub fn on_route(route: &Route, parts: ProviderParts<'_>) -> Result<Self> {
        https::url("issuer", &parts.issuer)?;
        Ok(Self {
            // A secret does not follow a redirect.
            https: Https::new(route, parts.ca, Policy::none())?,
            issuer: parts.issuer,
            session: parts.session,
            client_id: parts.client_id,
            client_secret: parts.client_secret,
            scopes: parts.scopes,
            addresses: Mutex::default(),
        })
    }

    /// The issuer's page for the browser. `redirect` is where it sends the browser afterwards.
    pub(crate) async fn begin(&self, redirect: &str) -> Result<(Url, Begun)> {
        let client = self.client(redirect).await?;
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let nonce = CsrfToken::new_random().into_secret();
        let scopes = std::iter::once("openid").chain(self.scopes.iter().map(String::as_str));
        let (url, state) = client
            .authorize_url(CsrfToken::new_random)
            .add_scopes(scopes.map(|scope| Scope::new(scope.to_owned())))
            .add_extra_param("nonce", &nonce)
            .set_pkce_challenge(challenge)
            .url();
        Ok((url, Begun { state: state.into_secret(), nonce, verifier: verifier.into_secret() }))
    }

    /// The ID token for a code. Its signature still has to be verified.
    pub(crate) async fn finish(&self, redirect: &str, code: &str, begun: Begun) -> Result<String> {
        let client = self.client(redirect).await?;
        let tokens = client
            .exchange_code(AuthorizationCode::new(code.to_owned()))
            .set_pkce_verifier(PkceCodeVerifier::new(begun.verifier))
            .request_async(&self.https)
            .await;
        let tokens = tokens.map_err(|error| self.failed(&greylag_client::with_causes(&error)))?;
        let token = &tokens.extra_fields().id_token;
        let stated: Stated = insecure_decode_claims(token).map_err(|_| self.failed("its ID token cannot be read"))?;
        let is_ours = match &stated.aud {
            Audiences::One(audience) => *audience == self.client_id,
            Audiences::Several(audiences) => audiences.contains(&self.client_id),
        };
        if !is_ours || stated.nonce.as_ref() != Some(&begun.nonce) {
            return Err(self.failed("its ID token is for another client or another sign-in"));
        }
        Ok(token.clone())
    }

    async fn client(&self, redirect: &str) -> Result<OpenIdClient<EndpointSet, EndpointSet>> {
        let addresses = self.addresses().await?;
        for address in [&addresses.authorization_endpoint, &addresses.token_endpoint] {
            https::url("issuer", address).map_err(|error| self.failed(&error.message))?;
        }
        let invalid = |_| self.failed("one of its addresses is invalid");
        let mut client = OpenIdClient::new(ClientId::new(self.client_id.clone()))
            .set_auth_uri(AuthUrl::new(addresses.authorization_endpoint).map_err(invalid)?)
            .set_token_uri(TokenUrl::new(addresses.token_endpoint).map_err(invalid)?)
            .set_redirect_uri(RedirectUrl::new(redirect.to_owned()).map_err(invalid)?);
        if let Some(secret) = &self.client_secret {
            client = client.set_client_secret(ClientSecret::new(secret.clone()));
        }
        let methods = addresses.token_endpoint_auth_methods_supported;
        let takes_header = methods.is_empty() || methods.iter().any(|method| method == "client_secret_basic");
        Ok(if takes_header { client } else { client.set_auth_type(AuthType::RequestBody) })
    }

    /// One caller fetches them for all.
    async fn addresses(&self) -> Result<Addresses> {
        let mut known = self.addresses.lock().await;
        if let Some((since, addresses)) = &*known {
            let kept = if addresses.is_ok() { ADDRESSES_KEPT } else { FAILURE_PAUSE };
            if since.elapsed() < kept {
                return addresses.clone();
            }
        }
        let addresses = self.fetch_addresses().await;
        *known = Some((Instant::now(), addresses.clone()));
        addresses
    }

    async fn fetch_addresses(&self) -> Result<Addresses> {
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let url = https::url("issuer", &url)?;
        let text = self.https.get(url).await.map_err(|why| self.failed(&why))?;
        let addresses: Addresses = serde_json::from_slice(&text)
            .map_err(|error| self.failed(&format!("its configuration cannot be read: {error}")))?;
        match addresses.issuer == self.issuer {
            true => Ok(addresses),
            false => Err(self.failed(&format!("it calls itself `{}`", addresses.issuer))),
        }
    }

    fn failed(&self, why: &str) -> MeshError {
        tracing::warn!(issuer = self.issuer, why, "a sign-in through an issuer has failed");
        let message = format!("signing in through `{}` has failed: {why}", self.issuer);
        MeshError::new(ErrorCode::SignInFailed, message)
    }
}
