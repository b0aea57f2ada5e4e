//! The simulated environment of a node: time, entropy, network, disk, sources; and the trace of each run.

pub(crate) mod clock;
pub(crate) mod connector;
pub(crate) mod counters;
mod disk;
pub mod entropy;
mod folder;
mod hosts;
pub(crate) mod machine;
mod memory;
pub(crate) mod network;
mod port;
mod same;
mod socket;
pub(crate) mod source;
pub(crate) mod stored;
pub mod trace;
mod work;
mod written;

pub use disk::SimDisk;
pub use hosts::{Board, Hosts, PORT, Task, TaskResult};
pub use memory::{MemoryConnectors, MemoryTable};
pub(crate) use same::disable_address_randomization;
pub use same::rerun_in_a_fixed_place;
