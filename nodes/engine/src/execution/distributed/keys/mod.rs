//! Brings the keys of a join to sub-queries in other stages.
//!
//! Each task of the stage that computes the build side offers its keys as one more partition of its output. A task that
//! reads a table of the probe side fetches these partitions before it opens its sub-query. So the keys use the same
//! streams as rows, and the same disks if output is kept.
//!
//! | module | what it does |
//! |---|---|
//! | `routes` | decides at the coordinator which stages offer keys, and which sub-queries get them |
//! | `offer` | collects the keys of one task |
//! | `fetch` | reads those of all tasks of a stage |
//!
//! INVARIANT: a sub-query is narrowed only by the keys of all tasks. A partition of keys begins with a NULL, which matches
//! nothing. One without any row means that its task had too many keys, or was stopped.

mod fetch;
mod offer;
mod routes;

pub(super) use fetch::KeyFetcher;
pub(super) use offer::{OfferedKeys, offer_keys};
pub(super) use routes::{KeyOffer, KeyRoutes, KeySource};
