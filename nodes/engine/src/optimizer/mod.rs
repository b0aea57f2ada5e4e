//! From an analyzed plan to a faster one with the same result.
//!
//! | module | what it does |
//! |---|---|
//! | `rules`, `workarounds` | apply DataFusion's rules, and keep them from changing results |
//! | `common_tables` | computes repeated parts once |
//! | `rewriting` | reads materialized views in place of the parts that they have stored |
//! | `finest_groups` | groups rows once for all levels of a `ROLLUP` |
//! | `shifted_sums` | sums a column once for several constants |
//! | `join_reorder` | orders joins by the estimates of the push-down |
//! | `spillable` | lets more operators spill, after a statement has run out of memory |

mod calls;
pub(crate) mod common_tables;
mod finest_groups;
pub(crate) mod join_reorder;
pub(crate) mod optimized;
mod reads;
pub(crate) mod rewriting;
pub(crate) mod rules;
mod shifted_sums;
pub(crate) mod spillable;
mod truncated_bounds;
pub(crate) mod workarounds;
