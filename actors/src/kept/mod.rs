//! Attempts at tasks whose output is kept, on the node that makes them. A worker and a coordinator both do. Which attempts
//! are made is the business of the coordinator's schedule.
//!
//! | file | what it does |
//! |---|---|
//! | `attempts` | starts and cancels attempts, and writes their rows |
//! | `inputs` | brings an attempt the output of earlier stages, from wherever that is |
//! | `shelf`, `objects` | keep output on this node's disk, or in the object store |
//! | `chunk` | encrypts a batch for either |
//! | `digest` | tells whether two attempts have returned the same rows |
//!
//! INVARIANT: output can be read only once it is complete, and never changes afterwards.

mod attempts;
mod chunk;
mod digest;
mod inputs;
mod objects;
mod shelf;

pub use self::{attempts::Attempts, inputs::OutputReader, shelf::Shelf};
