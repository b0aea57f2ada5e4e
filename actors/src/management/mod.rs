//! What every feature needs that lets people manage the mesh: who may manage what, whether a principal or a policy is
//! valid, and the audit record of a call. `admin` has the calls themselves.

pub mod policy_validator;
mod principals;
pub mod recorded;
mod rights;

pub use principals::check_principal;
pub use rights::{Manager, check_admin};
