//! Decides who manages the resources and credentials of an organisation.
//!
//! INVARIANT: a permit counts only if its scope names the type `Managed`. One for all actions and resources is about
//! data, and makes nobody a manager. Every forbid that reaches the resource counts.

use std::collections::{BTreeMap, HashSet};

use cedar_policy::{
    Context, Effect, EntityUid, PartialEntities, PartialEntity, PartialEntityUid, PartialRequest, RestrictedExpression,
    Schema, ValidationMode, Validator,
};
use greylag_protocol::{MeshError, Result, principal::Principal, state::Governance};

use super::{
    evaluation::{Outcome, evaluate},
    request_context::{RequestContext, entity, principal_entities, principal_parents},
    stored::{Mode, Policy},
    vocabulary::{MANAGED, Target, build_management_schema, principal_uid, uid},
};

/// What one principal may manage in its own organisation, at one time.
pub struct ManagementRights {
    policies: Vec<Policy>,
    schema: Schema,
    principal: EntityUid,
    organisation: EntityUid,
    entities: Vec<PartialEntity>,
    context: Context,
}

impl ManagementRights {
    /// `None` if no permit concerns the principal.
    pub fn find(governance: &Governance, caller: &Principal, context: &RequestContext) -> Result<Option<Self>> {
        let (principal, parents) = (principal_uid(caller)?, principal_parents(caller)?);
        let policies = governance.policies.iter().map(|(id, stored)| Policy::parse_stored(id, &stored.text));
        let mut policies = policies.collect::<Result<Vec<_>>>()?;
        policies.retain(|policy| {
            let is_general = policy.effect == Effect::Forbid && policy.may_be(Target::ManageMesh);
            (policy.is_about_management() || (is_general && policy.tables().is_none()))
                && policy.mode == Mode::Enforce
                && policy.concerns(&principal, &parents)
        });
        let has_permit = policies.iter().any(|policy| policy.effect == Effect::Permit);
        let Some(organisation) = caller.organisation().filter(|_| has_permit) else { return Ok(None) };
        let (schema, context) = (build_management_schema(&governance.attributes)?, context.context(caller, &[])?);
        let entities = principal_entities(caller, &governance.attributes, &schema)?;
        Ok(Some(Self {
            policies,
            schema,
            principal,
            organisation: uid("Organisation", organisation)?,
            entities,
            context,
        }))
    }

    /// GL2003 unless policies permit it.
    pub fn check(&self, kind: &str, name: &str) -> Result<()> {
        let resource = uid(MANAGED, &format!("{kind} {name}"))?;
        let (request, entities) = self.build_request(&resource, kind, name)?;
        let deny = |why: &str| {
            let message = format!("{why} `{}` to manage the {kind} `{name}`", self.principal.id().unescaped());
            Err(MeshError::denied(message))
        };
        let (ancestors, mut is_permitted) = ([self.organisation.clone()], false);
        for policy in self.policies.iter().filter(|policy| policy.reaches(&resource, &ancestors)) {
            match (policy.effect, evaluate(policy, &request, &entities, &self.schema)) {
                (Effect::Permit, Outcome::Holds) => is_permitted = true,
                (Effect::Permit, _) | (Effect::Forbid, Outcome::Fails | Outcome::Errs) => {}
                (Effect::Forbid, _) => return deny(&format!("policy `{}` forbids", policy.id)),
            }
        }
        if is_permitted { Ok(()) } else { deny("no policy permits") }
    }

    fn build_request(&self, resource: &EntityUid, kind: &str, name: &str) -> Result<(PartialRequest, PartialEntities)> {
        let attributes = [("kind", kind), ("name", name)]
            .map(|(attribute, text)| (attribute.to_owned(), RestrictedExpression::new_string(text.to_owned())));
        let parents = HashSet::from([self.organisation.clone()]);
        let managed = entity(resource.clone(), attributes.into(), parents, BTreeMap::new(), &self.schema)?;
        let entities =
            PartialEntities::from_partial_entities(self.entities.iter().cloned().chain([managed]), &self.schema);
        let [principal, resource] = [&self.principal, resource].map(|of| PartialEntityUid::from_concrete(of.clone()));
        let request = PartialRequest::new(
            principal,
            uid("Action", "manage")?,
            resource,
            Some(self.context.clone()),
            &self.schema,
        );
        request.ok().zip(entities.ok()).ok_or_else(|| MeshError::internal("a management call does not fit its schema"))
    }
}

/// GL6003 unless it is valid in Cedar's strict mode.
pub(super) fn validate_policy(policy: &Policy, schema: Schema) -> Result<()> {
    let result = Validator::new(schema).validate(policy.alone(), ValidationMode::Strict);
    result.validation_errors().next().map_or(Ok(()), |error| Err(policy.invalid(None, error)))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use greylag_protocol::{principal::PrincipalKind, state::StoredPolicy};

    use super::*;

    const PERMIT: &str = r#"permit (principal in Role::"steward", action == Action::"manage", resource is Managed)"#;

    fn may_manage_view(texts: &[&str]) -> bool {
        let store = |text| StoredPolicy { text, version: 1, changed_by: String::new(), changed_unix_ms: 0 };
        let policies = texts.iter().enumerate().map(|(at, text)| (at.to_string(), store(format!("{text};"))));
        let governance = Governance { policies: policies.collect(), ..Governance::default() };
        let attributes = [("organisation".into(), "sales".into())].into();
        let ada =
            Principal { id: "ada".into(), kind: PrincipalKind::Person, roles: vec!["steward".into()], attributes };
        let (origin, environment, claims) = Default::default();
        let context = RequestContext { origin, environment, now_unix_ms: 0, utc_offset_minutes: 0, claims };
        let rights = ManagementRights::find(&governance, &ada, &context).unwrap();
        rights.is_some_and(|rights| rights.check("view", "sales_top").is_ok())
    }

    #[test]
    fn only_a_permit_about_management_counts() {
        for (text, expected) in [
            (PERMIT, true),
            (&format!(r#"{PERMIT} when {{ resource.kind == "view" && resource.name like "*top" }}"#), true),
            (&format!(r#"{PERMIT} when {{ resource.kind == "source" }}"#), false),
            (&format!(r#"@mode("log") {PERMIT}"#), false),
            (r#"permit (principal, action, resource is Managed in Organisation::"sales")"#, true),
            (r#"permit (principal, action, resource is Managed in Organisation::"hr")"#, false),
            (r#"permit (principal, action == Action::"manage", resource)"#, false),
            ("permit (principal, action, resource)", false),
        ] {
            assert_eq!(may_manage_view(&[text]), expected, "{text}");
        }
        assert!(Policy::parse("p", r#"permit (principal, action in Action::"read", resource is Managed);"#).is_err());
    }

    #[test]
    fn every_forbid_that_reaches_it_counts() {
        for (text, expected) in [
            (r#"forbid (principal == User::"ada", action, resource)"#, false),
            ("forbid (principal, action, resource is Managed) when { context.hour < 6 }", false),
            ("forbid (principal, action, resource is Managed) when { context.hour > 6 }", true),
            (r#"@tables("hr.*.*") forbid (principal, action, resource)"#, true),
            (r#"forbid (principal, action, resource in Tag::"secret")"#, true),
        ] {
            assert_eq!(may_manage_view(&[PERMIT, text]), expected, "{text}");
        }
    }
}
