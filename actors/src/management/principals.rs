//! Checks a principal that an administrator describes: for a key, a bearer token, a trigger or a question about access.

use greylag_protocol::{
    MeshError, Result,
    principal::{Principal, PrincipalKind, attribute},
    state::Scope,
};

/// Longest principal id and role name, in bytes.
const NAME_BYTES_MAX: usize = 256;
/// Longest attribute, in bytes. An issuer may send a list, or a group by its distinguished name.
const ATTRIBUTE_BYTES_MAX: usize = 16 << 10;
/// Most roles, and most attributes, of a principal.
const NAMES_MAX: usize = 1_100;

/// Fails with GL6002 if a principal is not valid in a credential. The attribute `scopes` is allowed, because it limits
/// a bearer token.
pub fn check_principal(principal: &Principal) -> Result<()> {
    let is_text = |name: &str| !name.trim().is_empty() && !name.chars().any(char::is_control);
    let is_name = |name: &str| is_text(name) && name.len() <= NAME_BYTES_MAX;
    if !is_name(&principal.id) {
        return Err(MeshError::invalid_resource(format!(
            "a principal's id must be 1 to {NAME_BYTES_MAX} bytes of text"
        )));
    }
    if principal.roles.len() > NAMES_MAX || principal.attributes.len() > NAMES_MAX {
        return Err(MeshError::invalid_resource(format!(
            "a principal can have at most {NAMES_MAX} roles and {NAMES_MAX} attributes"
        )));
    }
    if let Some(role) = principal.roles.iter().find(|role| !is_name(role)) {
        return Err(MeshError::invalid_resource(format!("`{role}` is not a valid role name")));
    }
    for (name, value) in &principal.attributes {
        let group = name.strip_prefix(attribute::GROUP_PREFIX);
        if !is_text(name) || group == Some("") || name.len() + value.len() > ATTRIBUTE_BYTES_MAX {
            return Err(MeshError::invalid_resource(format!("attribute `{name}`: the name or value is not valid")));
        }
        if name == attribute::CREDENTIAL || name == attribute::IMPERSONATED_BY {
            return Err(MeshError::invalid_resource(format!("attribute `{name}` is set by the mesh itself")));
        }
        if name == attribute::SCOPES {
            value.split(' ').try_for_each(|scope| scope.parse::<Scope>().map(drop))?;
        }
    }
    check_choices(principal)?;
    match principal.attribute(attribute::PRIORITY).map(str::parse::<greylag_protocol::principal::Priority>) {
        Some(Err(())) => Err(MeshError::invalid_resource("`priority` must be low, normal, high or critical")),
        _ => Ok(()),
    }
}

/// Fails with GL6002 for attributes that a principal of this kind cannot have or choose.
fn check_choices(principal: &Principal) -> Result<()> {
    let says = |name: &str| {
        let choice = attribute::may(name, "");
        principal.attributes.keys().any(|said| said == name || said.starts_with(&choice))
    };
    match principal.kind {
        PrincipalKind::Person if says(attribute::ACTS_FOR) => {
            return Err(MeshError::invalid_resource(
                "a person cannot act for another principal: `acts_for` is for agents and services only",
            ));
        }
        PrincipalKind::Agent if says(attribute::AGENT_ID) => {
            let message = format!("an agent is identified by its name, `{}`: remove `agent_id`", principal.id);
            return Err(MeshError::invalid_resource(message));
        }
        _ => {}
    }
    let choices = principal.attributes.keys().filter_map(|name| name.strip_prefix(attribute::MAY_PREFIX));
    let known = [attribute::ACTS_FOR, attribute::AGENT_ID, attribute::FRAMEWORK];
    let is_choice =
        |choice: &str| choice.split_once(':').is_some_and(|(name, value)| known.contains(&name) && !value.is_empty());
    match choices.into_iter().find(|choice| !is_choice(choice)) {
        Some(choice) => Err(MeshError::invalid_resource(format!(
            "`may:{choice}` is not valid: expected `may:`, one of {}, `:` and a value",
            known.join(", ")
        ))),
        None => Ok(()),
    }
}
