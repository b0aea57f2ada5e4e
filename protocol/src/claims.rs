//! What a caller claims about itself, and which effect that has.
//!
//! Claims are not verified. Policies see them as `context.claimed`, traces and the audit log record them, and that is
//! all: budgets, quotas, the admission queue and access to data depend on the [`Principal`], which only a credential
//! defines. [`Principal::narrowed`] is the only place where a claim can affect the principal: if the credential lists
//! the claimed value as a choice of its holder, or if the claim requests less.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    Result,
    error::MeshError,
    principal::{Principal, PrincipalKind, Priority, attribute},
    wire::unknown_fields::skip_unknown_fields_of_nodes,
};

/// The claims made with one statement. Their length is limited and checked by the gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(remote = "Self", deny_unknown_fields, default)]
pub struct Claims {
    pub agent_id: Option<String>,
    /// The framework that the agent is built with.
    pub framework: Option<String>,
    /// The caller's own id for a chain of related calls.
    pub request_id: Option<String>,
    pub priority: Option<Priority>,
}
skip_unknown_fields_of_nodes!(Claims);

impl Claims {
    /// The claims that are present, by their names in policies.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, &str)> {
        [
            ("agent_id", self.agent_id.as_deref()),
            ("framework", self.framework.as_deref()),
            ("request_id", self.request_id.as_deref()),
            ("priority", self.priority.map(Priority::as_str)),
        ]
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
    }
}

/// What the holder of a credential may choose per call. Set by whoever issues the credential.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Choices {
    /// Persons for whom an agent or service may act.
    pub act_for: Vec<String>,
    /// Agents through which a person or service may work.
    pub be_agent: Vec<String>,
    pub use_framework: Vec<String>,
    /// The highest priority; normal if absent.
    pub priority: Option<Priority>,
}

impl Choices {
    pub fn give(&self, principal: &mut Principal) {
        for (name, values) in [
            (attribute::ACTS_FOR, &self.act_for),
            (attribute::AGENT_ID, &self.be_agent),
            (attribute::FRAMEWORK, &self.use_framework),
        ] {
            let listed = values.iter().map(|value| (attribute::may(name, value), String::new()));
            principal.attributes.extend(listed);
        }
        if let Some(priority) = self.priority {
            principal.attributes.insert(attribute::PRIORITY.into(), priority.as_str().into());
        }
    }
}

/// What a caller requests for one call.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Choice {
    /// The person to act for. This is not a claim: the call is refused unless the credential allows it.
    pub acts_for: Option<String>,
    pub claims: Claims,
}

impl Principal {
    /// The principal of one call: the credential's, narrowed by the caller's choices. The priority can only be lowered.
    /// GL2003 for a person it may not act for, and for an agent or framework that the credential does not list.
    pub fn narrowed(mut self, choice: &Choice) -> Result<Self> {
        let claims = &choice.claims;
        if self.kind != PrincipalKind::Agent {
            self.choose(attribute::AGENT_ID, "greylag-agent-id", claims.agent_id.as_deref())?;
        }
        self.choose(attribute::FRAMEWORK, "greylag-framework", claims.framework.as_deref())?;
        if let Some(person) = &choice.acts_for {
            self.act_for(person)?;
        }
        if let Some(lower) = claims.priority.filter(|requested| *requested < self.priority()) {
            self.attributes.insert(attribute::PRIORITY.into(), lower.as_str().into());
        }
        self.attributes.retain(|name, _| !name.starts_with(attribute::MAY_PREFIX));
        Ok(self)
    }

    /// The values that the credential lists for this attribute, sorted.
    fn choices(&self, name: &str) -> Vec<&str> {
        let prefix = attribute::may(name, "");
        self.attributes.keys().filter_map(|listed| listed.strip_prefix(&prefix)).collect()
    }

    /// If the credential lists one value, that one applies. If it lists several, each call must name one: otherwise its
    /// holder could avoid a used-up quota by naming none.
    fn choose(&mut self, name: &str, header: &str, claimed: Option<&str>) -> Result<()> {
        if self.attribute(name).is_some() {
            return Ok(());
        }
        let chosen = match (&self.choices(name)[..], claimed) {
            ([], _) => return Ok(()),
            (listed, Some(claimed)) if listed.contains(&claimed) => claimed.to_owned(),
            ([only], None) => (*only).to_owned(),
            (listed, _) => {
                let message =
                    format!("the credential requires the header `{header}` with one of: {}", listed.join(", "));
                return Err(MeshError::denied(message));
            }
        };
        self.attributes.insert(name.to_owned(), chosen);
        Ok(())
    }

    fn act_for(&mut self, person: &str) -> Result<()> {
        let listed = self.kind != PrincipalKind::Person && self.choices(attribute::ACTS_FOR).contains(&person);
        if !listed && self.person() != Some(person) {
            let message = format!(
                "the credential of `{}` does not allow acting for `{person}`: create one with `--may-act-for {person}`",
                self.id
            );
            return Err(MeshError::denied(message));
        }
        if listed {
            self.attributes.insert(attribute::ACTS_FOR.into(), person.to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::error::ErrorCode;

    fn principal(kind: PrincipalKind, attributes: &[(&str, &str)]) -> Principal {
        let attributes = attributes.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Principal { id: "planner".into(), kind, roles: vec![], attributes }
    }

    fn claiming(agent_id: &str, framework: &str, priority: Option<Priority>) -> Choice {
        let text = |value: &str| (!value.is_empty()).then(|| value.to_owned());
        let claims = Claims { agent_id: text(agent_id), framework: text(framework), request_id: None, priority };
        Choice { acts_for: None, claims }
    }

    #[test]
    fn a_claim_that_no_credential_lists_changes_nothing() {
        let forged = claiming("rich", "langgraph", Some(Priority::Critical));
        for kind in [PrincipalKind::Person, PrincipalKind::Agent, PrincipalKind::Service] {
            let before = principal(kind, &[("organisation", "clinic")]);
            assert_eq!(before.clone().narrowed(&forged), Ok(before));
        }
        let reported =
            principal(PrincipalKind::Service, &[("agent_id", "a"), ("framework", "crew"), ("priority", "high")]);
        assert_eq!(reported.clone().narrowed(&forged), Ok(reported));
    }

    #[test]
    fn a_caller_chooses_among_what_its_credential_lists() {
        let mut gateway = principal(PrincipalKind::Service, &[]);
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        let choices = Choices { be_agent: texts(&["a", "b"]), use_framework: texts(&["crew"]), ..Choices::default() };
        choices.give(&mut gateway);
        let chosen = gateway.clone().narrowed(&claiming("b", "", None)).unwrap();
        assert_eq!((chosen.agent_id(), chosen.attribute("framework")), (Some("b"), Some("crew")));
        assert!(
            !chosen.attributes.keys().any(|name| name.starts_with("may:")),
            "a value that is set cannot be changed"
        );
        for refused in [claiming("", "", None), claiming("rich", "", None), claiming("a", "langgraph", None)] {
            assert_eq!(gateway.clone().narrowed(&refused).unwrap_err().code, ErrorCode::Denied, "{refused:?}");
        }
    }

    #[test]
    fn an_agent_acts_for_whom_its_credential_lists() {
        let agent = principal(PrincipalKind::Agent, &[("may:acts_for:ada", ""), ("may:acts_for:bob", "")]);
        let acting = |agent: &Principal, person: &str| {
            agent.clone().narrowed(&Choice { acts_for: Some(person.into()), ..Choice::default() })
        };
        assert_eq!(acting(&agent, "bob").unwrap().person(), Some("bob"));
        assert_eq!(acting(&agent, "eve").unwrap_err().code, ErrorCode::Denied);
        assert_eq!(agent.clone().narrowed(&Choice::default()).unwrap().person(), None);
        let bound = principal(PrincipalKind::Agent, &[("acts_for", "ada")]);
        assert_eq!(acting(&bound, "ada").unwrap(), bound);
        let person = principal(PrincipalKind::Person, &[("may:acts_for:ada", "")]);
        assert!(acting(&bound, "bob").is_err() && acting(&person, "ada").is_err());
    }

    #[test]
    fn priority_only_becomes_lower() {
        use Priority::{Critical, High, Low, Normal};
        for (ceiling, requested, expected) in [
            ("", None, Normal),
            ("", Some(Critical), Normal),
            ("", Some(Low), Low),
            ("high", None, High),
            ("high", Some(Critical), High),
            ("high", Some(Normal), Normal),
            ("low", Some(High), Low),
        ] {
            let holder = principal(PrincipalKind::Agent, &[("priority", ceiling)]);
            let got = holder.narrowed(&claiming("", "", requested)).unwrap().priority();
            assert_eq!(got, expected, "{ceiling}, {requested:?}");
        }
    }
}
