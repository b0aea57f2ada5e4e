//! The principal behind a statement.
//!
//! Facts that every kind of credential can contain have a field. All others are attributes; the names in [`attribute`]
//! have a fixed meaning.
//!
//! INVARIANT: everything in a [`Principal`] comes from its credential. What a caller claims about itself is in
//! [`Claims`](crate::claims::Claims).

use std::{collections::BTreeMap, str::FromStr};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A person, agent or service, as named by its credential.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Principal {
    /// Stable name; the token's `sub`.
    pub id: String,
    pub kind: PrincipalKind,
    pub roles: Vec<String>,
    /// All other facts from the token, under the names in [`attribute`] or the token's own.
    pub attributes: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PrincipalKind {
    Person,
    Agent,
    Service,
}

impl PrincipalKind {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Person => "person",
            Self::Agent => "agent",
            Self::Service => "service",
        }
    }
}

/// Role that may change resources and membership.
pub const ADMIN_ROLE: &str = "admin";

/// Attributes with a meaning to the mesh itself.
pub mod attribute {
    /// The organisation, whose quota is charged.
    pub const ORGANISATION: &str = "organisation";
    /// The agent through which a person or service works. Agents do not have it: their id names them.
    pub const AGENT_ID: &str = "agent_id";
    /// The framework that the agent is built with.
    pub const FRAMEWORK: &str = "framework";
    /// In a credential: the highest priority that its holder may request. In the principal of a call: the priority of
    /// the call. Normal if absent.
    pub const PRIORITY: &str = "priority";
    /// Id of the person for whom an agent or service acts. It comes only from the credential, never from the caller.
    pub const ACTS_FOR: &str = "acts_for";
    /// Scopes of the credential, separated by blanks. If absent, the credential covers everything the principal may do.
    pub const SCOPES: &str = "scopes";
    /// The credential that named the principal (`bearer:<id>`, `key:<id>`, `jwt:<issuer>`, `certificate:<serial>`), so
    /// that revoking it also finds running statements.
    pub const CREDENTIAL: &str = "credential";
    /// Credentials of the mesh from which this one was created, the latest first, separated by blanks. It has no more
    /// rights than any of them, and is revoked with each of them.
    pub const MADE_WITH: &str = "made_with";
    /// Prefix of group attributes. Each group has one, with an empty value.
    pub const GROUP_PREFIX: &str = "group:";
    /// Prefix of attributes that list the holder's choices per call. Each choice has one, with an empty value:
    /// `may:acts_for:ada`, `may:agent_id:planner`, `may:framework:langgraph`.
    pub const MAY_PREFIX: &str = "may:";

    /// Prefix of the attributes that say how the principal was identified.
    pub const IDENTITY_PREFIX: &str = "identity:";
    /// The issuer or directory that has assigned the principal's id. The mesh's own principals have none.
    pub const ISSUER: &str = "identity:issuer";
    /// The tool that runs statements as this person.
    pub const IMPERSONATED_BY: &str = "identity:impersonated_by";
    /// Marks the token of somebody who has signed in with a password. The directory supplies their groups at each call.
    pub const DIRECTORY_SESSION: &str = "identity:directory_session";
    /// Prefix that marks an attribute for which the issuer has sent several values: `identity:list:departments`.
    pub const LIST_PREFIX: &str = "identity:list:";
    /// Prefix that marks an attribute whose values would change if it were split at commas and trimmed.
    pub const VERBATIM_PREFIX: &str = "identity:verbatim:";
    /// The unique id of a person's entry in the directory. Their name may be given to somebody else later.
    pub const DIRECTORY_ENTRY: &str = "identity:entry";

    /// The attribute that allows the credential's holder to choose `value` for the attribute `name`.
    pub fn may(name: &str, value: &str) -> String {
        format!("{MAY_PREFIX}{name}:{value}")
    }

    /// Whether the name is reserved: no claim of a token and no header may set it.
    pub fn is_reserved(name: &str) -> bool {
        [ACTS_FOR, SCOPES, CREDENTIAL, MADE_WITH].contains(&name)
            || name.starts_with(GROUP_PREFIX)
            || name.starts_with(MAY_PREFIX)
            || name.starts_with(IDENTITY_PREFIX)
    }
}

/// Priority of a statement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Priority {
    Low,
    #[default]
    Normal,
    High,
    Critical,
}

impl Priority {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Low => "low",
            Self::Normal => "normal",
            Self::High => "high",
            Self::Critical => "critical",
        }
    }
}

impl FromStr for Priority {
    type Err = ();
    fn from_str(word: &str) -> Result<Self, ()> {
        match word {
            "low" => Ok(Self::Low),
            "normal" => Ok(Self::Normal),
            "high" => Ok(Self::High),
            "critical" => Ok(Self::Critical),
            _ => Err(()),
        }
    }
}

impl Principal {
    /// The attribute's value, unless it is missing or empty.
    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub fn organisation(&self) -> Option<&str> {
        self.attribute(attribute::ORGANISATION)
    }

    /// The issuer or directory that has assigned the id, or `None` if the mesh has.
    pub fn issuer(&self) -> Option<&str> {
        self.attribute(attribute::ISSUER)
    }

    /// Whether this person of the directory is the one who was described earlier, and no later holder of the name.
    pub fn has_account_of(&self, earlier: &Self) -> bool {
        let entry = earlier.attribute(attribute::DIRECTORY_ENTRY);
        self.id == earlier.id && (entry.is_none() || entry == self.attribute(attribute::DIRECTORY_ENTRY))
    }

    /// Returns the principal without what describes its credential, which policies cannot see.
    pub fn without_credential(&self) -> Self {
        let mut principal = self.clone();
        for name in [attribute::CREDENTIAL, attribute::MADE_WITH, attribute::SCOPES] {
            principal.attributes.remove(name);
        }
        principal
    }

    /// Sets an attribute to a list, with commas between the values. Returns false if a comma in one of several values
    /// would change the list.
    #[must_use]
    pub fn set_list(&mut self, name: &str, values: &[String]) -> bool {
        if values.len() > 1 {
            if values.iter().any(|value| value.contains(',')) {
                return false;
            }
            self.attributes.insert(format!("{}{name}", attribute::LIST_PREFIX), String::new());
        }
        if values.iter().any(|value| value.contains(',') || value.trim() != value) {
            self.attributes.insert(format!("{}{name}", attribute::VERBATIM_PREFIX), String::new());
        }
        if !values.is_empty() {
            self.attributes.insert(name.to_owned(), values.join(","));
        }
        true
    }

    /// The agent involved: the principal itself if it is one, or the agent through which a person or service works.
    pub fn agent_id(&self) -> Option<&str> {
        match self.kind {
            PrincipalKind::Agent => Some(&self.id),
            PrincipalKind::Person | PrincipalKind::Service => self.attribute(attribute::AGENT_ID),
        }
    }

    /// The credential that named it, and those from which that credential was created.
    pub fn credentials(&self) -> impl Iterator<Item = &str> {
        let made_with = self.attribute(attribute::MADE_WITH).unwrap_or_default();
        self.attribute(attribute::CREDENTIAL).into_iter().chain(made_with.split_ascii_whitespace())
    }

    /// The person behind it: the principal itself, or the person for whom an agent or service acts.
    pub fn person(&self) -> Option<&str> {
        match self.kind {
            PrincipalKind::Person => Some(&self.id),
            PrincipalKind::Agent | PrincipalKind::Service => self.attribute(attribute::ACTS_FOR),
        }
    }

    /// Groups, sorted by name.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.attributes.keys().filter_map(|name| name.strip_prefix(attribute::GROUP_PREFIX))
    }

    pub fn join_group(&mut self, group: &str) {
        self.attributes.insert(format!("{}{group}", attribute::GROUP_PREFIX), String::new());
    }

    /// An invalid priority counts as absent.
    pub fn priority(&self) -> Priority {
        self.attribute(attribute::PRIORITY).and_then(|word| word.parse().ok()).unwrap_or_default()
    }

    /// Whether the credential covers this scope. Credentials without scopes cover all.
    pub fn has_scope(&self, scope: &str) -> bool {
        self.attributes.get(attribute::SCOPES).is_none_or(|scopes| scopes.split(' ').any(|s| s == scope))
    }

    pub fn is_admin(&self) -> bool {
        self.roles.iter().any(|r| r == ADMIN_ROLE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_read_by_their_meaning() {
        let mut agent = Principal {
            id: "planner-7".into(),
            kind: PrincipalKind::Agent,
            roles: vec![],
            attributes: [("organisation", "clinic"), ("acts_for", "ada"), ("priority", "high"), ("agent_id", "x")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        };
        agent.join_group("night");
        agent.join_group("day");
        assert_eq!((agent.organisation(), agent.person()), (Some("clinic"), Some("ada")));
        assert_eq!(agent.agent_id(), Some("planner-7"), "an agent's own id takes precedence over the attribute");
        agent.kind = PrincipalKind::Service;
        assert_eq!(agent.agent_id(), Some("x"));
        assert_eq!(agent.groups().collect::<Vec<_>>(), ["day", "night"]);
        assert_eq!(agent.priority(), Priority::High);
        assert!(agent.has_scope("query"), "no scopes, no limit");
        agent.attributes.insert(attribute::SCOPES.into(), String::new());
        assert!(!agent.has_scope("query"), "an empty list is a limit");
        agent.attributes.insert(attribute::SCOPES.into(), "describe query".into());
        assert!(agent.has_scope("query") && !agent.has_scope("quer") && !agent.has_scope("manage"));
    }
}
