//! Tests of the engine's public interface: real statements, planned with a grant, whose sub-queries actually run in
//! DataFusion or SQLite, compared with plain DataFusion over the same rows.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common_tables;
mod compare;
mod computing;
mod corrections;
mod data;
mod declared;
mod explain;
mod flags;
mod functions;
mod generic;
mod governed;
mod join_keys;
mod join_order;
mod lifecycle;
mod limits;
mod lite;
mod live;
mod memory;
mod names;
mod nesting;
mod nulls;
mod partial;
mod policies;
mod pushed;
mod random;
#[allow(dead_code, reason = "the crate that owns this file uses the rest")]
#[path = "../../../governance/tests/rows_as_cedar/random/mod.rs"]
mod random_policies;
mod resumable;
mod spelling;
mod statements;
mod time_units;
mod tpch;
mod upstream;
mod world;
