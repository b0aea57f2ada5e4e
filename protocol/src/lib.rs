//! The protocol between the parts of a mesh: identifiers, errors, frames, Arrow IPC on streams, messages, and the
//! replicated state with its commands, and values as text.
//!
//! This crate contains only data and pure functions: no sockets, no clock, no tokio, no actors, no query engine.
//! Everything that crosses a process boundary is defined here, with its limits, and nowhere else.

pub mod admin;
pub mod apply;
pub mod authorization;
pub mod backoff;
pub mod claims;
pub mod connection;
pub mod decimal;
pub mod deprecated;
pub mod diagnosis;
pub mod dialect;
pub mod directory;
pub mod duration;
pub mod error;
mod error_constructors;
pub mod explain;
pub mod filter;
pub mod frame;
pub mod host;
pub mod ids;
pub mod infinity;
pub mod ipc;
pub mod issuer;
mod job;
pub mod level;
pub mod lineage;
pub mod memories;
pub mod messages;
pub mod name;
pub mod obligation;
mod options;
pub mod owner;
pub mod partial;
pub mod postgres;
pub mod preview;
pub mod principal;
pub mod problem;
pub mod repair;
pub mod request;
pub mod restricted;
pub mod resume;
pub mod row_bytes;
pub mod schema;
pub mod source_role;
pub mod sql;
pub mod state;
pub mod statement;
pub mod step;
pub mod suggestion;
pub mod text;
pub mod trace;
pub mod transaction;
pub mod vault;
pub mod versions;
pub mod wire;
pub mod workspace;

pub use backoff::Backoff;
pub use deprecated::prefix;
pub use error::{ErrorClass, ErrorCode, MeshError, Result};
pub use ids::{AttemptId, Epoch, JobId, MeshId, NodeId, NodeUuid, QueryId, SourceName, SubqueryId, TraceId};
