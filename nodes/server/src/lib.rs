//! Assembles a node from its parts: mesh, role actors, engine, connectors and gateways. The decisions are made in the
//! crates below. The command line and the demo start their nodes through this crate.
//!
//! To query files and databases inside another program, start with [`embedded`].

pub mod admin_token;
pub mod assembly;
pub mod cases;
pub mod connect;
pub mod descriptors;
pub mod embedded;
pub mod exposure;
mod former_audit;
mod gateways;
mod identity;
mod lineage;
mod metrics;
mod model;
mod process;
pub mod resources;
pub mod rows;
mod sealer;
pub mod status_file;
pub mod terminal;
mod traces;

pub use gateways::USUAL;
pub use greylag_actors::ports::edge::Secrets;
pub use greylag_connectors::NodeSecrets;
pub use process::measure_process;

/// What a program tells its users if it was not built as a release is.
pub const BUILD_WARNING: Option<&str> =
    if cfg!(optimised) { None } else { Some("this build is not fully optimised; for speed, build with --release") };
