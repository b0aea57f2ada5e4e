//! Declared users. An issuer describes a person only in that person's own token, so a tool that acts for them, and a
//! view that they have shared, need a description in the mesh. A declared user is no credential.

use serde::{Deserialize, Serialize};

use crate::principal::Principal;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct User {
    /// The name by which tools know the person.
    pub name: String,
    pub principal: Principal,
}

impl User {
    pub fn new(name: String, principal: Principal) -> Self {
        Self { name, principal }
    }
}
