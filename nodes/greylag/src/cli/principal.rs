//! Principals on the command line: `user:ada`, `agent:planner`, `machine:backup`, with roles and attributes.

use std::{collections::BTreeMap, str::FromStr};

use clap::Args;
use greylag_protocol::{
    claims::Choices,
    principal::{Principal, PrincipalKind, Priority, attribute},
};

/// A principal's name and kind. Without a kind it is a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Named {
    pub kind: PrincipalKind,
    pub id: String,
}

impl FromStr for Named {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (kind, id) = match text.split_once(':') {
            Some(("user" | "person", id)) => (PrincipalKind::Person, id),
            Some(("agent", id)) => (PrincipalKind::Agent, id),
            Some(("machine" | "service", id)) => (PrincipalKind::Service, id),
            Some((other, _)) => return Err(format!("`{other}` is not a kind of principal: user, agent or machine")),
            None => (PrincipalKind::Person, text),
        };
        if id.trim().is_empty() {
            return Err("the principal needs a name, such as `user:ada`".into());
        }
        Ok(Self { kind, id: id.to_owned() })
    }
}

impl Named {
    /// `user:ada`
    pub fn show(principal: &Principal) -> String {
        let kind = match principal.kind {
            PrincipalKind::Person => "user",
            PrincipalKind::Agent => "agent",
            PrincipalKind::Service => "machine",
        };
        format!("{kind}:{}", principal.id)
    }
}

/// Roles, groups and attributes of a principal.
#[derive(Debug, Clone, Default, Args)]
pub struct Traits {
    /// A role, such as `admin`; can be repeated
    #[arg(long = "role")]
    pub roles: Vec<String>,
    /// A group; can be repeated
    #[arg(long = "group")]
    pub groups: Vec<String>,
    /// The issuer or directory whose subject this is; the mesh itself by default
    #[arg(long)]
    pub issuer: Option<String>,
    /// The organisation, whose quotas are charged
    #[arg(long = "org")]
    pub organisation: Option<String>,
    /// The person for whom an agent or machine acts
    #[arg(long)]
    pub acts_for: Option<String>,
    /// A person for whom it may act, if a call requests it with the header `greylag-acts-for`; can be repeated
    #[arg(long = "may-act-for", value_name = "PERSON")]
    pub may_act_for: Vec<String>,
    /// An agent through which it may work; can be repeated. With several, each call names one in the header
    /// `greylag-agent-id`
    #[arg(long = "may-be-agent", value_name = "AGENT")]
    pub may_be_agent: Vec<String>,
    /// A framework that it may use; can be repeated. With several, each call names one in the header
    /// `greylag-framework`
    #[arg(long = "may-use-framework", value_name = "FRAMEWORK")]
    pub may_use_framework: Vec<String>,
    /// Highest priority: low, normal, high or critical; normal by default. A call can request a lower one with the
    /// header `greylag-priority`
    #[arg(long, value_parser = priority)]
    pub priority: Option<Priority>,
    /// An attribute as `NAME=VALUE`; can be repeated
    #[arg(long = "attr", value_parser = pair)]
    pub attributes: Vec<(String, String)>,
}

pub fn priority(text: &str) -> Result<Priority, String> {
    text.parse().map_err(|()| format!("`{text}` is not a priority: low, normal, high, critical"))
}

pub fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => Ok((name.trim().to_owned(), value.to_owned())),
        _ => Err(format!("`{text}` is not `NAME=VALUE`")),
    }
}

impl Traits {
    pub fn principal(self, named: Named) -> Principal {
        let mut attributes: BTreeMap<String, String> = self.attributes.into_iter().collect();
        let also = [
            (attribute::ISSUER, self.issuer),
            (attribute::ORGANISATION, self.organisation),
            (attribute::ACTS_FOR, self.acts_for),
        ];
        attributes.extend(also.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
        let mut principal = Principal { id: named.id, kind: named.kind, roles: self.roles, attributes };
        self.groups.iter().for_each(|group| principal.join_group(group));
        let choices = Choices {
            act_for: self.may_act_for,
            be_agent: self.may_be_agent,
            use_framework: self.may_use_framework,
            priority: self.priority,
        };
        choices.give(&mut principal);
        principal
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn principals_are_named_with_their_kind() {
        let kind = |text: &str| text.parse::<Named>().map(|named| (named.kind, named.id));
        assert_eq!(kind("ada"), Ok((PrincipalKind::Person, "ada".into())));
        assert_eq!(kind("agent:x:y"), Ok((PrincipalKind::Agent, "x:y".into())));
        assert_eq!(kind("machine:b"), Ok((PrincipalKind::Service, "b".into())));
        for wrong in ["", "agent:", "robot:x"] {
            assert!(kind(wrong).is_err(), "{wrong}");
        }
        let traits = Traits {
            groups: vec!["night".into()],
            organisation: Some("clinic".into()),
            acts_for: Some("ada".into()),
            attributes: vec![pair("ward=a=b").unwrap()],
            may_act_for: vec!["bob".into()],
            priority: Some(priority("high").unwrap()),
            ..Traits::default()
        };
        let principal = traits.principal("agent:scribe".parse().unwrap());
        assert_eq!(principal.attribute("ward"), Some("a=b"));
        assert_eq!((principal.organisation(), principal.person()), (Some("clinic"), Some("ada")));
        assert_eq!(principal.groups().collect::<Vec<_>>(), ["night"]);
        assert_eq!(Named::show(&principal), "agent:scribe");
        assert!(principal.attributes.contains_key("may:acts_for:bob") && principal.priority() == Priority::High);
        assert!(priority("urgent").is_err());
        assert!(pair("ward").is_err() && pair("=x").is_err());
    }
}
