//! Options of a source that is a database server, the same for every kind: either `url`, or `host`, `port`, `database`,
//! `user` and `password`; then `tls` with `tls_ca`, `tls_cert` and `tls_key`; `schemas`, `connections_max` and
//! `wide_decimals`.

use std::path::PathBuf;

use greylag_connectors_base::{options::OptionReader, tls::TlsMode};
use greylag_ports::edge::Options;
use greylag_protocol::{
    Result,
    source_role::{USER_ROLE, USER_ROLE_ISSUERS},
    state::SourceSpec,
};

/// Keys that every kind of server knows.
const COMMON_OPTIONS: [&str; 13] = [
    "url",
    "host",
    "port",
    "database",
    "user",
    "password",
    "tls",
    "tls_ca",
    "tls_cert",
    "tls_key",
    "schemas",
    "connections_max",
    "wide_decimals",
];
/// Default of `connections_max`: connections to one source from one edge.
const CONNECTIONS_DEFAULT: usize = 8;
/// Maximum of `connections_max`.
const CONNECTIONS_MAX: usize = 256;
/// Maximum number of schemas that a source may expose.
const SCHEMAS_MAX: usize = 64;

/// Address of the server.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Place {
    /// In the kind's own URL syntax. May hold a password.
    Url(String),
    Parts {
        host: String,
        port: Option<u16>,
        database: String,
        user: String,
        password: Option<String>,
    },
}

/// The options, typed. `Debug` is left out on purpose: they hold credentials.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ServerOptions {
    pub place: Place,
    /// `None` if not set.
    pub tls: Option<TlsMode>,
    /// PEM file with the trusted authorities; if not set, the public ones.
    pub tls_ca: Option<PathBuf>,
    /// PEM files with the client's certificate and its key; both or neither.
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
    /// Empty if not set.
    pub schemas: Vec<String>,
    pub connections_max: usize,
    /// Whether decimals may have more than 38 digits.
    pub wide_decimals: bool,
}

impl ServerOptions {
    /// GL6002 names the option. `url` and `password` may still be references, so their values are not checked.
    pub(crate) fn read(spec: &SourceSpec, options: &Options) -> Result<Self> {
        spec.check_user_roles().map_err(|error| error.of_source(spec.name.clone()))?;
        let mut known = COMMON_OPTIONS.to_vec();
        if spec.kind == "postgres" {
            known.extend([USER_ROLE, USER_ROLE_ISSUERS]);
        }
        let reader = OptionReader::new(spec, options, &known)?;
        let tls = match reader.text("tls") {
            None => None,
            Some(_) => Some(match reader.choice("tls", &["disable", "require", "verify-ca", "verify"])? {
                "disable" => TlsMode::Disable,
                "require" => TlsMode::Require,
                "verify-ca" => TlsMode::VerifyCa,
                _ => TlsMode::Verify,
            }),
        };
        let files = ["tls_ca", "tls_cert", "tls_key"];
        if let Some(key) = files.iter().find(|key| tls == Some(TlsMode::Disable) && reader.text(key).is_some()) {
            return Err(reader.invalid(format!("option `{key}` has no effect if `tls` is `disable`")));
        }
        let [tls_ca, tls_cert, tls_key] = files.map(|key| reader.text(key).map(PathBuf::from));
        if tls_cert.is_some() != tls_key.is_some() {
            return Err(reader.invalid("options `tls_cert` and `tls_key` need each other"));
        }
        Ok(Self {
            place: place(&reader)?,
            tls,
            tls_ca,
            tls_cert,
            tls_key,
            schemas: schemas(&reader)?,
            connections_max: reader.number("connections_max", CONNECTIONS_DEFAULT, 1..=CONNECTIONS_MAX)?,
            wide_decimals: reader.flag("wide_decimals", true)?,
        })
    }

    /// The configured mode, or the default for the address. A given certificate turns TLS on for local ones too.
    pub(crate) fn tls_for(&self, is_local: bool) -> TlsMode {
        let is_plain = is_local && self.tls_ca.is_none() && self.tls_cert.is_none();
        let mode = self.tls.unwrap_or(if is_plain { TlsMode::Disable } else { TlsMode::Verify });
        mode.adjust_to_ca(self.tls_ca.is_some())
    }
}

fn place(reader: &OptionReader<'_>) -> Result<Place> {
    if let Some(url) = reader.text("url") {
        return match ["host", "port", "database", "user", "password"].iter().find(|key| reader.text(key).is_some()) {
            None => Ok(Place::Url(url.to_owned())),
            Some(key) => Err(reader.invalid(format!("options `url` and `{key}` exclude each other"))),
        };
    }
    let Some(host) = reader.text("host") else {
        return Err(reader.invalid("either option `url` or option `host` is needed"));
    };
    let port = match reader.text("port") {
        None => None,
        Some(_) => Some(reader.number("port", 0u16, 1..=u16::MAX)?),
    };
    Ok(Place::Parts {
        host: host.to_owned(),
        port,
        database: reader.required("database")?.to_owned(),
        user: reader.required("user")?.to_owned(),
        password: reader.text("password").map(str::to_owned),
    })
}

fn schemas(reader: &OptionReader<'_>) -> Result<Vec<String>> {
    let mut schemas: Vec<String> = Vec::new();
    for name in reader.text("schemas").unwrap_or_default().split(',').map(str::trim).filter(|name| !name.is_empty()) {
        if !schemas.iter().any(|known| known == name) {
            schemas.push(name.to_owned());
        }
    }
    if schemas.len() > SCHEMAS_MAX {
        return Err(reader.invalid(format!("option `schemas` names more than {SCHEMAS_MAX}")));
    }
    Ok(schemas)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::{ErrorCode, SourceName};

    use super::*;

    fn read(options: &[(&str, &str)]) -> Result<ServerOptions> {
        let spec = SourceSpec {
            name: SourceName::new("shop").unwrap(),
            kind: "postgres".into(),
            options: options.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect(),
            labels: Default::default(),
            replicas: 1,
        };
        ServerOptions::read(&spec, &spec.options)
    }

    #[test]
    fn parts_and_defaults() {
        let options = read(&[("host", "db.example"), ("database", "d"), ("user", "u"), ("schemas", "a, b,a")]).unwrap();
        assert_eq!(options.schemas, ["a", "b"]);
        assert_eq!(options.connections_max, CONNECTIONS_DEFAULT);
        assert_eq!(options.tls_for(false), TlsMode::Verify);
        assert_eq!(options.tls_for(true), TlsMode::Disable);
        assert!(matches!(options.place, Place::Parts { port: None, password: None, .. }));
    }

    #[test]
    fn what_is_wrong_is_refused_by_name() {
        for (options, word) in [
            (&[][..], "`host`"),
            (&[("url", "env:U"), ("host", "h")][..], "exclude"),
            (&[("host", "h"), ("user", "u")][..], "`database`"),
            (&[("host", "h"), ("user", "u"), ("database", "d"), ("port", "0")][..], "`port`"),
            (&[("url", "env:U"), ("tls", "maybe")][..], "`tls`"),
            (&[("url", "env:U"), ("tls", "disable"), ("tls_ca", "/ca")][..], "`tls_ca`"),
            (&[("url", "env:U"), ("tls_cert", "/crt")][..], "`tls_key`"),
            (&[("url", "env:U"), ("connections_max", "0")][..], "`connections_max`"),
            (&[("url", "env:U"), ("conections_max", "1")][..], "did you mean `connections_max`"),
        ] {
            let error = read(options).err().unwrap();
            assert_eq!(error.code, ErrorCode::InvalidResource);
            assert!(error.message.contains(word), "{error} should name {word}");
        }
    }
}
