//! The client library: runs statements over Flight SQL and returns Arrow batches. [`Client`] speaks to one gateway;
//! [`FailoverClient`] continues on another when its gateway is lost.
//!
//! It also defines what gateways and clients agree on beyond Flight SQL itself (`wire`, `status`, `session_options`),
//! which the server uses too.

mod address;
mod client;
mod connection;
mod deprecated;
mod failover;
mod job_handle;
pub mod pem;
pub mod session_options;
pub mod status;
mod tls;
pub mod wire;

pub use address::GatewayAddress;
pub use client::{Access, Answer, Client, Cookies};
pub use connection::Connection;
pub use failover::{FAILOVER_MAX, FailoverClient};
pub use job_handle::JobHandle;
pub use tls::{ClientTls, with_causes};
