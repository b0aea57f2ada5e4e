//! Who makes a management call: an administrator of the mesh, or one of an organisation.
//!
//! INVARIANT: whatever policies say, the latter reaches only what is named after its organisation, and only by the
//! calls that are listed here.

use std::sync::Arc;

use greylag_cluster::state::{EXPIRED_KEPT_MS, REVOKED_KEPT_MS};
use greylag_governance::policy::{ManagementRights, Policy, RequestContext};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    principal::{Principal, attribute},
    state::{ControlState, Governance, Organisation, Resource, ResourceId},
    statement::{AdminCall, Session},
};

use super::policy_validator::away;
use crate::NodeCtx;

/// The kind of keys and bearer tokens in policies. Their name is that of their principal.
const KEY: &str = "key";
/// Keys and tokens of one organisation, so that it cannot use up those of the mesh.
const CREDENTIALS_MAX: usize = 1_000;

/// Checks that the principal may administer the mesh and see its configuration.
pub fn check_admin(principal: &Principal) -> Result<()> {
    if principal.is_admin() {
        return Ok(());
    }
    let message = format!("principal `{}` does not have the role `admin`", principal.id);
    Err(MeshError::new(ErrorCode::Denied, message))
}

/// An administrator of the mesh if it has no organisation.
#[derive(Clone)]
pub struct Manager(Option<Arc<(Organisation, ManagementRights)>>);

impl Manager {
    /// GL2003 if the session's principal manages nothing. The mesh's administrators need no leader for this.
    pub async fn identify(ctx: &NodeCtx, session: &Session) -> Result<Self> {
        let Err(denial) = check_admin(&session.principal) else { return Ok(Self(None)) };
        let name = session.principal.organisation().unwrap_or_default();
        if !ctx.mesh.state().organisations.contains_key(name) {
            return Err(denial);
        }
        ctx.mesh.catch_up().await?;
        let (state, caller) = (ctx.mesh.state(), session.principal.clone());
        let organisation = state.organisations.get(name).ok_or(denial)?.value.clone();
        let (settings, now_unix_ms) = (&state.governance.settings.value, ctx.environment.clock.unix_ms());
        let context = RequestContext::new(settings, &session.gateway, &session.claims, now_unix_ms);
        match away(ctx, move || ManagementRights::find(&state.governance, &caller, &context)).await?? {
            Some(rights) => Ok(Self(Some(Arc::new((organisation, rights))))),
            None => Err(organisation.refuse(&format!("no policy permits `{}` to manage", session.principal.id))),
        }
    }

    pub fn get_organisation(&self) -> Option<&Organisation> {
        self.0.as_deref().map(|(organisation, _)| organisation)
    }

    /// GL2003 unless it may make this call. Lists are filtered instead.
    pub fn check_call(&self, ctx: &NodeCtx, caller: &Principal, call: &AdminCall) -> Result<()> {
        let (Some((own, rights)), state) = (self.0.as_deref(), ctx.mesh.state()) else { return Ok(()) };
        let check_revoked = |holder: Option<&Principal>| match holder.is_some_and(|of| self.manages_holder(of)) {
            true => Ok(()),
            false => Err(own.refuse("you manage no credential with this id")),
        };
        match call.clone().replace_deprecated() {
            AdminCall::PutResource { resource, .. } => self.check_resource(caller, &resource),
            AdminCall::CheckResource { resource, beside } => {
                beside.iter().chain([&resource]).try_for_each(|resource| self.check_resource(caller, resource))
            }
            AdminCall::ShowResource { of: ResourceId::Organisation(name) } if name == own.name => Ok(()),
            AdminCall::DeleteResource { id }
            | AdminCall::ShowResource { of: id }
            | AdminCall::ListHistory { of: id } => self.check_id(&id),
            AdminCall::CreateKey { principal, .. } | AdminCall::IssueBearer { principal, .. } => {
                self.check_holder(caller, &principal)?;
                check_credential_count(&state, own, ctx.environment.clock.unix_ms())
            }
            AdminCall::RevokeKey { id } => check_revoked(state.governance.keys.get(&id).map(|of| &of.principal)),
            AdminCall::RevokeBearer { id } => check_revoked(state.governance.bearers.get(&id).map(|of| &of.principal)),
            AdminCall::Why(request) if own.has_member(&request.principal) => rights.check("policy", ""),
            AdminCall::Why(_) => Err(own.refuse("you can ask only about members; add `--org`")),
            AdminCall::ListResources | AdminCall::ListKeys { .. } | AdminCall::ListBearers { .. } => Ok(()),
            _ => check_admin(caller),
        }
    }

    /// The refusal is the same whether or not the resource exists.
    pub fn check_id(&self, id: &ResourceId) -> Result<()> {
        let Some((own, rights)) = self.0.as_deref() else { return Ok(()) };
        let ((kind, name), prefix) = (id.split_name(), &own.prefix);
        if !own.owns(id) {
            return Err(own.refuse(&format!(
                "the {id} is not yours: your sources and views are named `{prefix}_...`, and your policies, tags \
                 and triggers `{prefix}/...`"
            )));
        }
        rights.check(kind, &name.to_string())
    }

    /// Whether it may list and revoke this principal's credentials.
    pub fn manages_holder(&self, holder: &Principal) -> bool {
        self.0.as_deref().is_none_or(|(own, rights)| {
            own.has_member(holder) && !holder.is_admin() && rights.check(KEY, &holder.id).is_ok()
        })
    }

    fn check_resource(&self, caller: &Principal, resource: &Resource) -> Result<()> {
        self.check_id(&resource.id())?;
        let Some(own) = self.get_organisation() else { return Ok(()) };
        own.check_grants(resource)?;
        match resource {
            Resource::Trigger(trigger) => trigger.principal.iter().try_for_each(|of| self.check_holder(caller, of)),
            Resource::Policy { id, text } => Policy::parse(id, text)?.check_confined(own),
            Resource::Tag { tag, places } if places.iter().any(|place| !own.owns_identifier(&place.tables)) => {
                Err(own.refuse(&format!("tag `{tag}`: it can be only on own sources")))
            }
            _ => Ok(()),
        }
    }

    /// The policies of others name principals, roles, groups and attributes without asking whose they are.
    fn check_holder(&self, maker: &Principal, holder: &Principal) -> Result<()> {
        let Some((own, rights)) = self.0.as_deref() else { return Ok(()) };
        if !own.has_member(holder) || holder.priority() > maker.priority() {
            return Err(own.refuse("the principal needs your organisation, and no higher priority than yours"));
        }
        let attributes = holder.attributes.iter().filter_map(|(name, value)| match name.as_str() {
            attribute::ORGANISATION | attribute::PRIORITY | attribute::SCOPES => None,
            attribute::ACTS_FOR | attribute::AGENT_ID | attribute::FRAMEWORK => Some(value.as_str()),
            name => {
                let choice = name.strip_prefix(attribute::MAY_PREFIX).and_then(|rest| Some(rest.split_once(':')?.1));
                choice.or(name.strip_prefix(attribute::GROUP_PREFIX)).or(Some(name))
            }
        });
        let mut names = [&holder.id].into_iter().chain(&holder.roles).map(String::as_str).chain(attributes);
        match names.find(|name| !own.owns_name(name)) {
            Some(name) => {
                Err(own.refuse(&format!("`{name}` must be `{}/` and letters, digits, `-` or `_`", own.prefix)))
            }
            None => rights.check(KEY, &holder.id),
        }
    }
}

fn check_credential_count(state: &ControlState, own: &Organisation, now_unix_ms: u64) -> Result<()> {
    let Governance { keys, bearers, .. } = &state.governance;
    let keys = keys.values().map(|of| (&of.principal, of.revoked_unix_ms.or(of.expires_unix_ms), REVOKED_KEPT_MS));
    let tokens = bearers.values().map(|of| (&of.principal, Some(of.expires_unix_ms), EXPIRED_KEPT_MS));
    let listed = keys.chain(tokens).filter(|(holder, end, kept_ms)| {
        own.owns_name(&holder.id) && end.is_none_or(|at| now_unix_ms.saturating_sub(at) <= *kept_ms)
    });
    if listed.count() < CREDENTIALS_MAX {
        return Ok(());
    }
    let message = format!("organisation `{}` has {CREDENTIALS_MAX} keys and tokens that are valid or recent", own.name);
    Err(MeshError::new(ErrorCode::InvalidResource, message))
}
