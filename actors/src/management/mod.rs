//! The checks that all management calls share: who may manage what, whether a principal or a policy is valid, and the
//! audit record of a call. The calls themselves are in `admin`.

pub mod policy_validator;
mod principals;
pub mod recorded;
pub(crate) mod review;
mod rights;

pub use principals::check_principal;
pub use rights::{Manager, check_admin};
