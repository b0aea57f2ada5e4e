//! Deprecated keys work in every layer.

#![allow(clippy::unwrap_used)]

use greylag_protocol::{ErrorCode, Result};

use super::{list_keys, resolve_key};
use crate::{Loaded, load, load::known_keys, parse_value};

const OLD: [(&str, &str); 6] = [
    ("door.certificate", "c.pem"),
    ("door.key", "7"),
    ("door.client_ca", "ca.pem"),
    ("door.require_client_certificate", "true"),
    ("door.advertise", "a.example:1"),
    ("limits.door_connections_max", "9"),
];

/// Loads the same settings from a file, from the environment and from flags.
fn load_each_way(pairs: &[(&str, &str)]) -> [Result<Loaded>; 3] {
    let flags: Vec<_> = pairs.iter().map(|(key, text)| ((*key).to_owned(), parse_value(key, text))).collect();
    let lines: Vec<_> = flags.iter().map(|(key, value)| format!("{key} = {value}")).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), lines.join("\n")).unwrap();
    let name = |key: &str| format!("GREYLAG_{}", key.to_uppercase().replace('.', "__"));
    let variables = pairs.iter().map(|(key, text)| (name(key), (*text).to_owned()));
    [load(Some(file.path()), [], &[]), load(None, variables, &[]), load(None, [], &flags)]
}

#[test]
fn a_deprecated_key_sets_the_current_one_and_names_it() {
    let known = known_keys();
    assert!(list_keys().all(|key| !known.contains_key(key) && known.contains_key(resolve_key(key))));
    let current = OLD.map(|(key, text)| (resolve_key(key), text));
    for (old, new) in load_each_way(&OLD).into_iter().zip(load_each_way(&current)) {
        let (old, new) = (old.unwrap(), new.unwrap());
        assert_eq!(old.config, new.config);
        assert!(old.config.gateway.require_client_certificate && new.deprecations.is_empty());
        for (key, _) in current {
            assert!(old.deprecations.iter().any(|warning| warning.ends_with(&format!("use `{key}`"))), "{key}");
        }
    }
}

#[test]
fn both_names_must_agree_within_a_layer() {
    let (old, new) = ("limits.door_connections_max", "limits.gateway_connections_max");
    for pairs in [[(old, "1"), (new, "2")], [(new, "1"), (old, "2")]] {
        for error in load_each_way(&pairs).map(Result::unwrap_err) {
            assert_eq!(error.code, ErrorCode::InvalidConfig);
            assert!(error.message.contains(old) && error.message.contains(new), "{error}");
        }
    }
    assert!(load_each_way(&[(old, "1"), (new, "1")]).iter().all(Result::is_ok));
    assert!(load_each_way(&[("gateway.advertise", "a:1"), ("flight.advertise", "b:1")]).iter().all(Result::is_ok));
    let variable = ("GREYLAG_LIMITS__GATEWAY_CONNECTIONS_MAX".to_owned(), "1".to_owned());
    let overridden = load(None, [variable], &[(old.to_owned(), 2.into())]).unwrap();
    assert_eq!(overridden.config.limits.gateway_connections_max, 2);
}

#[test]
fn a_mistyped_deprecated_key_is_an_error() {
    for error in load_each_way(&[("door.client_cb", "ca.pem")]).map(Result::unwrap_err) {
        assert!(error.message.contains("did you mean `gateway.client_ca`?"), "{error}");
    }
}
