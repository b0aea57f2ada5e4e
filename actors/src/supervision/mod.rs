//! Supervision. A supervisor is an actor that starts its children and restarts failed ones after a back-off. If more
//! restarts are needed within a window than its budget allows (a meltdown), the supervisor itself fails, so that its
//! own supervisor acts.
//!
//! `core.rs` decides and never awaits; `actor.rs` awaits and never decides. `task.rs` supervises a plain future.

mod actor;
#[cfg(test)]
mod actor_test;
mod child;
mod core;
#[cfg(test)]
mod core_test;
mod handle;
mod home;
mod message;
mod spec;
mod task;
pub mod tree;

pub use handle::{SUPERVISOR_SHUTDOWN, Supervisor, SupervisorRef};
pub use home::ActorHome;
pub use spec::{Budget, ChildSpec, Restart, SHUTDOWN_DEFAULT, Start, Strategy};
