//! Decides what the caller of a management call may do. The caller administers either the mesh or one organisation.
//!
//! An organisation owns by name, and Cedar decides only within that. Its policies are checked when they are put, and
//! then mean what any other does. Coordinators decide on management calls themselves, after catching up with the log.
//!
//! INVARIANT: whatever policies say, the administrator of an organisation reaches only what is named after that
//! organisation, and only through the calls that are listed here.

use std::sync::Arc;

use greylag_cluster::state::{EXPIRED_KEPT_MS, REVOKED_KEPT_MS};
use greylag_governance::policy::{ManagementRights, Policy, RequestContext};
use greylag_protocol::{
    MeshError, Result,
    principal::{Principal, attribute},
    state::{ControlState, Governance, Organisation, Resource, ResourceId},
    statement::{AdminCall, Session},
};

use super::policy_validator::away;
use crate::NodeCtx;

/// The kind under which policies know keys and bearer tokens. A credential has the name of its principal there.
const KEY: &str = "key";
/// Most keys and tokens of one organisation, so that it cannot use up those of the mesh.
const CREDENTIALS_MAX: usize = 1_000;

/// Checks that the principal may administer the mesh and see its configuration.
pub fn check_admin(principal: &Principal) -> Result<()> {
    if principal.is_admin() {
        return Ok(());
    }
    let message = format!("principal `{}` does not have the role `admin`", principal.id);
    Err(MeshError::denied(message))
}

/// The caller of a management call.
#[derive(Clone)]
pub struct Manager {
    /// The limits of an organisation's administrator. An administrator of the mesh has none.
    delegation: Option<Arc<Delegation>>,
}

/// An organisation, and the rights that policies give one of its members to manage it.
struct Delegation {
    own: Organisation,
    rights: ManagementRights,
}

impl Manager {
    /// Finds out what the session's principal manages, and fails with GL2003 if that is nothing. An administrator of
    /// the mesh is identified even while there is no leader.
    pub async fn identify(ctx: &NodeCtx, session: &Session) -> Result<Self> {
        let Err(denial) = check_admin(&session.principal) else { return Ok(Self { delegation: None }) };
        let name = session.principal.organisation().unwrap_or_default();
        if !ctx.mesh.state().organisations.contains_key(name) {
            return Err(denial);
        }
        ctx.mesh.catch_up().await?;
        let state = ctx.mesh.state();
        let caller = session.principal.clone();
        let organisation = state.organisations.get(name).ok_or(denial)?.value.clone();
        let settings = &state.governance.settings.value;
        let now_unix_ms = ctx.environment.clock.unix_ms();
        let context = RequestContext::new(settings, &session.gateway, &session.claims, now_unix_ms);
        match away(ctx, move || ManagementRights::find(&state.governance, &caller, &context)).await?? {
            Some(rights) => Ok(Self { delegation: Some(Arc::new(Delegation { own: organisation, rights })) }),
            None => Err(organisation.refuse(&format!("no policy permits `{}` to manage", session.principal.id))),
        }
    }

    pub fn get_organisation(&self) -> Option<&Organisation> {
        self.delegation.as_deref().map(|delegation| &delegation.own)
    }

    /// Fails with GL2003 unless the manager may make this call. Calls that list things pass, and are filtered later.
    pub fn check_call(&self, ctx: &NodeCtx, caller: &Principal, call: &AdminCall) -> Result<()> {
        let Some(Delegation { own, rights }) = self.delegation.as_deref() else { return Ok(()) };
        let state = ctx.mesh.state();
        let check_revoked = |holder: Option<&Principal>| match holder {
            Some(holder) if self.manages_holder(holder) => Ok(()),
            _ => Err(own.refuse("you manage no credential with this id")),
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
            AdminCall::SealSecret { source, .. } => self.check_id(&ResourceId::Source(source)),
            AdminCall::RevokeKey { id } => check_revoked(state.governance.keys.get(&id).map(|key| &key.principal)),
            AdminCall::RevokeBearer { id } => {
                check_revoked(state.governance.bearers.get(&id).map(|token| &token.principal))
            }
            AdminCall::Why(request) if own.has_member(&request.principal) => rights.check("policy", ""),
            AdminCall::Why(_) => Err(own.refuse("you can ask only about members; add `--org`")),
            AdminCall::ListResources | AdminCall::ListKeys { .. } | AdminCall::ListBearers { .. } => Ok(()),
            // `apply_resources` checks the rights to each resource, so that a refusal can name the resource.
            AdminCall::ApplyResources(_) => Ok(()),
            _ => check_admin(caller),
        }
    }

    /// Checks that the manager may manage this resource. The refusal is the same whether or not the resource exists.
    pub fn check_id(&self, id: &ResourceId) -> Result<()> {
        let Some(Delegation { own, rights }) = self.delegation.as_deref() else { return Ok(()) };
        let (kind, name) = id.split_name();
        let prefix = &own.prefix;
        if !own.owns(id) {
            return Err(own.refuse(&format!(
                "the {id} is not yours: your sources and views are named `{prefix}_...`, and your policies, tags \
                 and triggers `{prefix}/...`"
            )));
        }
        rights.check(kind, &name.to_string())
    }

    /// Returns whether the manager may list and revoke this principal's credentials.
    pub fn manages_holder(&self, holder: &Principal) -> bool {
        self.delegation.as_deref().is_none_or(|Delegation { own, rights }| {
            own.has_member(holder) && !holder.is_admin() && rights.check(KEY, &holder.id).is_ok()
        })
    }

    pub fn check_resource(&self, caller: &Principal, resource: &Resource) -> Result<()> {
        self.check_id(&resource.id())?;
        let Some(own) = self.get_organisation() else { return Ok(()) };
        own.check_grants(resource)?;
        match resource {
            Resource::Trigger(trigger) => {
                trigger.principal.iter().try_for_each(|holder| self.check_holder(caller, holder))
            }
            Resource::Policy { id, text } => Policy::parse(id, text)?.check_confined(own),
            Resource::Tag { tag, places } if places.iter().any(|place| !own.owns_subject(&place.tables)) => {
                Err(own.refuse(&format!("tag `{tag}`: it can be only on own sources")))
            }
            _ => Ok(()),
        }
    }

    /// Checks the principal of a new credential or trigger. All its names must have the organisation's prefix, because
    /// the policies of others name principals, roles, groups and attributes without asking whose they are.
    fn check_holder(&self, maker: &Principal, holder: &Principal) -> Result<()> {
        let Some(Delegation { own, rights }) = self.delegation.as_deref() else { return Ok(()) };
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
    // A credential that has ended still takes room in the state for a while.
    let is_listed = |ended_unix_ms: Option<u64>, kept_ms: u64| {
        ended_unix_ms.is_none_or(|ended_unix_ms| now_unix_ms.saturating_sub(ended_unix_ms) <= kept_ms)
    };
    let own_keys = keys.values().filter(|key| own.owns_name(&key.principal.id));
    let key_count =
        own_keys.filter(|key| is_listed(key.revoked_unix_ms.or(key.expires_unix_ms), REVOKED_KEPT_MS)).count();
    let own_tokens = bearers.values().filter(|token| own.owns_name(&token.principal.id));
    let token_count = own_tokens.filter(|token| is_listed(Some(token.expires_unix_ms), EXPIRED_KEPT_MS)).count();
    if key_count + token_count < CREDENTIALS_MAX {
        return Ok(());
    }
    let message = format!("organisation `{}` has {CREDENTIALS_MAX} keys and tokens that are valid or recent", own.name);
    Err(MeshError::invalid_resource(message))
}
