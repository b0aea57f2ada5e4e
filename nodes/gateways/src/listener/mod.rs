//! Shared by all servers for clients: accepts connections, handles TLS, and limits the resources of clients that have
//! not authenticated. A gateway only adds its protocol.
//!
//! New connections are unauthenticated. They belong to a small pool, shared by all gateways with the same
//! [`Connections`]. When the pool is full, a new connection replaces the one least likely to authenticate, so idle
//! clients never block a client that does. Unauthenticated connections have a deadline and a limit on the bytes they
//! may send. The first call that authenticates takes the connection out of the pool, unless the limits for
//! authenticated connections, in total and per address, are reached.
//!
//! INVARIANT: without a credential, a client holds at most its connections in the pool, until their deadline.

mod accept;
mod connections;
mod drained;
mod pool;
mod replies;
mod request_bytes;
mod socket;

pub(crate) use accept::{Connection, accept};
pub(crate) use connections::Client;
pub use connections::{Connections, ListenerLimits};
pub(crate) use drained::Drained;
pub(crate) use replies::OwedBody;
pub(crate) use request_bytes::{Charge, RequestBytes};

/// A limit whose current use is counted where it is shown to operators.
pub trait Limit: Send + Sync + 'static {
    fn max(&self) -> u64;
    /// Reserves `amount`. If it does not fit, returns false and counts a refusal.
    fn take(&self, amount: u64) -> bool;
    fn release(&self, amount: u64);
}
