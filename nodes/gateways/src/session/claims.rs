//! What a caller claims about itself, and the person it wants to act for. `Principal::narrowed` decides which of this
//! takes effect. Nothing here can set the organisation (whose quota is charged), groups, roles or scopes: these come
//! from the credential only.

use greylag_protocol::{
    MeshError, Result,
    claims::{Choice, Claims},
};

/// Longest claim, bytes.
pub const CLAIM_BYTES_MAX: usize = 256;
const ACTS_FOR: &str = "acts_for";
const AGENT: &str = "agent_id";
const FRAMEWORK: &str = "framework";
const REQUEST: &str = "request_id";
const PRIORITY: &str = "priority";
/// The names that [`choice`] looks up.
pub(crate) const CLAIMS: [&str; 5] = [ACTS_FOR, AGENT, FRAMEWORK, REQUEST, PRIORITY];

/// The caller's choice. `said` returns what it says under a name. GL6002 for an invalid value.
pub(crate) fn choice<'a>(said: impl Fn(&'static str) -> Result<Option<&'a str>>) -> Result<Choice> {
    let said = |name| match said(name)? {
        Some(value) if value.len() > CLAIM_BYTES_MAX => {
            Err(MeshError::invalid_resource(format!("`{name}` is over {CLAIM_BYTES_MAX} bytes long")))
        }
        value => Ok(value.filter(|value| !value.is_empty()).map(str::to_owned)),
    };
    let priority = said(PRIORITY)?.map(|value| {
        let message = format!("`{PRIORITY}`: `{value}` is not one of low, normal, high, critical");
        value.parse().map_err(|()| MeshError::invalid_resource(message))
    });
    let claims = Claims {
        agent_id: said(AGENT)?,
        framework: said(FRAMEWORK)?,
        request_id: said(REQUEST)?,
        priority: priority.transpose()?,
    };
    Ok(Choice { acts_for: said(ACTS_FOR)?, claims })
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use greylag_protocol::ErrorCode;

    use super::*;

    #[test]
    fn a_claim_is_text_of_bounded_length() {
        let of = |pairs: &[(&str, &str)]| {
            let pairs = pairs.to_vec();
            choice(move |name| Ok(pairs.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)))
        };
        let said = of(&[("agent_id", "a"), ("framework", ""), ("priority", "high")]).unwrap().claims;
        assert_eq!((said.agent_id.as_deref(), said.framework, said.request_id), (Some("a"), None, None));
        assert_eq!(said.priority.map(|priority| priority.as_str()), Some("high"));
        let long = "x".repeat(CLAIM_BYTES_MAX + 1);
        for name in CLAIMS {
            assert_eq!(of(&[(name, &long)]).unwrap_err().code, ErrorCode::InvalidResource, "{name}");
        }
        assert!(of(&[("priority", "extreme")]).is_err());
    }
}
