//! The gateways: servers for client protocols. A gateway authenticates its caller, translates requests into calls of
//! `StatementService`, and encodes the results. It makes no policy decisions, plans nothing and stores no rows; this
//! crate contains no query engine.

pub mod bearer;
mod client_types;
mod clock;
pub mod embedded;
pub mod flight;
pub mod front;
mod graphql;
pub mod http;
pub mod identity;
pub mod listener;
pub mod mcp;
mod memories;
pub mod metrics;
pub mod model;
pub mod outbound;
mod parameters;
pub mod postgres;
pub mod script;
mod session;
pub mod tls;
mod tools;
pub mod wide_decimals;
mod writes;

pub use greylag_protocol::text::csv;
