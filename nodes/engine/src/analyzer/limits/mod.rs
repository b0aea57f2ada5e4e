//! Limits on logical plans: `relations` checks each item of a FROM, `plan` and `growth` measure the whole plan, and
//! `chain` computes long chains of operators without recursion.

pub(crate) mod chain;
pub(crate) mod growth;
pub(crate) mod plan;
pub(crate) mod relations;
