//! Reference semantics of policies: asks Cedar's own authorizer about single rows, columns and tables. Decisions must
//! match it, as masks must match [`mask::apply`].
//!
//! It is slow and of no use to a planner, because it needs the rows. It uses neither residuals nor row filters, and
//! builds its own entities. Of Greylag's own code it relies on [`Policy`] for the annotations, and on the local time.
//!
//! Tests compare it with the decision engine and with every source, using random policies and rows.
//!
//! INVARIANT: nothing here is used to make a decision, so that the two can differ.

use std::collections::{BTreeMap, BTreeSet};

use cedar_policy::{
    Authorizer, Context, Decision, Effect, Entities, Entity, EntityId, EntityTypeName, EntityUid, PolicyId, PolicySet,
    Request, RestrictedExpression,
};
use chrono::{DateTime, Datelike, SecondsFormat};
use greylag_protocol::{
    MeshError, Result,
    filter::FilterValue,
    messages::control::{Action, TableName},
    name::dotted,
    obligation::Mask,
    principal::{Principal, PrincipalKind, Priority, attribute},
    state::AttributeKind,
};

use super::{
    catalog::{TableFacts, ValueKind},
    mask,
    request_context::RequestContext,
    stored::{Mode, Policy},
    vocabulary::DeclaredAttributes,
};

/// A row: its columns that are not NULL.
pub type Row = BTreeMap<String, FilterValue>;

/// The resource of a request.
#[derive(Debug, Clone, Copy)]
pub enum Subject<'a> {
    Row(&'a TableFacts, &'a Row),
    Column(&'a TableFacts, &'a str),
    Table(&'a TableFacts),
    Mesh,
}

/// Answers questions about one principal, within one statement.
pub struct Reference<'a> {
    policies: Vec<(&'a Policy, cedar_policy::Policy)>,
    permit_all: cedar_policy::Policy,
    principal: EntityUid,
    /// The principal, the person for whom it acts, and the actions.
    entities: Vec<Entity>,
    context: Context,
    authorizer: Authorizer,
}

impl<'a> Reference<'a> {
    /// `tables` are all tables of the statement.
    pub fn new(
        policies: &'a [Policy],
        principal: &Principal,
        request_context: &RequestContext,
        tables: &[TableName],
        declared: &DeclaredAttributes,
    ) -> Result<Self> {
        let parse = |policy: &'a Policy| {
            let parsed = cedar_policy::Policy::parse(Some(PolicyId::new(&policy.id)), &policy.text).map_err(failed)?;
            Ok((policy, parsed))
        };
        let mut entities = principal_entities(principal, declared)?;
        let read = entity_uid("Action", "read")?;
        entities.push(entity(read.clone(), [], vec![])?);
        for name in ["select", "describe", "explain"] {
            entities.push(entity(entity_uid("Action", name)?, [], vec![read.clone()])?);
        }
        entities.push(entity(entity_uid("Action", "manage")?, [], vec![])?);
        let permit_all =
            cedar_policy::Policy::parse(Some(PolicyId::new("\u{0}all")), "permit(principal, action, resource);");
        Ok(Self {
            permit_all: permit_all.map_err(failed)?,
            policies: policies.iter().map(parse).collect::<Result<_>>()?,
            principal: entity_uid(type_of(principal.kind), &principal.id)?,
            entities,
            context: context(principal, request_context, tables)?,
            authorizer: Authorizer::new(),
        })
    }

    /// Whether Cedar permits the action by the policies up to a mode, without those that mask.
    pub fn permits(&self, action: Action, subject: Subject<'_>, upto: Mode) -> Result<bool> {
        let policies = self.about(subject, upto).filter(|(policy, _)| policy.mask.is_none());
        self.ask(action, subject, policies.map(|(_, cedar)| cedar.clone()))
    }

    /// Whether one policy holds, according to Cedar alone. `None` if no such policy is about the subject.
    pub fn holds(&self, id: &str, action: Action, subject: Subject<'_>) -> Result<Option<bool>> {
        let found = self.about(subject, Mode::Log).find(|(policy, _)| policy.id == id);
        found.map(|(_, cedar)| self.decides(cedar, action, subject)).transpose()
    }

    /// Whether a forbid without a mask reaches a column.
    pub fn hides(&self, action: Action, table: &TableFacts, column: &str, upto: Mode) -> Result<bool> {
        let subject = Subject::Column(table, column);
        let forbids = self.about(subject, upto).filter(|(p, _)| p.effect == Effect::Forbid && p.mask.is_none());
        for (_, cedar) in forbids {
            if self.decides(cedar, action, subject)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The strongest mask that holds for a column in one row.
    pub fn mask(&self, table: &TableFacts, column: &str, row: &Row, upto: Mode) -> Result<Option<Mask>> {
        let Some(facts) = table.column(column) else { return Ok(None) };
        let mut strongest: Option<Mask> = None;
        for subject in [Subject::Row(table, row), Subject::Column(table, column)] {
            for (policy, cedar) in self.about(subject, upto) {
                let Some(requested) = &policy.mask else { continue };
                if matches!(subject, Subject::Row(..)) && !policy.names_column(column) {
                    continue;
                }
                if self.decides(cedar, Action::Select, subject)? {
                    let requested = mask::fitting(requested, facts);
                    if strongest.as_ref().is_none_or(|s| s.strength() < requested.strength()) {
                        strongest = Some(requested);
                    }
                }
            }
        }
        Ok(strongest)
    }

    fn about(
        &self,
        subject: Subject<'_>,
        upto: Mode,
    ) -> impl Iterator<Item = &(&'a Policy, cedar_policy::Policy)> + use<'_, 'a> {
        let table = match subject {
            Subject::Row(table, _) | Subject::Column(table, _) | Subject::Table(table) => Some(table.name.clone()),
            Subject::Mesh => None,
        };
        self.policies
            .iter()
            .filter(move |(p, _)| p.mode <= upto && table.as_ref().is_none_or(|table| p.is_about(table)))
    }

    /// A permit holds if it permits on its own; a forbid, if it turns a permit for everything into a denial.
    fn decides(&self, cedar: &cedar_policy::Policy, action: Action, subject: Subject<'_>) -> Result<bool> {
        if cedar.effect() == Effect::Permit {
            return self.ask(action, subject, [cedar.clone()]);
        }
        Ok(!self.ask(action, subject, [cedar.clone(), self.permit_all.clone()])?)
    }

    fn ask(
        &self,
        action: Action,
        subject: Subject<'_>,
        policies: impl IntoIterator<Item = cedar_policy::Policy>,
    ) -> Result<bool> {
        let resource = resource(subject)?;
        let name = match action {
            Action::Select => "select",
            Action::Describe => "describe",
            Action::Explain => "explain",
            Action::Manage => "manage",
        };
        let action = entity_uid("Action", name)?;
        let (principal, context) = (self.principal.clone(), self.context.clone());
        let request = Request::new(principal, action, resource.uid(), context, None).map_err(failed)?;
        let all = self.entities.iter().cloned().chain([resource]);
        let entities = Entities::from_entities(all, None).map_err(failed)?;
        let policies = PolicySet::from_policies(policies).map_err(failed)?;
        Ok(self.authorizer.is_authorized(&request, &policies, &entities).decision() == Decision::Allow)
    }
}

fn failed(error: impl std::fmt::Display) -> MeshError {
    MeshError::internal(format!("the Cedar authorizer failed: {error}"))
}

fn entity_uid(type_name: &str, id: &str) -> Result<EntityUid> {
    let type_name: EntityTypeName = type_name.parse().map_err(failed)?;
    Ok(EntityUid::from_type_name_and_id(type_name, EntityId::new(id)))
}

fn entity(
    uid: EntityUid,
    attributes: impl IntoIterator<Item = (String, RestrictedExpression)>,
    parents: Vec<EntityUid>,
) -> Result<Entity> {
    Entity::new_with_tags(uid, attributes, parents, []).map_err(failed)
}

fn text(text: &str) -> RestrictedExpression {
    RestrictedExpression::new_string(text.to_owned())
}

const fn type_of(kind: PrincipalKind) -> &'static str {
    match kind {
        PrincipalKind::Person => "User",
        PrincipalKind::Agent => "Agent",
        PrincipalKind::Service => "Machine",
    }
}

fn principal_entities(principal: &Principal, declared: &DeclaredAttributes) -> Result<Vec<Entity>> {
    const OF_TOKENS: [&str; 3] = [attribute::ORGANISATION, attribute::AGENT_ID, attribute::FRAMEWORK];
    let mut attributes = BTreeMap::from([("id".to_owned(), text(&principal.id))]);
    for name in OF_TOKENS {
        attributes.extend(principal.attribute(name).map(|value| (name.to_owned(), text(value))));
    }
    if principal.kind == PrincipalKind::Agent {
        attributes.insert("agent_id".to_owned(), text(&principal.id));
    }
    let mut tags = Vec::new();
    let mut parents: BTreeSet<(&str, &str)> = principal.roles.iter().map(|role| ("Role", role.as_str())).collect();
    parents.extend(principal.attribute(attribute::ORGANISATION).map(|name| ("Organisation", name)));
    for (name, value) in &principal.attributes {
        let built_in = name == "id" || OF_TOKENS.contains(&name.as_str());
        match (name.strip_prefix(attribute::GROUP_PREFIX), declared.get(name)) {
            (Some(group), _) => {
                parents.insert(("Group", group));
            }
            _ if built_in || ["acts_for", "scopes", "credential", "made_with"].contains(&&**name) => {}
            _ if name.starts_with("may:") => {}
            (None, Some(kind)) => attributes.extend(of_kind(*kind, value).map(|value| (name.clone(), value))),
            (None, None) => tags.push((name.clone(), text(value))),
        }
    }
    let mut entities = Vec::new();
    if let (PrincipalKind::Agent | PrincipalKind::Service, Some(person)) =
        (principal.kind, principal.attribute(attribute::ACTS_FOR))
    {
        let uid = entity_uid("User", person)?;
        attributes.insert("acts_for".into(), RestrictedExpression::new_entity_uid(uid.clone()));
        entities.push(entity(uid, [("id".to_owned(), text(person))], vec![])?);
    }
    let parents = parents.into_iter().map(|(kind, id)| entity_uid(kind, id)).collect::<Result<Vec<_>>>()?;
    let uid = entity_uid(type_of(principal.kind), &principal.id)?;
    entities.push(Entity::new_with_tags(uid, attributes, parents, tags).map_err(failed)?);
    Ok(entities)
}

fn of_kind(kind: AttributeKind, value: &str) -> Option<RestrictedExpression> {
    Some(match kind {
        AttributeKind::Text => text(value),
        AttributeKind::Integer => RestrictedExpression::new_long(value.trim().parse().ok()?),
        AttributeKind::Bool => RestrictedExpression::new_bool(value.trim().parse().ok()?),
        AttributeKind::Texts => {
            RestrictedExpression::new_set(value.split(',').map(str::trim).filter(|t| !t.is_empty()).map(text))
        }
    })
}

fn context(principal: &Principal, request_context: &RequestContext, tables: &[TableName]) -> Result<Context> {
    let (hour, minute, weekday) = request_context.local_time();
    let level = |priority| match priority {
        Priority::Low => 0,
        Priority::Normal => 1,
        Priority::High => 2,
        Priority::Critical => 3,
    };
    let claims = &request_context.claims;
    let said = |value: &Option<String>| value.as_deref().filter(|value| !value.is_empty()).map(text);
    let claimed = [
        ("agent_id", said(&claims.agent_id)),
        ("framework", said(&claims.framework)),
        ("request_id", said(&claims.request_id)),
        ("priority", claims.priority.map(|priority| RestrictedExpression::new_long(level(priority)))),
    ];
    let claimed = claimed.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    let pairs = vec![
        ("origin", text(&request_context.origin)),
        ("environment", text(&request_context.environment)),
        ("priority", RestrictedExpression::new_long(level(principal.priority()))),
        ("now", instant(request_context.now_unix_ms)?),
        ("hour", RestrictedExpression::new_long(hour)),
        ("minute", RestrictedExpression::new_long(minute)),
        ("weekday", RestrictedExpression::new_long(weekday)),
        ("tables", RestrictedExpression::new_set(tables.iter().map(|table| text(&table.to_string())))),
        ("claimed", RestrictedExpression::new_record(claimed).map_err(failed)?),
    ];
    let deprecated = principal.attribute("framework").map(|framework| ("framework", text(framework)));
    Context::from_pairs(pairs.into_iter().chain(deprecated).map(|(name, value)| (name.to_owned(), value)))
        .map_err(failed)
}

fn resource(subject: Subject<'_>) -> Result<Entity> {
    let (table, of_column) = match subject {
        Subject::Mesh => return entity(entity_uid("Mesh", "mesh")?, [], vec![]),
        Subject::Row(table, _) | Subject::Table(table) => (table, None),
        Subject::Column(table, column) => (table, table.column(column)),
    };
    let TableName { source, schema, table: name } = &table.name;
    let full = table.name.to_string();
    let mut parents = vec![entity_uid("Source", source)?, entity_uid("Schema", &dotted([&**source, schema]))?];
    for tag in table.tags.iter().chain(of_column.iter().flat_map(|column| &column.tags)) {
        parents.push(entity_uid("Tag", tag)?);
    }
    let texts = |pairs: [(&str, &str); 3]| pairs.map(|(name, value)| (name.to_owned(), text(value)));
    match subject {
        Subject::Table(_) => entity(
            entity_uid("Table", &full)?,
            texts([("name", name), ("schema", schema), ("source", source)]),
            parents,
        ),
        Subject::Column(_, column) => {
            parents.push(entity_uid("Table", &full)?);
            let type_name = of_column.map_or("", |column| &column.type_name);
            let attributes = texts([("name", column), ("table", &full), ("type", type_name)]);
            entity(entity_uid("Column", &table.name.column(column))?, attributes, parents)
        }
        Subject::Row(_, row) => {
            parents.push(entity_uid("Table", &full)?);
            let mut attributes = Vec::new();
            for column in &table.columns {
                if let Some(value) = row.get(&column.name).filter(|value| Some(kind_of(value)) == column.kind) {
                    attributes.push((column.name.clone(), attribute_of(value)?));
                }
            }
            entity(entity_uid("Row", "\u{0}one")?, attributes, parents)
        }
        Subject::Mesh => Err(MeshError::internal("the mesh is in nothing")),
    }
}

const fn kind_of(value: &FilterValue) -> ValueKind {
    match value {
        FilterValue::Bool(_) => ValueKind::Bool,
        FilterValue::Integer(_) => ValueKind::Integer,
        FilterValue::Text(_) => ValueKind::Text,
        FilterValue::Decimal(_) => ValueKind::Decimal,
        FilterValue::Instant(_) => ValueKind::Instant,
    }
}

fn attribute_of(value: &FilterValue) -> Result<RestrictedExpression> {
    Ok(match value {
        FilterValue::Bool(value) => RestrictedExpression::new_bool(*value),
        FilterValue::Integer(value) => RestrictedExpression::new_long(*value),
        FilterValue::Text(value) => text(value),
        FilterValue::Decimal(units) => {
            let sign = if *units < 0 { "-" } else { "" };
            let (whole, fraction) = (units.unsigned_abs() / 10_000, units.unsigned_abs() % 10_000);
            RestrictedExpression::new_decimal(format!("{sign}{whole}.{fraction:04}"))
        }
        FilterValue::Instant(ms) => instant(*ms)?,
    })
}

/// As an ISO date, within the years that Cedar can parse.
fn instant(unix_ms: i64) -> Result<RestrictedExpression> {
    match DateTime::from_timestamp_millis(unix_ms).filter(|at| (0..10_000).contains(&at.year())) {
        Some(at) => Ok(RestrictedExpression::new_datetime(at.to_rfc3339_opts(SecondsFormat::Millis, true))),
        None => format!("datetime(\"1970-01-01\").offset(duration(\"{unix_ms}ms\"))").parse().map_err(failed),
    }
}
