//! Builds the authenticator that all gateways of a node share, and their TLS settings, from the configuration and the
//! mesh's state.
//!
//! It checks no credentials itself; it only provides keys, issuers and certificates.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use greylag_actors::ports::edge::Secrets;
use greylag_cluster::Mesh;
use greylag_config::identity::{Gateway, Identity, IssuerConfig};
use greylag_connectors::NodeSecrets;
use greylag_egress::Route;
use greylag_gateways::{
    bearer::Verifier,
    identity::{Authenticator, AuthenticatorParts, Directory, HttpsKeys, KnownCredentials, Provider, ProviderParts},
    tls::{ServerTls, TlsFiles},
};
use greylag_governance::identity::{
    ClaimNames, FileKeys, IssuerKeys, KeyCacheLimits, KeySource, TrustedIssuer, certificate::CertificateTrust,
};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    directory::DirectoryConfig,
    principal::Principal,
    state::{ApiKey, Command, CredentialStatus, GovernCommand, Member, Scope},
};
use tokio::time::timeout;

use crate::admin_token::OwnToken;

/// How often used keys are reported to the log; each key at most once an hour.
const USES_PAUSE: Duration = Duration::from_secs(60);

/// Longest wait for the log's entry of a token that was created a moment ago.
const KNOWN_WAIT: Duration = Duration::from_secs(1);

const RELATIVE_PATHS: &str = "; a relative path is looked for in the working directory, then beside the configuration";

/// Keys and bearer tokens from the replicated state.
struct StateKeys {
    mesh: Mesh,
    own: OwnToken,
}

#[async_trait]
impl KnownCredentials for StateKeys {
    fn serves_clients(&self) -> Result<()> {
        let state = self.mesh.state();
        let message = match state.member(self.mesh.node()) {
            Some(me) if me.is_edge_only() => "this node only serves sources and runs no statements",
            Some(me) if me.is_worker_only() => "this node only runs the stages of other nodes' statements",
            _ => return Ok(()),
        };
        let message = format!("{message}: connect to another node");
        Err(MeshError::new(ErrorCode::ShuttingDown, message).at_node(self.mesh.node()))
    }

    fn keys(&self, look: &mut dyn FnMut(&BTreeMap<String, ApiKey>)) {
        look(&self.mesh.state().governance.keys);
    }

    fn status(&self, credential: &str, now_unix_ms: u64) -> CredentialStatus {
        match self.mesh.state().governance.status(credential, now_unix_ms) {
            CredentialStatus::Unknown if self.own.is(credential) => CredentialStatus::Good,
            status => status,
        }
    }

    fn check_attribute_shapes(&self, principal: &Principal) -> Result<()> {
        self.mesh.state().governance.check_attribute_shapes(principal)
    }

    async fn catch_up(&self) -> bool {
        matches!(timeout(KNOWN_WAIT, self.mesh.catch_up()).await, Ok(Ok(())))
    }
}

/// The identity settings, loaded and checked before the mesh starts. GL6001 for invalid ones.
pub struct GatewayIdentity {
    issuers: Vec<IssuerKeys>,
    directory: Option<Directory>,
    certificates: Option<CertificateTrust>,
    pub tls: Option<Arc<ServerTls>>,
    /// Issuers at which people can sign in.
    pub providers: Vec<Arc<Provider>>,
}

impl GatewayIdentity {
    pub fn open(gateway: &Gateway, identity: &Identity, route: &Route) -> Result<Self> {
        let issuers = identity.issuers.iter().map(|config| issuer(config, route)).collect::<Result<_>>()?;
        let providers = identity.issuers.iter().filter_map(|config| provider(config, route)).collect::<Result<_>>()?;
        let certificates = identity.certificates.clone();
        let certificates =
            certificates.map(|c| CertificateTrust { trust_domain: c.trust_domain, roles: c.roles, may: c.may });
        let tls = match (&gateway.certificate, &gateway.key) {
            (Some(certificate), Some(key)) => {
                let files = TlsFiles {
                    certificate: certificate.clone(),
                    key: key.clone(),
                    client_ca: gateway.client_ca.clone(),
                    client_required: gateway.require_client_certificate,
                };
                Some(Arc::new(ServerTls::load(files).map_err(|error| name_key(gateway, error))?))
            }
            _ => None,
        };
        let directory = identity.ldap.as_ref().map(open_directory).transpose()?;
        Ok(Self { issuers, directory, certificates, tls, providers })
    }

    /// Builds the authenticator, once the node is a member.
    pub fn authenticator(self, mesh: &Mesh, own: OwnToken) -> Result<Arc<Authenticator>> {
        let (facts, clock) = (mesh.clone(), mesh.environment().clock.clone());
        let bearer = Verifier::new(move || {
            let state = facts.state();
            state.mesh.as_ref().map(|m| (m.id, m.bearer_public_key.clone()))
        });
        let parts = AuthenticatorParts {
            known: Arc::new(StateKeys { mesh: mesh.clone(), own }),
            issuers: self.issuers,
            certificates: self.certificates,
            clock: Arc::new(move || clock.unix_ms()),
            ..AuthenticatorParts::new(bearer)
        };
        Ok(Arc::new(Authenticator::new(parts)?.with_directory(self.directory)))
    }
}

/// Adds the configuration key to an error that begins with its file.
fn name_key(gateway: &Gateway, error: MeshError) -> MeshError {
    for (key, path) in [("certificate", &gateway.certificate), ("key", &gateway.key), ("client_ca", &gateway.client_ca)]
    {
        let Some(path) = path else { continue };
        if error.message.starts_with(&format!("`{}`", path.display())) {
            let advice = if path.is_relative() && !path.exists() { RELATIVE_PATHS } else { "" };
            return MeshError::invalid_config(format!("`gateway.{key}`: {}{advice}", error.message));
        }
    }
    error
}

fn issuer(config: &IssuerConfig, route: &Route) -> Result<IssuerKeys> {
    let algorithms = config.algorithms.iter().copied();
    let mut trusted = TrustedIssuer::new(&config.issuer, config.audience.iter().cloned(), algorithms)?;
    trusted.leeway_secs = config.leeway_secs;
    trusted.claims = ClaimNames::from(config.claims.clone());
    trusted.claims.scopes_limit = config.scopes_limit;
    trusted.claims.role_map = config.role_map.clone();
    trusted.claims.required = config.require.clone();
    trusted.claims.separators = config.separators.clone();
    trusted.claims.prefix = config.prefix.clone();
    trusted.aliases = config.aliases.clone();
    trusted.request_scopes = config.request_scopes.clone();
    if config.scopes_limit && config.request_scopes.is_empty() {
        trusted.request_scopes.push(Scope::Query.to_string());
    }
    trusted.validate()?;
    let source: Arc<dyn KeySource> = match FileKeys::from_url(&config.jwks) {
        Some(file) => Arc::new(file),
        None => Arc::new(HttpsKeys::on_route(route, &config.jwks, config.jwks_ca.as_deref())?),
    };
    Ok(IssuerKeys::new(trusted, source, KeyCacheLimits::default()))
}

fn open_directory(config: &DirectoryConfig) -> Result<Directory> {
    let unreadable =
        |error: MeshError| MeshError::invalid_config(format!("`identity.ldap.bind_password`: {}", error.message));
    Directory::new(config.clone(), NodeSecrets.resolve(&config.bind_password).map_err(unreadable)?)
}

/// `None` for an issuer at which nobody can sign in.
fn provider(config: &IssuerConfig, route: &Route) -> Option<Result<Arc<Provider>>> {
    let sign_in = config.sign_in.as_ref()?;
    let opened = || {
        let secret = sign_in.client_secret.as_deref().map(|reference| NodeSecrets.resolve(reference)).transpose();
        Provider::on_route(
            route,
            ProviderParts {
                issuer: config.issuer.clone(),
                client_id: sign_in.client_id.clone(),
                client_secret: secret.map_err(|error| {
                    MeshError::invalid_config(format!("`sign_in.client_secret`: {}", error.message))
                })?,
                scopes: sign_in.scopes.clone(),
                ca: config.jwks_ca.as_deref(),
                session: Duration::from_secs(u64::from(sign_in.session_hours) * 3_600),
            },
        )
    };
    Some(opened().map(Arc::new))
}

/// Reports to the log when keys and bearer tokens were last used, until the node stops. If a report fails, the next use
/// is reported again.
pub async fn report_key_uses(mesh: Mesh, authenticator: Arc<Authenticator>) {
    loop {
        tokio::time::sleep(USES_PAUSE).await;
        let uses = authenticator.due_key_uses(mesh.environment().clock.unix_ms());
        // If no coordinator can run here, no statement has used the key.
        if uses.is_empty() || !mesh.state().member(mesh.node()).is_some_and(Member::serves_clients) {
            continue;
        }
        if let Err(error) = mesh.propose(Command::Govern(GovernCommand::KeysUsed { uses })).await {
            tracing::info!(%error, "the last use of keys could not be reported to the log");
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use greylag_config::NodeConfig;

    use super::*;

    /// Every configurable algorithm is supported, and each setting reaches its field.
    #[test]
    fn what_is_configured_is_what_is_trusted() {
        let text = "[[identity.issuers]]\nissuer = 'https://i.example'\naudience = ['greylag']\njwks = 'file:///k'\n\
                    algorithms = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'EdDSA']\n\
                    leeway_secs = 7\nscopes_limit = true\nrole_map = { dba = 'admin' }\n\
                    claims = { roles = 'realm.roles', attributes = ['ward'] }\n";
        let config: NodeConfig = toml::from_str(text).unwrap();
        let keys = issuer(&config.identity.issuers[0], &Route::default()).unwrap();
        let trusted = keys.issuer();
        assert_eq!((trusted.algorithms.len(), trusted.leeway_secs), (9, 7));
        assert_eq!((trusted.claims.roles.as_str(), trusted.claims.subject.as_str()), ("realm.roles", "sub"));
        assert!(trusted.claims.scopes_limit && trusted.claims.attributes.contains("ward"));
        assert_eq!(trusted.claims.role_map.as_ref().unwrap()["dba"], "admin");
    }

    #[test]
    fn configuration_and_verification_have_the_same_defaults() {
        let text = "issuer = 'i'\naudience = ['a']\nalgorithms = ['ES256']\njwks = 'file:///k'\n";
        let keys = issuer(&toml::from_str(text).unwrap(), &Route::default()).unwrap();
        assert_eq!(keys.issuer().claims, ClaimNames::default());
    }
}
