//! What users keep from an earlier release. `files/` has each one's reference configuration with all examples enabled,
//! and the ticket in the handle that its `job submit` printed.

use std::path::{Path, PathBuf};

use greylag_gateways::flight::ticket::{Purpose, Sealer, Ticket};
use greylag_protocol::{
    ErrorCode, Result,
    deprecated::{Surface, find_current_name},
    principal::{Principal, PrincipalKind},
};
use toml::{Table, Value};

fn locate_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("compat/programs/files").join(name)
}

/// Dotted keys with their values. Items of lists are numbered.
fn list_leaves(key: &str, value: &Value) -> Vec<(String, Value)> {
    let below = |name: &str, value: &Value| list_leaves(format!("{key}.{name}").trim_start_matches('.'), value);
    match value {
        Value::Table(table) => table.iter().flat_map(|(name, value)| below(name, value)).collect(),
        Value::Array(items) => items.iter().enumerate().flat_map(|(at, item)| below(&at.to_string(), item)).collect(),
        leaf => vec![(key.to_owned(), leaf.clone())],
    }
}

#[test]
fn every_key_of_earlier_configurations_takes_effect() {
    for path in ["c2e87b9.toml", "3b136f7.toml"].map(locate_file) {
        let config = greylag_config::load(Some(&path), [], &[]).unwrap().config;
        let loaded = list_leaves("", &Value::try_from(config).unwrap());
        let written: Table = std::fs::read_to_string(&path).unwrap().parse().unwrap();
        for (key, value) in list_leaves("", &written.into()) {
            let key = if key == "flight" { "flight.listen" } else { &key };
            let key = find_current_name(Surface::ConfigKey, key).unwrap_or(key);
            assert!(loaded.contains(&(key.to_owned(), value)), "{key}");
        }
    }
}

/// Accepts the payload and the seal of this ticket, in place of its mesh's key.
struct SealerOf(Vec<u8>);

impl Sealer for SealerOf {
    fn seal(&self, _: &[u8]) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }

    fn is_genuine(&self, payload: &[u8], seal: &[u8]) -> bool {
        self.0.ends_with(seal) && !payload.is_empty() && self.0.windows(payload.len()).any(|part| part == payload)
    }
}

#[test]
fn a_job_handle_of_the_later_release_is_checked_like_a_new_one() {
    let [first, second] = ["c2e87b9.ticket", "3b136f7.ticket"].map(|name| std::fs::read(locate_file(name)).unwrap());
    let owner = Principal { id: "admin".into(), kind: PrincipalKind::Person, roles: vec![], attributes: [].into() };
    let namesake = Principal { attributes: [("organisation".into(), "other".into())].into(), ..owner.clone() };
    let sealer = SealerOf(second.clone());
    let open = |bytes: &[u8], caller: &Principal, now| Ticket::open(&sealer, bytes, &[Purpose::Job], caller, now);
    let ticket = open(&second, &owner, 0).unwrap();
    assert_eq!(
        (ticket.sql.as_str(), ticket.options.batch_rows, ticket.options.resumable),
        ("SELECT 7 AS n", 8192, true)
    );
    assert_eq!(open(&second, &namesake, 0).unwrap_err().code, ErrorCode::Unauthenticated);
    assert_eq!(open(&second, &owner, u64::MAX).unwrap_err().code, ErrorCode::TokenExpired);
    for at in 0..second.len() {
        let mut changed = second.clone();
        changed[at] ^= 1 << (at % 8);
        assert!(open(&changed, &owner, 0).is_err() && open(&second[..at], &owner, 0).is_err(), "byte {at}");
    }
    let refused = Ticket::open(&SealerOf(first.clone()), &first, &[Purpose::Job], &owner, 0).unwrap_err();
    assert!(refused.message.contains("before an upgrade"), "{refused}");
}
