//! The owner of a statement, its result, a ticket or a session's options.
//!
//! INVARIANT: two principals are the same owner only if issuer, organisation, kind and id are equal, and for an agent
//! or service also the person that it acts for. The id alone is not enough, because issuers and organisations assign
//! ids independently.

use serde::{Deserialize, Serialize};

use crate::principal::{Principal, PrincipalKind, attribute};

/// The parts of a principal that identify it as an owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// `None` for a principal without an organisation. All of these count as one organisation.
    pub organisation: Option<String>,
    pub kind: PrincipalKind,
    pub id: String,
    /// The person for whom an agent or service acts. What it does for one person is not accessible to others who use
    /// it.
    pub acts_for: Option<String>,
    /// `None` for a principal of the mesh itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
}

impl Owner {
    pub fn is(&self, principal: &Principal) -> bool {
        self.organisation.as_deref() == principal.organisation()
            && self.kind == principal.kind
            && self.id == principal.id
            && self.issuer.as_deref() == principal.issuer()
            && self.acts_for.as_deref() == principal.attribute(attribute::ACTS_FOR)
    }

    /// Whether the principal may access or cancel what this owner owns: it is the owner or an administrator.
    pub fn admits(&self, principal: &Principal) -> bool {
        self.is(principal) || principal.is_admin()
    }
}

impl From<&Principal> for Owner {
    fn from(principal: &Principal) -> Self {
        let organisation = principal.organisation().map(str::to_owned);
        let acts_for = principal.attribute(attribute::ACTS_FOR).map(str::to_owned);
        let issuer = principal.issuer().map(str::to_owned);
        Self { organisation, kind: principal.kind, id: principal.id.clone(), acts_for, issuer }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::principal::ADMIN_ROLE;

    fn principal(organisation: &str, kind: PrincipalKind, id: &str) -> Principal {
        let attributes = [(attribute::ORGANISATION.to_owned(), organisation.to_owned())].into();
        Principal { id: id.into(), kind, roles: vec![], attributes }
    }

    #[test]
    fn an_id_alone_owns_nothing() {
        let ada = principal("clinic", PrincipalKind::Person, "ada");
        let owner = Owner::from(&ada);
        let mut again = ada.clone();
        again.roles.push("analyst".into());
        again.attributes.insert("ward".into(), "north".into());
        assert!(owner.is(&ada) && owner.admits(&again), "other attributes do not change the owner");
        let mut acting = ada.clone();
        acting.attributes.insert(attribute::ACTS_FOR.into(), "bob".into());
        let mut outside = ada.clone();
        outside.attributes.insert(attribute::ISSUER.into(), "https://login.example".into());
        for other in [
            outside,
            principal("lab", PrincipalKind::Person, "ada"),
            principal("", PrincipalKind::Person, "ada"),
            principal("clinic", PrincipalKind::Agent, "ada"),
            principal("clinic", PrincipalKind::Person, "bob"),
            acting,
        ] {
            assert!(!owner.admits(&other), "{other:?}");
            let admin = Principal { roles: vec![ADMIN_ROLE.into()], ..other };
            assert!(!owner.is(&admin) && owner.admits(&admin));
        }
    }
}
