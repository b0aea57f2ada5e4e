//! From an analyzed plan to a faster one with the same result: DataFusion's rules (`rules`), kept from changing results
//! by `workarounds`; `common_tables`, which computes repeated parts once; and `join_reorder`, which uses the estimates of
//! the push-down.

mod calls;
pub(crate) mod common_tables;
pub(crate) mod distinct_groups;
mod finest_groups;
pub(crate) mod join_reorder;
pub(crate) mod optimized;
mod reads;
pub(crate) mod rules;
mod shifted_sums;
pub(crate) mod workarounds;
