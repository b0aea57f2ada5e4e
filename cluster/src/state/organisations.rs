//! Organisations in the state.
//!
//! INVARIANT: an organisation's resources use only what it is granted, whoever declares them. What it has written never
//! becomes the mesh's own, whose runs have an administrator's rights.

use greylag_protocol::{
    MeshError, Result,
    ids::RESERVED_NAMES,
    level::Level,
    state::{ControlState, Organisation, Resource, ResourceId},
    vault::{VAULT_PREFIX, is_vault_path},
    wire,
};

use super::{
    change::Change,
    checks::check_name,
    metadata::{Limits, delete_named, put_within},
};

const ORGANISATIONS: Limits = Limits { kind: "organisation", count_max: 200, bytes_max: 8 << 10 };
const PREFIX_BYTES_MAX: usize = 24;
/// Of each kind of one organisation, so that it cannot use up the mesh's limits.
const OWNED_BYTES_MAX: usize = 512 << 10;

pub(super) fn put_organisation(state: &mut ControlState, new: &Organisation, expected: Option<u64>) -> Result<Change> {
    check_fields(new, state.level)?;
    let former = state.organisations.get(&new.name).map(|known| &known.value);
    if former.is_none_or(|former| former.prefix != new.prefix) {
        former.map(|former| check_empty(state, former)).transpose()?;
        check_prefix_free(state, new)?;
    }
    let mut owned = state.resources().into_iter().filter(|resource| new.owns(&resource.id()));
    owned
        .try_for_each(|resource| new.check_grants(&resource))
        .map_err(|error| MeshError::invalid_resource(format!("{}; change or drop that first", error.message)))?;
    put_within(&ORGANISATIONS, &mut state.organisations, &new.name, new, expected)
}

pub(super) fn delete_organisation(state: &mut ControlState, name: &str) -> Result<Change> {
    state.organisations.get(name).map(|known| check_empty(state, &known.value)).transpose()?;
    Ok(delete_named(&mut state.organisations, name))
}

/// GL2003 if the resource is an organisation's, and goes beyond its grants or its share.
pub(super) fn check_owned(state: &ControlState, resource: &Resource) -> Result<()> {
    let id = resource.id();
    let Some(owner) = state.find_owner(&id) else {
        return Ok(());
    };
    owner.check_grants(resource)?;
    let count_max = match resource {
        Resource::Tag { .. } | Resource::Trigger(_) => 16,
        Resource::Description(_) => 1_000,
        _ => 100,
    };
    let is_sibling = |other: &ResourceId| other.get_kind() == id.get_kind() && *other != id && owner.owns(other);
    let siblings: Vec<Resource> = state.resources().into_iter().filter(|other| is_sibling(&other.id())).collect();
    if siblings.len() >= count_max || wire::measure(&(&siblings, resource)).is_none_or(|all| all > OWNED_BYTES_MAX) {
        return Err(owner.refuse(&format!("{id}: there can be {count_max} of its kind, of {OWNED_BYTES_MAX} bytes")));
    }
    Ok(())
}

fn check_fields(organisation: &Organisation, level: Level) -> Result<()> {
    let Organisation { name, prefix, paths, secrets, hosts, .. } = organisation;
    check_name(name)?;
    let is_plain = prefix.starts_with(|c: char| c.is_ascii_lowercase())
        && prefix.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
    let has_bucket = |url: &str| url.split_once("://").is_some_and(|(_, rest)| !rest.is_empty());
    let is_secret = |secret: &String| match secret.strip_prefix(VAULT_PREFIX) {
        Some(path) => level >= Level::CREDENTIALS && is_vault_path(path.trim_end_matches('/')),
        None => secret.starts_with("env:") || secret.starts_with("file:/"),
    };
    let why = if !is_plain || prefix.len() > PREFIX_BYTES_MAX || RESERVED_NAMES.contains(&prefix.as_str()) {
        &format!("it needs a `prefix` of up to {PREFIX_BYTES_MAX} lower-case letters and digits that is not reserved")
    } else if paths.iter().any(|path| !path.starts_with('/') && !has_bucket(path)) {
        "each of its `paths` must be absolute, or the URL of a bucket"
    } else if !secrets.iter().all(is_secret) {
        "each of its `secrets` must be `env:NAME`, `env:BEGINNING*`, `file:/path` or `vault:PATH`"
    } else if hosts.iter().any(|host| host.is_empty() || host.contains("://")) {
        "each of its `hosts` must be `host` or `host:port`"
    } else {
        return Ok(());
    };
    Err(reject(organisation, why))
}

/// Only sources are handed over, with what describes them: their grants show that this is meant.
fn check_prefix_free(state: &ControlState, new: &Organisation) -> Result<()> {
    let is_in_the_way = |resource: &Resource| match resource {
        Resource::Source(_) | Resource::Description(_) | Resource::Contract(_) => false,
        Resource::Organisation(other) => other.prefix == new.prefix,
        Resource::View(view) if view.materialized.as_ref().is_some_and(|how| new.owns_identifier(&how.source)) => true,
        _ => new.owns(&resource.id()),
    };
    let Some(found) = state.resources().into_iter().find(is_in_the_way) else { return Ok(()) };
    Err(reject(new, &format!("{} uses the prefix `{}` already; choose another `prefix`", found.id(), new.prefix)))
}

fn check_empty(state: &ControlState, organisation: &Organisation) -> Result<()> {
    let owned = state.resources().iter().map(Resource::id).rfind(|id| organisation.owns(id));
    owned.map_or(Ok(()), |id| Err(reject(organisation, &format!("it still has the {id}; drop that first"))))
}

fn reject(organisation: &Organisation, why: &str) -> MeshError {
    MeshError::invalid_resource(format!("organisation `{}`: {why}", organisation.name))
}
