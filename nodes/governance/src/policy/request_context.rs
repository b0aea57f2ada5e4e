//! The principal, time and origin of a request as Cedar sees them: the principal's entities and the request's context.

use std::collections::{BTreeMap, HashSet};

use cedar_policy::{Context, EntityUid, PartialEntity, RestrictedExpression, Schema};
use greylag_protocol::{
    MeshError, Result,
    claims::Claims,
    duration::DAY_MILLIS,
    messages::control::TableName,
    principal::{Principal, Priority, attribute},
    state::{AttributeKind, GovernanceSettings},
};

use super::{
    deprecated::list_context_attributes,
    vocabulary::{self, ACTS_FOR, DeclaredAttributes, ISSUER, OWN_ISSUER, PRINCIPAL, principal_uid, uid},
};

/// Time and origin of a statement. All but `claims` is set by the mesh, not by the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestContext {
    /// The gateway, such as `flight`.
    pub origin: String,
    /// The mesh's configured environment, such as `production`.
    pub environment: String,
    pub now_unix_ms: i64,
    /// For `hour`, `minute` and `weekday`: the mesh's local time.
    pub utc_offset_minutes: i32,
    /// `context.claimed`: what the client claims about itself, unverified.
    pub claims: Claims,
}

const MINUTE_MS: i64 = 60_000;

impl RequestContext {
    pub fn new(settings: &GovernanceSettings, origin: &str, claims: &Claims, now_unix_ms: u64) -> Self {
        Self {
            origin: origin.to_owned(),
            environment: settings.environment.clone(),
            now_unix_ms: i64::try_from(now_unix_ms).unwrap_or(i64::MAX),
            utc_offset_minutes: settings.utc_offset_minutes,
            claims: claims.clone(),
        }
    }

    /// Local hour (0 to 23), minute, and day of the week (1 is Monday).
    pub fn local_time(&self) -> (i64, i64, i64) {
        let local = self.now_unix_ms.saturating_add(i64::from(self.utc_offset_minutes) * MINUTE_MS);
        let minutes = local.rem_euclid(DAY_MILLIS) / MINUTE_MS;
        // 1970 began on a Thursday.
        (minutes / 60, minutes % 60, (local.div_euclid(DAY_MILLIS) + 3).rem_euclid(7) + 1)
    }

    /// The request's context as a Cedar record.
    pub fn context(&self, principal: &Principal, tables: &[TableName]) -> Result<Context> {
        let (hour, minute, weekday) = self.local_time();
        let tables = tables.iter().map(|t| RestrictedExpression::new_string(t.to_string()));
        let mut pairs = vec![
            ("origin".to_owned(), RestrictedExpression::new_string(self.origin.clone())),
            ("environment".into(), RestrictedExpression::new_string(self.environment.clone())),
            ("priority".into(), RestrictedExpression::new_long(priority(principal.priority()))),
            ("now".into(), instant(self.now_unix_ms)?),
            ("hour".into(), RestrictedExpression::new_long(hour)),
            ("minute".into(), RestrictedExpression::new_long(minute)),
            ("weekday".into(), RestrictedExpression::new_long(weekday)),
            ("tables".into(), RestrictedExpression::new_set(tables)),
            ("claimed".into(), claimed(&self.claims)?),
        ];
        for name in list_context_attributes() {
            let value = principal.attribute(name).map(|value| RestrictedExpression::new_string(value.to_owned()));
            pairs.extend(value.map(|value| (name.to_owned(), value)));
        }
        Context::from_pairs(pairs).map_err(cannot_be_made)
    }
}

fn cannot_be_made(error: impl std::fmt::Display) -> MeshError {
    MeshError::internal(format!("the request context cannot be built: {error}"))
}

/// Empty texts count as missing, as in a principal's attributes.
fn claimed(claims: &Claims) -> Result<RestrictedExpression> {
    let texts = [("agent_id", &claims.agent_id), ("framework", &claims.framework), ("request_id", &claims.request_id)];
    let texts = texts.into_iter().filter_map(|(name, value)| {
        let value = value.as_ref().filter(|value| !value.is_empty())?;
        Some((name.to_owned(), RestrictedExpression::new_string(value.clone())))
    });
    let level =
        claims.priority.map(|requested| ("priority".to_owned(), RestrictedExpression::new_long(priority(requested))));
    RestrictedExpression::new_record(texts.chain(level)).map_err(cannot_be_made)
}

const fn priority(priority: Priority) -> i64 {
    match priority {
        Priority::Low => 0,
        Priority::Normal => 1,
        Priority::High => 2,
        Priority::Critical => 3,
    }
}

/// A Cedar datetime.
pub fn instant(unix_ms: i64) -> Result<RestrictedExpression> {
    format!("datetime(\"1970-01-01\").offset(duration(\"{unix_ms}ms\"))")
        .parse()
        .map_err(|e| MeshError::internal(format!("a time cannot be written as a Cedar datetime: {e}")))
}

/// The principal's parents. They have no parents of their own.
pub fn principal_parents(principal: &Principal) -> Result<HashSet<EntityUid>> {
    let roles = principal.roles.iter().map(|role| uid("Role", role));
    let groups = principal.groups().map(|group| uid("Group", group));
    let organisation = principal.organisation().map(|name| uid("Organisation", name));
    roles.chain(groups).chain(organisation).collect()
}

/// The principal, and the person for whom it acts.
pub fn principal_entities(
    principal: &Principal,
    declared: &DeclaredAttributes,
    schema: &Schema,
) -> Result<Vec<PartialEntity>> {
    let mut attributes = BTreeMap::new();
    let mut tags = BTreeMap::new();
    for (name, value) in &principal.attributes {
        if let Some(kind) = declared.get(name) {
            attributes.extend(declared_value(*kind, value).map(|v| (name.clone(), v)));
        } else if !attribute::is_reserved(name) && !PRINCIPAL.iter().any(|(built_in, _, _)| built_in == name) {
            tags.insert(name.clone(), RestrictedExpression::new_string(value.clone()));
        }
    }
    for (name, _, _) in PRINCIPAL {
        attributes.remove(name);
        let value = match name {
            "id" => Some(principal.id.as_str()),
            attribute::AGENT_ID => principal.agent_id(),
            _ => principal.attribute(name),
        };
        attributes.extend(value.map(|v| (name.to_owned(), RestrictedExpression::new_string(v.to_owned()))));
    }
    let issuer = principal.issuer().unwrap_or(OWN_ISSUER).to_owned();
    let issuer =
        (!declared.contains_key(ISSUER)).then(|| (ISSUER.to_owned(), RestrictedExpression::new_string(issuer)));
    attributes.extend(issuer.clone());
    let mut entities = Vec::new();
    attributes.remove(ACTS_FOR);
    if principal.attribute(attribute::ACTS_FOR).is_some()
        && let Some(person) = principal.person()
        && vocabulary::principal_type(principal.kind) != "User"
    {
        let person_uid = uid("User", person)?;
        attributes.insert(ACTS_FOR.into(), RestrictedExpression::new_entity_uid(person_uid.clone()));
        let id = [("id".to_owned(), RestrictedExpression::new_string(person.to_owned()))]
            .into_iter()
            .chain(issuer)
            .collect();
        entities.push(entity(person_uid, id, HashSet::new(), BTreeMap::new(), schema)?);
    }
    entities.push(entity(principal_uid(principal)?, attributes, principal_parents(principal)?, tags, schema)?);
    Ok(entities)
}

/// An entity whose attributes are all known.
pub fn entity(
    uid: EntityUid,
    attributes: BTreeMap<String, RestrictedExpression>,
    ancestors: HashSet<EntityUid>,
    tags: BTreeMap<String, RestrictedExpression>,
    schema: &Schema,
) -> Result<PartialEntity> {
    let attributes = attributes.into_iter().map(|(name, value)| (name.into(), value)).collect();
    let tags = tags.into_iter().map(|(name, value)| (name.into(), value)).collect();
    PartialEntity::new(uid, Some(attributes), Some(ancestors), Some(tags), schema)
        .map_err(|e| MeshError::internal(format!("an entity does not fit its schema: {e}")))
}

fn declared_value(kind: AttributeKind, value: &str) -> Option<RestrictedExpression> {
    match kind {
        AttributeKind::Text => Some(RestrictedExpression::new_string(value.to_owned())),
        AttributeKind::Integer => value.trim().parse().ok().map(RestrictedExpression::new_long),
        AttributeKind::Bool => value.trim().parse().ok().map(RestrictedExpression::new_bool),
        AttributeKind::Texts => {
            let texts = value.split(',').map(str::trim).filter(|text| !text.is_empty());
            Some(RestrictedExpression::new_set(texts.map(|text| RestrictedExpression::new_string(text.to_owned()))))
        }
    }
}
