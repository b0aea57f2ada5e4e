//! Loads a node's configuration: defaults, then the file, then `GREYLAG_*` environment variables, then flags. Each key
//! remembers where its value came from, for `greylag node --explain`.

use std::{collections::BTreeMap, path::Path};

use greylag_protocol::{MeshError, Result, suggestion::suggest_names};
use serde::Deserialize;
use toml::{Table, Value};

use crate::{
    deprecated::{self, Renamer, resolve_key},
    gateways::FlightServer,
    identity::{CertificatesConfig, Gateway},
    machine::choose_query_memory,
    nearest::nearest,
    node::{Limits, NodeConfig},
    pem_paths::find_beside_file,
    places::Places,
    vault::Vault,
};

/// Prefix of environment variables: `GREYLAG_LIMITS__RUNNING_STATEMENTS_MAX` sets `limits.running_statements_max`.
const ENV_PREFIX: &str = "GREYLAG_";

/// Variables with that prefix that are not configuration keys. `cargo run` passes on those of the build.
const ENV_OTHER: [&str; 9] = [
    "GREYLAG_BUILD_COMMIT",
    "GREYLAG_COMMIT",
    "GREYLAG_TOKEN",
    "GREYLAG_SERVER",
    "GREYLAG_LOG",
    "GREYLAG_CONFIG",
    "GREYLAG_TLS_CA",
    "GREYLAG_TLS_CERT",
    "GREYLAG_TLS_KEY",
];
/// Prefix of variables used by tests only.
const ENV_TEST_PREFIX: &str = "GREYLAG_TEST_";

/// A gateway's address alone is short for its section.
const SHORT: [(&str, &str); 5] = [
    ("flight", "flight.listen"),
    ("postgres", "postgres.listen"),
    ("http", "http.listen"),
    ("grpc_web", "grpc_web.listen"),
    ("mcp", "mcp.listen"),
];

const DUPLICATE_ADVICE: &str = "; an earlier line has this key or section already, so change it there. A line such as \
                                `flight = \"…\"` is short for the section `[flight]`";

/// Where a value came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    File(String),
    Environment(String),
    Flag,
}

/// A configuration, and the origin of every key that differs from its default.
#[derive(Debug, Clone)]
pub struct Loaded {
    pub config: NodeConfig,
    /// Origins by dotted key.
    pub origins: BTreeMap<String, Origin>,
    /// A warning for each `GREYLAG_*` variable that sets no key and that the configuration does not refer to.
    pub warnings: Vec<String>,
    /// A warning for each deprecated key, which names the current one.
    pub deprecations: Vec<String>,
}

/// Merges all layers. `flags` are dotted keys with TOML values, as given on the command line. Errors: GL6001 naming the
/// key and its origin, in a file with the line.
pub fn load(
    file: Option<&Path>,
    environment: impl IntoIterator<Item = (String, String)>,
    flags: &[(String, Value)],
) -> Result<Loaded> {
    let mut merged = Table::new();
    let mut origins = BTreeMap::new();
    let (mut renamer, mut places) = (Renamer::default(), Places::default());
    if let Some(path) = file {
        let table = read(path, &mut places)?;
        for (key, value) in flatten("", &table) {
            let place = places.locate_in_file(&key);
            let key = renamer.rename_key(&whole_key(key), &value, &place)?;
            check_key(&key, &place)?;
            places.record_origin(&key, place);
            origins.insert(key.clone(), Origin::File(path.display().to_string()));
            set(&mut merged, &key, value)?;
        }
    }
    let mut unknown = Vec::new();
    renamer.begin_layer();
    for (name, text) in environment {
        let Some(rest) = name.strip_prefix(ENV_PREFIX) else { continue };
        if ENV_OTHER.contains(&name.as_str()) || name.starts_with(ENV_TEST_PREFIX) {
            continue;
        }
        let key = whole_key(rest.to_ascii_lowercase().replace("__", "."));
        let value = parse_value(&key, &text);
        let key = renamer.rename_key(&key, &value, &name)?;
        if let Err(error) = check_key(&key, &name) {
            unknown.push((name, key, error));
            continue;
        }
        set(&mut merged, &key, value)?;
        places.record_origin(&key, name.clone());
        origins.insert(key, Origin::Environment(name));
    }
    renamer.begin_layer();
    for (key, value) in flags {
        let key = renamer.rename_key(&whole_key(key.clone()), value, "the command line")?;
        check_key(&key, "the command line")?;
        set(&mut merged, &key, value.clone())?;
        places.record_origin(&key, "the command line".to_owned());
        origins.insert(key, Origin::Flag);
    }
    let (mut warnings, merged) = (Vec::new(), Value::Table(merged));
    for (_, key, error) in unknown.into_iter().filter(|(name, ..)| !refers_to(&merged, name)) {
        // Others use the prefix too: Kubernetes for a service `greylag`, sources for secrets. None names our sections.
        if is_in_section(&key) {
            return Err(error);
        }
        warnings.push(error.message);
    }
    let mut config =
        NodeConfig::deserialize(merged).map_err(|error| MeshError::invalid_config(places.explain_mismatch(&error)))?;
    fit_memory(&mut config.limits, &origins);
    config.validate().map_err(|error| MeshError { message: places.explain_conflict(&error.message), ..error })?;
    if let Some(file) = file {
        find_beside_file(&mut config, file, |key| matches!(origins.get(key), Some(Origin::File(_))));
    }
    Ok(Loaded { config, origins, warnings, deprecations: renamer.warnings })
}

/// Derives the memory limits that nobody has set: the node's from the machine, and a query's from the node's.
fn fit_memory(limits: &mut Limits, origins: &BTreeMap<String, Origin>) {
    if !origins.contains_key("limits.node_memory_bytes_max") {
        limits.node_memory_bytes_max = Limits::for_machine().node_memory_bytes_max;
    }
    if !origins.contains_key("limits.query_memory_bytes_max") {
        limits.query_memory_bytes_max = choose_query_memory(limits.node_memory_bytes_max).max(1);
    }
}

fn whole_key(key: String) -> String {
    SHORT.iter().find(|(short, _)| *short == key).map_or(key, |(_, whole)| (*whole).to_owned())
}

fn read(path: &Path, places: &mut Places) -> Result<Table> {
    let text = std::fs::read_to_string(path)
        .map_err(|e| MeshError::invalid_config(format!("`{}` cannot be read: {e}", path.display())))?;
    places.index_file(path.display().to_string(), &text);
    text.parse::<Table>().map_err(|e| {
        let advice = if e.message().contains("duplicate key") { DUPLICATE_ADVICE } else { "" };
        MeshError::invalid_config(format!("`{}` is not valid TOML: {}{advice}", path.display(), e.to_string().trim()))
    })
}

/// Whether the value is `env:VARIABLE`, or contains such a reference.
fn refers_to(value: &Value, variable: &str) -> bool {
    match value {
        Value::String(text) => text.strip_prefix("env:") == Some(variable),
        Value::Array(values) => values.iter().any(|value| refers_to(value, variable)),
        Value::Table(table) => table.values().any(|value| refers_to(value, variable)),
        _ => false,
    }
}

fn is_in_section(key: &str) -> bool {
    let known = known_keys();
    let mut keys = known.keys().map(String::as_str).chain(deprecated::list_keys());
    key.find('.').is_some_and(|dot| keys.any(|known| known.starts_with(&key[..=dot])))
}

/// Parses the text of a variable or flag as a TOML value. Plain words become strings, and so does `7` for a key that
/// takes a string.
pub fn parse_value(key: &str, text: &str) -> Value {
    let takes_string = key.starts_with("labels.") || known_keys().get(resolve_key(key)).is_some_and(Value::is_str);
    let parsed: Option<Table> = format!("v = {text}").parse().ok();
    let parsed = parsed.and_then(|mut t| t.remove("v")).filter(|value| value.is_str() || !takes_string);
    parsed.unwrap_or_else(|| Value::String(text.to_owned()))
}

/// Maps with user-defined keys. They are not flattened.
const MAPS: [&str; 10] = [
    "labels",
    "adbc",
    "cache.store",
    "history.store",
    "stages.store",
    "traces.headers",
    "identity.certificates.roles",
    "identity.certificates.may",
    "identity.ldap.role_map",
    "identity.ldap.attributes",
];

/// The leaves of a table, with dotted keys.
pub fn flatten(prefix: &str, table: &Table) -> Vec<(String, Value)> {
    let mut leaves = Vec::new();
    for (key, value) in table {
        let dotted = if prefix.is_empty() { key.clone() } else { format!("{prefix}.{key}") };
        match value {
            Value::Table(inner) if !MAPS.contains(&dotted.as_str()) => leaves.extend(flatten(&dotted, inner)),
            _ => leaves.push((dotted, value.clone())),
        }
    }
    leaves
}

fn set(table: &mut Table, dotted: &str, value: Value) -> Result<()> {
    match dotted.split_once('.') {
        None => {
            table.insert(dotted.to_owned(), value);
            Ok(())
        }
        Some((head, rest)) => match table.entry(head).or_insert_with(|| Value::Table(Table::new())) {
            Value::Table(inner) => set(inner, rest, value),
            _ => Err(MeshError::invalid_config(format!("`{head}` is both a value and a section"))),
        },
    }
}

/// All configuration keys, dotted, each with a value of its type.
pub(crate) fn known_keys() -> BTreeMap<String, Value> {
    let mut whole = NodeConfig::default();
    // Optional keys must be set to be listed.
    whole.advertise = Some(String::new());
    whole.join_token = Some(String::new());
    whole.flight = FlightServer { advertise: Some(String::new()), ..whole.listen.into() };
    whole.postgres = whole.listen.into();
    whole.http = whole.listen.into();
    whole.mcp = whole.listen.into();
    whole.grpc_web = whole.listen.into();
    whole.level_max = Some(Default::default());
    whole.metrics = Some(whole.listen);
    let path = || Some(std::path::PathBuf::new());
    whole.gateway = Gateway { certificate: path(), key: path(), client_ca: path(), ..Gateway::default() };
    whole.identity.certificates = Some(CertificatesConfig::default());
    let directory = whole.identity.ldap.get_or_insert_default();
    directory.ca = path();
    directory.domain = Some(String::new());
    (whole.audit.dir, whole.audit.keep_days, whole.audit.keep_bytes_max) = (path(), Some(0), Some(0));
    (whole.embeddings.url, whole.embeddings.key, whole.embeddings.ca) =
        (Some(String::new()), Some(String::new()), path());
    (whole.model.url, whole.model.key, whole.model.ca) = (Some(String::new()), Some(String::new()), path());
    whole.cache.key = Some(String::new());
    whole.egress.limit_stores = Some(false);
    whole.egress.proxy = Some(String::new());
    let Vault { url, ca, namespace, role, credential, mount, .. } = &mut whole.vault;
    *ca = path();
    for text in [url, namespace, role, credential, mount] {
        *text = Some(String::new());
    }
    (whole.traces.url, whole.traces.ca) = (Some(String::new()), path());
    whole.lineage.url = Some(String::new());
    whole.lineage.key = Some(String::new());
    whole.lineage.ca = path();
    match Value::try_from(&whole) {
        Ok(Value::Table(table)) => flatten("", &table).into_iter().collect(),
        _ => BTreeMap::new(),
    }
}

fn check_key(key: &str, origin: &str) -> Result<()> {
    let known = known_keys();
    // Empty maps do not appear among the known keys.
    let in_map = MAPS.iter().any(|map| key == *map || key.strip_prefix(map).is_some_and(|rest| rest.starts_with('.')));
    if in_map || known.contains_key(key) {
        return Ok(());
    }
    let meant = nearest(key, known.keys().map(String::as_str).chain(deprecated::list_keys()));
    let hint = meant.map(|key| suggest_names(&[resolve_key(key)])).unwrap_or_default();
    Err(MeshError::invalid_config(format!("`{key}` (from {origin}) is not a configuration key{hint}")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]
    use greylag_protocol::ErrorCode;

    use super::*;

    fn env(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect()
    }

    #[test]
    fn later_layers_win_and_say_so() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "name = 'a'\nexpect = 3\nseeds = ['x:1']\njoin_token='gl1.-.f.00'\n[limits]\nqueue_statements_max = 7\n[labels]\nsite = 'b'\n").unwrap();
        let flags = [("name".to_owned(), Value::String("c".into()))];
        let loaded =
            load(Some(file.path()), env(&[("GREYLAG_EXPECT", "5"), ("GREYLAG_NAME", "b"), ("PATH", "/")]), &flags)
                .unwrap();
        assert_eq!(loaded.config.name, "c");
        assert_eq!(loaded.config.expect, 5);
        assert_eq!(loaded.config.limits.queue_statements_max, 7);
        assert_eq!(loaded.config.labels["site"], "b");
        assert_eq!(loaded.origins["name"], Origin::Flag);
        assert_eq!(loaded.origins["expect"], Origin::Environment("GREYLAG_EXPECT".into()));
    }

    #[test]
    fn an_address_alone_is_short_for_its_section() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "flight = '127.0.0.1:1'\n[postgres]\nlisten = '127.0.0.1:2'\n").unwrap();
        let flags = [("postgres".to_owned(), Value::String("127.0.0.1:3".into()))];
        let loaded = load(Some(file.path()), [], &flags).unwrap();
        let ports = [loaded.config.flight.listen, loaded.config.postgres.listen].map(|listen| listen.unwrap().port());
        assert_eq!((ports, &loaded.origins["postgres.listen"]), ([1, 3], &Origin::Flag));
    }

    #[test]
    fn a_section_that_repeats_a_short_address_says_what_to_do() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "flight = '127.0.0.1:1'\n[flight]\nlisten = '127.0.0.1:2'\n").unwrap();
        let error = load(Some(file.path()), [], &[]).unwrap_err();
        assert!(error.message.contains("line 2") && error.message.contains("change it there"), "{error}");
    }

    #[test]
    fn a_pem_file_is_found_beside_the_configuration_unless_the_working_directory_has_it() {
        let dir = tempfile::tempdir().unwrap();
        // Tests run in the folder of their crate, which has a `Cargo.toml`.
        for name in ["gateway.pem", "Cargo.toml", "flag.pem"] {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        let file = dir.path().join("greylag.toml");
        std::fs::write(
            &file,
            "[gateway]\ncertificate = 'gateway.pem'\nkey = 'Cargo.toml'\n[model]\nca = 'absent.pem'\n",
        )
        .unwrap();
        let flags = [("traces.ca".to_owned(), "flag.pem".into())];

        let config = load(Some(&file), [], &flags).unwrap().config;

        assert_eq!(config.gateway.certificate, Some(dir.path().join("gateway.pem")));
        assert_eq!(config.gateway.key, Some("Cargo.toml".into()));
        assert_eq!(config.model.ca, Some("absent.pem".into()));
        assert_eq!(config.traces.ca, Some("flag.pem".into()));
    }

    #[test]
    fn a_mistyped_key_is_named_with_the_one_that_was_meant() {
        let error = load(None, env(&[("GREYLAG_LIMITS__QUEUE_STATEMENT_MAX", "1")]), &[]).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidConfig);
        assert!(error.message.contains("did you mean `limits.queue_statements_max`?"), "{error}");
    }

    #[test]
    fn errors_name_file_line_and_key() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let issuer =
            "[[identity.issuers]]\nissuer = 'i'\naudience = ['a']\nalgorithms = ['ES256']\njwks = 'file:///k'\n";
        for (text, key, line) in [
            ("expect = '1'".to_owned(), "`expect`", 2),
            ("flight = 5".to_owned(), "`flight.listen`", 2),
            ("[limits]\n\nqueue_statements_max = -1".to_owned(), "`limits.queue_statements_max`", 4),
            ("[limits]\nqueue = 1".to_owned(), "`limits.queue`", 3),
            ("[audit]\nmode = 'strikt'".to_owned(), "`audit.mode`", 3),
            ("[labels]\nrack = 7".to_owned(), "`labels.rack`", 3),
            ("[timing]\nresult_idle_ms = 1".to_owned(), "`timing.result_idle_ms`", 3),
            (format!("{issuer}{}", issuer.replace("['a']", "'a'")), "`identity.issuers.audience`", 9),
            (format!("{issuer}{}", issuer.replace("['a']", "[]")), "`identity.issuers` entry 2", 7),
        ] {
            std::fs::write(file.path(), format!("name = 'a'\n{text}\n")).unwrap();
            let error = load(Some(file.path()), [], &[]).unwrap_err();
            let place = format!("(from {}, line {line})", file.path().display());
            assert!(error.message.contains(key) && error.message.contains(&place), "{text}: {error}");
        }
        std::fs::write(file.path(), "expect = 1\n").unwrap();
        for value in ["one", "0"] {
            let error = load(Some(file.path()), env(&[("GREYLAG_EXPECT", value)]), &[]).unwrap_err();
            assert!(error.message.contains("(from GREYLAG_EXPECT)"), "{error}");
        }
    }

    #[test]
    fn a_page_of_figures_off_loopback_has_to_be_wanted() {
        let metrics = |address: &str| ("metrics".to_owned(), Value::String(address.to_owned()));
        let exposed = || ("metrics_exposed".to_owned(), Value::Boolean(true));
        let error = load(None, [], &[metrics("0.0.0.0:9464")]).unwrap_err();
        assert!(error.code == ErrorCode::InvalidConfig && error.message.contains("metrics_exposed"), "{error}");
        for flags in
            [vec![metrics("127.0.0.1:9464")], vec![metrics("[::1]:9464")], vec![metrics("10.0.0.1:1"), exposed()]]
        {
            assert!(load(None, [], &flags).unwrap().config.metrics.is_some());
        }
    }

    #[test]
    fn who_is_let_in_is_read_from_a_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "[gateway]\ncertificate = 'c'\nkey = 'k'\nclient_ca = 'a'\n[identity.certificates]\n\
                    trust_domain = 'mesh.example'\n[identity.certificates.roles]\n'clinic/agent/a.7' = ['r']\n\
                    [identity.certificates.may]\n'clinic/agent/a.7' = { act_for = ['ada'] }\n\
                    [[identity.issuers]]\nissuer = 'i'\naudience = ['greylag']\nalgorithms = ['ES256']\n\
                    jwks = 'file:///k'\nrole_map = { 'dba' = 'admin' }\n";
        std::fs::write(file.path(), text).unwrap();
        let config =
            load(Some(file.path()), env(&[("GREYLAG_GATEWAY__ADVERTISE", "a.example:1")]), &[]).unwrap().config;
        let certificates = config.identity.certificates.unwrap();
        assert_eq!(certificates.roles["clinic/agent/a.7"], ["r"]);
        assert_eq!(certificates.may["clinic/agent/a.7"].act_for, ["ada"]);
        assert_eq!(config.identity.issuers[0].role_map.as_ref().unwrap()["dba"], "admin");
        assert_eq!(config.flight.advertise.as_deref(), Some("a.example:1"));
        std::fs::write(file.path(), "[gateway]\ncertificat = 'c'\n").unwrap();
        let error = load(Some(file.path()), [], &[]).unwrap_err();
        assert!(error.message.contains("did you mean `gateway.certificate`?"), "{error}");
    }

    #[test]
    fn memory_limits_follow_the_machine_unless_they_are_set() {
        let load_limits = |variables: &[(&str, &str)]| {
            let limits = load(None, env(variables), &[]).unwrap().config.limits;
            [limits.node_memory_bytes_max, limits.query_memory_bytes_max]
        };
        let machine = Limits::for_machine().node_memory_bytes_max;
        assert_eq!(load_limits(&[]), [machine, machine.div_ceil(2)]);
        assert_eq!(load_limits(&[("GREYLAG_LIMITS__NODE_MEMORY_BYTES_MAX", "1000")]), [1000, 500]);
        assert_eq!(load_limits(&[("GREYLAG_LIMITS__QUERY_MEMORY_BYTES_MAX", "300")]), [machine, 300]);
    }

    #[test]
    fn variables_of_others_are_no_errors() {
        let token = [("join_token".to_owned(), Value::String("env:GREYLAG_JOIN".into()))];
        assert!(load(None, env(&[("GREYLAG_JOIN", "secret")]), &token).unwrap().warnings.is_empty());
        for name in ["GREYLAG_SERVICE_HOST", "GREYLAG_PORT_7400_UDP", "GREYLAG_HTTP_PORT", "GREYLAG_A__B", "GREYLAG_"] {
            let loaded = load(None, env(&[(name, "secret")]), &[]).unwrap();
            assert_eq!(loaded.config, NodeConfig { limits: Limits::for_machine(), ..NodeConfig::default() });
            assert!(loaded.warnings[0].contains(name) && !loaded.warnings[0].contains("secret"));
        }
        let mistyped = load(None, env(&[("GREYLAG_DATADIR", "d")]), &[]).unwrap();
        assert!(mistyped.warnings[0].contains("did you mean `data_dir`?"));
    }

    #[test]
    fn a_name_or_label_may_look_like_a_number() {
        let config = load(None, env(&[("GREYLAG_NAME", "7"), ("GREYLAG_LABELS__SSD", "true")]), &[]).unwrap().config;
        assert_eq!((config.name.as_str(), config.labels["ssd"].as_str()), ("7", "true"));
    }
}
