//! Authentication: turns what a call presents into one principal, in the same way for every gateway.
//!
//! [`Authenticator`] accepts the mesh's own bearer tokens, tokens of configured issuers, API keys and client
//! certificates; the checks themselves are in `bearer` and `greylag_governance::identity`. [`HttpsKeys`] fetches an
//! issuer's keys. [`Provider`] lets people sign in at an issuer's own pages. Authorization is not decided here. Each
//! gateway checks with [`Need`] whether a credential's scopes cover a call.
//!
//! INVARIANT: if any credential of a call is invalid, the call is not authenticated, even if another one is valid.

mod attempts;
mod authenticator;
mod codes;
mod directory;
mod header;
mod https;
mod need;
mod password_sessions;
mod provider;

use std::net::IpAddr;

pub use authenticator::{Authenticator, AuthenticatorParts, KnownCredentials};
pub(crate) use codes::ConsoleAddress;
pub use directory::Directory;
pub(crate) use header::secret;
pub use https::HttpsKeys;
pub use need::Need;
pub(crate) use password_sessions::{HandshakeTokens, PASSWORD_SESSION, open_password_session};
pub(crate) use provider::Begun;
pub use provider::{Provider, ProviderParts};

/// The credentials that a call presents.
#[derive(Clone, Copy)]
pub struct Presented<'a> {
    /// The `authorization` header, or its equivalent at this gateway: `Bearer <token or key>`, or `Basic` with the
    /// token or key as the password, or with a directory's name and password.
    pub authorization: Option<&'a str>,
    /// The peer address of the connection itself. Addresses reported by proxies are ignored.
    pub from: IpAddr,
    /// DER of the client certificate. The client has proven that it has the key, and the certificate is signed by a CA
    /// that the gateway trusts.
    pub certificate: Option<&'a [u8]>,
}
