//! Decides whether a tool may run statements as a person.
//!
//! INVARIANT: a permit counts only if its scope names the action `impersonate`. One for all actions is about data, and
//! lets nobody be somebody else. A forbid of all actions does count.

use cedar_policy::{Effect, EntityUid, PartialEntities, PartialEntityUid, PartialRequest, Schema};
use greylag_protocol::{MeshError, Result, principal::Principal, state::Governance};

use super::{
    evaluation::{Outcome, evaluate},
    request_context::{RequestContext, principal_entities, principal_parents},
    stored::{Mode, Policy},
    vocabulary::{DeclaredAttributes, IMPERSONATE, build_impersonation_schema, principal_uid, uid},
};

/// The enforced policies about impersonation at one epoch.
#[non_exhaustive]
pub struct ImpersonationRules {
    policies: Vec<Policy>,
    declared: DeclaredAttributes,
    schema: Schema,
}

impl ImpersonationRules {
    /// GL6003 if any policy cannot be parsed, since nobody knows what it forbids.
    pub fn read(governance: &Governance) -> Result<Self> {
        let mut policies = Vec::new();
        for (id, stored) in &governance.policies {
            let policy = Policy::parse_stored(id, &stored.text)?;
            if policy.mode == Mode::Enforce && (policy.is_about_impersonation() || policy.forbids_every_action()) {
                policies.push(policy);
            }
        }
        let declared = governance.attributes.clone();
        Ok(Self { policies, schema: build_impersonation_schema(&declared)?, declared })
    }

    /// Whether the scope of any permit admits the tool.
    pub fn may_permit(&self, tool: &Principal) -> Result<bool> {
        Ok(self.list_concerning(tool)?.any(|policy| policy.effect == Effect::Permit))
    }

    pub fn permits(&self, tool: &Principal, person: &Principal, context: &RequestContext) -> Result<bool> {
        let resource = principal_uid(person)?;
        let ancestors: Vec<EntityUid> = principal_parents(person)?.into_iter().collect();
        let mut entities = principal_entities(tool, &self.declared, &self.schema)?;
        entities.extend(principal_entities(person, &self.declared, &self.schema)?);
        // Cedar cannot tell apart two users with the same id.
        let Ok(entities) = PartialEntities::from_partial_entities(entities, &self.schema) else { return Ok(false) };
        let request = PartialRequest::new(
            PartialEntityUid::from_concrete(principal_uid(tool)?),
            uid("Action", IMPERSONATE)?,
            PartialEntityUid::from_concrete(resource.clone()),
            Some(context.context(tool, &[])?),
            &self.schema,
        );
        let request = request.map_err(|_| MeshError::internal("an impersonation does not fit its schema"))?;
        let mut is_permitted = false;
        for policy in self.list_concerning(tool)?.filter(|policy| policy.reaches(&resource, &ancestors)) {
            match (policy.effect, evaluate(policy, &request, &entities, &self.schema)) {
                (Effect::Permit, Outcome::Holds) => is_permitted = true,
                (Effect::Permit, _) | (Effect::Forbid, Outcome::Fails) => {}
                (Effect::Forbid, _) => return Ok(false),
            }
        }
        Ok(is_permitted)
    }

    fn list_concerning(&self, tool: &Principal) -> Result<impl Iterator<Item = &Policy>> {
        let principal = principal_uid(tool)?;
        let parents = principal_parents(tool)?;
        Ok(self.policies.iter().filter(move |policy| policy.concerns(&principal, &parents)))
    }
}
