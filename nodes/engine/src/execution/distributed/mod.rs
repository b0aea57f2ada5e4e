//! Runs a plan on several workers. `datafusion-distributed` cuts it into stages, and its operators shuffle, broadcast and
//! gather rows between their tasks. The rest is here:
//!
//! | module | what it does |
//! |---|---|
//! | `choice` | decides whether a statement is distributed, before its operators exist |
//! | `not_in` | gives `NOT IN` a form that several tasks can share |
//! | `staged` | the operator that stands for a part of the plan that workers can run |
//! | `stages`, `placement`, `turns` | have the library cut such a part for the workers of one run, and place its tasks |
//! | `estimates` | tells how much passes between stages |
//! | `broadcasts`, `build_sides`, `selected_groups` | change the joins that would send more than they need to |
//! | `codec`, `fields`, `trial` | encode a task, and prove that it decodes to the same operators |
//! | `channel` | connects the library with our streams, for stages that all run at once |
//! | `kept`, `repeatable` | do so for stages that keep their output, and tell which tasks can run again unnoticed |
//! | `free_join` | finds the joins whose kept inputs may be divided anew |
//! | `keys`, `outputs` | bring a task the keys of joins in later stages, and common tables |
//! | `task`, `tasks` | run tasks on a node |
//!
//! Memory bounds, stop checks and the keys of its own joins are added to each task after it is decoded. These work only
//! within one process.
//!
//! INVARIANT: what cannot be encoded faithfully runs on the coordinator.

mod broadcasts;
mod build_sides;
mod channel;
pub(super) mod choice;
mod codec;
mod estimates;
mod fields;
mod free_join;
mod kept;
mod keys;
mod not_in;
mod outputs;
mod placement;
mod repeatable;
mod selected_groups;
pub(super) mod staged;
mod stages;
mod task;
pub(crate) mod tasks;
mod trial;
mod turns;

use std::collections::BTreeSet;

pub(super) use codec::ISOLATING;

/// See `QueryEngine::get_build`.
pub(crate) const BUILD: &str = env!("GREYLAG_ENGINE_BUILD");

/// How the stages of a distributed statement are made and run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Staging {
    /// Whether stages are made however little they read.
    pub(super) is_forced: bool,
    /// Whether stages run one after the other, and keep their output.
    pub(super) keeps_output: bool,
    /// The number of cores of one node, for which tables have been divided.
    pub(super) cores: usize,
}

/// Marks the session of a distributed statement, as an extension of its configuration.
#[derive(Debug)]
pub(crate) struct Spread {
    pub(super) staging: Staging,
    /// Ordinals of the sub-queries that only the coordinator may open.
    pub(super) local_scans: BTreeSet<u32>,
}
