//! Parses a `mysql://` URL. Its parameters are options of the MySQL client, or those of the driver.
//!
//! INVARIANT: any other parameter is refused by its name, and no error repeats a value.

use std::{path::PathBuf, time::Duration};

use greylag_connectors_base::{options::did_you_mean, tls::TlsMode};
use greylag_protocol::{MeshError, Result};
use mysql_async::{Compression, Opts, OptsBuilder, UrlError};

/// The supported options of the client. Case, `-` and `_` in their names do not matter.
const PARAMETERS: [&str; 18] = [
    "ssl-mode",
    "ssl",
    "ssl-verify-server-cert",
    "ssl-ca",
    "ssl-cert",
    "ssl-key",
    "tls-version",
    "charset",
    "default-character-set",
    "connect-timeout",
    "compress",
    "init-command",
    "user",
    "password",
    "database",
    "protocol",
    "get-server-public-key",
    "enable-cleartext-plugin",
];

/// What a URL says. No `Debug`: it holds a password.
#[derive(Default)]
pub(super) struct Url {
    pub builder: OptsBuilder,
    pub tls: Option<TlsMode>,
    /// `ssl-mode=PREFERRED`: a server without TLS is accepted too.
    pub tls_is_optional: bool,
    pub tls_ca: Option<PathBuf>,
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    pub connect_timeout: Option<Duration>,
}

impl Url {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let text = text.strip_prefix("mariadb://").map_or_else(|| text.to_owned(), |rest| format!("mysql://{rest}"));
        let (base, query) = text.split_once('?').unwrap_or((&text, ""));
        let mut of_client = Vec::new();
        let mut of_driver = Vec::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            match PARAMETERS.iter().find(|known| fold_name(known) == fold_name(name)) {
                Some(known) => of_client.push((*known, value)),
                None => of_driver.push(pair),
            }
        }
        let opts = Opts::from_url(&format!("{base}?{}", of_driver.join("&"))).map_err(explain_refusal)?;
        let mut url = Self { builder: OptsBuilder::from_opts(opts), ..Self::default() };
        for (name, value) in of_client {
            let applied = decode_percent(value).ok_or("percent-encoded UTF-8").and_then(|value| url.apply(name, value));
            url = applied.map_err(|expected| refuse_url(&format!("parameter `{name}` must be {expected}")))?;
        }
        Ok(url)
    }

    /// The error says which values are supported.
    fn apply(mut self, name: &str, value: String) -> Result<Self, &'static str> {
        let word = fold_name(&value);
        let flag = match word.as_str() {
            "" | "1" | "true" | "on" => Ok(true),
            "0" | "false" | "off" => Ok(false),
            _ => Err("true or false"),
        };
        match name {
            "ssl-mode" => self.raise_tls(parse_mode(&word)?, word == "preferred"),
            "ssl" => self.raise_tls(if flag? { TlsMode::Require } else { TlsMode::Disable }, false),
            "ssl-verify-server-cert" if flag? => self.raise_tls(TlsMode::Verify, false),
            "ssl-verify-server-cert" => self.raise_tls(TlsMode::Require, true),
            "ssl-ca" => self.tls_ca = Some(value.into()),
            "ssl-cert" => self.tls_cert = Some(value.into()),
            "ssl-key" => self.tls_key = Some(value.into()),
            "connect-timeout" => {
                let seconds: u32 = value.parse().map_err(|_| "a number of seconds")?;
                self.connect_timeout = (seconds > 0).then(|| Duration::from_secs(seconds.into()));
            }
            "compress" => self.builder = self.builder.compression(flag?.then(Compression::default)),
            "init-command" => self.builder = self.builder.init(vec![value]),
            "user" => self.builder = self.builder.user(Some(value)),
            "password" => self.builder = self.builder.pass(Some(value)),
            "database" => self.builder = self.builder.db_name(Some(value)),
            "enable-cleartext-plugin" => self.builder = self.builder.enable_cleartext_plugin(flag?),
            "protocol" if word == "tcp" => self.builder = self.builder.socket(None::<String>),
            "protocol" => return Err("TCP; parameter `socket` alone selects a socket"),
            // The others may only ask for what the connector always does.
            "tls-version" if !word.contains("tlsv1.2") || !word.contains("tlsv1.3") => return Err("TLSv1.2,TLSv1.3"),
            "get-server-public-key" if !flag? => return Err("true"),
            "charset" | "default-character-set" if !matches!(word.as_str(), "utf8mb4" | "utf8mb3" | "utf8") => {
                return Err("utf8mb4 or utf8; the server converts columns of other character sets");
            }
            _ => {}
        }
        Ok(self)
    }

    /// If several parameters set a TLS mode, the strictest one holds.
    fn raise_tls(&mut self, mode: TlsMode, is_optional: bool) {
        if (Some(mode), !is_optional) > (self.tls, !self.tls_is_optional) {
            self.tls = Some(mode);
            self.tls_is_optional = is_optional;
        }
    }
}

pub(super) fn refuse_url(why: &str) -> MeshError {
    MeshError::invalid_resource(format!("option `url`: {why}"))
}

fn parse_mode(word: &str) -> Result<TlsMode, &'static str> {
    match word {
        "disabled" | "disable" => Ok(TlsMode::Disable),
        "preferred" | "required" | "require" => Ok(TlsMode::Require),
        "verifyca" => Ok(TlsMode::VerifyCa),
        "verifyidentity" | "verifyfull" => Ok(TlsMode::Verify),
        _ => Err("DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY"),
    }
}

fn fold_name(name: &str) -> String {
    name.replace(['-', '_'], "").to_ascii_lowercase()
}

fn decode_percent(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        if part.starts_with('+') {
            return None;
        }
        let (code, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(code, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}

/// The driver's own message may quote the password.
fn explain_refusal(error: UrlError) -> MeshError {
    match error {
        // A name with `@` is the rest of a password that contains `?`.
        UrlError::UnknownParameter { param } if !param.contains('@') => {
            refuse_url(&format!("parameter `{param}` is not supported{}", did_you_mean(&param, &PARAMETERS)))
        }
        UrlError::InvalidParamValue { param, .. } => refuse_url(&format!("parameter `{param}` has an invalid value")),
        _ => MeshError::invalid_resource(
            "option `url` is not a MySQL URL; write mysql://user:password@host:port/database, \
             with special characters percent-encoded",
        ),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_encoded_value_is_kept(value in any::<String>()) {
            let encoded: String = value.bytes().map(|byte| format!("%{byte:02x}")).collect();
            let opts = Opts::from(Url::parse(&format!("mysql://h/d?password={encoded}")).unwrap().builder);
            prop_assert_eq!(opts.pass(), Some(value.as_str()));
        }

        #[test]
        fn no_error_repeats_a_value(name in proptest::sample::select(&PARAMETERS[..]), rest in "[%&=?#@é0a]{0,8}") {
            if let Err(error) = Url::parse(&format!("mysql://u:hunter2@h/d?{name}=hunter2{rest}")) {
                prop_assert!(!error.message.contains("hunter2"));
            }
        }
    }
}
