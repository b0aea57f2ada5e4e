//! Checks a principal that an administrator describes: for a key, a bearer token, a trigger or a question about access.

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    principal::{Principal, PrincipalKind, attribute},
    state::Scope,
};

/// Longest principal id, role name, attribute name and attribute value, in bytes.
const NAME_BYTES_MAX: usize = 256;
/// Most roles, and most attributes, of a principal.
const NAMES_MAX: usize = 64;

/// GL6002 for a principal that is not valid in a credential. The attribute `scopes` is allowed: it limits a bearer
/// token.
pub fn check_principal(principal: &Principal) -> Result<()> {
    let wrong = |why: String| Err(MeshError::new(ErrorCode::InvalidResource, why));
    let is_name =
        |name: &str| !name.trim().is_empty() && name.len() <= NAME_BYTES_MAX && !name.chars().any(char::is_control);
    if !is_name(&principal.id) {
        return wrong(format!("a principal's id must be 1 to {NAME_BYTES_MAX} bytes of text"));
    }
    if principal.roles.len() > NAMES_MAX || principal.attributes.len() > NAMES_MAX {
        return wrong(format!("a principal can have at most {NAMES_MAX} roles and {NAMES_MAX} attributes"));
    }
    if let Some(role) = principal.roles.iter().find(|role| !is_name(role)) {
        return wrong(format!("`{role}` is not a valid role name"));
    }
    for (name, value) in &principal.attributes {
        let group = name.strip_prefix(attribute::GROUP_PREFIX);
        if !is_name(name) || group == Some("") || value.len() > NAME_BYTES_MAX {
            return wrong(format!("attribute `{name}`: the name or value is not valid"));
        }
        if name == attribute::CREDENTIAL {
            return wrong(format!("attribute `{name}` is set by the mesh itself"));
        }
        if name == attribute::SCOPES {
            value.split(' ').try_for_each(|scope| scope.parse::<Scope>().map(drop))?;
        }
    }
    check_choices(principal)?;
    match principal.attribute(attribute::PRIORITY).map(str::parse::<greylag_protocol::principal::Priority>) {
        Some(Err(())) => wrong("`priority` must be low, normal, high or critical".into()),
        _ => Ok(()),
    }
}

/// GL6002 for attributes that a principal of this kind cannot have or choose.
fn check_choices(principal: &Principal) -> Result<()> {
    let wrong = |why: String| Err(MeshError::new(ErrorCode::InvalidResource, why));
    let says = |name: &str| {
        let choice = attribute::may(name, "");
        principal.attributes.keys().any(|said| said == name || said.starts_with(&choice))
    };
    match principal.kind {
        PrincipalKind::Person if says(attribute::ACTS_FOR) => {
            return wrong(
                "a person cannot act for another principal: `acts_for` is for agents and services only".into(),
            );
        }
        PrincipalKind::Agent if says(attribute::AGENT_ID) => {
            let message = format!("an agent is identified by its name, `{}`: remove `agent_id`", principal.id);
            return wrong(message);
        }
        _ => {}
    }
    let choices = principal.attributes.keys().filter_map(|name| name.strip_prefix(attribute::MAY_PREFIX));
    let known = [attribute::ACTS_FOR, attribute::AGENT_ID, attribute::FRAMEWORK];
    let is_choice =
        |choice: &str| choice.split_once(':').is_some_and(|(of, value)| known.contains(&of) && !value.is_empty());
    match choices.into_iter().find(|choice| !is_choice(choice)) {
        Some(choice) => {
            wrong(format!("`may:{choice}` is not valid: expected `may:`, one of {}, `:` and a value", known.join(", ")))
        }
        None => Ok(()),
    }
}
