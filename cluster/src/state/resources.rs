//! Puts and deletes declared resources. The proposer has already validated them; this code limits the size of the state
//! and keeps it the same on all nodes.
//!
//! INVARIANT: putting a resource again as it is changes nothing, whatever version was expected.

use greylag_protocol::{
    MeshError, Result, SourceName,
    state::{
        AttributeKind, ControlState, Governance, GovernanceSettings, MEMORIES, QuotaKey, QuotaLedger, Resource,
        ResourceId, StoredPolicy, TagPlace, Versioned,
    },
};

use super::{
    GOVERNANCE_NAME_BYTES_MAX,
    change::Change,
    checks::{check_name, check_version},
    governance::note_decisive,
    history, metadata, organisations, pools, schedules, sources, triggers, views,
};

/// Policies at a time.
const POLICIES_MAX: usize = 2_000;
/// A policy's text, bytes.
pub(super) const POLICY_BYTES_MAX: usize = 16 << 10;
/// All policies' texts together, bytes.
const POLICIES_BYTES_MAX: usize = 4 << 20;
/// Tags at a time, and places per tag.
const TAGS_MAX: usize = 128;
const TAG_PLACES_MAX: usize = 64;
/// Declared attributes of principals.
const ATTRIBUTES_MAX: usize = 256;
/// Budgets, and weights of organisations, in the settings.
const SETTINGS_LISTED_MAX: usize = 1024;
/// Quotas at a time.
const QUOTAS_MAX: usize = 1024;
const USERS: metadata::Limits = metadata::Limits { kind: "user", count_max: 2_000, bytes_max: 32 << 10 };

pub(super) fn put(
    state: &mut ControlState,
    resource: &Resource,
    expect_version: Option<u64>,
    by: &str,
    now_unix_ms: u64,
) -> Result<Change> {
    organisations::check_owned(state, resource)?;
    check_memory_table(state, resource)?;
    let id = resource.id();
    let before = state.resource(&id);
    let change = store(state, resource, expect_version, by, now_unix_ms)?;
    schedules::follow_resource(state, &id, before.as_ref());
    history::note(state, id, before, by, now_unix_ms);
    Ok(change)
}

/// All changes get one epoch. What is already gone is not deleted again, so that the command can be repeated.
pub(super) fn apply_all(
    state: &mut ControlState,
    resources: &[Resource],
    deleted: &[ResourceId],
    by: &str,
    now_unix_ms: u64,
) -> Result<Change> {
    deleted.iter().try_for_each(|id| check_not_followed(state, id))?;
    let mut draft = state.clone();
    for resource in resources {
        put(&mut draft, resource, None, by, now_unix_ms)?;
    }
    for id in deleted {
        if draft.resource(id).is_some() {
            delete(&mut draft, id, by, now_unix_ms)?;
        }
    }
    let change = Change::made_if(draft != *state);
    *state = draft;
    Ok(change)
}

/// There is one, and no view is stored in its place.
fn check_memory_table(state: &ControlState, resource: &Resource) -> Result<()> {
    let why = match (resource, state.find_memory_table()) {
        (Resource::Source(spec), Some(table)) if spec.has_memories() && table.source != spec.name.as_str() => {
            format!("the source `{}` stores the memories already", table.source)
        }
        (Resource::View(view), _) if view.name == MEMORIES && view.materialized.is_some() => {
            format!("a materialized view cannot be called `{MEMORIES}`")
        }
        _ => return Ok(()),
    };
    Err(MeshError::invalid_resource(why))
}

fn store(
    state: &mut ControlState,
    resource: &Resource,
    expect_version: Option<u64>,
    by: &str,
    now_unix_ms: u64,
) -> Result<Change> {
    if expect_version.is_some() && matches!(resource, Resource::Attribute { .. } | Resource::Quota { .. }) {
        let message = format!("{} has no version that could be expected", resource.id());
        return Err(MeshError::invalid_resource(message));
    }
    let had_user_roles = |name: &SourceName| state.sources.get(name).is_some_and(|known| known.spec.has_user_roles());
    let governance = &mut state.governance;
    let change = match resource {
        Resource::Source(spec) if spec.has_user_roles() || had_user_roles(&spec.name) => {
            sources::apply_source(state, spec, expect_version)?
        }
        Resource::Source(spec) => return sources::apply_source(state, spec, expect_version),
        Resource::View(view) if view.sharing.is_some() || views::is_shared(&state.views, &view.name) => {
            views::put(&mut state.views, view, expect_version)?
        }
        Resource::View(view) => return views::put(&mut state.views, view, expect_version),
        Resource::Term(term) => return metadata::put_term(&mut state.metadata, term, expect_version),
        Resource::Description(value) => return metadata::put_description(&mut state.metadata, value, expect_version),
        Resource::Dashboard(value) => return metadata::put_dashboard(&mut state.metadata, value, expect_version),
        Resource::Contract(value) => return metadata::put_contract(state, value, expect_version),
        Resource::Organisation(value) => return organisations::put_organisation(state, value, expect_version),
        Resource::Trigger(value) => return triggers::put_trigger(state, value, expect_version, now_unix_ms),
        Resource::Pool(value) => return pools::put_pool(&mut state.pools, value, expect_version),
        Resource::Quota { key, limit } => return put_quota(&mut governance.quotas, key, *limit, now_unix_ms),
        Resource::Policy { id, text } => {
            let (text, changed_by) = (text.clone(), by.to_owned());
            let stored = StoredPolicy { text, version: 0, changed_by, changed_unix_ms: now_unix_ms };
            put_policy(governance, id, stored, expect_version)?
        }
        Resource::Tag { tag, places } => put_tag(governance, tag, places, expect_version)?,
        Resource::Attribute { name, kind } => put_attribute(governance, name, *kind)?,
        Resource::Governance(settings) => put_settings(governance, settings, expect_version)?,
        Resource::User(user) => metadata::put_within(&USERS, &mut governance.users, &user.name, user, expect_version)?,
    };
    Ok(note_decisive(state, change))
}

/// Sources and policies that do not exist are an error; for all others, nothing changes.
pub(super) fn delete(state: &mut ControlState, id: &ResourceId, by: &str, now_unix_ms: u64) -> Result<Change> {
    check_not_followed(state, id)?;
    let before = state.resource(id);
    let change = remove(state, id, now_unix_ms)?;
    schedules::follow_resource(state, id, before.as_ref());
    history::note(state, id.clone(), before, by, now_unix_ms);
    Ok(change)
}

/// Only an edge of the source can drop the slot of a view that follows one of its tables.
fn check_not_followed(state: &ControlState, id: &ResourceId) -> Result<()> {
    let ResourceId::Source(source) = id else { return Ok(()) };
    match state.list_followers().find(|follower| follower.table.source == source.as_str()) {
        Some(follower) => Err(MeshError::invalid_resource(format!(
            "the view `{}` holds a replication slot in `{source}`: drop that view first",
            follower.view.name
        ))),
        None => Ok(()),
    }
}

fn remove(state: &mut ControlState, id: &ResourceId, now_unix_ms: u64) -> Result<Change> {
    let governance = &mut state.governance;
    let change = match id {
        ResourceId::Source(name) => return sources::drop_source(state, name),
        ResourceId::View(name) if views::is_shared(&state.views, name) => views::delete(&mut state.views, name)?,
        ResourceId::View(name) => return views::delete(&mut state.views, name),
        ResourceId::Term(name) => return metadata::delete_term(&mut state.metadata, name),
        ResourceId::Description(name) => return Ok(metadata::delete_named(&mut state.metadata.descriptions, name)),
        ResourceId::Dashboard(name) => return Ok(metadata::delete_named(&mut state.metadata.dashboards, name)),
        ResourceId::Contract(name) => return Ok(metadata::delete_named(&mut state.contracts, name)),
        ResourceId::Organisation(name) => return organisations::delete_organisation(state, name),
        ResourceId::Trigger(name) => return Ok(triggers::delete_trigger(state, name)),
        ResourceId::Pool(name) => return pools::delete_pool(&mut state.pools, name),
        ResourceId::Quota(key) => {
            return Ok(Change::QuotaLimit { changed: governance.quotas.set_limit(key, None, now_unix_ms) });
        }
        ResourceId::Policy(id) => match governance.policies.remove(id) {
            Some(_) => Change::Made,
            None => return Err(MeshError::invalid_resource(format!("no policy is called `{id}`"))),
        },
        ResourceId::Tag(tag) => {
            let removed = governance.tags.remove(tag);
            Change::Source { version: removed.as_ref().map_or(0, |tag| tag.version), changed: removed.is_some() }
        }
        ResourceId::Attribute(name) => {
            Change::Source { version: 0, changed: governance.attributes.remove(name).is_some() }
        }
        ResourceId::User(name) => metadata::delete_named(&mut governance.users, name),
        ResourceId::Governance => {
            return Err(MeshError::invalid_resource("the governance settings cannot be deleted"));
        }
    };
    Ok(note_decisive(state, change))
}

fn put_quota(ledger: &mut QuotaLedger, key: &QuotaKey, limit: u64, now_unix_ms: u64) -> Result<Change> {
    // Principals without an organisation are counted under the empty name.
    if !key.organisation.is_empty() {
        check_name(&key.organisation)?;
    }
    key.agent.as_deref().map(check_name).transpose()?;
    if ledger.quotas.len() >= QUOTAS_MAX && !ledger.quotas.contains_key(key) {
        return Err(MeshError::proposal_refused(format!("the mesh is limited to {QUOTAS_MAX} quotas")));
    }
    Ok(Change::QuotaLimit { changed: ledger.set_limit(key, Some(limit), now_unix_ms) })
}

fn put_policy(
    governance: &mut Governance,
    id: &str,
    mut policy: StoredPolicy,
    expect_version: Option<u64>,
) -> Result<Change> {
    let known = governance.policies.get(id);
    let version = known.map_or(0, |p| p.version);
    if known.is_some_and(|p| p.text == policy.text) {
        return Ok(Change::Source { version, changed: false });
    }
    check_version(&format!("policy `{id}`"), version, expect_version)?;
    check_name(id)?;
    if policy.text.len() > POLICY_BYTES_MAX || policy.changed_by.len() > GOVERNANCE_NAME_BYTES_MAX {
        return Err(MeshError::proposal_refused(format!("policy `{id}` is over {POLICY_BYTES_MAX} bytes")));
    }
    if known.is_none() && governance.policies.len() >= POLICIES_MAX {
        return Err(MeshError::proposal_refused(format!("the mesh is limited to {POLICIES_MAX} policies")));
    }
    let others = governance.policies.iter().filter(|(other, _)| *other != id).map(|(_, p)| p.text.len());
    if others.sum::<usize>() + policy.text.len() > POLICIES_BYTES_MAX {
        return Err(MeshError::proposal_refused(format!(
            "the mesh's policies would exceed {POLICIES_BYTES_MAX} bytes in total"
        )));
    }
    policy.version = version + 1;
    governance.policies.insert(id.to_owned(), policy);
    Ok(Change::Source { version: version + 1, changed: true })
}

fn put_tag(governance: &mut Governance, tag: &str, places: &[TagPlace], expect_version: Option<u64>) -> Result<Change> {
    let known = governance.tags.get(tag);
    let version = known.map_or(0, |t| t.version);
    if known.is_some_and(|t| t.value == places) {
        return Ok(Change::Source { version, changed: false });
    }
    check_version(&format!("tag `{tag}`"), version, expect_version)?;
    check_name(tag)?;
    if places.len() > TAG_PLACES_MAX {
        return Err(MeshError::proposal_refused(format!(
            "tag `{tag}` has more than {TAG_PLACES_MAX} places: use patterns"
        )));
    }
    for place in places {
        check_name(&place.tables)?;
        place.columns.as_deref().map(check_name).transpose()?;
    }
    if known.is_none() && governance.tags.len() >= TAGS_MAX {
        return Err(MeshError::proposal_refused(format!("the mesh is limited to {TAGS_MAX} tags")));
    }
    let version = version + 1;
    governance.tags.insert(tag.to_owned(), Versioned { version, value: places.to_vec() });
    Ok(Change::Source { version, changed: true })
}

fn put_attribute(governance: &mut Governance, name: &str, kind: AttributeKind) -> Result<Change> {
    check_name(name)?;
    if governance.attributes.len() >= ATTRIBUTES_MAX && !governance.attributes.contains_key(name) {
        return Err(MeshError::proposal_refused(format!(
            "the mesh is limited to {ATTRIBUTES_MAX} declared attributes"
        )));
    }
    let changed = governance.attributes.insert(name.to_owned(), kind) != Some(kind);
    Ok(Change::Source { version: 0, changed })
}

fn put_settings(
    governance: &mut Governance,
    settings: &GovernanceSettings,
    expect_version: Option<u64>,
) -> Result<Change> {
    let version = governance.settings.version;
    if governance.settings.value == *settings {
        return Ok(Change::Source { version, changed: false });
    }
    check_version("the governance settings", version, expect_version)?;
    check_name(&settings.environment)?;
    if settings.budgets.len() > SETTINGS_LISTED_MAX || settings.weights.len() > SETTINGS_LISTED_MAX {
        return Err(MeshError::proposal_refused(format!(
            "the settings are limited to {SETTINGS_LISTED_MAX} budgets and as many weights"
        )));
    }
    let names = settings.budgets.iter().flat_map(|b| [&b.organisation, &b.role, &b.agent]).flatten();
    for name in names.chain(settings.weights.keys()) {
        check_name(name)?;
    }
    governance.settings = Versioned { version: version + 1, value: settings.clone() };
    Ok(Change::Source { version: version + 1, changed: true })
}
