//! Decides which node holds which role. The leader compares desired with held roles and commits the difference; each
//! node starts and stops its own roles. This module only decides, as a pure function of the replicated state.

mod plan;

pub use plan::{DOMAIN_LABEL, NODE_LABEL, fits, plan};

#[cfg(test)]
mod plan_test;
