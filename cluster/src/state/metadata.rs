//! Descriptions, glossary terms and dashboards in the state.
//!
//! INVARIANT: a description names only terms that exist.

use std::collections::BTreeMap;

use greylag_protocol::{
    MeshError, Result,
    state::{Contract, ControlState, Dashboard, Description, GlossaryTerm, Metadata, Versioned},
    wire,
};
use serde::Serialize;

use super::{change::Change, checks::check_version};

/// The limits of one kind. Sizes are in bytes, and apply to one resource and to all together.
pub(super) struct Limits {
    pub kind: &'static str,
    pub count_max: usize,
    pub bytes_max: usize,
}

const DESCRIPTIONS: Limits = Limits { kind: "description", count_max: 10_000, bytes_max: 8 << 10 };
const TERMS: Limits = Limits { kind: "term", count_max: 2_000, bytes_max: 8 << 10 };
const DASHBOARDS: Limits = Limits { kind: "dashboard", count_max: 200, bytes_max: 64 << 10 };
const CONTRACTS: Limits = Limits { kind: "contract", count_max: 500, bytes_max: 32 << 10 };
const TOTAL_BYTES_MAX: usize = 2 << 20;

pub(super) fn put_description(all: &mut Metadata, value: &Description, expected: Option<u64>) -> Result<Change> {
    if let Some(term) = value.terms.iter().find(|term| !all.terms.contains_key(*term)) {
        let message = format!("description `{}`: there is no term `{term}`; declare it with `kind: Term`", value.name);
        return Err(MeshError::invalid_resource(message));
    }
    put_within(&DESCRIPTIONS, &mut all.descriptions, &value.name, value, expected)
}

pub(super) fn put_term(all: &mut Metadata, value: &GlossaryTerm, expected: Option<u64>) -> Result<Change> {
    put_within(&TERMS, &mut all.terms, &value.name, value, expected)
}

pub(super) fn put_dashboard(all: &mut Metadata, value: &Dashboard, expected: Option<u64>) -> Result<Change> {
    put_within(&DASHBOARDS, &mut all.dashboards, &value.name, value, expected)
}

pub(super) fn put_contract(state: &mut ControlState, value: &Contract, expected: Option<u64>) -> Result<Change> {
    let others = state.contracts.values().filter(|other| other.value.name != value.name);
    let mut taken = others.flat_map(|other| other.value.metrics.keys());
    if let Some(name) = taken.find(|name| value.metrics.contains_key(*name)) {
        return Err(MeshError::invalid_resource(format!(
            "another contract has the metric `{name}`; choose another name"
        )));
    }
    put_within(&CONTRACTS, &mut state.contracts, &value.name, value, expected)
}

/// GL6002 if a description names it.
pub(super) fn delete_term(all: &mut Metadata, name: &str) -> Result<Change> {
    if let Some(user) = all.descriptions.values().find(|known| known.value.terms.iter().any(|term| term == name)) {
        let message = format!("description `{}` names the term `{name}`: change or drop it first", user.value.name);
        return Err(MeshError::invalid_resource(message));
    }
    Ok(delete_named(&mut all.terms, name))
}

pub(super) fn delete_named<T>(all: &mut BTreeMap<String, Versioned<T>>, name: &str) -> Change {
    let removed = all.remove(name);
    Change::Source { version: removed.as_ref().map_or(0, |known| known.version), changed: removed.is_some() }
}

pub(super) fn put_within<T: Clone + PartialEq + Serialize>(
    &Limits { kind, count_max, bytes_max }: &Limits,
    all: &mut BTreeMap<String, Versioned<T>>,
    name: &str,
    value: &T,
    expect_version: Option<u64>,
) -> Result<Change> {
    let known = all.get(name);
    let version = known.map_or(0, |known| known.version);
    if known.is_some_and(|known| known.value == *value) {
        return Ok(Change::Source { version, changed: false });
    }
    check_version(&format!("{kind} `{name}`"), version, expect_version)?;
    let measure = |value: &T| wire::measure(value).unwrap_or(TOTAL_BYTES_MAX);
    if measure(value) > bytes_max {
        return Err(MeshError::proposal_refused(format!("{kind} `{name}` is over {bytes_max} bytes")));
    }
    let others = all.iter().filter(|(other, _)| *other != name).map(|(_, other)| measure(&other.value));
    if known.is_none() && all.len() >= count_max || others.sum::<usize>() + measure(value) > TOTAL_BYTES_MAX {
        return Err(MeshError::proposal_refused(format!(
            "the mesh is limited to {count_max} {kind}s, of {TOTAL_BYTES_MAX} bytes in total"
        )));
    }
    all.insert(name.to_owned(), Versioned { version: version + 1, value: value.clone() });
    Ok(Change::Source { version: version + 1, changed: true })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn define_term(name: &str, bytes: usize) -> GlossaryTerm {
        GlossaryTerm { name: name.into(), definition: "x".repeat(bytes), owner: None }
    }

    #[test]
    fn a_term_exists_as_long_as_a_description_names_it() {
        let mut all = Metadata::default();
        let description = Description { name: "shop".into(), terms: vec!["order".into()], ..Description::default() };
        assert!(put_description(&mut all, &description, None).is_err());
        assert!(put_term(&mut all, &define_term("order", 1), None).is_ok());
        assert!(put_description(&mut all, &description, Some(1)).is_err());
        assert!(put_description(&mut all, &description, Some(0)).is_ok());
        assert!(delete_term(&mut all, "order").is_err());
        delete_named(&mut all.descriptions, "shop");
        assert!(delete_term(&mut all, "order").is_ok() && all.is_empty());
    }

    #[test]
    fn sizes_are_limited_and_a_full_mesh_can_still_change_what_it_has() {
        let mut all = Metadata::default();
        assert!(put_term(&mut all, &define_term("long", TERMS.bytes_max), None).is_err());
        let stored = (0..).take_while(|n| put_term(&mut all, &define_term(&format!("t{n}"), 8_000), None).is_ok());
        assert_eq!(stored.count(), TOTAL_BYTES_MAX / 8_008);
        assert!(put_term(&mut all, &define_term("t0", 7_999), None).is_ok());
    }
}
