//! `[gateway]` and `[identity]` of the configuration: TLS of a node's gateways, and which clients they accept. It only
//! names files and addresses; it opens none of them.

use std::{collections::BTreeMap, path::PathBuf};

pub use greylag_protocol::issuer::{ClaimsConfig, SigningAlgorithm as Algorithm};
use greylag_protocol::{
    MeshError, Result,
    claims::Choices,
    directory::DirectoryConfig,
    issuer::{LEEWAY_SECS, LEEWAY_SECS_MAX, RequiredClaim},
    principal::attribute,
};
use serde::{Deserialize, Serialize};

const SESSION_HOURS_MAX: u32 = 24 * 30;
/// Maximum number of issuers per node.
const ISSUERS_MAX: usize = 64;

/// TLS of the gateways. All files are PEM and are reloaded when they change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Gateway {
    /// The gateways' certificate chain. Without a certificate, gateways listen on loopback only.
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// CAs that sign client certificates. If absent, clients are not asked for a certificate.
    pub client_ca: Option<PathBuf>,
    /// Whether to reject clients without a certificate.
    pub require_client_certificate: bool,
}

/// Who may authenticate callers, besides the mesh itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Identity {
    pub issuers: Vec<IssuerConfig>,
    /// Set if client certificates name principals.
    pub certificates: Option<CertificatesConfig>,
    /// Set if people sign in with the name and password of a directory.
    pub ldap: Option<DirectoryConfig>,
}

/// How client certificates name principals. They are signed by `gateway.client_ca` and contain
/// `spiffe://<trust_domain>/<organisation>/<person|agent|service>/<id>`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CertificatesConfig {
    pub trust_domain: String,
    /// Roles by `<organisation>/<kind>/<id>`. The certificate itself grants none.
    #[serde(default)]
    pub roles: BTreeMap<String, Vec<String>>,
    /// What holders may choose per call, by the same names.
    #[serde(default)]
    pub may: BTreeMap<String, Choices>,
}

/// An issuer whose tokens (JWT) are accepted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IssuerConfig {
    /// `iss` of its tokens, compared exactly.
    pub issuer: String,
    /// A token's `aud` must contain one of them.
    pub audience: Vec<String>,
    /// Accepted signature algorithms. The token's header cannot add any.
    pub algorithms: Vec<Algorithm>,
    /// URL of its key set: `https://` or `file:///`.
    pub jwks: String,
    /// CAs for the key set's server, PEM; the public ones if absent.
    #[serde(default)]
    pub jwks_ca: Option<PathBuf>,
    #[serde(default = "leeway")]
    pub leeway_secs: u64,
    /// Whether the OAuth scopes in its tokens restrict what the tokens can be used for.
    #[serde(default)]
    pub scopes_limit: bool,
    /// Accepted roles of the issuer, mapped to their names here. If absent, all are accepted except `admin`.
    #[serde(default)]
    pub role_map: Option<BTreeMap<String, String>>,
    #[serde(default)]
    pub claims: ClaimsConfig,
    /// Set if people can sign in to the HTTP server at the issuer's pages (OpenID Connect).
    #[serde(default)]
    pub sign_in: Option<SignIn>,
    /// Other values of `iss` that mean this issuer.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// Claims that every token must have, with their allowed values.
    #[serde(default)]
    pub require: BTreeMap<String, RequiredClaim>,
    /// For each claim in which the issuer sends several names as one string, what stands between them.
    #[serde(default)]
    pub separators: BTreeMap<String, String>,
    /// Put before the ids, groups and unmapped roles of this issuer, so that policies can tell them from another's.
    #[serde(default)]
    pub prefix: String,
    /// The scopes that MCP clients are told to request; `query` if absent and `scopes_limit` is set.
    #[serde(default)]
    pub request_scopes: Vec<String>,
}

/// How this node is registered at an issuer, with the redirect URL `https://<host>/v1/session/callback`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignIn {
    /// Also one of the issuer's `audience`, because ID tokens name it there.
    pub client_id: String,
    /// `env:NAME` or `file:/path`; absent for a public client.
    #[serde(default)]
    pub client_secret: Option<String>,
    /// Requested besides `openid`.
    #[serde(default)]
    pub scopes: Vec<String>,
    /// After this time, people have to sign in again.
    #[serde(default = "session_hours")]
    pub session_hours: u32,
}

fn session_hours() -> u32 {
    12
}

fn leeway() -> u64 {
    LEEWAY_SECS
}

impl Gateway {
    pub(crate) fn validate(&self) -> Result<()> {
        match (&self.certificate, &self.key) {
            (Some(_), None) => return Err(MeshError::invalid_config("`gateway.certificate` needs `gateway.key`")),
            (None, Some(_)) => return Err(MeshError::invalid_config("`gateway.key` needs `gateway.certificate`")),
            (None, None) if self.client_ca.is_some() => {
                return Err(MeshError::invalid_config("`gateway.client_ca` needs `gateway.certificate`"));
            }
            _ => {}
        }
        if self.require_client_certificate && self.client_ca.is_none() {
            return Err(MeshError::invalid_config("`gateway.require_client_certificate` needs `gateway.client_ca`"));
        }
        Ok(())
    }

    /// Whether gateways speak TLS.
    pub fn is_tls(&self) -> bool {
        self.certificate.is_some()
    }
}

impl Identity {
    /// Checks that the fields are consistent. Values used in principals are checked again there.
    pub(crate) fn validate(&self, gateway: &Gateway) -> Result<()> {
        if let Some(certificates) = &self.certificates {
            if gateway.client_ca.is_none() {
                return Err(MeshError::invalid_config(
                    "`identity.certificates` needs `gateway.client_ca`, which signs those certificates",
                ));
            }
            let domain = &certificates.trust_domain;
            if domain.is_empty() || domain.contains(['/', ':']) {
                return Err(MeshError::invalid_config(
                    "`identity.certificates.trust_domain` must be a name such as `mesh.example`",
                ));
            }
            let is_name = |name: &str| {
                let parts: Vec<&str> = name.split('/').collect();
                matches!(parts[..], [org, "person" | "agent" | "service", id] if !org.is_empty() && !id.is_empty())
            };
            let named = certificates.roles.keys().map(|name| ("roles", name));
            let mut named = named.chain(certificates.may.keys().map(|name| ("may", name)));
            if let Some((section, name)) = named.find(|(_, name)| !is_name(name)) {
                return Err(MeshError::invalid_config(format!(
                    "`identity.certificates.{section}` has `{name}`, which is not `organisation/person|agent|service/id`"
                )));
            }
        }
        if self.issuers.len() > ISSUERS_MAX {
            return Err(MeshError::invalid_config(format!("`identity.issuers` has more than {ISSUERS_MAX} entries")));
        }
        for (at, issuer) in self.issuers.iter().enumerate() {
            issuer
                .validate()
                .map_err(|why| MeshError::invalid_config(format!("`identity.issuers` entry {}: {why}", at + 1)))?;
            if self.issuers.iter().take(at).any(|other| other.issuer == issuer.issuer) {
                return Err(MeshError::invalid_config(format!("`identity.issuers` names `{}` twice", issuer.issuer)));
            }
        }
        Ok(())
    }
}

impl IssuerConfig {
    fn validate(&self) -> Result<(), String> {
        if self.issuer.is_empty() {
            return Err("`issuer` is empty".into());
        }
        if self.audience.is_empty() || self.audience.iter().any(String::is_empty) {
            return Err("`audience` must not be empty".into());
        }
        if self.algorithms.is_empty() {
            return Err("`algorithms` must not be empty".into());
        }
        if !self.jwks.starts_with("https://") && !self.jwks.starts_with("file:///") {
            return Err(format!("`jwks` = `{}` is neither `https://..` nor `file:///..`", self.jwks));
        }
        if self.jwks_ca.is_some() && !self.jwks.starts_with("https://") {
            return Err("`jwks_ca` applies only to key sets over `https://`".into());
        }
        if self.leeway_secs > LEEWAY_SECS_MAX {
            return Err(format!("`leeway_secs` is over {LEEWAY_SECS_MAX}"));
        }
        if let Some(sign_in) = &self.sign_in {
            if !self.issuer.starts_with("https://") {
                return Err("`sign_in` needs an `issuer` that begins with `https://`".into());
            }
            if !self.audience.contains(&sign_in.client_id) {
                return Err(format!("`audience` must contain `{}`, the `client_id` of `sign_in`", sign_in.client_id));
            }
            if !(1..=SESSION_HOURS_MAX).contains(&sign_in.session_hours) {
                return Err(format!("`sign_in.session_hours` must be from 1 to {SESSION_HOURS_MAX}"));
            }
        }
        match self.claims.attributes.iter().find(|name| attribute::is_reserved(name)) {
            Some(name) => Err(format!("`claims.attributes` contains `{name}`, which is reserved for the mesh")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use crate::node::NodeConfig;

    /// The error message for a configuration, empty if it is valid.
    fn refusal(text: &str) -> String {
        match toml::from_str::<NodeConfig>(text) {
            Ok(config) => config.validate().err().map(|error| error.to_string()).unwrap_or_default(),
            Err(error) => error.to_string(),
        }
    }

    const TLS: &str = "[flight]\nlisten = '0.0.0.0:50051'\n[gateway]\ncertificate = 'c'\nkey = 'k'\n";
    const ISSUER: &str = "issuer = 'https://i.example'\naudience = ['greylag']\nalgorithms = ['ES256', 'EdDSA']\n";

    #[test]
    fn a_gateway_off_loopback_needs_tls() {
        assert_eq!(refusal(TLS), "");
        for section in ["flight", "postgres", "http", "grpc_web", "mcp"] {
            let refused = refusal(&format!("[{section}]\nlisten = '0.0.0.0:50051'"));
            assert!(refused.contains("GL6001") && refused.contains(&format!("`{section}.listen`")), "{refused}");
            assert_eq!(refusal(&format!("[{section}]\nlisten = '127.0.0.1:50051'")), "");
        }
    }

    #[test]
    fn clients_are_told_an_address_that_they_can_dial() {
        let reported = |text: &str| toml::from_str::<NodeConfig>(text).unwrap().flight.advertised();
        assert_eq!(reported("[flight]\nlisten = '10.0.0.1:5'").as_deref(), Some("10.0.0.1:5"));
        for nowhere in ["", "listen = '127.0.0.1:0'", "listen = '0.0.0.0:5'", "advertise = 'a.example:1'"] {
            assert_eq!(reported(&format!("[flight]\n{nowhere}")), None, "{nowhere}");
        }
        assert_eq!(
            reported("[flight]\nlisten = '0.0.0.0:5'\nadvertise = 'a.example:1'").as_deref(),
            Some("a.example:1")
        );
    }

    #[test]
    fn parts_of_tls_that_do_not_make_a_whole_are_refused() {
        for (text, named) in [
            ("[gateway]\ncertificate = 'c'", "gateway.key"),
            ("[gateway]\nkey = 'k'", "gateway.certificate"),
            ("[gateway]\nclient_ca = 'a'", "gateway.certificate"),
            ("[gateway]\ncertificate = 'c'\nkey = 'k'\nrequire_client_certificate = true", "gateway.client_ca"),
            ("[flight]\nadvertise = 'a.example'", "flight.advertise"),
            ("[flight]\nadvertise = ':1'", "flight.advertise"),
            ("[flight]\nadvertise = 'a:0'", "flight.advertise"),
            ("[gateway]\ncertficate = 'c'", "certficate"),
            ("[identity.certificates]\ntrust_domain = 'mesh.example'", "gateway.client_ca"),
        ] {
            assert!(refusal(text).contains(named), "{text}: {}", refusal(text));
        }
        let trust = format!("{TLS}client_ca = 'a'\n[identity.certificates]\ntrust_domain = 'mesh.example'\n");
        assert_eq!(refusal(&trust), "");
        assert_eq!(refusal(&format!("{trust}roles = {{ 'clinic/service/e.tl' = ['loader'] }}")), "");
        assert!(refusal(&format!("{trust}roles = {{ 'clinic/god/etl' = ['loader'] }}")).contains("clinic/god/etl"));
        let may = |name: &str| format!("{trust}may = {{ '{name}' = {{ be_agent = ['a'], priority = 'high' }} }}");
        assert_eq!(refusal(&may("clinic/service/etl")), "");
        assert!(refusal(&may("etl")).contains("certificates.may"));
    }

    #[test]
    fn an_issuer_says_all_that_pins_its_tokens() {
        let issuer = |more: &str| refusal(&format!("[[identity.issuers]]\n{ISSUER}{more}"));
        assert_eq!(issuer("jwks = 'https://i.example/keys'"), "");
        assert_eq!(issuer("jwks = 'file:///keys.json'\n[identity.issuers.claims]\nroles = 'realm.roles'"), "");
        assert_eq!(issuer("jwks = 'file:///k'\nsign_in = { client_id = 'greylag', client_secret = 'env:S' }"), "");
        for (more, named) in [
            ("", "jwks"),
            ("jwks = 'http://i.example/keys'", "jwks"),
            ("jwks = 'file://keys.json'", "jwks"),
            ("jwks = 'file:///keys.json'\njwks_ca = 'ca'", "jwks_ca"),
            ("jwks = 'file:///k'\nleeway_secs = 301", "leeway_secs"),
            ("jwks = 'file:///k'\naudiences = []", "audiences"),
            ("jwks = 'file:///k'\nclaims = { attributes = ['acts_for'] }", "acts_for"),
            ("jwks = 'file:///k'\n[[identity.issuers]]\n", "issuer"),
            ("jwks = 'file:///k'\nsign_in = { client_id = 'x' }", "audience"),
            ("jwks = 'file:///k'\nsign_in = { client_id = 'greylag', session_hours = 0 }", "session_hours"),
            ("jwks = 'file:///k'\nsign_in = { client = 'greylag' }", "client"),
        ] {
            assert!(issuer(more).contains(named), "{more}: {}", issuer(more));
        }
        let twice = format!("[[identity.issuers]]\n{ISSUER}jwks = 'file:///k'\n").repeat(2);
        assert!(refusal(&twice).contains("twice"));
        for algorithm in ["none", "HS256", "eddsa"] {
            let text = ISSUER.replace("'ES256', 'EdDSA'", &format!("'{algorithm}'"));
            assert!(refusal(&format!("[[identity.issuers]]\n{text}jwks = 'file:///k'")).contains(algorithm));
        }
    }
}
