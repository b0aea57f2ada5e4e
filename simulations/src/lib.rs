//! Deterministic simulation of a mesh: the binary's own assembly runs on a simulated network, disk, clock and source of
//! entropy. The same seed gives the same run, byte for byte. docs/simulation.md lists what is replaced.
//!
//! INVARIANT: no program that runs a real node links this crate, because it replaces libc's entropy and clocks.
//!
//! | module | contents |
//! |---|---|
//! | `topology` | the user's file: nodes, links, resources, tables, statements |
//! | `schedule` | the faults that a seed draws |
//! | `world` | machines, network, disks and sources |
//! | `model` | the right answers |
//! | `invariants` | what must hold, one file each |
//! | `findings` | single points of failure |
//! | `run`, `outcome` | one seed in this process, and what came of it |
//! | `campaign`, `report` | many seeds in child processes, shrinking, and the report |
//! | `scenarios` | a fixed scenario on turmoil's own network |

#![recursion_limit = "256"]

mod campaign;
pub mod cli;
mod findings;
mod invariants;
mod model;
mod outcome;
mod report;
mod run;
pub mod scenarios;
mod schedule;
mod topology;
pub mod world;
