//! Decides who may create and change the tables of a writable source.
//!
//! INVARIANT: a permit counts only if its scope names an action that writes. One for all actions is about reading, and
//! makes nobody a writer. A forbid of all actions does count.

use std::collections::BTreeMap;

use cedar_policy::{
    ActionConstraint, Effect, EntityUid, PartialEntities, PartialEntity, PartialEntityUid, PartialRequest,
    RestrictedExpression, Schema,
};
use greylag_protocol::{
    MeshError, Result,
    name::{self, TableName},
    principal::Principal,
    sql::writes::WriteAction,
    state::{Governance, Scope},
};

use super::{
    catalog::{TableFacts, Tagging},
    evaluation::{Outcome, evaluate},
    request_context::{RequestContext, entity, principal_entities, principal_parents},
    stored::{Mode, Policy},
    vocabulary::{DeclaredAttributes, Target, WRITE, ancestors, build_writing_schema, principal_uid, uid},
};

/// The enforced policies about writing at one epoch.
#[non_exhaustive]
pub struct WriteRules {
    policies: Vec<Policy>,
    tagging: Vec<Tagging>,
    declared: DeclaredAttributes,
    schema: Schema,
}

/// What an action is about.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum WriteTarget<'a> {
    Table(&'a TableName),
    /// The names of a source and of its schema.
    Schema(&'a str, &'a str),
}

/// A target as Cedar sees it.
struct Resource {
    uid: EntityUid,
    ancestors: Vec<EntityUid>,
    entity: PartialEntity,
    /// The name that `@tables` is compared with. A schema counts as a table with an empty name in it.
    table: TableName,
}

impl WriteRules {
    /// GL6003 if any policy cannot be parsed, since nobody knows what it forbids.
    pub fn read(governance: &Governance) -> Result<Self> {
        let mut policies = Vec::new();
        for (id, stored) in &governance.policies {
            let policy = Policy::parse_stored(id, &stored.text)?;
            let forbids_all = policy.is_forbid() && policy.cedar.action_constraint() == ActionConstraint::Any;
            if policy.mode == Mode::Enforce && (policy.is_about_writing() || forbids_all) {
                policies.push(policy);
            }
        }
        let tagging = governance.tags.iter().flat_map(|(tag, places)| Tagging::of(tag, &places.value)).collect();
        let declared = governance.attributes.clone();
        Ok(Self { policies, tagging, schema: build_writing_schema(&declared)?, declared })
    }

    /// Fails with GL2003 unless the action is permitted. An administrator who may manage the mesh needs no permit.
    pub fn check(
        &self,
        writer: &Principal,
        action: WriteAction,
        target: WriteTarget<'_>,
        context: &RequestContext,
    ) -> Result<()> {
        let resource = self.describe_target(target)?;
        let principal = principal_uid(writer)?;
        let parents = principal_parents(writer)?;
        let mut entities = principal_entities(writer, &self.declared, &self.schema)?;
        entities.push(resource.entity);
        let request = PartialRequest::new(
            PartialEntityUid::from_concrete(principal.clone()),
            uid("Action", action.as_str())?,
            PartialEntityUid::from_concrete(resource.uid.clone()),
            Some(context.context(writer, std::slice::from_ref(&resource.table))?),
            &self.schema,
        );
        let both = request.ok().zip(PartialEntities::from_partial_entities(entities, &self.schema).ok());
        let (request, entities) = both.ok_or_else(|| MeshError::internal("a write does not fit its schema"))?;

        let applies = |policy: &&Policy| {
            (!policy.is_about_writing() || policy.names_action(|name| name == WRITE || name == action.as_str()))
                && policy.is_about(&resource.table)
                && policy.concerns(&principal, &parents)
                && policy.reaches(&resource.uid, &resource.ancestors)
        };
        let deny = |why: &str| {
            let place = resource.uid.id().unescaped();
            Err(MeshError::denied(format!("{why} `{}` the action `{}` on `{place}`", writer.id, action.as_str())))
        };
        let mut is_permitted = writer.is_admin() && writer.has_scope(Scope::Manage.as_str());
        for policy in self.policies.iter().filter(applies) {
            match (policy.effect, evaluate(policy, &request, &entities, &self.schema)) {
                (Effect::Permit, Outcome::Holds) => is_permitted = true,
                (Effect::Permit, _) | (Effect::Forbid, Outcome::Fails) => {}
                (Effect::Forbid, _) => return deny(&format!("policy `{}` forbids", policy.id)),
            }
        }
        if is_permitted { Ok(()) } else { deny("no policy permits") }
    }

    fn describe_target(&self, target: WriteTarget<'_>) -> Result<Resource> {
        let mut attributes = BTreeMap::new();
        let (own, ancestors, table) = match target {
            WriteTarget::Table(table) => {
                for (attribute, text) in [("name", &table.table), ("schema", &table.schema), ("source", &table.source)]
                {
                    attributes.insert(attribute.to_owned(), RestrictedExpression::new_string(text.clone()));
                }
                let facts = TableFacts::new(table.clone(), std::iter::empty(), &self.tagging);
                (uid("Table", &table.to_string())?, ancestors(Target::DescribeTable, &facts, None)?, table.clone())
            }
            WriteTarget::Schema(source, schema) => {
                let table = TableName { source: source.to_owned(), schema: schema.to_owned(), table: String::new() };
                (uid("Schema", &name::dotted([source, schema]))?, vec![uid("Source", source)?], table)
            }
        };
        let entity =
            entity(own.clone(), attributes, ancestors.iter().cloned().collect(), BTreeMap::new(), &self.schema)?;
        Ok(Resource { uid: own, ancestors, entity, table })
    }
}
