//! Groupings and hash joins that do not fit into memory. They divide their rows among files by the hash of their keys,
//! and process one file after the other. That is several times as fast as DataFusion's way, which is to sort the rows.
//!
//! `parts` holds and divides rows for both.

pub(super) mod groups;
pub(super) mod joins;
mod parts;
