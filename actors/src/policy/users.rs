//! Describes a declared user, for a tool that acts for them and for the views that they have shared.
//!
//! INVARIANT: a declaration escapes no check that the person's own credential would get.

use greylag_protocol::{
    MeshError, Result,
    principal::Principal,
    state::{ControlState, User},
};

use crate::context::NodeCtx;

/// GL6002 if no credential of the person could look like this. An issuer that this node lacks gives a warning, because
/// other nodes may have it.
pub fn check_user(ctx: &NodeCtx, state: &ControlState, user: &User) -> Result<Option<String>> {
    let person = &user.principal;
    let refuse = |why: String| Err(MeshError::invalid_resource(format!("user `{}`: {why}", user.name)));
    if let Some(why) = state.governance.explain_unfit_attribute(person) {
        return refuse(why);
    }
    let (Some(stated), Some(providers)) = (person.issuer(), ctx.identity.get()) else { return Ok(None) };
    let Some((issuer, prefix)) = providers.find_name_and_prefix(stated) else {
        return Ok(Some(format!("user {}: this node has no issuer or directory `{stated}`", user.name)));
    };
    if issuer != stated {
        return refuse(format!("`{stated}` is an alias: write `{issuer}`"));
    }
    match std::iter::once(person.id.as_str()).chain(person.groups()).find(|name| !name.starts_with(prefix)) {
        Some(name) => refuse(format!("the ids and groups of its issuer have a prefix: write `{prefix}{name}`")),
        None => Ok(None),
    }
}

/// Returns `None` if the declaration no longer fits, or if the person's account in the directory has ended. A person
/// with an active account has what the directory says, and the declared roles, groups and attributes besides.
pub async fn describe_user(ctx: &NodeCtx, state: &ControlState, user: &User) -> Result<Option<Principal>> {
    if let Err(error) = check_user(ctx, state, user) {
        tracing::warn!(%error, "a declared user is refused");
        return Ok(None);
    }
    let mut person = user.principal.clone();
    if is_of_directory(ctx, &person) {
        let Some(account) = find_in_directory(ctx, &person).await? else { return Ok(None) };
        person.attributes.extend(account.attributes);
        person.roles.extend(account.roles);
        person.roles.sort();
        person.roles.dedup();
    }
    Ok(Some(person))
}

pub(super) fn is_of_directory(ctx: &NodeCtx, person: &Principal) -> bool {
    let directory = ctx.identity.get().and_then(|providers| providers.name_directory());
    directory.is_some() && person.issuer() == directory
}

/// Returns the person as the directory describes them now, if their account is still active.
pub(super) async fn find_in_directory(ctx: &NodeCtx, person: &Principal) -> Result<Option<Principal>> {
    let Some(providers) = ctx.identity.get() else { return Ok(None) };
    Ok(providers.find_person(&person.id).await?.filter(|found| found.has_account_of(person)))
}
