//! Lets a tool run statements as a person: a declared user, or somebody in the directory.
//!
//! INVARIANT: the person's principal has the tool's credential, so revoking that stops its statements. It is never an
//! administrator, and can manage nothing.

use std::sync::Arc;

use greylag_governance::policy::{ImpersonationRules, RequestContext};
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, Result,
    level::Level,
    principal::{Principal, attribute},
    state::{ControlState, Scope},
    statement::Session,
};
use parking_lot::Mutex;

use crate::{
    NodeCtx,
    audit::AuditSubject,
    management::{policy_validator::away, recorded::record},
    policy::port::describe_user,
};

#[derive(Default)]
pub(super) struct Impersonator {
    /// The rules, with the epoch of the last change of policies that they reflect.
    rules: Mutex<Option<(Epoch, Arc<ImpersonationRules>)>>,
}

impl Impersonator {
    /// The refusal is the same whether or not the person exists, and is recorded in the audit log.
    pub(super) async fn impersonate(&self, ctx: &Arc<NodeCtx>, session: &Session, name: &str) -> Result<Principal> {
        let state = ctx.mesh.state();
        state.require_level(Level::GOVERNANCE, "running statements as another user")?;
        let tool = &session.principal;
        if let Some(person) = self.find_permitted(ctx, &state, session, name).await? {
            return Ok(lend_credential(tool, person));
        }
        let subject = AuditSubject::new("impersonate", name);
        ctx.audit.record(record(ctx, session, subject, state.epoch, Some(ErrorCode::Denied)))?;
        Err(MeshError::denied(format!(
            "`{}` may not run statements as `{name}`: that needs a policy with the action `impersonate`, and a declared \
             user or an account in the directory that is no administrator",
            tool.id
        )))
    }

    async fn find_permitted(
        &self,
        ctx: &NodeCtx,
        state: &Arc<ControlState>,
        session: &Session,
        name: &str,
    ) -> Result<Option<Principal>> {
        let rules = self.read_rules(ctx, state).await?;
        // Only a tool that may act for somebody gets to cause searches in the directory.
        if !rules.may_permit(&session.principal)? {
            return Ok(None);
        }
        let person = match (state.governance.users.get(name), ctx.identity.get()) {
            (Some(declared), _) => describe_user(ctx, state, &declared.value).await?,
            (None, Some(providers)) => providers.find_person(name).await?,
            (None, None) => None,
        };
        let Some(person) = person.filter(|person| !person.is_admin()) else { return Ok(None) };
        let settings = &state.governance.settings.value;
        let context = RequestContext::new(settings, &session.gateway, &session.claims, ctx.environment.clock.unix_ms());
        Ok(rules.permits(&session.principal, &person, &context)?.then_some(person))
    }

    async fn read_rules(&self, ctx: &NodeCtx, state: &Arc<ControlState>) -> Result<Arc<ImpersonationRules>> {
        let since = state.governance.decided_since;
        if let Some((_, rules)) = self.rules.lock().as_ref().filter(|(epoch, _)| *epoch == since) {
            return Ok(rules.clone());
        }
        let state = state.clone();
        let rules = Arc::new(away(ctx, move || ImpersonationRules::read(&state.governance)).await??);
        *self.rules.lock() = Some((since, rules.clone()));
        Ok(rules)
    }
}

fn lend_credential(tool: &Principal, person: Principal) -> Principal {
    let mut person = person.without_credential();
    for name in [attribute::CREDENTIAL, attribute::MADE_WITH] {
        person.attributes.extend(tool.attribute(name).map(|value| (name.to_owned(), value.to_owned())));
    }
    let reading = [Scope::Query, Scope::Describe].map(Scope::as_str);
    let scopes: Vec<&str> = reading.into_iter().filter(|scope| tool.has_scope(scope)).collect();
    person.attributes.insert(attribute::SCOPES.to_owned(), scopes.join(" "));
    person.attributes.insert(attribute::IMPERSONATED_BY.to_owned(), tool.id.clone());
    person
}
