//! The database role in which a source runs a principal's statements, and what that role may read there.
//!
//! INVARIANT: a role's name comes from the credential alone, and is never shortened or folded. So two principals share
//! a role only if the source's declaration says so.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    MeshError, Result,
    ids::SourceName,
    name::TableName,
    principal::{Principal, attribute},
    state::{ControlState, Source, SourceSpec},
};

/// The option of a PostgreSQL source with the template of its readers' roles, such as `app_{user}`.
pub const USER_ROLE: &str = "user_role";
/// The option that lists the issuers and directories whose subjects get a role, separated by commas.
pub const USER_ROLE_ISSUERS: &str = "user_role_issuers";
/// PostgreSQL cuts longer names, which could turn one role into another.
const ROLE_BYTES_MAX: usize = 63;

/// The role of one statement at each source that needs one.
pub type SourceRoles = BTreeMap<SourceName, String>;

/// The tables that a role may read, by schema and name.
pub type Privileges = BTreeMap<String, BTreeMap<String, TablePrivilege>>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TablePrivilege {
    /// The granted columns, or `None` if the whole table is granted.
    pub columns: Option<BTreeSet<String>>,
    /// Whether the source's row security applies to the role.
    pub has_row_security: bool,
    /// A digest of the table's row policies and of the role's memberships, which decide what rows the role gets.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub row_rules: String,
}

impl TablePrivilege {
    pub fn covers(&self, column: &str) -> bool {
        self.columns.as_ref().is_none_or(|columns| columns.contains(column))
    }
}

/// The database role in which a table is read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TableRole {
    pub name: String,
    /// Whether the database's row security filters the table for this role.
    pub has_row_security: bool,
    /// See [`TablePrivilege::row_rules`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub row_rules: String,
}

impl TableRole {
    pub fn new(name: String, has_row_security: bool) -> Self {
        Self { name, has_row_security, row_rules: String::new() }
    }
}

/// A template has one placeholder. With two, different pairs of values could spell the same role.
struct Template<'a> {
    prefix: &'a str,
    placeholder: &'a str,
    suffix: &'a str,
}

impl<'a> Template<'a> {
    fn parse(text: &'a str) -> Result<Self> {
        let invalid = || {
            MeshError::invalid_resource(format!(
                "option `{USER_ROLE}` needs exactly one placeholder: `{{user}}`, or an attribute such as `{{team}}`"
            ))
        };
        let (prefix, rest) = text.split_once('{').ok_or_else(invalid)?;
        let (placeholder, suffix) = rest.split_once('}').ok_or_else(invalid)?;
        let has_stray_brace = [prefix, placeholder, suffix].iter().any(|part| part.contains(['{', '}']));
        if has_stray_brace || placeholder.is_empty() || placeholder.contains(char::is_whitespace) {
            return Err(invalid());
        }
        Ok(Self { prefix, placeholder, suffix })
    }

    /// Returns `None` unless the principal has exactly one value for the placeholder.
    fn fill(&self, principal: &Principal) -> Option<String> {
        let value = match self.placeholder {
            "user" => principal.person().unwrap_or(&principal.id),
            name if principal.attributes.contains_key(&format!("{}{name}", attribute::LIST_PREFIX)) => return None,
            name => principal.attribute(name)?,
        };
        Some(format!("{}{value}{}", self.prefix, self.suffix))
    }
}

/// GL2003 for a name that PostgreSQL would not take for the role of that name, or that is one of its own roles.
pub fn check_role_name(role: &str) -> Result<()> {
    let is_reserved = role == "none" || role.starts_with("pg_");
    if is_reserved || !(1..=ROLE_BYTES_MAX).contains(&role.len()) || role.contains(char::is_control) {
        return Err(MeshError::denied(format!(
            "`{}` cannot be a reader's role: a name has 1 to {ROLE_BYTES_MAX} bytes, \
             and is neither `none` nor `pg_...`",
            role.escape_debug()
        )));
    }
    Ok(())
}

impl SourceSpec {
    /// Whether the source runs each statement in its reader's role.
    pub fn has_user_roles(&self) -> bool {
        self.options.contains_key(USER_ROLE)
    }

    /// GL6002 if the options about roles are malformed or can have no effect.
    pub fn check_user_roles(&self) -> Result<()> {
        let refuse = |why: String| Err(MeshError::invalid_resource(why));
        match self.options.get(USER_ROLE) {
            Some(_) if self.kind != "postgres" => {
                refuse(format!("only a PostgreSQL source has the option `{USER_ROLE}`"))
            }
            Some(template) => Template::parse(template).map(drop),
            None if self.options.contains_key(USER_ROLE_ISSUERS) => {
                refuse(format!("option `{USER_ROLE_ISSUERS}` has no effect without `{USER_ROLE}`"))
            }
            None => Ok(()),
        }
    }

    /// Returns the principal's role at this source, or GL2003 with the reason why it has none.
    pub fn name_role(&self, principal: &Principal) -> Result<String> {
        let option = |name: &str| self.options.get(name).map_or("", String::as_str);
        let refuse = |why: String| {
            MeshError::denied(format!("`{}` has no role at the source `{}`: {why}", principal.id, self.name))
        };
        if let Some(issuer) = principal.issuer()
            && !option(USER_ROLE_ISSUERS).split(',').any(|listed| listed.trim() == issuer)
        {
            return Err(refuse(format!("its option `{USER_ROLE_ISSUERS}` does not list `{issuer}`")));
        }
        let template = Template::parse(option(USER_ROLE))?;
        let Some(role) = template.fill(principal) else {
            return Err(refuse(format!("the credential needs one value of the attribute `{}`", template.placeholder)));
        };
        check_role_name(&role)?;
        Ok(role)
    }
}

/// Returns the name under which explanations and audit records list a source's grants among the policies.
pub fn name_grants(table: &TableName) -> String {
    format!("grants:{}", table.source)
}

impl ControlState {
    /// Finds the source of this name, if it runs statements in their readers' roles.
    pub fn find_role_source(&self, name: &str) -> Option<&Source> {
        self.sources.values().find(|source| source.spec.name.as_str() == name && source.spec.has_user_roles())
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]

    use proptest::prelude::*;

    use super::*;
    use crate::principal::PrincipalKind;

    fn declare(template: &str) -> SourceSpec {
        let options = [(USER_ROLE.to_owned(), template.to_owned())].into();
        let name = SourceName::new("shop").unwrap();
        SourceSpec { name, kind: "postgres".into(), options, labels: BTreeMap::new(), replicas: 1 }
    }

    fn person(id: &str) -> Principal {
        Principal { id: id.into(), kind: PrincipalKind::Person, roles: Vec::new(), attributes: BTreeMap::new() }
    }

    #[test]
    fn an_attribute_names_a_role_only_with_one_value() {
        let mut ann = person("ann");
        let source = declare("{team}_ro");
        assert!(source.name_role(&ann).is_err());
        assert!(ann.set_list("team", &["north".into()]));
        assert_eq!(source.name_role(&ann).unwrap(), "north_ro");
        assert!(ann.set_list("team", &["north".into(), "south".into()]));
        assert!(source.name_role(&ann).is_err());
    }

    proptest! {
        #[test]
        fn a_valid_template_keeps_two_people_apart(
            template in r"(\{user\}|[{}a_ä]){0,4}",
            stem in "[a{}]{0,70}",
        ) {
            let source = declare(&template);
            let [first, second] = ["a", "A"].map(|end| source.name_role(&person(&format!("{stem}{end}"))).ok());
            if let Some(role) = &first {
                prop_assert!(source.check_user_roles().is_ok());
                prop_assert!(role.len() <= ROLE_BYTES_MAX);
                prop_assert_ne!(&first, &second);
            }
        }
    }
}
