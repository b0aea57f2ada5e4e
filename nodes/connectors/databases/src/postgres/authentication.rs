//! The account, and its proof to the server: a password in the clear, MD5, or SCRAM with channel binding.
//!
//! INVARIANT: nothing derived from the password is sent by a method that `require_auth` or `channel_binding` excludes.

use std::path::PathBuf;

use bytes::BytesMut;
use greylag_protocol::{MeshError, Result};
use postgres_protocol::{
    authentication::{
        md5_hash,
        sasl::{ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256},
    },
    message::frontend,
};
use ring::digest;

use super::{
    errors::{self, ServerError},
    host::Host,
    passfile::read_password,
    url::{Parameters, refuse_parameter},
    wire::Wire,
};

const SCRAM: &str = "scram-sha-256";
/// The values of `require_auth`.
const METHODS: [&str; 7] = ["none", "password", "md5", SCRAM, "gss", "sspi", "oauth"];

/// Kinds of the message `Authentication`.
const OK: i32 = 0;
const CLEARTEXT: i32 = 3;
const MD5: i32 = 5;
const SASL: i32 = 10;
const SASL_CONTINUE: i32 = 11;
const SASL_FINAL: i32 = 12;

pub(super) struct Account {
    pub user: String,
    pub database: String,
    pub binding: Binding,
    password: Option<String>,
    passfile: Option<PathBuf>,
    /// The methods that the server may ask for.
    methods: Vec<&'static str>,
}

/// The values of `channel_binding`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Binding {
    Disable,
    Prefer,
    Require,
}

impl Account {
    pub(super) fn take(parameters: &mut Parameters) -> Result<Self> {
        let user = parameters.take("user").unwrap_or_default();
        let bindings = [("disable", Binding::Disable), ("prefer", Binding::Prefer), ("require", Binding::Require)];
        Ok(Self {
            database: parameters.take("dbname").unwrap_or_else(|| user.clone()),
            user,
            binding: parameters.take_choice("channel_binding", &bindings)?.unwrap_or(Binding::Prefer),
            password: parameters.take("password"),
            passfile: parameters.take("passfile").map(PathBuf::from),
            methods: parameters.take("require_auth").map_or(Ok(METHODS.to_vec()), |list| parse_methods(&list))?,
        })
    }

    /// Answers the server's requests after the start-up message. `certificate` is the server's.
    pub(super) async fn authenticate(&self, wire: &mut Wire, host: &Host, certificate: Option<&[u8]>) -> Result<()> {
        let (kind, data) = read_request(wire).await?;
        let method = match kind {
            OK => "none",
            CLEARTEXT => "password",
            MD5 => "md5",
            SASL if offers(&data, SCRAM_SHA_256) => SCRAM,
            _ => {
                return Err(MeshError::source_refused(
                    "the server asks for an unsupported authentication method; use `scram-sha-256`",
                ));
            }
        };
        if !self.methods.contains(&method) {
            return Err(MeshError::source_refused(format!(
                "parameter `require_auth` excludes the server's method, `{method}`"
            )));
        }
        let hash = if self.binding == Binding::Disable { None } else { certificate.and_then(hash_certificate) };
        let (mechanism, binding) = match hash {
            Some(hash) if kind == SASL && offers(&data, SCRAM_SHA_256_PLUS) => {
                (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash))
            }
            _ if self.binding == Binding::Require => {
                return Err(MeshError::source_refused(
                    "`channel_binding=require` needs TLS and a server that offers SCRAM-SHA-256-PLUS",
                ));
            }
            Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
            None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
        };
        if kind == OK {
            return Ok(());
        }
        let mut password = self.find_password(host)?;
        if kind == MD5 {
            let salt = data.try_into().map_err(|_| errors::malformed("invalid MD5 salt"))?;
            password = md5_hash(self.user.as_bytes(), password.as_bytes(), salt);
        }
        if kind == SASL {
            exchange_scram(wire, mechanism, ScramSha256::new(password.as_bytes(), binding)).await?;
        } else {
            send_answer(wire, |outbox| frontend::password_message(password.as_bytes(), outbox)).await?;
        }
        expect_request(wire, OK).await.map(drop)
    }

    fn find_password(&self, host: &Host) -> Result<String> {
        match (&self.password, &self.passfile) {
            (Some(password), _) => Ok(password.clone()),
            (None, Some(path)) => {
                let read = |name| read_password(path, [name, &host.port.to_string(), &self.database, &self.user]);
                read(host.name.as_str()).or_else(|error| if host.is_unix() { read("localhost") } else { Err(error) })
            }
            (None, None) => Err(MeshError::source_refused("the server requires a password, but none is configured")),
        }
    }
}

/// `a,b` permits only these, `!a,!b` all others.
fn parse_methods(list: &str) -> Result<Vec<&'static str>> {
    let prefix = if list.starts_with('!') { "!" } else { "" };
    let named = list.split(',').map(|item| item.strip_prefix(prefix).filter(|method| METHODS.contains(method)));
    let named: Vec<&str> = named.collect::<Option<_>>().ok_or_else(|| {
        refuse_parameter("require_auth", &format!("takes a list of {}, all or none with `!`", METHODS.join(", ")))
    })?;
    Ok(METHODS.into_iter().filter(|method| named.contains(method) == prefix.is_empty()).collect())
}

async fn exchange_scram(wire: &mut Wire, mechanism: &str, mut scram: ScramSha256) -> Result<()> {
    send_answer(wire, |outbox| frontend::sasl_initial_response(mechanism, scram.message(), outbox)).await?;
    scram
        .update(&expect_request(wire, SASL_CONTINUE).await?)
        .map_err(|_| MeshError::source_refused("the SCRAM exchange failed"))?;
    send_answer(wire, |outbox| frontend::sasl_response(scram.message(), outbox)).await?;
    scram
        .finish(&expect_request(wire, SASL_FINAL).await?)
        .map_err(|_| MeshError::source_refused("the server failed verification"))
}

async fn send_answer(wire: &mut Wire, write: impl FnOnce(&mut BytesMut) -> std::io::Result<()>) -> Result<()> {
    write(wire.outbox()).map_err(|error| errors::lost(&error))?;
    wire.flush().await
}

async fn expect_request(wire: &mut Wire, expected: i32) -> Result<Vec<u8>> {
    let (kind, data) = read_request(wire).await?;
    if kind == expected { Ok(data) } else { Err(MeshError::source_refused("the server failed verification")) }
}

async fn read_request(wire: &mut Wire) -> Result<(i32, Vec<u8>)> {
    loop {
        let frame = wire.next().await?;
        let body = wire.body(frame);
        match (frame.tag, body.split_first_chunk::<4>()) {
            (b'R', Some((kind, data))) => return Ok((i32::from_be_bytes(*kind), data.to_vec())),
            (b'N' | b'v', _) => {}
            (b'E', _) => return Err(ServerError::parse(body).to_start_up_error()),
            _ => return Err(errors::malformed("unexpected message during authentication")),
        }
    }
}

fn offers(mechanisms: &[u8], mechanism: &str) -> bool {
    mechanisms.split(|byte| *byte == 0).any(|name| name == mechanism.as_bytes())
}

/// `tls-server-end-point` (RFC 5929): hashes with the function of the certificate's RSA or ECDSA signature, and with
/// SHA-256 in place of SHA-1.
fn hash_certificate(der: &[u8]) -> Option<Vec<u8>> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    let algorithm = match certificate.signature_algorithm.algorithm.to_id_string().as_str() {
        "1.2.840.113549.1.1.5" | "1.2.840.113549.1.1.11" | "1.2.840.10045.4.3.2" => &digest::SHA256,
        "1.2.840.113549.1.1.12" | "1.2.840.10045.4.3.3" => &digest::SHA384,
        "1.2.840.113549.1.1.13" | "1.2.840.10045.4.3.4" => &digest::SHA512,
        _ => return None,
    };
    Some(digest::digest(algorithm, der).as_ref().to_vec())
}
